//! Decides which of a topic's held-back messages are woken. It does no I/O, and `waker.rs` runs the
//! statements.
//!
//! A held-back message waits in the table until its destination has room. The messages that wait
//! for the same thing form a *line*, which is identified by the *cause* that is stored with them.
//! They are read in pages that are sorted by due time, so the newest messages of a line come last.
//!
//! The newest messages are woken first, because the older ones may all belong to a tenant whom the
//! target refuses. So each line has a [`Cursor`] that follows its end. Now and then the topic's
//! first page is read as well, to find lines that another relay has left.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use outboxd_core::MessageId;
use outboxd_core::failure::{Dependency, HOLD_MAX, Position, DelayedMessage};
use outboxd_store::delivery::WaitingPage;

use crate::capacity::LineRoom;

/// How many messages are woken at first in a line that nothing limits on this relay. The number is
/// small, because the destination may simply not have refused this relay yet.
const FIRST_WAKE_COUNT: usize = 8;
/// A held-back message is expected to be in the table this soon after its call has ended.
const WRITTEN_WITHIN: Duration = Duration::from_secs(2);

/// Returns the room of the line with this cause.
pub type LineRoomFn<'a> = &'a dyn Fn(Dependency) -> LineRoom;

/// What this relay knows about one topic's held-back messages.
#[derive(Default)]
pub struct HeldBackTopic {
    /// One for each line, by its cause.
    cursors: BTreeMap<Dependency, Cursor>,
    /// Set to have the topic's first page read, which finds lines that this relay doesn't know.
    pub needs_first_page: bool,
    /// Counts the pages that were read, to rotate through the lines.
    pages_read: usize,
    /// The same moment on the database's clock, in microseconds, and on the relay's clock. It
    /// converts due times between the two, and is `None` until a message has been read.
    clock: Option<(i64, Instant)>,
}

/// Tracks where the newest messages of a line are.
struct Cursor {
    /// When the newest message is due.
    last_due: Instant,
    /// How long before `last_due` the next page starts.
    window: Duration,
    last_wake: Option<LastWake>,
}

/// The last time that messages of a line were woken.
#[derive(Clone, Copy)]
struct LastWake {
    at: Instant,
    count: usize,
    /// How many of the plugin's messages had started by then.
    started_messages: u64,
}

/// The page to read.
#[derive(Clone, Copy)]
pub struct PageRequest {
    /// The page starts after this position, or at the first message.
    pub after: Option<Position>,
    /// The line whose newest messages it looks for, and the due time at which it starts. `None` if
    /// it only looks for unknown lines, and wakes nothing.
    newest_of: Option<(Dependency, Instant)>,
}

impl HeldBackTopic {
    /// Returns the causes of the known lines.
    pub fn causes(&self) -> impl Iterator<Item = Dependency> {
        self.cursors.keys().copied()
    }

    /// Returns whether there is nothing to read.
    pub fn is_idle(&self) -> bool {
        self.cursors.is_empty() && !self.needs_first_page
    }

    /// Records that the line with this cause has a message that is due at `due`.
    pub fn add(&mut self, cause: Dependency, due: Instant) {
        let cursor =
            self.cursors.entry(cause).or_insert(Cursor { last_due: due, window: WRITTEN_WITHIN, last_wake: None });
        cursor.last_due = cursor.last_due.max(due);
    }

    /// Returns the page to read next, if any. It rotates through the lines that have room.
    pub fn next_request(&mut self, room_of: LineRoomFn, now: Instant) -> Option<PageRequest> {
        self.cursors.retain(|_, cursor| now < cursor.last_due + WRITTEN_WITHIN);
        if self.needs_first_page {
            return Some(PageRequest { after: None, newest_of: None });
        }
        let with_room =
            Vec::from_iter(self.cursors.iter().filter(|(cause, cursor)| cursor.count_to_wake(room_of(**cause), now) > 0));
        let (cause, cursor) = with_room.get(self.pages_read % with_room.len().max(1))?;
        let last_due_in = cursor.last_due.saturating_duration_since(now);
        let from = now + last_due_in.saturating_sub(cursor.window);
        let position = |(clock_us, clock): (i64, Instant)| Position {
            due_us: clock_us + (from - clock).as_micros() as i64,
            id: MessageId(uuid::Uuid::nil()),
        };
        let after = self.clock.map(position);
        Some(PageRequest { after, newest_of: Some((**cause, if after.is_some() { from } else { now })) })
    }

