//! The messages that handlers publish, subscriptions and checkpoints.

use outboxd_core::{
    Checkpoint, Draft, FollowUp, Message, MessageId, Order, Payload, Spreading, Subscription,
    TopicPattern,
};

use crate::assert_readable;

const HOPS_MAX: u32 = 3;

/// The text has a subscription, a topic, a payload, a key and headers, with `|` between them.
pub fn try_one(text: &str) {
    assert!(
        Checkpoint::from_column(text.as_bytes())
            .is_none_or(|read| read.to_column() == text.as_bytes())
    );
    let mut parts = text.split('|').map(str::to_owned);
    let (Some(pattern), Some(topic), Some(payload)) = (parts.next(), parts.next(), parts.next())
    else {
        return;
    };
    if let Some(subscription) =
        TopicPattern::parse(&pattern).ok().map(Subscription).filter(|one| one.matches(&topic))
    {
        let copies = Spreading::to([("lake", Order::None)], &topic).copies;
        let [FollowUp::Copy { topic: copy }] = &copies[..] else { panic!("{copies:?}") };
        assert!(subscription.copies("lake").matches(copy));
        assert_eq!(subscription.original("lake", copy), Some(&*topic));
    }

    let key = parts.next();
    let headers = std::iter::from_fn(|| parts.next().zip(parts.next())).collect();
    let draft = Draft { topic, key, payload, headers, ..Draft::default() };
    if let Err(error) = draft.check(1000) {
        return assert_readable(&error);
    }
    let chain = std::iter::successors(Some(draft.clone()), |last| {
        draft.clone().caused_by(&stored(last), HOPS_MAX).ok()
    });
    assert_eq!(chain.skip(1).nth(HOPS_MAX as usize), None, "a loop goes on");
}

fn stored(draft: &Draft) -> Message {
    Message {
        id: MessageId(Default::default()),
        topic: draft.topic.as_str().into(),
        key: draft.key.clone(),
        payload: Payload::Bytes(draft.payload.clone().into()),
        headers: draft.headers.clone().into_iter().collect(),
        created_at_ms: 0,
    }
}
