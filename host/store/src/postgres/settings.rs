//! The timeouts and planner settings of connections to PostgreSQL, which depend on what a
//! connection is used for.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use crate::connections::SETTLE_LOCK_TIMEOUT;
use crate::servers::admission::Class;
use crate::servers::poll::POLL_LOCK_TIMEOUT;
use crate::{Pooler, StoreOptions};

/// The purpose of a group of connections.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    Claims,
    Settles,
    Checkpoints,
    Admin,
    Vacuum,
    /// The poll for due messages that many outboxes share.
    Polls,
    /// Registering the relay as idle in many outboxes, so that their producers send notifications.
    IdleRegistrations,
}

impl Purpose {
    const ALL: [Purpose; 7] = [
        Self::Claims,
        Self::Settles,
        Self::Checkpoints,
        Self::Admin,
        Self::Vacuum,
        Self::Polls,
        Self::IdleRegistrations,
    ];

    pub(super) fn class(self) -> Class {
        match self {
            Purpose::Claims => Class::Claim,
            Purpose::Settles => Class::Settle,
            Purpose::Checkpoints => Class::Checkpoint,
            Purpose::Admin | Purpose::IdleRegistrations => Class::Admin,
            Purpose::Polls => Class::Poll,
            Purpose::Vacuum => Class::Slow,
        }
    }

    /// The most connections that one outbox uses for this purpose. Settles get one more, so that
    /// settles and renewals continue while others wait for a lock.
    pub(super) fn connections_max(self, options: &StoreOptions) -> usize {
        options.connections_max + usize::from(self == Purpose::Settles)
    }
}

/// Returns the SQL that applies the settings to a new session, in one round trip.
pub(super) fn session_sql(options: &StoreOptions, purpose: Purpose) -> Arc<str> {
    let statements = settings(options, purpose)
        .into_iter()
        .map(|(name, value)| format!("set {name} = '{value}'"));
    Vec::from_iter(statements).join("; ").into()
}

/// Returns the SQL that begins a transaction and applies the settings only to it.
pub(super) fn begin_sql(options: &StoreOptions, purpose: Purpose) -> Arc<str> {
    // A default isolation level only affects later transactions, so `begin` names the level
    // instead.
    let mut begin = String::from("begin isolation level read committed");
    for (name, value) in settings(options, purpose)
        .iter()
        .filter(|(name, _)| *name != "default_transaction_isolation")
    {
        begin += &format!("; set local {name} = '{value}'");
    }
    begin.into()
}

/// Returns the SQL that switches a session from any other purpose to this one. It resets the other
/// purposes' settings by name, because `reset all` would also undo what a pooler has set for the
/// client, such as its encoding.
pub(super) fn switch_sql(options: &StoreOptions, purpose: Purpose) -> Arc<str> {
    // Behind a pooler, each transaction has the settings instead of the session.
    if options.pooler == Pooler::Transaction {
        return "".into();
    }
    let own = settings(options, purpose);
    let all_names =
        Purpose::ALL.into_iter().flat_map(|other| settings(options, other)).map(|(name, _)| name);
    let to_reset: BTreeSet<&str> =
        all_names.filter(|name| !own.iter().any(|(own_name, _)| own_name == name)).collect();
    let mut sql = session_sql(options, purpose).to_string();
    for name in to_reset {
        sql += &format!("; reset {name}");
    }
    sql.into()
}

fn settings(options: &StoreOptions, purpose: Purpose) -> Vec<(&'static str, String)> {
    // PostgreSQL reads 0 as no timeout, and accepts only 32 bits.
    let milliseconds =
        |duration: Duration| duration.as_millis().clamp(1, i32::MAX as u128).to_string();
    let lock_timeout = match purpose {
        Purpose::Settles => options.lock_timeout.min(SETTLE_LOCK_TIMEOUT),
        Purpose::Polls | Purpose::IdleRegistrations => options.lock_timeout.min(POLL_LOCK_TIMEOUT),
        _ => options.lock_timeout,
    };
    let mut settings = vec![
        ("default_transaction_isolation", "read committed".into()),
        ("statement_timeout", milliseconds(options.statement_timeout)),
        ("lock_timeout", milliseconds(lock_timeout)),
        // A relay whose host dies within a transaction would otherwise keep its rows locked until
        // TCP gives up. Behind a pooler each statement is a transaction.
        ("idle_in_transaction_session_timeout", milliseconds(options.statement_timeout)),
        // JIT compilation takes longer than running any of these statements.
        ("jit", "off".into()),
    ];
    // Planning a relay's statement takes several times as long as running it for one message, so
    // each connection plans it only once. That plan may be made for an empty table and then used
    // for a full one. The settings below and the statements' wording rule out bad plans:
    //
    // - Statements that find rows by ID or `ctid` test the state with `state || '' =` or `not in`.
    //   With a plain equality, the planner would scan the whole index of due messages.
    // - They test whether a row exists with `(select … limit 1) is null`, since an `exists` may
    //   become a join with the whole table.
    // - A settle uses a hash join. A nested loop took 140 ms for 500 messages, and the hash join
    //   takes 5 ms.
    let for_purpose: &[(&'static str, &str)] = match purpose {
        Purpose::Claims => &[
            ("plan_cache_mode", "force_generic_plan"),
            ("enable_seqscan", "off"),
            ("enable_tidscan", "on"),
            // A bitmap scan reads every old version of a key, where from_key_row.sql stops at the
            // newest.
            ("enable_bitmapscan", "off"),
        ],
        Purpose::Settles => &[
            ("plan_cache_mode", "force_generic_plan"),
            ("enable_seqscan", "off"),
            ("enable_nestloop", "off"),
            ("enable_hashjoin", "on"),
            // A bitmap scan would lock rows in their physical order, while other statements lock
            // them in the order of their IDs. That can deadlock.
            ("enable_bitmapscan", "off"),
        ],
        Purpose::Checkpoints => {
            &[("plan_cache_mode", "force_generic_plan"), ("enable_seqscan", "off")]
        }
        // Operators' queries depend on their parameters. A generic plan for any state would read
        // the whole table just to find that there are no dead letters.
        Purpose::Admin => &[("plan_cache_mode", "force_custom_plan")],
        // This hides the warning that a vacuum was skipped because another one is running.
        Purpose::Vacuum => &[("client_min_messages", "error")],
        Purpose::Polls => &[
            ("plan_cache_mode", "force_generic_plan"),
            ("enable_seqscan", "off"),
            ("enable_bitmapscan", "off"),
        ],
        Purpose::IdleRegistrations => &[],
    };
    settings.extend(for_purpose.iter().map(|(name, value)| (*name, (*value).to_owned())));
    if options.shard.is_some() {
        // Citus hides shards from `pg_class`, which the vacuum and doctor read.
        settings.push(("citus.show_shards_for_app_name_prefixes", "*".into()));
    }
    settings
}
