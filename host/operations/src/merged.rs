//! Merges the results of several outboxes into one: searches, keys, failure causes and the audit
//! log. [`Across`] is a set of outboxes, and its method `each` runs a query in all of them.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use outboxd_core::MessageId;
use outboxd_store::{Intervention, KeyFilter, KeySummary, Listed, OutboxAdmin, OutboxError, Store};

use super::across::{Across, Named, Target};
use super::causes::{Causes, Group};
use super::filter::IdPart;
use super::find::{self, COUNT_MAX, Count, Found};

/// Gives access to an outbox's store.
pub trait HasStore: Clone {
    fn store(&self) -> &dyn OutboxAdmin;
}

impl HasStore for Store {
    fn store(&self) -> &dyn OutboxAdmin {
        &*self.admin
    }
}

/// One page of the matches in several outboxes. IDs begin with their time, so a single ID serves as
/// the cursor for all outboxes.
#[derive(Default)]
pub struct Matches {
    /// Newest first.
    pub messages: Vec<Named<Listed>>,
    /// A preview of matches that are older than `next`. The search of a busy outbox may stop at a
    /// recent message, and the page ends there. Without the preview, that would hide an older match
    /// in a quiet outbox.
    pub older: Vec<Named<Listed>>,
    /// The number of matches in all outboxes, up to [`COUNT_MAX`].
    pub count: Count,
    /// The count of each outbox that has matches.
    pub counts: BTreeMap<String, Count>,
    /// The cursor for the next page, if more messages may match.
    pub next: Option<MessageId>,
    /// The number of messages that were searched in one outbox. Set only if that outbox has older
    /// messages that were not searched.
    pub searched: Option<u32>,
}

impl Matches {
    fn add(&mut self, outbox: &str, found: Found) {
        let named = |item| Named { outbox: outbox.into(), item };
        self.messages.extend(found.messages.into_iter().map(named));
        self.older.extend(found.older_undelivered.into_iter().map(named));
        if found.count.count > 0 {
            self.counts.insert(outbox.into(), found.count);
        }
        let count = self.count.count + found.count.count;
        let more = self.count.more || found.count.more || count > COUNT_MAX as u64;
        self.count = Count { count: count.min(COUNT_MAX as u64), more };
        self.searched = self.searched.or(found.searched);
        self.continue_at(found.next);
    }

    /// Moves the cursor to `id` if that is newer. The next page must start at the newest position
    /// where any outbox has more to show.
    fn continue_at(&mut self, id: Option<MessageId>) {
        self.next = self.next.max(id);
    }

    /// Sorts the matches newest first and then by outbox, and keeps about `limit` of them.
    fn sort_and_truncate(&mut self, limit: usize) {
        for list in [&mut self.messages, &mut self.older] {
            list.sort_by(|a, b| {
                (&b.item.summary.id, &a.outbox).cmp(&(&a.item.summary.id, &b.outbox))
            });
        }
        if let Some(last) =
            self.messages.get(limit.saturating_sub(1)).map(|last| last.item.summary.id.clone())
        {
            // Keep all messages that have the last ID. Databases that were copied from one another
            // share IDs, and the cursor cannot point between equal IDs.
            let page_len = self.messages.partition_point(|message| message.item.summary.id >= last);
            if page_len < self.messages.len() {
                self.messages.truncate(page_len);
                self.continue_at(last.parse().ok().map(MessageId));
            }
        }
        self.older.truncate(limit);
    }

    /// Moves the matches beyond the cursor to `older`. Not every outbox was searched that far, and
    /// the next page will list them.
    fn finish(&mut self, limit: usize) {
        if let Some(cursor) = self.next.map(|id| id.to_string()) {
            let page_len =
                self.messages.partition_point(|message| message.item.summary.id >= cursor);
            self.older.extend(self.messages.drain(page_len..));
        }
        self.sort_and_truncate(limit);
        // The preview only fills the rest of the page.
        self.older.truncate(limit.saturating_sub(self.messages.len()));
    }
}

impl<S: HasStore> Across<S> {
    /// Merges the pages that `page` finds, each with at most `limit` messages. The page of a single
    /// outbox is returned as it is.
    pub async fn search<Work>(
        &mut self,
        limit: usize,
        page: impl Fn(S) -> Work,
    ) -> Result<Matches, OutboxError>
    where
        Work: Future<Output = Result<Found, OutboxError>>,
    {
        let mut matches = Matches::default();
        let is_single_outbox = self.targets.len() == 1;
        self.each(page, |target, found| {
            matches.add(&target.name, found);
            if !is_single_outbox {
                matches.sort_and_truncate(limit);
            }
        })
        .await?;
        if !is_single_outbox {
            matches.finish(limit);
        }
        Ok(matches)
    }

    /// Finds the messages that a full or short ID matches, at most a few in each outbox.
    pub async fn locate(
        &mut self,
        id: &IdPart,
    ) -> Result<Vec<(Target<S>, MessageId)>, OutboxError> {
        let mut found: Vec<(Target<S>, MessageId)> = Vec::new();
        let find_matches = |outbox: S| async move { find::fitting(outbox.store(), id).await };
        self.each(find_matches, |target, ids| {
            found.extend(ids.into_iter().map(|id| (target.clone(), id)))
        })
        .await?;
        found.sort_by(|a, b| a.0.name.cmp(&b.0.name));
        Ok(found)
    }

