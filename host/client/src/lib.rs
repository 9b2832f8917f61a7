//! Publishes messages for outboxd: [`publish()`] inserts a message in the caller's own open
//! transaction, so that the message and the rows that it describes commit or roll back together.
//!
//! ```no_run
//! # async fn example(pool: sqlx::PgPool) -> Result<(), Box<dyn std::error::Error>> {
//! use outboxd_client::{NewMessage, Outbox, publish};
//!
//! let outbox = Outbox::default();
//!
//! let mut transaction = pool.begin().await?;
//! sqlx::query("insert into orders (id) values (1042)").execute(&mut *transaction).await?;
//! let message = NewMessage::new("order.created", &serde_json::json!({ "order": 1042 }));
//! publish(&mut transaction, &outbox, message).await?;
//! transaction.commit().await?;
//! # Ok(())
//! # }
//! ```
//!
//! The function takes no pool and no connection: publishing outside a transaction does not compile.
//!
//! ```compile_fail,E0308
//! # async fn example(mut pool: sqlx::PgPool) {
//! # use outboxd_client::{NewMessage, Outbox, publish};
//! publish(&mut pool, &Outbox::default(), NewMessage::from_json("order.created", "{}")).await;
//! # }
//! ```
//!
//! ```compile_fail,E0308
//! # async fn example(mut connection: sqlx::PgConnection) {
//! # use outboxd_client::{NewMessage, Outbox, publish};
//! let message = NewMessage::from_json("order.created", "{}");
//! publish(&mut connection, &Outbox::default(), message).await;
//! # }
//! ```
//!
//! This crate doesn't depend on the relay, the store or wasmtime, so a producer compiles none of
//! them.

mod cancel;
mod citus;
pub mod endpoints;
mod error;
mod insert;
mod missing_table;
mod mysql;
mod new_message;
mod outbox;
mod postgres;
mod publish;
mod replace;
mod routines;
mod sqlite;
pub mod testing;

pub use cancel::{Cancelled, cancel, cancel_id};
pub use error::PublishError;
pub use insert::{Insertion, Published};
pub use new_message::NewMessage;
pub use outbox::Outbox;
pub use outboxd_core::TableName;
pub use publish::{OutboxDatabase, publish, publish_all};
pub use replace::{ReplaceKey, replace};

/// Compiles the example in the publishing guide as a doctest.
#[cfg(doctest)]
#[doc = include_str!("../../../docs/guides/publishing-rust.md")]
struct PublishPage;
