//! The session settings of connections to PostgreSQL.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use crate::StoreOptions;
use crate::connections::SETTLE_LOCK_TIMEOUT;
use crate::servers::poll::POLL_LOCK_TIMEOUT;

/// The purpose of a group of connections.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    Claims,
    Settles,
    Checkpoints,
    People,
    Vacuum,
    /// The batched poll of many outboxes.
    Polls,
    /// The rows that tell the producers of many outboxes whether to notify.
    Sleepers,
}

impl Purpose {
    const ALL: [Purpose; 7] =
        [Self::Claims, Self::Settles, Self::Checkpoints, Self::People, Self::Vacuum, Self::Polls, Self::Sleepers];

    /// The most connections that one outbox uses for this purpose. The extra one is for settles and renewals while other
    /// ones wait for a lock.
    pub(super) fn connections_max(self, options: &StoreOptions) -> usize {
        options.connections_max + usize::from(self == Purpose::Settles)
    }
}

/// The statements that set a new session up for `purpose`, in one round trip.
pub(super) fn set(options: &StoreOptions, purpose: Purpose) -> Arc<str> {
    let each = settings(options, purpose).into_iter().map(|(name, value)| format!("set {name} = '{value}'"));
    Vec::from_iter(each).join("; ").into()
}

/// The statements that begin a transaction with the settings for `purpose`.
pub(super) fn begin(options: &StoreOptions, purpose: Purpose) -> Arc<str> {
    let mut begin = String::from("begin isolation level read committed");
    for (name, value) in settings(options, purpose).iter().filter(|(name, _)| *name != "default_transaction_isolation")
    {
        begin += &format!("; set local {name} = '{value}'");
    }
    begin.into()
}

/// The statements that set a session up for `purpose`, whichever it had before. `reset all` would also undo what a
/// pooler has set for the client, such as its encoding.
pub(super) fn switch_to(options: &StoreOptions, purpose: Purpose) -> Arc<str> {
    let own = settings(options, purpose);
    let all = Purpose::ALL.into_iter().flat_map(|other| settings(options, other)).map(|(name, _)| name);
    let others: BTreeSet<&str> = all.filter(|name| own.iter().all(|(own, _)| own != name)).collect();
    others.into_iter().fold(set(options, purpose).to_string(), |text, name| text + "; reset " + name).into()
}

fn settings(options: &StoreOptions, purpose: Purpose) -> Vec<(&'static str, String)> {
    let milliseconds = |duration: Duration| duration.as_millis().clamp(1, i32::MAX as u128).to_string();
    let lock_timeout = match purpose {
        Purpose::Settles => options.lock_timeout.min(SETTLE_LOCK_TIMEOUT),
        Purpose::Polls | Purpose::Sleepers => options.lock_timeout.min(POLL_LOCK_TIMEOUT),
        _ => options.lock_timeout,
    };
    let mut settings = vec![
        ("default_transaction_isolation", "read committed".into()),
        ("statement_timeout", milliseconds(options.statement_timeout)),
        ("lock_timeout", milliseconds(lock_timeout)),
        // A relay whose host dies within a transaction would otherwise keep its rows locked until TCP gives up. Behind
        // a pooler each statement is a transaction.
        ("idle_in_transaction_session_timeout", milliseconds(options.statement_timeout)),
        // Compiling takes longer than any of these statements.
        ("jit", "off".into()),
    ];
    // Planning a relay's statement takes several times as long as running it for one message, so each connection plans
    // it once. That plan may be made for an empty table and kept for a full one. Statements that find rows by ids or
    // places therefore say `state || '' =` or `not in`: with a plain equality the planner would scan the whole index of
    // due messages. They also ask for the existence of a row by `(select … limit 1) is null`, since an `exists` may
    // become a join with the whole table. A settle must not compare each row with each settlement: that took 140 ms for
    // 500 messages, and the hash join takes 5.
    let planned: &[(&'static str, &str)] = match purpose {
        Purpose::Claims => &[
            ("plan_cache_mode", "force_generic_plan"),
            ("enable_seqscan", "off"),
            ("enable_tidscan", "on"),
            // A bitmap scan reads every old version of a key, where from_key_row.sql stops at the newest.
            ("enable_bitmapscan", "off"),
        ],
        Purpose::Settles => &[
            ("plan_cache_mode", "force_generic_plan"),
            ("enable_seqscan", "off"),
            ("enable_nestloop", "off"),
            ("enable_hashjoin", "on"),
            // A bitmap scan would lock rows in the order of their places, while other statements lock them in the order
            // of their ids: a deadlock.
            ("enable_bitmapscan", "off"),
        ],
        Purpose::Checkpoints => &[("plan_cache_mode", "force_generic_plan"), ("enable_seqscan", "off")],
        // People's questions differ: a plan for any state would read the whole table to find no dead letter.
        Purpose::People => &[("plan_cache_mode", "force_custom_plan")],
        // A vacuum that is skipped because another one runs is worth no warning.
        Purpose::Vacuum => &[("client_min_messages", "error")],
        Purpose::Polls => {
            &[("plan_cache_mode", "force_generic_plan"), ("enable_seqscan", "off"), ("enable_bitmapscan", "off")]
        }
        Purpose::Sleepers => &[],
    };
    settings.extend(planned.iter().map(|(name, value)| (*name, (*value).to_owned())));
    if options.shard.is_some() {
        // Citus hides shards from `pg_class`, which the vacuum and doctor read.
        settings.push(("citus.show_shards_for_app_name_prefixes", "*".into()));
    }
    settings
}
