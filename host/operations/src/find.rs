//! Searches for messages.
//!
//! The outbox has no index for searches, because it would slow down every insert. So each statement
//! examines a limited number of messages, called a *window*, and reports the ID at which it
//! stopped. [`page`] searches one window, for a list. [`all`] continues until it has examined the
//! whole outbox.
//!
//! An *event* is a message that fan-out copies. A [`Filter`]'s [`Search`] is the part that the
//! database evaluates.

use std::collections::HashSet;
use std::fmt;
use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

use outboxd_base::times::clock;
use outboxd_core::{Lineage, MessageId, State, in_doubt};
use outboxd_store::{
    Copies, EndpointFilter, Extent, Listed, OutboxAdmin, OutboxError, Scanned, Search,
};
use uuid::Uuid;

use super::bulk::BATCH;
use super::fields::FieldSearch;
use super::filter::{Filter, IdPart, UNDELIVERED};
use super::format::{counted, is_in_doubt, number};
use super::linked::without_copies;
use super::stable_ids::row_id;

/// The size of a window if the search is for text. Messages.
const TEXT_WINDOW: u32 = 20_000;
/// The size of a window for any other search. Messages.
pub(super) const WINDOW: u32 = 50_000;
/// Counting stops here, and a larger count is reported as "more than" this.
pub const COUNT_MAX: usize = 10_000;

/// One page of matches.
#[derive(Default)]
pub struct Found {
    pub messages: Vec<Listed>,
    /// The matches from this page on, among the messages that were searched.
    pub count: Count,
    /// The value of `after` for the next page, if more messages may match.
    pub next: Option<MessageId>,
    /// The number of messages that were searched. Set only if older messages were not.
    pub searched: Option<u32>,
    /// The first undelivered matches among the older messages. A flood of deliveries would
    /// otherwise hide the stuck message that the operator is looking for.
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

/// Whether a page lists every message, or groups copies under their event.
#[derive(Clone, Copy)]
pub enum Rows {
    Messages,
    /// A copy gets no row if its original matches too. It still counts as a match.
    Events,
}

impl Rows {
    /// Returns the matches that get a row. It may stop once it has `enough` of them.
    async fn select_rows(
        self,
        store: &dyn OutboxAdmin,
        ids: Vec<MessageId>,
        enough: usize,
    ) -> Result<Vec<MessageId>, OutboxError> {
        match self {
            Rows::Events => without_copies(store, &ids, enough).await,
            Rows::Messages => Ok(ids),
        }
    }
}

/// Searches window by window, until it has `limit` matches or `time_limit` has passed.
pub async fn page(
    rows: Rows,
    store: &dyn OutboxAdmin,
    filter: &Filter,
    after: Option<MessageId>,
    limit: usize,
    time_limit: Duration,
) -> Result<Found, OutboxError> {
    let started = Instant::now();
    let filter = resolve_filter(store, filter).await?;

    // One match more than `COUNT_MAX` shows that the count is "more than" that. `stopped_at` is
    // `None` once no message is left to examine.
    let (Scanned { mut ids, mut stopped_at }, mut searched) =
        scan_window(store, &filter, after, COUNT_MAX + 1).await?;
    while ids.len() < limit && stopped_at.is_some() && started.elapsed() < time_limit {
        let (scanned, window_size) = scan_window(store, &filter, stopped_at, COUNT_MAX + 1).await?;
        ids.extend(scanned.ids);
        stopped_at = scanned.stopped_at;
        searched = searched.saturating_add(window_size);
    }
    let has_unsearched = stopped_at.is_some();
    let count = Count::of(ids.len());
    let mut ids = rows.select_rows(store, ids, limit.saturating_add(1)).await?;
    let has_more_rows = ids.len() > limit;
    ids.truncate(limit);
    let mut found = Found {
        messages: load_rows(store, &ids).await?,
        count,
        next: if has_more_rows { ids.last().copied() } else { stopped_at },
        searched: if has_unsearched && !count.more { Some(searched) } else { None },
        older_undelivered: vec![],
    };
    let free_rows = limit - ids.len();
    if free_rows == 0 || !has_unsearched {
        return Ok(found);
    }

    // The page has room, so try the searches that an index makes cheap on the older messages.
    // First, the text may be a key. If keys have an index, add that key's delivered messages.
    let is_first_page = after.is_none();
    if is_first_page
        && filter.search.keys.is_empty()
        && let Some(text) = filter.search.text.clone()
        && let Some(mut by_key) = filter.clone().within(&[State::Delivered])
        && store.finds_keys().await?
    {
        by_key.search.keys = vec![text];
        let (mut older, _) = scan_window(store, &by_key, stopped_at, limit).await?;
        older.ids.truncate(free_rows);
        found.count.count += older.ids.len() as u64;
        older.ids = rows.select_rows(store, older.ids, limit).await?;
        found.messages.extend(store.listed(&older.ids, Extent::ROWS).await?);
    }
    // Second, delivered messages may have filled the windows, so search again without them.
    let includes_delivered = filter.search.takes(State::Delivered);
    if includes_delivered && let Some(undelivered) = filter.clone().within(&UNDELIVERED) {
        let (mut older, _) = scan_window(store, &undelivered, stopped_at, limit).await?;
        older.ids.truncate(free_rows);
        found.older_undelivered = store.listed(&older.ids, Extent::ROWS).await?;
    }
    Ok(found)
}

async fn load_rows(store: &dyn OutboxAdmin, ids: &[MessageId]) -> Result<Vec<Listed>, OutboxError> {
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
    ) -> Result<Self, OutboxError> {
        Ok(Scan { store, filter: resolve_filter(store, filter).await?, after, is_done: false })
    }

