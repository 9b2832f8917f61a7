//! Reads database URLs, including the ones that applications write for other drivers, and rewrites
//! them for ours.
//!
//! A rewritten URL may contain a password. An error never does.

mod kind;
mod mysql;
mod parts;
mod postgres;
mod postgres_tls;

pub use kind::DatabaseKind;
pub use mysql::{check_mysql_url, mysql_url};
pub use postgres::{PostgresUrl, postgres_url, postgres_url_at};
