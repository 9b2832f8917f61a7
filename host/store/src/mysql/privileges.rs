//! Finds missing privileges by trying a statement, since the grant tables don't show those that
//! come from roles.

use sqlx::mysql::MySqlDatabaseError;

use super::literal::fill;
use super::session::{Session, server_error};
use crate::error::MYSQL_TABLE_MISSING;
use crate::text::Text;

/// The error numbers for a missing privilege on a table, on a column, and on the server.
const TABLE_ACCESS_DENIED: u16 = 1142;
const COLUMN_ACCESS_DENIED: u16 = 1143;
pub(super) const SERVER_ACCESS_DENIED: u16 = 1227;

/// Tries each privilege with a statement that changes no row, and returns the account if one is
/// denied.
pub(super) async fn role_that_lacks(
    session: &mut Session<'_>,
    privileges: &'static str,
    table: String,
    column: &'static str,
) -> sqlx::Result<Option<String>> {
    // Even a write of no rows can reach a replica's binary log.
    session.require_writable();
    for privilege in privileges.split(", ") {
        let probe = match privilege {
            "insert" => "insert ignore into ?1 (?2) select null from dual where false",
            "update" => "update ?1 set ?2 = ?2 where false",
            "delete" => "delete from ?1 where false",
            _ => "select ?2 from ?1 where false",
        };
        session.queue(fill!(probe, fill!(table), fill!(column)));
    }
    let Err(error) = session.send_raw().await else { return Ok(None) };
    match server_error(&error).map(MySqlDatabaseError::number) {
        Some(TABLE_ACCESS_DENIED | COLUMN_ACCESS_DENIED) => {}
        Some(MYSQL_TABLE_MISSING) => return Ok(None),
        _ => return Err(error),
    }
    let (Text(account),) = session.row::<(Text,)>(fill!("select current_user()")).await?;
    Ok(Some(account))
}
