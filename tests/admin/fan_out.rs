//! A fixture for fan-out: an outbox in memory with an owner, two subscribers and a plugin that
//! delivers to endpoints.

use std::sync::Arc;
use std::time::Duration;

use outboxd_admin::Admin;
use outboxd_base::plugins::Route;
use outboxd_core::{
    AttemptRecord, Catalog, EndpointCopy, Lane, MessageId, Order, Original, Reason, Routing,
    Settlement, Subscription, TenantSource, TopicPattern, Transition,
};
use outboxd_fakes::Shortcuts as _;
use outboxd_fakes::{MemoryMessage, MemoryStore};
use outboxd_store::delivery::DeliveryStore as _;
use outboxd_store::{MessageFilter, OutboxAdmin as _};
use serde_json::{Value, json};

use crate::router::{admin, post_json};

pub const ORDERS: &str = "orders.created";
pub const TO_ENDPOINTS: &str = "hooks/@endpoints";
const CATALOG: &str = r#"{"orders.created": {"description": "New", "example": {"total": 1.50}}}"#;

struct FakePlugins;

impl outboxd_fakes::Routes for FakePlugins {
    fn route(&self, _: &str) -> Option<Route> {
        None
    }

    fn count(&self) -> usize {
        4
    }

    fn routing(&self) -> Vec<Routing> {
        let subscription = Subscription(TopicPattern::Prefix("orders.".into()));
        let subscriber = |name: &str| Routing {
            plugin: name.into(),
            topics: vec![subscription.copies(name)],
            subscriptions: vec![subscription.clone()],
            tenant: (name == "hooks").then(|| TenantSource::Header("tenant".into())),
            formats: vec!["slack".into()],
            catalog: Arc::new(Catalog::parse(CATALOG).unwrap()),
            ..Routing::default()
        };
        let owner = Routing {
            plugin: "mailer".into(),
            topics: vec![TopicPattern::Exact("mail".into())],
            ..Routing::default()
        };
        vec![owner, subscriber("crm"), subscriber("lake"), subscriber("hooks")]
    }
}

pub struct FanOutFixture {
    pub store: Arc<MemoryStore>,
    pub admin: Admin,
}

pub fn message(topic: &str, headers: &[(&str, &str)]) -> MemoryMessage {
    let headers =
        headers.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect();
    MemoryMessage {
        topic: topic.into(),
        payload: b"{}".to_vec(),
        headers,
        ..MemoryMessage::default()
    }
}

pub fn dead(reason: Reason) -> Transition {
    Transition::Dead { reason, error: "no".into() }
}

impl FanOutFixture {
    pub fn new() -> FanOutFixture {
        let store = Arc::new(MemoryStore::default());
        let mut admin = admin(store.clone(), vec![], vec![]);
        admin.handlers = outboxd_fakes::plugins(Arc::new(FakePlugins));
        FanOutFixture { store, admin }
    }

    /// Ends an attempt of each due message of a topic. As in a relay, only one that a plugin
    /// handled has a digest.
    pub async fn finish(&self, topic: &str, transition: Transition) {
        let lanes = [Lane::new(topic, 20_000, Order::None)];
        let claims =
            self.store.claim_oldest(&lanes, Duration::from_secs(30), 3).await.unwrap().claims;
        let digest = (topic == "mail" || topic.contains('/')).then(|| "5c1e09af".into());
        let settlements = claims.iter().map(|claim| Settlement {
            record: AttemptRecord { digest: digest.clone(), ..AttemptRecord::of(claim.attempt) },
            ..Settlement::of(claim, transition.clone())
        });
        self.store.settle(&Vec::from_iter(settlements)).await.unwrap();
    }

    pub async fn finished(&self, message: MemoryMessage, transition: Transition) -> MessageId {
        let topic = message.topic.clone();
        let id = self.store.put(message);
        self.finish(&topic, transition).await;
        id
    }

    pub async fn order(&self, tenant: &str) -> MessageId {
        self.finished(message(ORDERS, &[("tenant", tenant)]), Transition::Delivered).await
    }

    pub async fn copy(
        &self,
        subscriber: &str,
        original: MessageId,
        transition: Transition,
    ) -> MessageId {
        let copy = message(
            &format!("{subscriber}/{ORDERS}"),
            &[("outboxd-original", &original.to_string())],
        );
        self.finished(copy, transition).await
    }

    pub async fn endpoint_copy(
        &self,
        endpoint: &str,
        tenant: &str,
        of: MessageId,
        transition: Transition,
    ) -> MessageId {
        let original = Original { id: &of.to_string(), topic: ORDERS, key: None };
        let copy = EndpointCopy::new("hooks", endpoint, tenant, original);
        let copy = MemoryMessage {
            key: Some(copy.endpoint),
            headers: copy.headers,
            ..message(&copy.topic, &[])
        };
        self.finished(copy, transition).await
    }

    /// Posts to the API, and returns the response of a request that must succeed.
    pub async fn post(&self, path: &str, body: Value) -> Value {
        let response = post_json(&self.admin, &format!("/api/{path}"), body).await;
        assert_eq!(response.status, 200, "{path}: {}", response.text);
        response.json()
    }

    pub async fn add_endpoint(&self, tenant: &str) -> String {
        let added = self
            .post("endpoints", json!({ "tenant": tenant, "url": "https://a.example/hooks" }))
            .await;
        added["id"].as_str().unwrap().into()
    }

    /// The IDs of the pending messages, sorted.
    pub async fn pending(&self) -> Vec<MessageId> {
        let filter =
            MessageFilter { state: Some(outboxd_core::State::Pending), ..MessageFilter::default() };
        let listed = self.store.list(&filter, None, 20_000).await.unwrap();
        listed.iter().rev().map(|message| MessageId(message.id.parse().unwrap())).collect()
    }

    /// The audit log, oldest first.
    pub async fn audit_log(&self) -> Vec<String> {
        let entries = self.admin.store.interventions(100).await.unwrap();
        entries
            .iter()
            .rev()
            .map(|entry| format!("{} {} {:?}", entry.action, entry.what, entry.changed))
            .collect()
    }
}
