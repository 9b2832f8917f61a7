//! The retention settings that a reload shares with the tasks that purge.

use std::sync::Arc;

use arc_swap::ArcSwap;
use outboxd_core::retention::TopicRetention;
use outboxd_relay::maintenance::purge::Retention;

/// `[retention]` as of the last reload.
#[derive(Clone)]
pub struct LiveRetention {
    pub global: Arc<ArcSwap<Retention>>,
    pub topics: Arc<ArcSwap<TopicRetention>>,
}

impl LiveRetention {
    pub fn new(global: Retention, topics: TopicRetention) -> Self {
        LiveRetention {
            global: ArcSwap::from_pointee(global).into(),
            topics: ArcSwap::from_pointee(topics).into(),
        }
    }
}
