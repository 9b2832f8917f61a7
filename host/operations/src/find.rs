//! Finds messages, window by window: the outbox has no index for searches, since producers would pay for it.

use std::collections::HashSet;
use std::fmt;
use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

use outboxd_base::times::clock;
use outboxd_core::{Lineage, MessageId, State, in_doubt};
use outboxd_store::{Copies, EndpointFilter, Extent, Listed, OutboxAdmin, Scanned, Search, StoreError};
use uuid::Uuid;

use super::fields::Field;
use super::filter::{Filter, IdPart, Query, UNDELIVERED};
use super::format::{counted, is_in_doubt, number};
use super::linked::without_copies;
use super::stable_ids::row_id;

/// The messages that one search for text examines.
const TEXT_WINDOW: u32 = 20_000;
/// The messages that any other search examines.
pub(super) const WINDOW: u32 = 50_000;
/// The greatest exact count.
pub const COUNT_MAX: usize = 10_000;

/// One page of matches.
#[derive(Default)]
pub struct Found {
    pub messages: Vec<Listed>,
    /// The matches from this page on, among the messages that were searched.
    pub count: Count,
    /// The value of `after` that goes on, if more messages may match.
    pub next: Option<MessageId>,
    /// The number of messages that were searched, if there are older ones.
    pub searched: Option<u32>,
    /// The first undelivered matches among those older ones. A flood of deliveries would otherwise hide the very message
    /// that somebody misses.
    pub older_undelivered: Vec<Listed>,
}

/// A number of messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Count {
    pub count: u64,
    /// There are more than [`COUNT_MAX`].
    pub more: bool,
}

impl Count {
    pub fn of(found: usize) -> Count {
        Count { count: found.min(COUNT_MAX) as u64, more: found > COUNT_MAX }
    }

    /// Writes the count before a noun, as in `more than 10,000 messages`.
    pub fn with(self, noun: &str) -> String {
        format!("{}{}", if self.more { "more than " } else { "" }, counted(self.count, noun))
    }
}

/// Searches one window, and loads at most `limit` matches.
pub async fn page(
    store: &dyn OutboxAdmin,
    query: &Query,
    after: Option<MessageId>,
    limit: usize,
) -> Result<Found, StoreError> {
    page_of(Rows::Messages, store, &query.clone().into(), after, limit, Duration::ZERO).await
}

/// What a page has one row for.
#[doc(hidden)]
#[derive(Clone, Copy)]
pub enum Rows {
    Messages,
    /// A copy gets no row if its original matches too. It still counts as a match.
    Events,
}

impl Rows {
    /// Returns at least the first `enough` of the matches that get a row.
    async fn among(
        self,
        store: &dyn OutboxAdmin,
        ids: Vec<MessageId>,
        enough: usize,
    ) -> Result<Vec<MessageId>, StoreError> {
        match self {
            Rows::Events if store.contents().is_ok() => without_copies(store, &ids, enough).await,
            _ => Ok(ids),
        }
    }
}

/// Like [`page`], and searches further windows until the page is full or `patience` has passed.
#[doc(hidden)]
pub async fn page_of(
    rows: Rows,
    store: &dyn OutboxAdmin,
    filter: &Filter,
    after: Option<MessageId>,
    limit: usize,
    patience: Duration,
) -> Result<Found, StoreError> {
    let began = Instant::now();
    let filter = resolved(store, filter).await?;
    let query = &filter.query;
    let (Scanned { mut ids, mut stopped_at }, mut size) = window(store, &filter, after, COUNT_MAX + 1).await?;
    while ids.len() < limit && stopped_at.is_some() && began.elapsed() < patience {
        let (more, searched) = window(store, &filter, stopped_at, COUNT_MAX + 1).await?;
        ids.extend(more.ids);
        stopped_at = more.stopped_at;
        size = size.saturating_add(searched);
    }
    let count = Count::of(ids.len());
    let mut ids = rows.among(store, ids, limit.saturating_add(1)).await?;
    let is_full = ids.len() > limit;
    ids.truncate(limit);
    let mut found = Found {
        messages: listed(store, &ids).await?,
        count,
        next: if is_full { ids.last().copied() } else { stopped_at },
        searched: stopped_at.filter(|_| !count.more).map(|_| size),
        older_undelivered: vec![],
    };
    // A text that is a whole key is found at any age.
    if let Some(key) = query.search.text.clone().filter(|_| after.is_none() && query.search.keys.is_empty())
        && ids.len() < limit
        && stopped_at.is_some()
        && let Some(mut by_key) = filter.clone().within(&[State::Delivered])
        && store.finds_keys().await?
    {
        by_key.query.search.keys = vec![key];
        let (mut older, _) = window(store, &by_key, stopped_at, limit).await?;
        older.ids.truncate(limit - ids.len());
        found.count.count += older.ids.len() as u64;
        older.ids = rows.among(store, older.ids, limit).await?;
        found.messages.extend(store.listed(&older.ids, Extent::ROWS).await?);
    }
    if ids.len() < limit
        && stopped_at.is_some()
        && query.search.takes(State::Delivered)
        && let Some(undelivered) = filter.clone().within(&UNDELIVERED)
    {
        let (mut older, _) = window(store, &undelivered, stopped_at, limit).await?;
        older.ids.truncate(limit - ids.len());
        found.older_undelivered = store.listed(&older.ids, Extent::ROWS).await?;
    }
    Ok(found)
}

