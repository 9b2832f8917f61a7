//! Finds claimable messages beyond the oldest ones, in topics that are ordered or limited by key.
//!
//! A claim reads only a *window*: a bounded number of consecutive due messages, normally the
//! oldest. That window can be full of messages that cannot start, such as the backlog of other keys
//! or rows that an application has locked. The keys behind them would then starve.
//!
//! So some claims also do a lookahead *search* in one topic. A search claims from the window of the
//! newest messages, and moves a *cursor* window by window through the messages in between. One
//! *pass* of the cursor through the topic may take several searches.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use outboxd_core::Lane;
use outboxd_core::failure::Position;
use tokio::time::Instant;

use crate::claiming::ClaimOperations;
use crate::delivery::Claimed;
use crate::key_rows::{KeySearch, window_size};
use crate::{ClaimTerms, OutboxError};

/// The interval between two searches, as a multiple of the last search's duration. So searches that
/// find nothing hardly slow down deliveries.
const INTERVAL_FACTOR: u32 = 10;
/// The factor while claims find nothing, when there are no deliveries to slow down.
const IDLE_INTERVAL_FACTOR: u32 = 2;
const INTERVAL_MIN: Duration = Duration::from_millis(100);
/// The longest pause of the cursor after a pass that found nothing.
const CURSOR_PAUSE_MAX: Duration = Duration::from_secs(30);
/// How long the cursor may move in one search. No other topic is claimed meanwhile.
const CURSOR_TIME_MAX: Duration = Duration::from_millis(20);

/// Where a window starts, counted in due messages from a given position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Edge {
    /// After this many messages.
    After(i64),
    /// This many messages before the end.
    Last(i64),
}

impl Edge {
    /// Returns the statement's sort direction and offset.
    pub fn order(self) -> (&'static str, i64) {
        match self {
            Edge::After(rows) => ("asc", rows),
            Edge::Last(rows) => ("desc", rows - 1),
        }
    }
}

/// The state that is kept between searches.
#[derive(Default)]
pub(crate) struct Lookahead {
    /// Whether the last claim left due messages behind in a topic with keys.
    pub(crate) has_backlog: bool,
    /// Whether the last claim found nothing at all.
    pub(crate) is_idle: bool,
    /// When the last search started, and how long it took.
    last_search: Option<(Instant, Duration)>,
    /// The topic of the last search, if that found a message. The next search there doesn't wait
    /// for the interval.
    productive_topic: Option<Arc<str>>,
    /// Set by a search, so that at most every second claim starts with one.
    has_just_searched: bool,
    /// Counts the periodic searches, to rotate through the lanes.
    periodic_searches: usize,
    cursors: HashMap<Arc<str>, Cursor>,
}

#[derive(Clone, Default)]
struct Cursor {
    /// The start of its next window. `None` between two passes.
    position: Option<Position>,
    /// The time that the current pass has taken so far.
    took: Duration,
    /// Whether the current pass has claimed anything.
    has_claimed: bool,
    paused_until: Option<Instant>,
    /// Whether the next search moves the cursor before it reads the newest window. This alternates,
    /// because the newest window might otherwise fill every slot.
    goes_first: bool,
}

impl Lookahead {
    /// Returns the lane in which this claim should start with a search, or `None` if no search is
    /// due.
    pub(crate) fn next_lane<'a>(&mut self, lanes: &'a [Lane]) -> Option<&'a Lane> {
        if lanes.is_empty() {
            return None;
        }
        if self.has_just_searched {
            self.has_just_searched = false;
            return None;
        }
        let factor = if self.is_idle { IDLE_INTERVAL_FACTOR } else { INTERVAL_FACTOR };
        let has_interval_passed = self.last_search.is_none_or(|(started_at, took)| {
            let interval = (factor * took).max(INTERVAL_MIN);
            started_at.elapsed() >= interval
        });
        if self.has_backlog && has_interval_passed {
            self.periodic_searches = self.periodic_searches.wrapping_add(1);
            return Some(&lanes[self.periodic_searches % lanes.len()]);
        }
        lanes.iter().find(|lane| Some(&lane.topic) == self.productive_topic.as_ref())
    }
}

/// Does one search: claims beyond the lane's oldest window, which begins at `start`.
pub(crate) async fn claim_ahead(
    store: &impl ClaimOperations,
    lane: &Lane,
    terms: ClaimTerms,
    start: Position,
) -> Claimed {
    let started_at = Instant::now();
    let state = &store.state().lookahead;
    let cursor = state.lock().cursors.remove(&lane.topic).unwrap_or_default();
    let mut search = Search { store, lane, terms, cursor, claimed: Claimed::default() };
    // A database error is ignored here, because the claim of the oldest window reports it.
    let fills_a_window = search.execute(start).await.unwrap_or(false);
    let mut state = state.lock();
    // A topic that doesn't fill a window has no messages for a cursor to visit.
    if fills_a_window {
        state.cursors.insert(lane.topic.clone(), search.cursor);
    }
    state.last_search = Some((started_at, started_at.elapsed()));
    state.has_just_searched = true;
    state.productive_topic =
        if search.claimed.claims.is_empty() { None } else { Some(lane.topic.clone()) };
    search.claimed
}