    /// Lists the keys of all outboxes, the one with the longest wait first.
    pub async fn keys(
        &mut self,
        filter: &KeyFilter,
        limit: u32,
    ) -> Result<Vec<Named<KeySummary>>, OutboxError> {
        let keys = |outbox: S| async move { outbox.store().keys(filter, limit).await };
        self.first(limit as usize, |key: &KeySummary| key.since_ms, keys).await
    }

    /// Lists the audit log of all outboxes, newest first.
    pub async fn changes(&mut self, limit: u32) -> Result<Vec<Named<Intervention>>, OutboxError> {
        let changes = |outbox: S| async move { outbox.store().interventions(limit).await };
        self.first(limit as usize, |change: &Intervention| Reverse(change.at_ms), changes).await
    }

    /// Adds up the outboxes' failures by cause, such as `503 from hooks.example.com`. The cause
    /// with the most dead and waiting messages comes first.
    pub async fn causes<Work>(&mut self, causes: impl Fn(S) -> Work) -> Result<Causes, OutboxError>
    where
        Work: Future<Output = Result<Causes, OutboxError>>,
    {
        let mut groups = BTreeMap::<String, Group>::new();
        let mut more = false;
        self.each(causes, |target, found| {
            more |= found.more;
            for group in found.groups {
                add_group(groups.entry(group.cause.clone()).or_default(), &target.name, group);
            }
        })
        .await?;
        let mut groups: Vec<Group> = groups.into_values().collect();
        groups.sort_by_key(|group| Reverse((group.dead + group.waiting, group.attempts)));
        Ok(Causes { groups, more })
    }
}

/// Adds one outbox's failures of a cause to those of the other outboxes.
fn add_group(sum: &mut Group, outbox: &str, group: Group) {
    sum.cause = group.cause;
    sum.attempts += group.attempts;
    sum.since_ms = sum.since_ms.into_iter().chain(group.since_ms).min();
    // A curve has the number of failed attempts in each interval of the period.
    sum.curve.resize(sum.curve.len().max(group.curve.len()), 0);
    sum.curve.iter_mut().zip(group.curve).for_each(|(sum, count)| *sum += count);
    sum.dead += group.dead;
    sum.waiting += group.waiting;
    sum.topics.extend(group.topics);
    // An example is a message's ID, so the greater one is newer.
    if group.example > sum.example {
        sum.example = group.example;
        sum.error = group.error;
    }
    // An outbox has no name if the configuration has a single database.
    if !outbox.is_empty() {
        sum.outboxes.insert(outbox.into(), group.dead + group.waiting);
    }
}

#[cfg(test)]
mod tests {
    use outboxd_store::MessageSummary;
    use uuid::Uuid;

    use super::*;

    /// Simulates the page of a store that examines `window` messages. An ID matches unless it is
    /// divisible by three.
    fn page(ids: &[u128], after: Option<MessageId>, window: usize, limit: usize) -> Found {
        let id = |id: &u128| MessageId(Uuid::from_u128(*id));
        let remaining: Vec<u128> = ids
            .iter()
            .rev()
            .copied()
            .filter(|id| after.is_none_or(|after| *id < after.0.as_u128()))
            .collect();
        let matches: Vec<u128> =
            remaining.iter().take(window).copied().filter(|id| id % 3 != 0).collect();
        let listed = |number: &u128| Listed {
            summary: MessageSummary { id: id(number).to_string(), ..MessageSummary::default() },
            last: None,
            payload_start: String::new(),
        };
        let stopped_at = (remaining.len() > window).then(|| id(&remaining[window - 1]));
        let next = if matches.len() > limit { Some(id(&matches[limit - 1])) } else { stopped_at };
        Found {
            messages: matches.iter().take(limit).map(listed).collect(),
            next,
            ..Found::default()
        }
    }

    fn merged(
        outboxes: &[Vec<u128>],
        after: Option<MessageId>,
        window: usize,
        limit: usize,
    ) -> Matches {
        let mut matches = Matches::default();
        for (name, ids) in outboxes.iter().enumerate() {
            matches.add(&name.to_string(), page(ids, after, window, limit));
            matches.sort_and_truncate(limit);
        }
        matches.finish(limit);
        matches
    }

    #[test]
    fn the_pages_show_every_match_once_and_in_order() {
        let outboxes = [(1..60).collect(), (20..90).step_by(7).collect(), vec![2, 41, 100], vec![]];
        let mut expected: Vec<u128> =
            outboxes.concat().into_iter().filter(|id| id % 3 != 0).collect();
        expected.sort_by_key(|id| Reverse(*id));
        for (window, limit) in [(1, 1), (2, 5), (5, 2), (7, 7), (100, 3), (100, 100)] {
            let mut shown = Vec::new();
            let mut after = None;
            loop {
                let matches = merged(&outboxes, after, window, limit);
                shown.extend(
                    matches
                        .messages
                        .iter()
                        .map(|message| message.item.summary.id.parse::<Uuid>().unwrap().as_u128()),
                );
                after = matches.next;
                if after.is_none() {
                    break;
                }
            }

            assert_eq!(shown, expected, "window {window}, limit {limit}");
        }
    }

    #[test]
    fn a_busy_outbox_does_not_hide_the_match_of_a_quiet_one() {
        let matches = merged(&[(30..300).step_by(3).collect(), vec![1]], None, 10, 5);

        assert!(matches.messages.is_empty() && matches.next.is_some());
        assert_eq!(matches.older[0].outbox, "1");
    }
}