async fn listed(store: &dyn OutboxAdmin, ids: &[MessageId]) -> Result<Vec<Listed>, StoreError> {
    let mut messages = Vec::new();
    for ids in ids.chunks(COUNT_MAX) {
        messages.extend(store.listed(ids, Extent::ROWS).await?);
    }
    Ok(messages)
}

/// A search that continues window by window until it has examined every message.
pub(super) struct Scan<'a> {
    store: &'a dyn OutboxAdmin,
    filter: Filter,
    after: Option<MessageId>,
    is_done: bool,
}

impl<'a> Scan<'a> {
    pub async fn new(
        store: &'a dyn OutboxAdmin,
        filter: &Filter,
        after: Option<MessageId>,
    ) -> Result<Self, StoreError> {
        Ok(Scan { store, filter: resolved(store, filter).await?, after, is_done: false })
    }

    /// Returns the matches of the next window, which may end early at `enough` matches.
    pub async fn next(&mut self, enough: usize) -> Result<Option<Vec<MessageId>>, StoreError> {
        if self.is_done {
            return Ok(None);
        }
        let (Scanned { ids, stopped_at }, _) = window(self.store, &self.filter, self.after, enough).await?;
        (self.after, self.is_done) = (stopped_at, stopped_at.is_none());
        Ok(Some(ids))
    }
}

/// Returns the first `limit` matches in the whole outbox.
pub async fn all(
    store: &dyn OutboxAdmin,
    query: &Query,
    after: Option<MessageId>,
    limit: usize,
) -> Result<Vec<MessageId>, StoreError> {
    all_of(store, &query.clone().into(), after, limit).await
}

#[doc(hidden)]
pub async fn all_of(
    store: &dyn OutboxAdmin,
    filter: &Filter,
    after: Option<MessageId>,
    limit: usize,
) -> Result<Vec<MessageId>, StoreError> {
    let mut scan = Scan::new(store, filter, after).await?;
    let mut ids = Vec::new();
    while ids.len() < limit
        && let Some(found) = scan.next(limit - ids.len()).await?
    {
        ids.extend(found);
    }
    ids.truncate(limit);
    Ok(ids)
}

/// Counts the messages that a purge of `query` would delete: a dead letter that blocks its key is kept.
pub async fn count_purgeable(store: &dyn OutboxAdmin, query: &Query) -> Result<Count, StoreError> {
    let (mut scan, mut count) = (Scan::new(store, &query.clone().into(), None).await?, 0);
    while count <= COUNT_MAX
        && let Some(ids) = scan.next(COUNT_MAX + 1).await?
    {
        let statuses = store.statuses(&ids).await?;
        count += statuses.iter().filter(|status| !(status.state == State::Dead && status.is_head)).count();
    }
    Ok(Count::of(count))
}

