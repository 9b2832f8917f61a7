//! Assembles the store for PostgreSQL.

use std::sync::Arc;
use std::time::Instant;

use super::Statements;
use super::driver::connector;
use super::group::Group;
use super::settings::Purpose;
use super::vacuum::Vacuum;
use super::wake::Listener;
use crate::admin::purge::Undeletable;
use crate::cancellations::LongLease;
use crate::claiming::ClaimState;
use crate::effects::BinaryGate;
use crate::refusals::Refusals;
use crate::servers::poll::Member;
use crate::wake::Signal;
use crate::way::Way;
use crate::{OnDelivered, Privileges, StoreError, StoreOptions};

/// The outbox in PostgreSQL. Groups of connections keep slow claims, handlers' checkpoints and people's commands from
/// delaying settles and renewals; the listener and the vacuum have one connection each.
pub(crate) struct Postgres {
    pub(crate) sql: Statements,
    pub(crate) claims: Group,
    pub(crate) long_sweeps: Group,
    pub(crate) settles: Group,
    pub(crate) checkpoints: Group,
    pub(crate) people: Group,
    pub(crate) privileges: Privileges,
    pub(crate) payload_max: i64,
    pub(crate) on_delivered: OnDelivered,
    pub(crate) signal: Arc<Signal>,
    pub(crate) listener: Option<Listener>,
    /// Its place in a batched poll, if it is one of many outboxes.
    pub(crate) member: Option<Arc<Member>>,
    pub(super) vacuum: Option<Arc<Vacuum>>,
    pub(crate) refusals: Refusals,
    pub(crate) left: Undeletable,
    pub(crate) claim_state: ClaimState,
    pub(crate) binary_gate: BinaryGate,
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
    /// Opens no connection yet: each statement connects if it must.
    pub(crate) fn connect(options: &StoreOptions) -> Result<Self, StoreError> {
        let signal = Arc::new(Signal::default());
        let listener = options.listens().then(|| Listener::start(options, signal.clone())).transpose()?;
        let connector = connector(options)?;
        let way = Way::to_server(options.connection_age_max, Instant::now());
        let group = |options: &StoreOptions, purpose| Group::new(options, connector.clone(), &way, purpose);
        let sql = Statements::of(options);
        let vacuum = Vacuum::new(options, &sql)?;
        Ok(Self::assemble(options, Parts { sql, signal, listener, member: None, vacuum }, group))
    }

    pub(super) fn assemble(
        options: &StoreOptions,
        parts: Parts,
        group: impl Fn(&StoreOptions, Purpose) -> Group,
    ) -> Self {
        let Parts { sql, signal, listener, member, vacuum } = parts;
        let group = |options: &StoreOptions, purpose| group(options, purpose).guarded(options, purpose);
        Postgres {
            sql,
            claims: group(options, Purpose::Claims),
            long_sweeps: group(&options.for_long_sweeps(), Purpose::Claims),
            settles: group(options, Purpose::Settles),
            checkpoints: group(options, Purpose::Checkpoints),
            people: group(options, Purpose::People),
            privileges: Privileges::postgres(options, options.shard.is_some()),
            payload_max: i64::try_from(options.payload_max).unwrap_or(i64::MAX),
            on_delivered: options.on_delivered,
            signal,
            listener,
            member,
            vacuum,
            refusals: Refusals::default(),
            left: Undeletable::default(),
            claim_state: Default::default(),
            binary_gate: BinaryGate::default(),
            long_lease: LongLease::default(),
        }
    }
}
