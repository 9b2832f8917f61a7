//! Finds missing privileges by trying a statement, since the grant tables don't show those that come from roles.

use outboxd_core::backquoted;

use super::literal::{Sql, fill};
use super::session::{Session, answer};
use crate::text::Text;

/// The error numbers for a missing privilege on a table, on a column, and on the server.
pub(super) const TABLE_ACCESS_DENIED: u16 = 1142;
const COLUMN_ACCESS_DENIED: u16 = 1143;
pub(super) const PRIVILEGE_LACKING: u16 = 1227;

/// Runs `probe`, which changes no row. If it is denied, returns the statement that grants `privileges` on `table`.
pub(super) async fn missing(
    session: &mut Session<'_>,
    probe: Sql,
    privileges: &'static str,
    table: String,
) -> sqlx::Result<Option<String>> {
    let is_denied = |error: &sqlx::Error| {
        answer(error).is_some_and(|answer| [TABLE_ACCESS_DENIED, COLUMN_ACCESS_DENIED].contains(&answer.number()))
    };
    // Even a write of no rows can reach a replica's binary log.
    session.require_writable();
    match session.change(probe).await {
        Err(error) if is_denied(&error) => {}
        tried => return tried.map(|_| None),
    }
    let (Text(account),) = session.row::<(Text,)>(fill!("select current_user()")).await?;
    let (user, host) = account.rsplit_once('@').unwrap_or((&account, "%"));
    Ok(Some(format!("grant {privileges} on {table} to {}@{}", backquoted(user), backquoted(host))))
}