/// Searches the window that follows `after`, and also returns its size. The search may stop at `enough` matches.
async fn window(
    store: &dyn OutboxAdmin,
    Filter { query, recipients, in_doubt }: &Filter,
    after: Option<MessageId>,
    enough: usize,
) -> Result<(Scanned, u32), StoreError> {
    let size = if query.search.text.is_some() { TEXT_WINDOW } else { WINDOW };
    let rest = match after.map(|after| after.0.as_u128()) {
        None => Some((0, u128::MAX)),
        Some(after) if query.search.oldest_first => after.checked_add(1).map(|first| (first, u128::MAX)),
        Some(after) => after.checked_sub(1).map(|last| (0, last)),
    };
    let Some((first, last)) = rest else { return Ok((Scanned::default(), size)) };
    let ids = overlap(&query.search.ids, &(Uuid::from_u128(first)..=Uuid::from_u128(last)));
    let mut search = Search { ids, ..query.search.clone() };
    if *in_doubt && search.reasons.is_empty() {
        search.reasons = vec![in_doubt::REASON];
    }
    let needs_failures = !query.causes.is_empty() || query.redriven || *in_doubt;
    let (mut scanned, mut listed, size) = if let Some(field) = search.text.as_deref().and_then(Field::parse) {
        let (scanned, size) = field.scan(store, &search, recipients, size).await?;
        if !needs_failures {
            return Ok((scanned, size));
        }
        let listed = store.listed(&scanned.ids, Extent::CAUSES).await?;
        (scanned, listed, size)
    } else if needs_failures {
        let (scanned, listed) = recipients.scan_failures(store, &search, size, COUNT_MAX as u32).await?;
        let size = if scanned.ids.len() == COUNT_MAX { COUNT_MAX as u32 } else { size };
        (scanned, listed, size)
    } else {
        return Ok((recipients.scan(store, &search, size, enough.min(size as usize) as u32).await?, size));
    };
    listed.retain(|message| !in_doubt || is_in_doubt(&message.summary));
    listed.retain(|message| !query.redriven || message.is_redriven());
    listed.retain(|message| query.causes.is_empty() || query.causes.contains(&message.cause()));
    let matches: HashSet<Uuid> = listed.iter().filter_map(|message| message.summary.id.parse().ok()).collect();
    scanned.ids.retain(|id| matches.contains(&id.0));
    Ok((scanned, size))
}

fn overlap(a: &RangeInclusive<Uuid>, b: &RangeInclusive<Uuid>) -> RangeInclusive<Uuid> {
    *a.start().max(b.start())..=*a.end().min(b.end())
}

/// Completes a filter with what only the outbox can tell.
async fn resolved(store: &dyn OutboxAdmin, given: &Filter) -> Result<Filter, StoreError> {
    let query = &given.query;
    let mut filter = Filter { query: with_id(store, query).await?, ..given.clone() };
    if given.recipients.copies == Copies::None {
        return Ok(filter);
    }
    let search = &mut filter.query.search;
    if search.takes(State::Delivered) && !search.keys.is_empty() {
        // A role without the privilege can't tell.
        filter.recipients.outbox_has_no_endpoints = !store.schema().await?.has_endpoints
            || store.list_endpoints(&EndpointFilter::default(), None, 1).await.is_ok_and(|found| found.is_empty());
    }
    // An event is delivered or deleted once it has been routed, so any other state is that of its recipients.
    if let Some(part) = query.id.as_ref().filter(|_| !search.takes(State::Delivered))
        && let Some(id) = named_by(store, part).await?
        && store.statuses(&[row_id(store, id).await?]).await?.iter().all(|status| status.state == State::Delivered)
    {
        search.ids = query.search.ids.clone();
        search.id_end = None;
        search.headers.extend([Lineage::header_of_copies(id)]);
    }
    Ok(filter)
}

/// Returns a whole ID as it is, also if its message was deleted.
async fn named_by(store: &dyn OutboxAdmin, part: &IdPart) -> Result<Option<MessageId>, StoreError> {
    match part.whole() {
        Some(id) => Ok(Some(id)),
        // The search for a part comes back here, without an ID.
        None => Ok(Box::pin(one(store, part)).await?.ok()),
    }
}

