//! Counts the events of a simulation. A counter that stays at zero shows a case that was not
//! tested.

macro_rules! counters {
    ($($(#[$doc:meta])* $count:ident,)*) => {
        #[derive(Clone, Debug, Default, PartialEq, Eq)]
        pub struct Counters {
            $($(#[$doc])* pub $count: u64,)*
            /// The most results that one relay had waiting to be written.
            pub results_waiting_max: usize,
        }

        impl Counters {
            pub fn add(&mut self, other: &Counters) {
                $(self.$count += other.$count;)*
                self.results_waiting_max = self.results_waiting_max.max(other.results_waiting_max);
            }
        }
    };
}

impl Counters {
    /// Counts a message that was released before its call, by the reason in its error.
    pub fn count_release_before_call(&mut self, error: &str) {
        self.released_after_waiting +=
            u64::from(error.starts_with("released because it waited too long"));
        self.released_at_shutdown +=
            u64::from(error.starts_with("the relay stopped before the attempt"));
    }
}

counters! {
    statements,
    calls,
    /// Statements, their effects on messages, starts and ends of calls, and operators' actions. The
    /// invariants are checked after each.
    steps,
    /// The sum of the hashes of all steps that concern a message, with their times. Two runs of one
    /// seed must have the same.
    digest,
    /// Settles and releases that changed nothing because their lease was lost.
    fenced,
    /// Settles and releases that took effect, but whose response was lost.
    responses_lost,
    /// Settles and releases that never reached the database.
    requests_lost,
    lease_expiries,
    /// Renewals that found their lease lost.
    lost_by_renewal,
    /// Results that were written after their lease had expired, because nobody had claimed the
    /// message again.
    late_settles,
    duplicates,
    parked,
    resumed,
    /// Retries that were made due early.
    woken,
    interrupted,
    /// Relays that were stopped or killed while a claim was in flight.
    stopped_in_a_claim,
    /// Claims of more messages than their plugins can run concurrently.
    prefetches,
    /// Prefetched messages that were released because they waited too long for a slot.
    released_after_waiting,
    /// Prefetched messages that were released because their relay stopped.
    released_at_shutdown,
    crashed,
    /// Messages that were dead-lettered after their last attempt.
    exhausted,
    discarded_in_flight,
    redriven,
    /// Claims in an ordered topic, of a message that was not the first of its key.
    in_order,
    /// Followers that were claimed, and those that were released because their run ended.
    followers,
    followers_dropped,
    /// Dead letters that blocked their key until an operator skipped them.
    skipped,
    /// Pauses of keys, by their cause.
    pauses_by_plugin,
    pauses_by_retry_after,
    pauses_by_circuit_breaker,
    pauses_by_rate_limit,
    /// Calls that started sooner than their key's rate limit allows, because the previous call had
    /// lost its lease or was interrupted.
    rate_limit_exceptions,
    /// Claims that took the last free slot of their key.
    limit_reached,
    /// Claims for a key whose circuit breaker had opened.
    probes,
    /// How often ordering was switched off or on.
    reordered,
    follow_ups,
    loops_ended,
    /// Attempts that began at a checkpoint.
    resumed_at_a_checkpoint,
    saves_fenced,
}
