//! Reads database URLs, including the ones that applications write for other drivers, and rewrites
//! them for ours.
//!
//! A rewritten URL may contain a password. An error never does.

mod kind;
mod mysql;
mod parts;
mod postgres;
mod postgres_tls;
mod tls;

pub use kind::DatabaseKind;
pub use mysql::MySqlUrl;
pub use postgres::{PostgresUrl, postgres_url_at};
pub use tls::{Authority, Tls, TlsMode};