struct Search<'a, Store> {
    store: &'a Store,
    lane: &'a Lane,
    terms: ClaimTerms,
    cursor: Cursor,
    claimed: Claimed,
}

impl<Store: ClaimOperations> Search<'_, Store> {
    /// Tries the newest messages and the cursor, until one of them yields a claim. Returns false if
    /// the topic's due messages don't even fill one window.
    async fn execute(&mut self, start: Position) -> Result<bool, OutboxError> {
        let window_rows = window_size(self.lane);
        let newest_window =
            self.store.window_start(&self.lane.topic, start, Edge::Last(window_rows)).await?;
        let fills_a_window = newest_window.is_some();
        let cursor_goes_first = self.cursor.goes_first;
        self.cursor.goes_first = !cursor_goes_first;
        if fills_a_window && cursor_goes_first {
            self.advance_cursor(start, window_rows).await?;
        }
        if self.lane.idle == 0 {
            self.claim_very_newest(start, window_rows).await?;
        }
        if let Some(newest_window) = newest_window
            && self.claimed.claims.is_empty()
        {
            let has_claimed = self.claim_window(newest_window).await?;
            if !has_claimed && !cursor_goes_first {
                self.advance_cursor(start, window_rows).await?;
            }
        }
        Ok(fills_a_window)
    }

    /// Tries two narrow windows at the end of the topic, with the sizes of 1 and of 16 claims. A
    /// claim takes the oldest messages of a window, so in the full newest window it might take only
    /// more of a backlog.
    async fn claim_very_newest(
        &mut self,
        start: Position,
        window_rows: i64,
    ) -> Result<(), OutboxError> {
        let claim_size = i64::from(self.lane.slots);
        for narrow_rows in [claim_size, 16 * claim_size] {
            if narrow_rows < window_rows
                && self.claimed.claims.is_empty()
                && let Some(narrow) = self
                    .store
                    .window_start(&self.lane.topic, start, Edge::Last(narrow_rows))
                    .await?
            {
                self.claim_window(narrow).await?;
            }
        }
        Ok(())
    }

    /// Moves the cursor until it finds a message, the end or its time limit.
    async fn advance_cursor(
        &mut self,
        start: Position,
        window_rows: i64,
    ) -> Result<(), OutboxError> {
        let started_at = Instant::now();
        let store = self.store;
        let topic = &self.lane.topic;
        if self.cursor.paused_until.is_some_and(|until| started_at < until) {
            return Ok(());
        }
        if self.cursor.position.is_none() {
            // A new pass begins after the oldest window, which every claim reads anyway.
            self.cursor.position =
                store.window_start(topic, start, Edge::After(window_rows)).await?;
        }
        while let Some(position) = self.cursor.position {
            // Find the next window first. Claiming may hold messages, which removes them from this
            // window and would shift its end.
            let next = store.window_start(topic, position, Edge::After(window_rows)).await?;
            if self.claim_window(position).await? {
                self.cursor.has_claimed = true;
                break;
            }
            // The pass ends if there is no later window.
            self.cursor.position = next.filter(|next| *next > position);
            if started_at.elapsed() >= CURSOR_TIME_MAX {
                break;
            }
        }
        let cursor = &mut self.cursor;
        cursor.took += started_at.elapsed();
        let is_pass_over = cursor.position.is_none();
        self.claimed.more |= !is_pass_over || cursor.has_claimed;
        if is_pass_over {
            let pause = if cursor.has_claimed {
                Duration::ZERO
            } else {
                (INTERVAL_FACTOR * cursor.took).min(CURSOR_PAUSE_MAX)
            };
            *cursor = Cursor {
                paused_until: Some(Instant::now() + pause),
                goes_first: cursor.goes_first,
                ..Cursor::default()
            };
        }
        Ok(())
    }

    /// Returns whether it has claimed a message in this window.
    async fn claim_window(&mut self, start: Position) -> Result<bool, OutboxError> {
        let keys = KeySearch::new(self.lane.clone(), start);
        let first_keys = KeySearch { is_ahead: true, ..keys.of_fewest_keys() };
        let all_keys = KeySearch { keys_max: first_keys.window + 1, ..first_keys.clone() };
        for keys in [first_keys, all_keys] {
            let claimed = self.store.claim_keys(&[keys], self.terms).await?;
            let is_enough = !claimed.claims.is_empty() || !claimed.may_find_more_keys;
            self.claimed.extend(Claimed { searched_topics: Vec::new(), ..claimed });
            if is_enough {
                break;
            }
        }
        Ok(!self.claimed.claims.is_empty())
    }
}