/// Decides whether the query's id is a start or an end. A text that starts an id is taken as that id, which the primary
/// key finds at any age.
async fn with_id(store: &dyn OutboxAdmin, query: &Query) -> Result<Query, StoreError> {
    let mut query = query.clone();
    let Some(part) = query.id.clone().or_else(|| query.search.text.as_ref()?.parse().ok()) else { return Ok(query) };
    let starting = Search { ids: starting_with(store, &part).await?, ..Search::default() };
    let is_a_start = !store.scan(&starting, 1, 1).await?.ids.is_empty();
    let ids = overlap(&query.search.ids, &starting.ids);
    match query.id.take() {
        Some(_) if is_a_start || part.whole().is_some() => query.search.ids = ids,
        Some(_) => query.search.id_end = Some(part.as_end()),
        None if is_a_start => (query.search.ids, query.search.text) = (ids, None),
        None => {}
    }
    Ok(query)
}

/// Returns the rows that start with a short ID, or the one that a whole ID stands for.
async fn starting_with(store: &dyn OutboxAdmin, part: &IdPart) -> Result<RangeInclusive<Uuid>, StoreError> {
    let Some(id) = part.whole() else { return Ok(part.as_start()) };
    row_id(store, id).await.map(|row| row.0..=row.0)
}

/// The reason why a short id names no single message.
#[derive(Debug)]
pub struct NotOne(IdPart, Vec<MessageId>);

impl fmt::Display for NotOne {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.1[..] {
            [one, other, ..] => {
                write!(f, "{} fits several messages, among them {one} and {other}; give more of the id", self.0)
            }
            _ => write!(f, "there is no message whose id starts or ends with {}", self.0),
        }
    }
}

impl std::error::Error for NotOne {}

/// Finds the one message that a short id names. All ids are compared, since the message may be about to be changed.
pub async fn one(store: &dyn OutboxAdmin, part: &IdPart) -> Result<Result<MessageId, NotOne>, StoreError> {
    if let Some(id) = part.whole() {
        return row_id(store, id).await.map(Ok);
    }
    let ids = fitting(store, part).await?;
    Ok(if let [id] = ids[..] { Ok(id) } else { Err(NotOne(part.clone(), ids)) })
}

/// Returns enough of the messages that an ID fits to tell whether there is exactly one.
pub async fn fitting(store: &dyn OutboxAdmin, part: &IdPart) -> Result<Vec<MessageId>, StoreError> {
    let mut ids =
        all(store, &Search { ids: starting_with(store, part).await?, ..Search::default() }.into(), None, 2).await?;
    if part.whole().is_none() {
        ids.extend(all(store, &Search { id_end: Some(part.as_end()), ..Search::default() }.into(), None, 2).await?);
    }
    ids.dedup();
    Ok(ids)
}

/// Says that a search has not seen all messages.
pub fn only_searched(searched: u32, after: Option<MessageId>) -> String {
    format!("only the {} {} messages were searched", if after.is_some() { "next" } else { "newest" }, number(searched))
}

/// The same with the time that it has come back to, if the ID at which it continues has one.
#[doc(hidden)]
pub fn how_far(searched: u32, after: Option<MessageId>, next: Option<MessageId>) -> String {
    let time = next.filter(|id| id.0.get_version_num() == 7).map(|id| format!(", back to {} UTC", clock(id.time_ms())));
    only_searched(searched, after) + &time.unwrap_or_default()
}

/// Suggests the search for a field, if a text that has found nothing looks like one.
#[doc(hidden)]
pub fn field_advice(query: &Query) -> Option<String> {
    let text = query.search.text.as_deref().filter(|text| Field::parse(text).is_none())?;
    let (name, value) = text.split_once(['=', ':'])?;
    let name = name.trim().trim_start_matches("payload.").trim_matches('"');
    let is_name = name.starts_with(char::is_alphabetic)
        && name.chars().all(|char| char.is_alphanumeric() || "._-[]".contains(char));
    (is_name && !value.starts_with("//"))
        .then(|| format!("to match a field of the payload, search for payload.{name}={}", value.trim()))
}

/// Says how to speed up a search that may be for a key, if the outbox lacks the index.
pub async fn index_advice(store: &dyn OutboxAdmin, query: &Query) -> Option<&'static str> {
    let may_be_key =
        query.search.takes(State::Delivered) && (!query.search.keys.is_empty() || query.search.text.is_some());
    let lacks_index = may_be_key && store.finds_keys().await.is_ok_and(|finds| !finds);
    lacks_index.then_some("to find a delivered message of any age by its key, run \"outboxd migrate --index-keys\"")
}
