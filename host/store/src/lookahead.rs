//! Finds the keys that a claim does not see, because it reads only a window of a topic's oldest due messages.
//!
//! Other keys' backlogs or rows that an application has locked may fill that window. So some claims use the window of the
//! newest messages, and a cursor moves another one through everything in between.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use outboxd_core::Lane;
use outboxd_core::due_bounds::Starts;
use outboxd_core::failure::Position;
use tokio::time::Instant;

use crate::claiming::{Claims, Taken};
use crate::turns::{ArrangeMode, window};
use crate::{ClaimTerms, StoreError};

/// The next look begins this multiple of the last one's duration later, so that looking in vain hardly slows deliveries.
const SPACING: u32 = 10;
/// The same while claims find nothing, so there are no deliveries to slow.
const IDLE_SPACING: u32 = 2;
const EVERY_MIN: Duration = Duration::from_millis(100);
const CURSOR_REST_MAX: Duration = Duration::from_secs(30);
/// The cursor stops after this long, since no other topic is claimed meanwhile.
const STEPS_FOR: Duration = Duration::from_millis(20);

/// Where a window starts, among the due messages from some position on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Edge {
    /// Behind this many.
    After(i64),
    /// So that it has the last this many.
    Last(i64),
}

impl Edge {
    /// Returns the statement's sort direction and offset.
    pub(crate) fn order(self) -> (&'static str, i64) {
        match self {
            Edge::After(rows) => ("asc", rows),
            Edge::Last(rows) => ("desc", rows - 1),
        }
    }
}

#[derive(Default)]
pub(crate) struct Lookahead {
    /// Whether the last claim left due messages behind in a topic with keys.
    pub(crate) has_backlog: bool,
    /// Whether the last claim found nothing at all.
    pub(crate) is_idle: bool,
    /// When the last look began, and how long it took.
    last_look: Option<(Instant, Duration)>,
    /// A topic in which the last look found a message. Every other claim continues there.
    productive: Option<Arc<str>>,
    has_just_looked: bool,
    rounds: usize,
    cursors: HashMap<Arc<str>, Cursor>,
}

#[derive(Clone, Default)]
struct Cursor {
    /// The start of its next window. `None` between two passes.
    at: Option<Position>,
    /// The time that this pass has taken, and whether it has claimed anything.
    took: Duration,
    has_claimed: bool,
    rests_until: Option<Instant>,
    /// Whether it goes before the newest window, which might otherwise take every slot.
    is_first: bool,
}

impl Lookahead {
    /// Returns the lane in which a claim looks ahead first, if it is time for that.
    pub(crate) fn turn<'a>(&mut self, lanes: &[&'a Lane]) -> Option<&'a Lane> {
        if lanes.is_empty() || std::mem::take(&mut self.has_just_looked) {
            return None;
        }
        let spacing = if self.is_idle { IDLE_SPACING } else { SPACING };
        let is_due = self.last_look.is_none_or(|(began, took)| began.elapsed() >= (spacing * took).max(EVERY_MIN));
        if self.has_backlog && is_due {
            self.rounds = self.rounds.wrapping_add(1);
            return Some(lanes[self.rounds % lanes.len()]);
        }
        lanes.iter().copied().find(|lane| Some(&lane.topic) == self.productive.as_ref())
    }
}

/// Claims beyond a lane's oldest window, which begins at `start`. Also returns whether another claim may find more.
pub(crate) async fn look(
    store: &impl Claims,
    lane: &Lane,
    terms: ClaimTerms,
    mode: ArrangeMode,
    start: Position,
) -> (Vec<Taken>, bool) {
    let (began, state) = (Instant::now(), &store.state().lookahead);
    let cursor = state.lock().cursors.remove(&lane.topic).unwrap_or_default();
    let mut look = Look { store, lane, terms, mode, cursor, claims: Vec::new(), more: false };
    // The claim of the oldest window reports an error of the database.
    let has_windows = look.run(start).await.unwrap_or(false);
    let mut state = state.lock();
    state.cursors.extend(has_windows.then(|| (lane.topic.clone(), look.cursor)));
    state.last_look = Some((began, began.elapsed()));
    (state.has_just_looked, state.productive) = (true, (!look.claims.is_empty()).then(|| lane.topic.clone()));
    (look.claims, look.more)
}

struct Look<'a, Store> {
    store: &'a Store,
    lane: &'a Lane,
    terms: ClaimTerms,
    mode: ArrangeMode,
    cursor: Cursor,
    claims: Vec<Taken>,
    more: bool,
}

impl<Store: Claims> Look<'_, Store> {
    /// Returns false if the oldest window has all due messages.
    async fn run(&mut self, start: Position) -> Result<bool, StoreError> {
        let rows = window(std::slice::from_ref(self.lane), self.mode);
        let newest = self.store.window_start(&self.lane.topic, start, Edge::Last(rows)).await?;
        let cursor_is_first = self.cursor.is_first;
        self.cursor.is_first = !cursor_is_first;
        if newest.is_some() && cursor_is_first {
            self.advance(start, rows).await?;
        }
        // A claim takes a window's oldest messages, which may be a backlog's too. So the window widens in steps.
        let (slots, is_busy) = (i64::from(self.lane.slots), self.mode == ArrangeMode::Busy);
        for size in [slots, 16 * slots].into_iter().filter(|size| is_busy && *size < rows) {
            if self.claims.is_empty()
                && let Some(narrow) = self.store.window_start(&self.lane.topic, start, Edge::Last(size)).await?
            {
                self.claim(narrow).await?;
            }
        }
        let Some(newest) = newest else { return Ok(false) };
        if self.claims.is_empty() && !self.claim(newest).await? && !cursor_is_first {
            self.advance(start, rows).await?;
        }
        Ok(true)
    }

    /// Moves the cursor until it finds a message, the end or its time limit.
    async fn advance(&mut self, start: Position, rows: i64) -> Result<(), StoreError> {
        let (began, store, topic) = (Instant::now(), self.store, &self.lane.topic);
        if self.cursor.rests_until.is_some_and(|until| began < until) {
            return Ok(());
        }
        if self.cursor.at.is_none() {
            self.cursor.at = store.window_start(topic, start, Edge::After(rows)).await?;
        }
        while let Some(at) = self.cursor.at {
            // It is read first, since messages that are held leave the window.
            let next = store.window_start(topic, at, Edge::After(rows)).await?;
            if self.claim(at).await? {
                self.cursor.has_claimed = true;
                break;
            }
            self.cursor.at = next.filter(|next| *next > at);
            if began.elapsed() >= STEPS_FOR {
                break;
            }
        }
        let cursor = &mut self.cursor;
        cursor.took += began.elapsed();
        self.more |= cursor.at.is_some() || cursor.has_claimed;
        if cursor.at.is_none() {
            let rest = if cursor.has_claimed { Duration::ZERO } else { (SPACING * cursor.took).min(CURSOR_REST_MAX) };
            *cursor =
                Cursor { rests_until: Some(Instant::now() + rest), is_first: cursor.is_first, ..Cursor::default() };
        }
        Ok(())
    }

    /// Gives slots to the keys in one window, and returns whether it claimed a message there.
    async fn claim(&mut self, start: Position) -> Result<bool, StoreError> {
        let (lanes, starts) = (std::slice::from_ref(self.lane), Starts([(self.lane.topic.clone(), start)].into()));
        self.more |= self.store.arrange(lanes, self.mode, self.terms.pick, &starts).await? > 0;
        self.claims = self.store.take(lanes, self.terms, &starts).await?;
        Ok(!self.claims.is_empty())
    }
}
