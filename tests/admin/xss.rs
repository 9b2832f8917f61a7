//! Puts hostile text into every field that producers, targets and plugin authors can write. An HTML
//! parser then checks that the structure of each page is unchanged.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use outboxd::admin::Admin;
use outboxd::plugin::PluginInfo;
use outboxd_core::{Checkpoint, MessageId};
use outboxd_store::{
    Changed, Extent, Finished, HistoryEntry, Intervention, KeyFilter, KeySummary, Listed,
    MessageDetail, MessageFilter, MessageStatus, MessageSummary, OutboxAdmin, OutboxRecords,
    OutboxSchedules, Period, Scanned, Search, Selection, SpacedTopic, StoreError, StoredSchedules,
    Tallies, Tally, Tick, TopicStats,
};
use scraper::Html;
use uuid::Uuid;

use crate::router::{admin, get};

pub const CORPUS: &str = include_str!("xss_corpus.txt");
const FIELDS: [&str; 8] =
    ["topic", "key", "payload", "header name", "header value", "error", "reason", "plugin name"];

const HARMLESS: &str = "harmless";

/// A store with one message that has `text` in one field. Some of these fields can only get such
/// text through hand-written SQL.
#[derive(Clone)]
struct HostileStore {
    field: &'static str,
    text: String,
}

impl HostileStore {
    fn at(&self, field: &str) -> String {
        if self.field == field { self.text.clone() } else { HARMLESS.into() }
    }

    fn summary(&self) -> MessageSummary {
        MessageSummary {
            id: Uuid::nil().to_string(),
            topic: self.at("topic"),
            key: Some(self.at("key")),
            state: "dead".into(),
            attempts: 1,
            lapses: 0,
            reason: Some(self.at("reason")),
            last_error: Some(self.at("error")),
            created_at_ms: 0,
            available_at_ms: 0,
            expires_at_ms: None,
            delivered_at_ms: None,
            dead_at_ms: Some(0),
        }
    }

    fn admin(&self) -> Admin {
        let stats = TopicStats {
            dead: 1,
            pending: 1,
            blocked_keys: 1,
            last_error: Some(self.at("error")),
            ..TopicStats::default()
        };
        let plugin = PluginInfo {
            name: self.at("plugin name"),
            file: self.at("plugin name"),
            digest: Some(self.at("plugin name")),
            previous: None,
            topics: vec![self.at("topic")],
            hosts: vec![],
            private_networks: vec![],
            tcp: vec![],
            brokers: vec![],
            secrets: vec![],
            credentials: vec![],
            limits: None,
            state: "bad",
            canary: None,
            error: Some(self.at("error")),
            loaded_at_ms: None,
            calls: 0,
            faults: 0,
            last_error: Some(self.at("error")),
        };
        admin(
            Arc::new(self.clone()),
            vec![TopicStats { topic: self.at("topic"), ..stats }],
            vec![plugin],
        )
    }
}

#[async_trait]
impl OutboxRecords for HostileStore {
    async fn scan(&self, _: &Search, _: u32, _: u32) -> Result<Scanned, StoreError> {
        Ok(Scanned { ids: vec![MessageId(Uuid::nil())], stopped_at: None })
    }

    async fn listed(&self, _: &[MessageId], _: Extent) -> Result<Vec<Listed>, StoreError> {
        Ok(vec![Listed { summary: self.summary(), last: None, payload_start: self.at("payload") }])
    }

    async fn statuses(&self, ids: &[MessageId]) -> Result<Vec<MessageStatus>, StoreError> {
        let status = |id: &MessageId| MessageStatus {
            id: *id,
            state: outboxd_core::State::Dead,
            reason: None,
            attempts: 1,
            dead_at_ms: None,
            is_due: true,
            is_expired: false,
            is_head: false,
            may_become_head: false,
        };
        Ok(ids.iter().map(status).collect())
    }

    async fn whole(&self, _: MessageId) -> Result<Option<MessageDetail>, StoreError> {
        Ok(None)
    }

    async fn checkpoint(&self, _: MessageId) -> Result<Option<Checkpoint>, StoreError> {
        Ok(None)
    }

    async fn take_back(&self, _: &[MessageId]) -> Result<u64, StoreError> {
        Ok(0)
    }

    async fn keep(&self, _: &Intervention) -> Result<(), StoreError> {
        Ok(())
    }

