//! The follow-ups of a settle. `settle.sql` itself removes checkpoints.

use outboxd_core::{Draft, Held, ORIGINAL_HEADER, backquoted};
use serde_json::json;

use super::Statements;
use super::literal::{Sql, fill};
use super::session::{Session, answer};
use crate::row::milliseconds;
use crate::sequels::Sequels;

/// The server's error for a missing right on a table.
const RIGHT_LACKING: u16 = 1142;

/// The inserts, each beside the lease that must be held for it.
pub(super) fn inserts(sql: &Statements, sequels: &Sequels) -> Vec<(Held, Sql)> {
    let copies = sequels.copies.iter().map(|(held, topic)| {
        (*held, fill!(sql.publish_copy, held.id.0, topic, json!({ ORIGINAL_HEADER: held.id.to_string() }).to_string()))
    });
    let drafts = sequels.drafts.iter().map(|(held, Draft { topic, key, payload, headers, delay })| {
        (*held, fill!(sql.publish_draft, topic, key, payload, json!(headers).to_string(), milliseconds(*delay)))
    });
    copies.chain(drafts).collect()
}

/// The statement that lets this user insert into `table`, if it may not.
pub(super) async fn missing_insert(session: &mut Session<'_>, table: String) -> sqlx::Result<Option<String>> {
    // Even an insert of no rows can reach a replica's binary log.
    session.require_writable();
    match session.change(fill!(session.sql.may_insert)).await {
        Err(error) if answer(&error).is_some_and(|answer| answer.number() == RIGHT_LACKING) => {}
        tried => return tried.map(|_| None),
    }
    let (account,): (String,) = session.row(fill!("select current_user()")).await?;
    let (user, host) = account.rsplit_once('@').unwrap_or((&account, "%"));
    Ok(Some(format!("grant insert on {table} to {}@{}", backquoted(user), backquoted(host))))
}