    /// Returns the matches of the next window, which may end early at `enough` matches.
    pub async fn next(&mut self, enough: usize) -> Result<Option<Vec<MessageId>>, OutboxError> {
        if self.is_done {
            return Ok(None);
        }
        let (Scanned { ids, stopped_at }, _) =
            scan_window(self.store, &self.filter, self.after, enough).await?;
        self.after = stopped_at;
        self.is_done = stopped_at.is_none();
        Ok(Some(ids))
    }
}

/// Returns the first `limit` matches in the whole outbox.
pub async fn all(
    store: &dyn OutboxAdmin,
    filter: &Filter,
    after: Option<MessageId>,
    limit: usize,
) -> Result<Vec<MessageId>, OutboxError> {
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

/// Counts the messages that a purge of `filter` would delete. A purge keeps a dead letter that
/// blocks its key.
pub async fn count_purgeable(
    store: &dyn OutboxAdmin,
    filter: &Filter,
) -> Result<Count, OutboxError> {
    let mut scan = Scan::new(store, filter, None).await?;
    let mut count = 0;
    while count <= COUNT_MAX
        && let Some(ids) = scan.next(COUNT_MAX + 1).await?
    {
        let statuses = store.statuses(&ids).await?;
        count += statuses
            .iter()
            .filter(|status| !(status.state == State::Dead && status.is_head))
            .count();
    }
    Ok(Count::of(count))
}

/// Searches the window that follows `after`, and also returns its size. The search may stop at
/// `enough` matches.
async fn scan_window(
    store: &dyn OutboxAdmin,
    filter: &Filter,
    after: Option<MessageId>,
    enough: usize,
) -> Result<(Scanned, u32), OutboxError> {
    if !filter.captured {
        return scan_for_candidates(store, filter, after, enough).await;
    }
    let (mut scanned, size) = scan_for_candidates(store, filter, after, usize::MAX).await?;
    let captured = captured_among(store, &scanned.ids).await?;
    scanned.ids.retain(|id| captured.contains(id));
    Ok((scanned, size))
}

pub(super) async fn captured_among(
    store: &dyn OutboxAdmin,
    ids: &[MessageId],
) -> Result<HashSet<MessageId>, OutboxError> {
    let mut captured = HashSet::new();
    for ids in ids.chunks(BATCH as usize) {
        captured.extend(store.captured(ids).await?);
    }
    Ok(captured)
}

/// Like [`scan_window`], without the filter `captured`.
async fn scan_for_candidates(
    store: &dyn OutboxAdmin,
    filter: &Filter,
    after: Option<MessageId>,
    enough: usize,
) -> Result<(Scanned, u32), OutboxError> {
    let Filter { in_doubt, scheduled, .. } = filter;
    let size = if filter.search.text.is_some() { TEXT_WINDOW } else { WINDOW };
    let Some(remaining) = ids_after(after, filter.search.oldest_first) else {
        return Ok((Scanned::default(), size));
    };
    let mut search =
        Search { ids: overlap(&filter.search.ids, &remaining), ..filter.search.clone() };
    search.not_due |= scheduled;
    if *in_doubt && search.reasons.is_empty() {
        search.reasons = vec![in_doubt::REASON];
    }
    // This is set for a text such as `payload.order=7`.
    let field_search = search.text.as_deref().and_then(FieldSearch::parse);
    let filters_by_failure =
        !filter.causes.is_empty() || filter.redriven || *in_doubt || *scheduled;
    if !filters_by_failure {
        let limit = enough.min(size as usize) as u32;
        return match field_search {
            Some(field) => field.scan(store, &search, size).await,
            None => Ok((store.scan(&search, size, limit).await?, size)),
        };
    }

    // The database cannot evaluate those filters, so load each match's last failure, and apply them
    // here.
    let (mut scanned, mut listed, size) = if let Some(field) = field_search {
        let (scanned, size) = field.scan(store, &search, size).await?;
        let listed = store.listed(&scanned.ids, Extent::CAUSES).await?;
        (scanned, listed, size)
    } else {
        let (scanned, listed) = store.scan_failures(&search, size, COUNT_MAX as u32).await?;
        // A scan that stops at its limit has not examined the whole window.
        let has_ended_early = scanned.ids.len() == COUNT_MAX;
        (scanned, listed, if has_ended_early { COUNT_MAX as u32 } else { size })
    };
    listed.retain(|message| !in_doubt || is_in_doubt(&message.summary));
    listed.retain(|message| !filter.redriven || message.is_redriven());
    if !filter.causes.is_empty() {
        listed.retain(|message| filter.takes_cause(&message.cause()));
    }
    listed.retain(|message| {
        !scheduled || (message.summary.attempts == 0 && message.summary.reason.is_none())
    });
    let matches: HashSet<Uuid> =
        listed.iter().filter_map(|message| message.summary.id.parse().ok()).collect();
    scanned.ids.retain(|id| matches.contains(&id.0));
    Ok((scanned, size))
}

/// Returns the IDs that follow `after` in the order of the search, or `None` if no ID can.
fn ids_after(after: Option<MessageId>, oldest_first: bool) -> Option<RangeInclusive<Uuid>> {
    match after.map(|after| after.0.as_u128()) {
        None => Some(Uuid::nil()..=Uuid::max()),
        Some(after) if oldest_first => Some(Uuid::from_u128(after.checked_add(1)?)..=Uuid::max()),
        Some(after) => Some(Uuid::nil()..=Uuid::from_u128(after.checked_sub(1)?)),
    }
}

fn overlap(a: &RangeInclusive<Uuid>, b: &RangeInclusive<Uuid>) -> RangeInclusive<Uuid> {
    *a.start().max(b.start())..=*a.end().min(b.end())
}

/// Completes a filter with facts from the database: what its ID refers to, and whether there are
/// any endpoints.
async fn resolve_filter(store: &dyn OutboxAdmin, given: &Filter) -> Result<Filter, OutboxError> {
    let mut filter = resolve_id(store, given).await?;
    let finds_copies = given.search.recipients.copies != Copies::None;
    if !finds_copies {
        return Ok(filter);
    }
    let search = &mut filter.search;
    let includes_delivered = search.takes(State::Delivered);
    if includes_delivered && !search.keys.is_empty() {
        // Without endpoints, every copy has its event's key, so the index of keys can find it. If
        // the role may not read the endpoints, assume that there are some.
        search.recipients.outbox_has_no_endpoints = store
            .list_endpoints(&EndpointFilter::default(), None, 1)
            .await
            .is_ok_and(|found| found.is_empty());
    }
    // Once an event has been copied, its own row is delivered or deleted. So if a filter has its ID
    // and a state such as `dead`, the operator means its copies, which are searched for instead.
    if !includes_delivered
        && let Some(part) = &given.id
        && let Some(id) = identified_id(store, part).await?
        && store
            .statuses(&[row_id(store, id).await?])
            .await?
            .iter()
            .all(|status| status.state == State::Delivered)
    {
        // Undo the conditions that `resolve_id` has added, since the copies have other IDs.
        search.ids = given.search.ids.clone();
        search.id_end = None;
        search.headers.extend([Lineage::header_of_copies(id)]);
    }
    Ok(filter)
}

/// Returns the ID that `part` identifies, if there is exactly one. A full ID is returned as it is,
/// even if its message was deleted.
async fn identified_id(
    store: &dyn OutboxAdmin,
    part: &IdPart,
) -> Result<Option<MessageId>, OutboxError> {
    match part.whole() {
        Some(id) => Ok(Some(id)),
        // The future is boxed because the calls are recursive. The recursion ends, because the
        // searches of `one` have no `id`.
        None => Ok(Box::pin(one(store, part)).await?.ok()),
    }
}

/// Turns the filter's `id` into a condition for the database. The digits are the start of an ID if
/// any message starts with them, and otherwise the end. A search text that starts an ID is treated
/// as that ID too, because the primary key finds it at any age.
async fn resolve_id(store: &dyn OutboxAdmin, filter: &Filter) -> Result<Filter, OutboxError> {
    let mut filter = filter.clone();
    let text_as_id = || filter.search.text.as_ref()?.parse::<IdPart>().ok();
    let Some(part) = filter.id.clone().or_else(text_as_id) else { return Ok(filter) };
    let by_prefix = Search { ids: id_range(store, &part).await?, ..Search::default() };
    let window = 1;
    let limit = 1;
    let is_prefix = !store.scan(&by_prefix, window, limit).await?.ids.is_empty();
    let ids_with_prefix = overlap(&filter.search.ids, &by_prefix.ids);
    match filter.id.take() {
        Some(_) if is_prefix || part.whole().is_some() => filter.search.ids = ids_with_prefix,
        Some(_) => filter.search.id_end = Some(part.as_end()),
        // The digits came from the text, which stays an ordinary search unless it starts an ID.
        None if is_prefix => {
            filter.search.ids = ids_with_prefix;
            filter.search.text = None;
        }
        None => {}
    }
    Ok(filter)
}

/// Returns the range of the IDs that start with `part`. For a full ID, the range has only its row.
/// The ID that a target sees for a copy differs from that of its row, and `row_id` accepts both.
async fn id_range(
    store: &dyn OutboxAdmin,
    part: &IdPart,
) -> Result<RangeInclusive<Uuid>, OutboxError> {
    let Some(id) = part.whole() else { return Ok(part.as_start()) };
    row_id(store, id).await.map(|row| row.0..=row.0)
}

/// The error for a short ID that matches no message, or several.
#[derive(Debug)]
pub struct NotOne(IdPart, Vec<MessageId>);

impl fmt::Display for NotOne {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let NotOne(part, matches) = self;
        match &matches[..] {
            [one, other, ..] => {
                write!(
                    f,
                    "{part} fits several messages, among them {one} and {other}; give more of the id"
                )
            }
            _ => write!(f, "there is no message whose id starts or ends with {part}"),
        }
    }
}

