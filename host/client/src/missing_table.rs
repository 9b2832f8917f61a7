//! Adds advice to the database's error for a missing outbox table. The new error has the same code,
//! and still downcasts to the driver's error type.

use std::borrow::Cow;
use std::error::Error;

use sqlx::error::{DatabaseError, ErrorKind};

use crate::{PublishError, TableName};

/// Whether the error says that `table` does not exist. The name is compared because a trigger on
/// the outbox could fail on another missing table.
pub(crate) fn is_missing_table(error: &dyn DatabaseError, table: &str) -> bool {
    let message = error.message().to_lowercase();
    // These are the codes of PostgreSQL and MySQL. SQLite's error is recognized by its text.
    let is_missing = matches!(error.code().as_deref(), Some("42P01" | "42S02"))
        || message.starts_with("no such table");
    // The message names the table after its schema. `.outbox` must not match `.outbox_keys`.
    let dotted_name = format!(".{}", table.to_lowercase());
    let continues_name = |next: char| next.is_alphanumeric() || matches!(next, '_' | '$');
    let names_table =
        message.split(&dotted_name).skip(1).any(|after| !after.starts_with(continues_name));
    is_missing && names_table
}

/// Returns the error, with advice if it is about the missing outbox.
pub(crate) fn with_advice(error: PublishError, table: &TableName) -> PublishError {
    match error {
        PublishError::Database(sqlx::Error::Database(original))
            if is_missing_table(&*original, table.table()) =>
        {
            PublishError::Database(MissingTable { original }.into())
        }
        error => error,
    }
}

#[derive(Debug, thiserror::Error)]
#[error("{}; run \"outboxd migrate\" to create the outbox", .original.message())]
struct MissingTable {
    original: Box<dyn DatabaseError>,
}

impl DatabaseError for MissingTable {
    fn message(&self) -> &str {
        self.original.message()
    }

    fn code(&self) -> Option<Cow<'_, str>> {
        self.original.code()
    }

    fn kind(&self) -> ErrorKind {
        self.original.kind()
    }

    fn as_error(&self) -> &(dyn Error + Send + Sync + 'static) {
        self.original.as_error()
    }

    fn as_error_mut(&mut self) -> &mut (dyn Error + Send + Sync + 'static) {
        self.original.as_error_mut()
    }

    fn into_error(self: Box<Self>) -> Box<dyn Error + Send + Sync + 'static> {
        self.original.into_error()
    }
}
