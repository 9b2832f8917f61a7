//! The docs' code for producers and receivers, run with real drivers and libraries of other
//! languages.

mod database_urls;
mod endpoints_tutorial;
mod frameworks;
mod go;
mod grelmicro;
mod idempotency_page;
mod production_tutorial;
mod publish_page;
mod signatures;