impl std::error::Error for NotOne {}

/// Finds the one message that a full or short ID identifies. It searches the whole outbox, because
/// the caller may be about to change the message.
pub async fn one(
    store: &dyn OutboxAdmin,
    part: &IdPart,
) -> Result<Result<MessageId, NotOne>, OutboxError> {
    if let Some(id) = part.whole() {
        return row_id(store, id).await.map(Ok);
    }
    let ids = fitting(store, part).await?;
    Ok(if let [id] = ids[..] { Ok(id) } else { Err(NotOne(part.clone(), ids)) })
}

/// Returns a few of the messages whose ID starts or ends with `part`: enough to know whether there
/// is exactly one.
pub async fn fitting(
    store: &dyn OutboxAdmin,
    part: &IdPart,
) -> Result<Vec<MessageId>, OutboxError> {
    let mut ids = all(
        store,
        &Search { ids: id_range(store, part).await?, ..Search::default() }.into(),
        None,
        2,
    )
    .await?;
    if part.whole().is_none() {
        ids.extend(
            all(
                store,
                &Search { id_end: Some(part.as_end()), ..Search::default() }.into(),
                None,
                2,
            )
            .await?,
        );
    }
    ids.dedup();
    Ok(ids)
}

/// Returns the note that a search has not examined all messages.
pub fn only_searched(searched: u32, after: Option<MessageId>) -> String {
    format!(
        "only the {} {} messages were searched",
        if after.is_some() { "next" } else { "newest" },
        number(searched)
    )
}