    async fn interventions(&self, _: u32) -> Result<Vec<Intervention>, StoreError> {
        Ok(vec![Intervention {
            who: self.at("key"),
            what: self.at("topic"),
            ..Intervention::default()
        }])
    }

    async fn add_tallies(&self, _: &[Tally]) -> Result<(), StoreError> {
        Ok(())
    }

    async fn tallies(&self, _: Period) -> Result<Tallies, StoreError> {
        let cause = self.listed(&[], Extent::CAUSES).await?[0].cause();
        Ok(Tallies {
            slot_now: 100,
            rows: vec![(
                100,
                Tally { topic: self.at("topic"), cause, failed: 1, ..Tally::default() },
            )],
        })
    }
}

crate::endpoints_in_memory::endpoints_in_memory!(HostileStore, _hostile => &outboxd_store::MemoryStore::default());

#[async_trait]
impl OutboxSchedules for HostileStore {
    async fn schedules(&self) -> Result<StoredSchedules, StoreError> {
        Ok(StoredSchedules::default())
    }

    async fn register_schedule(&self, _: &str, _: &str) -> Result<(), StoreError> {
        Ok(())
    }

    async fn publish_tick(&self, _: &Tick) -> Result<bool, StoreError> {
        Ok(false)
    }
}

#[async_trait]
impl OutboxAdmin for HostileStore {
    async fn list(
        &self,
        _: &MessageFilter,
        _: Option<MessageId>,
        _: u32,
    ) -> Result<Vec<MessageSummary>, StoreError> {
        Ok(vec![self.summary()])
    }

    async fn show(&self, _: MessageId) -> Result<Option<MessageDetail>, StoreError> {
        let entry = HistoryEntry {
            at_ms: 0,
            attempt: 1,
            took_ms: 1,
            result: "dead".into(),
            reason: Some(self.at("reason")),
            error: Some(self.at("error")),
            http_status: Some(500),
            response: Some(self.at("error")),
            request: Some(self.at("error")),
            unanswered: false,
            trace_id: Some(self.at("header value")),
            digest: Some(self.at("plugin name")),
        };
        Ok(Some(MessageDetail {
            summary: self.summary(),
            dedup_key: Some(self.at("key")),
            headers: serde_json::json!({ (self.at("header name")): self.at("header value") }),
            payload: Some(self.at("payload")),
            payload_base64: None,
            content_type: Some(self.at("header value")),
            payload_bytes: 1,
            history: vec![entry],
        }))
    }

    async fn stats(&self) -> Result<Vec<TopicStats>, StoreError> {
        Ok(vec![])
    }

    async fn redrive(
        &self,
        _: &Selection,
        _: u32,
        _: Duration,
        _: Duration,
    ) -> Result<u64, StoreError> {
        Ok(0)
    }

    async fn discard(&self, _: &Selection, _: u32) -> Result<u64, StoreError> {
        Ok(0)
    }

    async fn retry_now(&self, _: &Selection, _: u32) -> Result<u64, StoreError> {
        Ok(0)
    }

    async fn purge(&self, _: Finished, _: Duration, _: u32) -> Result<u64, StoreError> {
        Ok(0)
    }

    async fn pause(&self, _: &str) -> Result<Changed, StoreError> {
        Ok(Changed::No)
    }

    async fn resume(&self, _: &str) -> Result<Changed, StoreError> {
        Ok(Changed::No)
    }

    async fn keys(&self, _: &KeyFilter, _: u32) -> Result<Vec<KeySummary>, StoreError> {
        Ok(vec![KeySummary {
            topic: self.at("topic"),
            key: self.at("key"),
            state: "blocked".into(),
            head: Some(Uuid::nil().to_string()),
            since_ms: 0,
            reason: Some(self.at("reason")),
            error: Some(self.at("error")),
            due_in_ms: None,
            depth: 1,
        }])
    }

    async fn skip_key(&self, _: &str, _: &str) -> Result<Changed, StoreError> {
        Ok(Changed::No)
    }

    async fn resume_key(&self, _: &str, _: &str) -> Result<Changed, StoreError> {
        Ok(Changed::No)
    }

    async fn spaced(&self) -> Result<Vec<SpacedTopic>, StoreError> {
        Ok(vec![])
    }

    async fn ordered_topics(&self) -> Result<Vec<String>, StoreError> {
        Ok(vec![])
    }