    /// Takes in the page that was read for `request`, and returns the messages to wake.
    pub fn choose_to_wake(&mut self, request: PageRequest, page: &WaitingPage, room_of: LineRoomFn, now: Instant) -> Vec<Position> {
        self.pages_read = self.pages_read.wrapping_add(1);
        let mut lines: BTreeMap<Dependency, Vec<(Position, Instant)>> = BTreeMap::new();
        for (position, cause, due_in) in page.messages.iter().filter_map(cause_and_delay) {
            self.clock = Some((position.due_us - due_in.as_micros() as i64, now));
            self.add(cause, now + due_in);
            lines.entry(cause).or_default().push((position, now + due_in));
        }
        let Some((requested_cause, from)) = request.newest_of else {
            self.needs_first_page = false;
            return Vec::new();
        };
        let mut chosen = Vec::new();
        for (cause, messages) in &mut lines {
            let Some(cursor) = self.cursors.get_mut(cause) else { continue };
            let room = room_of(*cause);
            let count = cursor.count_to_wake(room, now).min(messages.len());
            chosen.extend(messages.drain(messages.len() - count..).map(|(position, _)| position));
            if count > 0 {
                cursor.last_wake = Some(LastWake { at: now, count, started_messages: room.started_messages });
            }
        }
        // The due time at which the page ended, unless it was the last one.
        let page_end = page.next.zip(self.clock).map(|(next, (clock_us, clock))| {
            clock + Duration::from_micros(u64::try_from(next.due_us - clock_us).unwrap_or(0))
        });
        if let Some(cursor) = self.cursors.get_mut(&requested_cause) {
            cursor.adjust(from, page_end, lines.get(&requested_cause).map_or(&[], Vec::as_slice));
        }
        chosen
    }
}

impl Cursor {
    /// Returns how many messages to wake now. That is as many as the destination has room for. If
    /// nothing limits it, the number doubles with each wake.
    ///
    /// It is also at most two for each message that this relay has started since the last wake,
    /// plus one call's worth per second. While this relay's slots are full, woken messages would go
    /// to another relay, which may have to hold them back again.
    fn count_to_wake(&self, room: LineRoom, now: Instant) -> usize {
        let messages_per_call = room.messages_per_call.unwrap_or(1);
        let calls_max_after = |last: LastWake| {
            let started_since = room.started_messages.saturating_sub(last.started_messages) as usize;
            2 * started_since / messages_per_call + (now - last.at).as_secs() as usize
        };
        let calls_if_unlimited = FIRST_WAKE_COUNT.div_ceil(messages_per_call).max(2 * self.last_count() / messages_per_call);
        let calls = room.calls.unwrap_or(calls_if_unlimited);
        messages_per_call * calls.min(self.last_wake.map_or(usize::MAX, calls_max_after))
    }

    fn last_count(&self) -> usize {
        self.last_wake.map_or(0, |wake| wake.count)
    }

    /// Adjusts the cursor after a page that covered the due times `from` to `until`, or to the end
    /// if that is `None`. `remaining` are the line's messages in the page that were not woken.
    ///
    /// The window shrinks if the page didn't reach the newest message, or had far more messages
    /// than needed. It grows if none remain.
    fn adjust(&mut self, from: Instant, until: Option<Instant>, remaining: &[(Position, Instant)]) {
        let ended_early = until.is_some_and(|until| until < self.last_due);
        if ended_early || remaining.len() > FIRST_WAKE_COUNT + 4 * self.last_count() {
            self.window = (self.window / 2).max(Duration::from_millis(10));
        } else if remaining.is_empty() {
            self.window = (4 * self.window).min(HOLD_MAX);
        }
        if !ended_early {
            self.last_due = remaining.last().map_or(from.min(self.last_due), |(_, due)| *due);
        }
    }
}

/// Returns a waiting message's position, its cause, and the time until it is due.
fn cause_and_delay(message: &DelayedMessage) -> Option<(Position, Dependency, Duration)> {
    let last = message.last.as_ref()?;
    let wait = last.wait?;
    let due_in = Duration::from_millis(wait.delay_ms).saturating_sub(last.age);
    Some((message.position, wait.cause, due_in))
}
