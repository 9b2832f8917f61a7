//! Defines the [`Postgres`] store, and builds it from its options.

use std::sync::Arc;

use super::Statements;
use super::group::{Group, pool};
use super::listener::Listener;
use super::settings::Purpose;
use super::vacuum::Vacuum;
use crate::admin::purge::Undeletable;
use crate::cancellations::LongLease;
use crate::claiming::ClaimState;
use crate::refusals::RefusalLog;
use crate::servers::poll::Member;
use crate::servers::pool::{ServerPool, new_id};
use crate::wake::Signal;
use crate::{OnDelivered, OutboxError, Privileges, StoreOptions};

/// An outbox in PostgreSQL.
///
/// Each kind of work has its own group of connections, so that slow claims, handlers' checkpoints
/// and operators' commands can't delay settles and lease renewals. The listener and the vacuum have
/// one connection each.
pub(crate) struct Postgres {
    pub(crate) sql: Statements,
    pub(crate) claims: Group,
    /// For the polls for due messages that read through all dead rows. They need a longer statement
    /// timeout than claims have.
    pub(crate) long_sweeps: Group,
    pub(crate) settles: Group,
    pub(crate) checkpoints: Group,
    pub(crate) admin: Group,
    /// Writes the `grant` statements that a role needs for this outbox.
    pub(crate) privileges: Privileges,
    pub(crate) payload_max: i64,
    pub(super) endpoint_keys: crate::EndpointKeys,
    pub(crate) on_delivered: OnDelivered,
    /// Wakes the relay when a message may be due.
    pub(crate) signal: Arc<Signal>,
    /// Receives producers' notifications, and raises `signal`.
    pub(crate) listener: Option<Listener>,
    /// The outbox's entry in the poll that checks many idle outboxes at once, if there are many.
    pub(crate) member: Option<Arc<Member>>,
    pub(super) vacuum: Option<Arc<Vacuum>>,
    /// Logs what the database has rejected, at most once a minute.
    pub(crate) refusals: RefusalLog,
    /// Lets purges skip the finished messages that the database refuses to delete.
    pub(crate) undeletable: Undeletable,
    pub(crate) claim_state: ClaimState,
    /// Whether this relay has recorded that its leases are longer than a producer's cancel assumes.
    pub(crate) long_lease: LongLease,
}

/// The parts that differ between a process's only outbox and one of many.
pub(super) struct Parts {
    pub(super) sql: Statements,
    pub(super) signal: Arc<Signal>,
    pub(super) listener: Option<Listener>,
    pub(super) member: Option<Arc<Member>>,
    pub(super) vacuum: Option<Arc<Vacuum>>,
}

impl Postgres {
    /// Creates the store without connecting. Connections are opened when statements need them.
    pub(crate) fn connect(options: &StoreOptions) -> Result<Self, OutboxError> {
        let signal = Arc::new(Signal::default());
        let server = ServerPool::for_one_outbox();
        let pool = pool(server.clone(), options)?;
        let start_listener = || Listener::start(options, signal.clone(), pool.shortage.clone());
        let listener = options.listens().then(start_listener).transpose()?;
        let outbox_id = new_id();
        let group =
            |options: &StoreOptions, purpose| Group::new(&pool, options, outbox_id, purpose);
        let sql = Statements::of(options);
        let vacuum = Vacuum::new(server, options, &sql)?;
        Ok(Self::assemble(options, Parts { sql, signal, listener, member: None, vacuum }, group))
    }

    /// Builds the store. `group` creates the connections for each purpose.
    pub(super) fn assemble(
        options: &StoreOptions,
        parts: Parts,
        group: impl Fn(&StoreOptions, Purpose) -> Group,
    ) -> Self {
        let Parts { sql, signal, listener, member, vacuum } = parts;
        // On Citus, the guard makes each statement lock the outbox's shard.
        let group = |options: &StoreOptions, purpose| {
            group(options, purpose).with_shard_guard(options, purpose)
        };
        let is_citus = options.shard.is_some();
        Postgres {
            sql,
            claims: group(options, Purpose::Claims),
            long_sweeps: group(&options.for_long_sweeps(), Purpose::Claims),
            settles: group(options, Purpose::Settles),
            checkpoints: group(options, Purpose::Checkpoints),
            admin: group(options, Purpose::Admin),
            privileges: Privileges::postgres(options, is_citus),
            payload_max: i64::try_from(options.payload_max).unwrap_or(i64::MAX),
            endpoint_keys: options.endpoint_keys.clone(),
            on_delivered: options.on_delivered,
            signal,
            listener,
            member,
            vacuum,
            refusals: RefusalLog::default(),
            undeletable: Undeletable::default(),
            claim_state: Default::default(),
            long_lease: LongLease::default(),
        }
    }
}
