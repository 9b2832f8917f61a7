//! Finds the follow-ups that an erasure takes along, since a handler may have put a message's data
//! into them. One with another key or tenant is about somebody else, and stays.

use std::collections::{BTreeMap, BTreeSet};

use outboxd_core::endpoint_rules::TENANT_HEADER;
use outboxd_core::{Draft, Lineage, MessageId, Routing, TenantSource};
use outboxd_store::{OutboxAdmin, OutboxError, Search};

use super::bulk::BATCH;
use super::find;
use super::linked::LinkedMessage;

/// A message, reduced to what links it to its follow-ups.
pub(super) struct Link {
    id: MessageId,
    /// The ID that its handler saw, which its follow-ups name as their cause.
    shown_id: MessageId,
    key: Option<String>,
    tenant: Option<String>,
    is_finished: bool,
}

impl Link {
    /// `plugins` say which headers name a tenant.
    pub fn of(message: &LinkedMessage, plugins: &[Routing]) -> Link {
        let summary = &message.listed.summary;
        let tenant_headers = plugins.iter().filter_map(|plugin| match &plugin.tenant {
            Some(TenantSource::Header(name)) => Some(name.as_str()),
            _ => None,
        });
        let tenant = tenant_headers.chain([TENANT_HEADER]).find_map(|name| message.header(name));
        let key = message.lineage().original().map_or(summary.key.as_deref(), |it| it.key);
        Link {
            id: message.id,
            shown_id: Lineage::stable_id(&summary.topic, |name| message.header(name))
                .unwrap_or(message.id),
            key: key.map(Into::into),
            tenant: tenant.map(Into::into),
            is_finished: message.is_finished(),
        }
    }

    /// Returns whether it names nobody that `first` doesn't.
    fn belongs_with(&self, first: &Link) -> bool {
        let is_known =
            |name: &Option<String>| name.is_none() || [&first.key, &first.tenant].contains(&name);
        is_known(&self.key) && is_known(&self.tenant)
    }
}

#[derive(Default)]
pub(super) struct FollowUps {
    pub all: BTreeSet<MessageId>,
    /// The follow-ups that are waiting, and the messages that lead to them. Without those, a later
    /// erasure would not find them.
    pub unfinished: BTreeSet<MessageId>,
}

/// Finds the follow-ups of `matches`, their follow-ups and so on, with their copies.
pub(super) async fn find(
    store: &dyn OutboxAdmin,
    matches: &[Link],
    plugins: &[Routing],
) -> Result<FollowUps, OutboxError> {
    let search = Search { text: Some(Draft::CAUSE_HEADER.into()), ..Search::default() };
    let mut by_cause: BTreeMap<MessageId, Vec<Link>> = BTreeMap::new();
    for ids in find::all(store, &search.into(), None, usize::MAX).await?.chunks(BATCH as usize) {
        for message in LinkedMessage::load_without_payloads(store, ids).await? {
            if let Some(cause) = message.header(Draft::CAUSE_HEADER).and_then(|id| id.parse().ok())
            {
                by_cause.entry(MessageId(cause)).or_default().push(Link::of(&message, plugins));
            }
        }
    }
    Ok(descendants(matches, by_cause))
}

fn descendants(matches: &[Link], mut by_cause: BTreeMap<MessageId, Vec<Link>>) -> FollowUps {
    let mut found = FollowUps::default();
    let mut parents = BTreeMap::new();
    for first in matches {
        let mut causes = vec![(first.id, first.shown_id)];
        while let Some((parent, shown_id)) = causes.pop() {
            let follow_ups = by_cause.remove(&shown_id).unwrap_or_default();
            for link in follow_ups.iter().filter(|link| link.belongs_with(first)) {
                causes.push((link.id, link.shown_id));
                parents.insert(link.id, parent);
                found.all.insert(link.id);
                let mut unfinished = (!link.is_finished).then_some(link.id);
                while let Some(id) = unfinished.filter(|id| found.unfinished.insert(*id)) {
                    unfinished = parents.get(&id).copied();
                }
            }
        }
    }
    found
}
