//! Creates the missing topic of a message, on a cluster with `auto.create.topics.enable`. Such a
//! cluster creates a topic when a client that allows this requests the topic's metadata.
//!
//! The main producer doesn't allow it. It refreshes the metadata of every topic that it has ever
//! used, and so would bring back deleted topics. A short-lived client sends the request instead.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tokio::time::{sleep, timeout};

use super::config::Config;
use super::producer::Producer;
use crate::error::BrokerError;

/// Messages for one topic share a request and its result for this long.
const SHARED_FOR: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Default)]
pub(super) struct TopicRequests(Mutex<HashMap<String, Arc<Request>>>);

struct Request {
    started: Instant,
    exists: OnceCell<bool>,
}

impl TopicRequests {
    /// Asks the cluster to create `topic`, and returns whether `producer` sees it within `limit`.
    pub(super) async fn create(
        &self,
        topic: &str,
        producer: &Producer,
        config: &Config,
        limit: Duration,
    ) -> bool {
        let request = {
            let mut requests = self.0.lock();
            requests.retain(|_, request| request.started.elapsed() < SHARED_FOR);
            let new = || Arc::new(Request { started: Instant::now(), exists: OnceCell::new() });
            requests.entry(topic.into()).or_insert_with(new).clone()
        };
        // Only the first message makes the request. The others wait for its result.
        let try_create = || async {
            matches!(
                timeout(limit, create_and_wait(topic, producer, config, limit)).await,
                Ok(Ok(()))
            )
        };
        *request.exists.get_or_init(try_create).await
    }
}

/// Requests the topic with a short-lived client, and waits until `producer` sees its partitions.
async fn create_and_wait(
    topic: &str,
    producer: &Producer,
    config: &Config,
    limit: Duration,
) -> Result<(), BrokerError> {
    let config =
        config.with("allow.auto.create.topics", "true").with("enable.idempotence", "false");
    Producer::new(&config)?.metadata(Some(topic.into()), limit).await?;
    let metadata = || producer.metadata(Some(topic.into()), limit);
    while metadata().await?.topics().iter().all(|topic| topic.partitions().is_empty()) {
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}
