//! Database work with its types erased.
//!
//! The store has hundreds of different statements. If the pools were generic over them, the
//! compiler would generate a task type and a copy of the pools' code for each one.

use std::any::Any;
use std::pin::Pin;

/// The future of a statement that borrows its connection.
pub(crate) type Work<'c, T> = Pin<Box<dyn Future<Output = Result<T, sqlx::Error>> + Send + 'c>>;

/// Work to run on a connection of type `C`.
pub(crate) type Job<C> = Box<dyn for<'c> FnOnce(&'c mut C) -> Work<'c, Output> + Send>;

pub(crate) fn job<C, T, F>(work: F) -> Job<C>
where
    T: Send + 'static,
    F: for<'c> FnOnce(&'c mut C) -> Work<'c, T> + Send + 'static,
{
    Box::new(|connection| Output::of(work(connection)))
}

/// The value that a [`Job`] returned.
pub(crate) struct Output(Box<dyn Any + Send>);

impl Output {
    pub(crate) fn of<T: Send + 'static>(work: Work<'_, T>) -> Work<'_, Output> {
        Box::pin(async move { Ok(Output(Box::new(work.await?))) })
    }

    /// `T` must be the type that the job's work returned.
    pub(crate) fn take<T: 'static>(self) -> T {
        *self.0.downcast().expect("a job's output has the type of its work")
    }
}