/// Like [`only_searched`], and adds how far back in time the search got, if the ID `next` contains
/// a time.
pub fn describe_search_extent(
    searched: u32,
    after: Option<MessageId>,
    next: Option<MessageId>,
) -> String {
    let time = next
        .filter(|id| id.0.get_version_num() == 7)
        .map(|id| format!(", back to {} UTC", clock(id.time_ms())));
    only_searched(searched, after) + &time.unwrap_or_default()
}

/// Suggests the syntax `payload.NAME=VALUE` if the search text looks like a field with a value.
/// Call it for a search that found nothing.
pub fn field_advice(filter: &Filter) -> Option<String> {
    let text = filter.search.text.as_deref().filter(|text| FieldSearch::parse(text).is_none())?;
    let (name, value) = text.split_once(['=', ':'])?;
    let name = name.trim().trim_start_matches("payload.").trim_matches('"');
    let is_name = name.starts_with(char::is_alphabetic)
        && name.chars().all(|char| char.is_alphanumeric() || "._-[]".contains(char));
    let is_url = value.starts_with("//");
    (is_name && !is_url).then(|| {
        format!("to match a field of the payload, search for payload.{name}={}", value.trim())
    })
}

/// Says how to speed up a search that may be for a key, if the outbox lacks the index.
pub async fn index_advice(store: &dyn OutboxAdmin, filter: &Filter) -> Option<&'static str> {
    let may_be_key = filter.search.takes(State::Delivered)
        && (!filter.search.keys.is_empty() || filter.search.text.is_some());
    let lacks_index = may_be_key && store.finds_keys().await.is_ok_and(|finds| !finds);
    lacks_index.then_some(
        "to find a delivered message of any age by its key, run \"outboxd migrate --index-keys\"",
    )
}
