//! A memory store whose operations a test can fail, delay or give another result.

use std::any::Any;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use async_trait::async_trait;
use outboxd_core::{Checkpoint, Draft, MessageId};
use outboxd_fakes::MemoryStore;
use outboxd_store::PauseChange;
use outboxd_store::*;
use uuid::Uuid;

#[async_trait]
pub trait Interceptor: Send + Sync {
    /// An error fails the operation before it changes anything.
    async fn before(&self, operation: &str) -> Result<(), OutboxError>;

    /// May return a value that replaces the operation's, and has its type.
    async fn after(&self, operation: &str, memory: &MemoryStore) -> Option<Box<dyn Any + Send>>;
}

pub struct Intercepted<I> {
    pub memory: MemoryStore,
    pub interceptor: I,
}

macro_rules! forward {
    ($name:ident { $($method:ident($($argument:ident: $type:ty),*) -> $output:ty;)* } $($other:tt)*) => {
        #[async_trait]
        impl<I: Interceptor> $name for Intercepted<I> {
            $(async fn $method(&self, $($argument: $type),*) -> Result<$output, OutboxError> {
                self.interceptor.before(stringify!($method)).await?;
                let output = self.memory.$method($($argument),*).await;
                let replaced = self.interceptor.after(stringify!($method), &self.memory).await;
                replaced.map_or(output, |value| Ok(*value.downcast().expect("the right type")))
            })*
            $($other)*
        }
    };
}