    async fn unorder(&self, _: &str, _: u32) -> Result<u64, StoreError> {
        Ok(0)
    }

    async fn ping(&self) -> Result<(), StoreError> {
        Ok(())
    }
}

/// Lists the elements with the names of their attributes. Text that is escaped does not change the
/// list.
pub fn shape(html: &str) -> Vec<String> {
    let document = Html::parse_document(html);
    let elements = document.root_element().descendent_elements();
    elements
        .map(|element| {
            let mut names: Vec<&str> = element.value().attrs().map(|(name, _)| name).collect();
            names.sort_unstable();
            format!("{} {}", element.value().name(), names.join(" "))
        })
        .collect()
}

/// Checks that every URL on the page is a path of the page itself.
pub fn all_urls_are_local(html: &str) -> bool {
    let document = Html::parse_document(html);
    let elements = document.root_element().descendent_elements();
    let mut urls = elements.flat_map(|element| {
        let attributes: Vec<(&str, &str)> = element.value().attrs().collect();
        attributes
            .into_iter()
            .filter(|(name, _)| ["href", "src", "action", "formaction"].contains(name))
    });
    urls.all(|(_, url)| url.starts_with('#') || (url.starts_with('/') && !url.starts_with("//")))
}

#[tokio::test]
async fn hostile_text_in_any_field_adds_no_element_and_no_attribute() {
    let corpus: Vec<&str> = CORPUS.lines().collect();
    assert_eq!(corpus.len(), 60);
    let message = format!("/messages/{}", Uuid::nil());
    let pages = ["/", "/messages?state=dead", "/keys", "/failures", "/changes", &message];
    for path in pages {
        // Each page gets a new fixture, since its snapshot goes stale while the corpus runs.
        let plain = HostileStore { field: "none", text: String::new() }.admin();
        let expected = get(&plain, path).await;
        assert!(
            expected.policy.contains("default-src 'none'") && !expected.policy.contains("unsafe")
        );
        let expected = shape(&expected.text);
        assert!(expected.len() > 10, "{path} shows something");

        for field in FIELDS {
            if !get(&HostileStore { field, text: "canary".into() }.admin(), path)
                .await
                .text
                .contains("canary")
            {
                continue;
            }
            for text in &corpus {
                let answer =
                    get(&HostileStore { field, text: (*text).to_owned() }.admin(), path).await;

                assert_eq!(answer.status, 200, "{path}");
                assert_eq!(shape(&answer.text), expected, "{text} as {field} on {path}");
                assert!(all_urls_are_local(&answer.text), "{text} as {field} on {path}");
            }
        }
    }
}

#[tokio::test]
async fn each_field_is_shown_somewhere() {
    let message = format!("/messages/{}", Uuid::nil());
    for field in FIELDS {
        let admin = HostileStore { field, text: "<b>seen</b>".into() }.admin();
        let mut shown = String::new();
        for path in ["/", "/messages", &message] {
            shown += &get(&admin, path).await.text;
        }

        assert!(shown.contains("&lt;b&gt;seen&lt;/b&gt;"), "{field} is shown nowhere");
    }
}

#[tokio::test]
async fn hostile_text_in_the_url_is_inert_too() {
    let plain = HostileStore { field: "none", text: String::new() }.admin();
    let expected = shape(&get(&plain, "/messages?topic=a").await.text);
    for text in CORPUS.lines() {
        let escaped: String = text.bytes().map(|byte| format!("%{byte:02x}")).collect();

        let filtered = get(&plain, &format!("/messages?topic={escaped}")).await;
        assert_eq!(shape(&filtered.text), expected, "{text}");
        assert!(all_urls_are_local(&filtered.text), "{text}");
        for path in ["/messages?text", "/messages?cause", "/confirm/redrive?key", "/try?topic"] {
            let hostile = get(&plain, &format!("{path}={escaped}")).await;
            let harmless = get(&plain, &format!("{path}=a")).await;
            assert_eq!(shape(&hostile.text), shape(&harmless.text), "{path}={text}");
        }
        for path in [
            format!("/messages?state={escaped}"),
            format!("/messages/{escaped}"),
            format!("/?done={escaped}"),
        ] {
            let refused = get(&plain, &path).await;
            assert!(refused.status.is_client_error(), "{path}");
            assert_eq!(
                shape(&refused.text),
                shape(&get(&plain, "/messages/a").await.text),
                "{path}"
            );
        }
    }
}
