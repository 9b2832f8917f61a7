//! Puts hostile text into every field that producers, targets and plugin authors can write. An HTML
//! parser then checks that the structure of each page is unchanged.

use std::any::Any;
use std::sync::Arc;

use async_trait::async_trait;
use outboxd_admin::Admin;
use outboxd_core::MessageId;
use outboxd_fakes::MemoryStore;
use outboxd_plugin::PluginInfo;
use outboxd_store::{
    HistoryEntry, Intervention, KeySummary, Listed, MessageDetail, MessageStatus, MessageSummary,
    OutboxError, Scanned, Tallies, Tally, TopicStats,
};
use scraper::Html;
use uuid::Uuid;

use crate::intercepted::{Intercepted, Interceptor};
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
            Arc::new(Intercepted { memory: MemoryStore::default(), interceptor: self.clone() }),
            vec![TopicStats { topic: self.at("topic"), ..stats }],
            vec![plugin],
        )
    }
}

impl HostileStore {
    fn detail(&self) -> MessageDetail {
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
            ..HistoryEntry::default()
        };
        MessageDetail {
            summary: self.summary(),
            dedup_key: Some(self.at("key")),
            headers: serde_json::json!({ (self.at("header name")): self.at("header value") }),
            payload: Some(self.at("payload")),
            payload_base64: None,
            content_type: Some(self.at("header value")),
            payload_bytes: 1,
            history: vec![entry],
        }
    }

    fn key(&self) -> KeySummary {
        KeySummary {
            topic: self.at("topic"),
            key: self.at("key"),
            state: "blocked".into(),
            head: Some(Uuid::nil().to_string()),
            since_ms: 0,
            reason: Some(self.at("reason")),
            error: Some(self.at("error")),
            due_in_ms: None,
            depth: 1,
        }
    }
}

#[async_trait]
impl Interceptor for HostileStore {
    async fn before(&self, _: &str) -> Result<(), OutboxError> {
        Ok(())
    }

    async fn after(&self, operation: &str, _: &MemoryStore) -> Option<Box<dyn Any + Send>> {
        let id = MessageId(Uuid::nil());
        let scanned = Scanned { ids: vec![id], stopped_at: None };
        let listed =
            Listed { summary: self.summary(), last: None, payload_start: self.at("payload") };
        Some(match operation {
            "scan" => Box::new(scanned),
            "scan_failures" => Box::new((scanned, vec![listed])),
            "listed" => Box::new(vec![listed]),
            "list" => Box::new(vec![self.summary()]),
            "show" => Box::new(Some(self.detail())),
            "keys" => Box::new(vec![self.key()]),
            "statuses" => Box::new(vec![MessageStatus {
                id,
                state: outboxd_core::State::Dead,
                reason: None,
                attempts: 1,
                dead_at_ms: None,
                is_due: true,
                is_expired: false,
                is_head: false,
                may_become_head: false,
            }]),
            "interventions" => Box::new(vec![Intervention {
                who: self.at("key"),
                what: self.at("topic"),
                ..Intervention::default()
            }]),
            "tallies" => {
                let tally = Tally {
                    topic: self.at("topic"),
                    cause: listed.cause(),
                    failed: 1,
                    ..Tally::default()
                };
                Box::new(Tallies { slot_now: 100, rows: vec![(100, tally)] })
            }
            _ => return None,
        })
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
        let rejected = get(&plain, &format!("/messages?since={escaped}")).await;
        let harmless = get(&plain, "/messages?since=a").await;
        assert_eq!(shape(&rejected.text), shape(&harmless.text), "since={text}");
        for path in [format!("/messages/{escaped}"), format!("/?done={escaped}")] {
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