forward! {
    OutboxContents {
        payloads(ids: &[MessageId]) -> BTreeMap<MessageId, Vec<u8>>;
        dedup_keys(ids: &[MessageId]) -> Vec<String>;
        captured(ids: &[MessageId]) -> Vec<MessageId>;
        histories(ids: &[MessageId]) -> BTreeMap<MessageId, Vec<HistoryEntry>>;
        copies(originals: &[MessageId], among: RangeInclusive<Uuid>, window: u32) -> Vec<MessageId>;
        finished(state: Finished, ages: RangeInclusive<Duration>, after: Option<&FinishedMessage>, limit: u32) -> Vec<FinishedMessage>;
        purge_ids(ids: &[MessageId], state: Finished, older_than: Duration) -> u64;
        rollup_causes() -> Vec<String>;
        erase_remnant(remnant: Remnant<'_>) -> ();
    }
    fn payload_bytes_max(&self) -> u64 { self.memory.payload_bytes_max() }
}

forward! {
    OutboxReplay {
        replay_facts(ids: &[MessageId]) -> Vec<ReplayFacts>;
        oldest_delivery() -> Option<i64>;
        requeue(messages: &[Requeue]) -> u64;
        insert_copies(copies: &[NewCopy]) -> u64;
    }
}

forward! {
    OutboxSchedules {
        schedules() -> StoredSchedules;
        register_schedule(name: &str, timetable: &str) -> ();
        publish_tick(outbox: &str, tick: &Tick) -> bool;
    }
}

forward! {
    OutboxEndpoints {
        endpoints_of(tenants: &[String]) -> Vec<Endpoint>;
        endpoint_targets(ids: &[String]) -> Vec<EndpointTarget>;
        record_endpoint_failure(id: &str, revision: i64, error: &str) -> ();
        record_endpoint_success(id: &str, revision: i64) -> ();
        disable_failing_endpoint(id: &str, revision: i64, reason: &str, notification: &Draft) -> bool;
        repaired_endpoints(topic: &str) -> Vec<(String, i64)>;
        list_endpoints(filter: &EndpointFilter, after: Option<&str>, limit: u32) -> Vec<Endpoint>;
        endpoint(id: &str) -> Option<Endpoint>;
        endpoint_deliveries(id: &str, tenant: &str, which: Deliveries, before: Option<MessageId>, limit: u32) -> Vec<EndpointDelivery>;
        notify_of_failing_endpoint(id: &str, revision: i64, notification: &Draft) -> bool;
        seal_endpoints(how: Sealing, after: &str) -> SealedPage;
        endpoints_by_key() -> Vec<KeyUse>;
    }
    fn endpoint_keys(&self) -> &EndpointKeys { self.memory.endpoint_keys() }
}

forward! {
    OutboxDeploys {
        plugin_pauses() -> Vec<PluginPause>;
        change_pauses(required: Option<&PluginPause>, changes: &[PauseChange]) -> bool;
        missing_privileges(feature: outboxd_store::Feature) -> Option<String>;
        proofs() -> Vec<(String, String)>;
        add_proof(plugin: &str, id: &str) -> ();
        loaded_plugins(environment: &str) -> Vec<String>;
        add_loaded_plugin(environment: &str, plugin: &str) -> ();
        sightings() -> (i64, Vec<String>);
        change_sightings(add: &[String], remove: &[String]) -> ();
        may_have_backlog(topic: &str, key: &str, before: MessageId) -> bool;
    }
}

forward! {
    OutboxChanges {
        apply(change: OperatorChange<'_>, entry: Option<&Intervention>) -> Changed;
    }
}

forward! {
    OutboxSubmissions {
        begin_submission(id: Uuid) -> bool;
        finish_submission(id: Uuid, result: &str) -> ();
        submission(id: Uuid) -> Option<Submission>;
        delete_submission(id: Uuid) -> ();
        submissions() -> Vec<Uuid>;
        now_ms() -> i64;
    }
}

forward! {
    OutboxLimits {
        read_limit(name: &str) -> StoredLimit;
        write_limit(name: &str, revision: i64, state: &str) -> bool;
    }
}

forward! {
    OutboxRecords {
        scan(search: &Search, window: u32, limit: u32) -> Scanned;
        scan_failures(search: &Search, window: u32, limit: u32) -> (Scanned, Vec<Listed>);
        listed(ids: &[MessageId], extent: Extent) -> Vec<Listed>;
        statuses(ids: &[MessageId]) -> Vec<MessageStatus>;
        whole(id: MessageId) -> Option<MessageDetail>;
        checkpoint(id: MessageId) -> Option<Checkpoint>;
        take_back(ids: &[MessageId]) -> u64;
        drop_follow_ups(ids: &[MessageId]) -> ();
        keep(intervention: &Intervention) -> ();
        interventions(limit: u32) -> Vec<Intervention>;
        add_tallies(tallies: &[Tally], facts: &[outboxd_store::Fact]) -> ();
        progress() -> outboxd_store::Progress;
        failed_messages(ids: &[MessageId]) -> Vec<FailedMessage>;
        forget_failures(ids: &[MessageId]) -> ();
        tallies(period: Period) -> Tallies;
    }
}

forward! {
    OutboxAdmin {
        list(filter: &MessageFilter, after: Option<MessageId>, limit: u32) -> Vec<MessageSummary>;
        show(id: MessageId) -> Option<MessageDetail>;
        stats() -> Vec<TopicStats>;
        bounded_stats() -> Vec<TopicStats>;
        finds_keys() -> bool;
        waits() -> Vec<TopicWaits>;
        oldest_held(topic: &str) -> Vec<Duration>;
        key_wait(topic: &str, key: &str) -> KeyWait;
        endpoint_counts(within: Duration) -> EndpointCounts;
        failing_tenants() -> Vec<String>;
        redrive(selection: &Selection, limit: u32, first_after: Duration, spacing: Duration) -> u64;
        discard(selection: &Selection, limit: u32) -> u64;
        retry_now(selection: &Selection, limit: u32) -> u64;
        purge(state: Finished, older_than: Duration, limit: u32) -> u64;
        erase(ids: &[MessageId]) -> u64;
        environments() -> Vec<String>;
        stamp(environment: Option<&str>) -> ();
        kept() -> Option<Kept>;
        pause(topic: &str) -> Changed;
        resume(topic: &str) -> Changed;
        keys(filter: &KeyFilter, limit: u32) -> Vec<KeySummary>;
        pause_key(topic: &str, key: &str, time: Duration) -> ();
        resume_key(topic: &str, key: &str) -> Changed;
        spaced() -> Vec<SpacedTopic>;
        ordered_topics() -> Vec<String>;
        unorder(topic: &str, limit: u32) -> u64;
        complete_cancellations(limit: u32) -> u64;
        purge_replacements(older_than: Duration, limit: u32) -> u64;
        schema_error() -> Option<OutboxError>;
        ping() -> ();
        oldest_snapshot() -> Option<SnapshotHolder>;
    }
    fn listening(&self) -> Listening { self.memory.listening() }
}
