//! Decides which of a topic's held-back messages are woken. It does no I/O, and `waker.rs` runs the
//! statements.
//!
//! A held-back message waits in the table until its destination has room. To *wake* it is to make
//! it due now. A destination has one queue, or *line*, for first attempts and one for retries. A
//! line's ID is stored with its messages as their *cause*. They are read in pages that are sorted
//! by due time, so the newest messages of a line come last.
//!
//! The newest messages are woken first, because the older ones may all belong to a tenant whom the
//! target refuses. So each line has a [`Cursor`] that follows its end. Now and then the topic's
//! first page is read as well, to find lines that another relay has left.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use outboxd_core::MessageId;
use outboxd_core::failure::{DelayedMessage, Dependency, HOLD_MAX, Position};
use outboxd_store::delivery::WaitingPage;

use crate::capacity::LineRoom;

/// How many messages are woken at first in a line that nothing limits on this relay. The number is
/// small, because the destination may simply not have refused this relay yet.
const FIRST_WAKE_COUNT: usize = 8;
/// A held-back message is expected to be in the table this soon after its call has ended.
const WRITTEN_WITHIN: Duration = Duration::from_secs(2);
/// The shortest [`Cursor::window`].
const WINDOW_MIN: Duration = Duration::from_millis(10);

/// Returns how many more calls the destination of the line with this cause can take.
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
    /// `None` until a message has been read.
    clocks: Option<Clocks>,
}

/// The same moment on the database's clock and on the relay's. It converts due times between them.
#[derive(Clone, Copy)]
struct Clocks {
    database_us: i64,
    relay: Instant,
}

/// Tracks where the newest messages of a line are.
struct Cursor {
    /// When the newest message is due.
    newest_due: Instant,
    /// How long before `newest_due` the next page starts.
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
        let cursor = self.cursors.entry(cause).or_insert(Cursor {
            newest_due: due,
            window: WRITTEN_WITHIN,
            last_wake: None,
        });
        cursor.newest_due = cursor.newest_due.max(due);
    }

    /// Returns the page to read next, if any. It rotates through the lines that have room.
    pub fn next_request(&mut self, room_of: LineRoomFn, now: Instant) -> Option<PageRequest> {
        // Once its newest message is due by itself, a line has nothing left to wake.
        self.cursors.retain(|_, cursor| now < cursor.newest_due + WRITTEN_WITHIN);
        if self.needs_first_page {
            return Some(PageRequest { after: None, newest_of: None });
        }
        let with_room = Vec::from_iter(
            self.cursors
                .iter()
                .filter(|(cause, cursor)| cursor.count_to_wake(room_of(**cause), now) > 0),
        );
        if with_room.is_empty() {
            return None;
        }
        let (&cause, cursor) = with_room[self.pages_read % with_room.len()];
        let Some(clocks) = self.clocks else {
            // No due time can be converted yet, so the page starts at the first message.
            return Some(PageRequest { after: None, newest_of: Some((cause, now)) });
        };
        let newest_due_in = cursor.newest_due.saturating_duration_since(now);
        let page_start = now + newest_due_in.saturating_sub(cursor.window);
        let due_us = clocks.database_us + (page_start - clocks.relay).as_micros() as i64;
        // The nil ID sorts before all messages with that due time.
        let after = Position { due_us, id: MessageId(uuid::Uuid::nil()) };
        Some(PageRequest { after: Some(after), newest_of: Some((cause, page_start)) })
    }

    /// Takes in the page that was read for `request`, and returns the messages to wake.
    pub fn choose_to_wake(
        &mut self,
        request: PageRequest,
        page: &WaitingPage,
        room_of: LineRoomFn,
        now: Instant,
    ) -> Vec<Position> {
        self.pages_read = self.pages_read.wrapping_add(1);
        // Sort the page's messages into lines. Each has its position and due time, oldest first.
        let mut lines: BTreeMap<Dependency, Vec<(Position, Instant)>> = BTreeMap::new();
        for (position, cause, due_in) in page.messages.iter().filter_map(cause_and_delay) {
            self.clocks = Some(Clocks {
                database_us: position.due_us - due_in.as_micros() as i64,
                relay: now,
            });
            self.add(cause, now + due_in);
            lines.entry(cause).or_default().push((position, now + due_in));
        }
        let Some((requested_cause, page_start)) = request.newest_of else {
            // This was the first page, which is only read to find lines.
            self.needs_first_page = false;
            return Vec::new();
        };

        // Take the newest messages of each line, as many as it has room for.
        let mut chosen = Vec::new();
        for (cause, messages) in &mut lines {
            let Some(cursor) = self.cursors.get_mut(cause) else { continue };
            let room = room_of(*cause);
            let count = cursor.count_to_wake(room, now).min(messages.len());
            chosen.extend(messages.drain(messages.len() - count..).map(|(position, _)| position));
            if count > 0 {
                cursor.last_wake =
                    Some(LastWake { at: now, count, started_messages: room.started_messages });
            }
        }

        // Move the requested line's cursor. `page_end` is `None` if this was the last page.
        let page_end = page.next.zip(self.clocks).map(|(next, clocks)| {
            clocks.relay
                + Duration::from_micros(
                    u64::try_from(next.due_us - clocks.database_us).unwrap_or(0),
                )
        });
        if let Some(cursor) = self.cursors.get_mut(&requested_cause) {
            let remaining = lines.remove(&requested_cause).unwrap_or_default();
            cursor.adjust(page_start, page_end, &remaining);
        }
        chosen
    }
}

impl Cursor {
    /// Returns how many messages to wake now. That is as many as the destination has room for. If
    /// nothing limits it, the number doubles with each wake.
    ///
    /// The number is also capped by how fast this relay starts messages: two for each one started
    /// since the last wake, plus one call's worth per second. Otherwise, while this relay's slots
    /// are full, woken messages would go to another relay, which may have to hold them back again.
    fn count_to_wake(&self, room: LineRoom, now: Instant) -> usize {
        let messages_per_call = room.messages_per_call.unwrap_or(1);
        let first_calls = FIRST_WAKE_COUNT.div_ceil(messages_per_call);
        let doubled_calls = 2 * self.last_count() / messages_per_call;
        let mut calls = room.calls.unwrap_or(first_calls.max(doubled_calls));
        if let Some(last) = self.last_wake {
            let started_since =
                room.started_messages.saturating_sub(last.started_messages) as usize;
            let seconds_since = (now - last.at).as_secs() as usize;
            calls = calls.min(2 * started_since / messages_per_call + seconds_since);
        }
        calls * messages_per_call
    }

    /// Returns how many messages were woken the last time.
    fn last_count(&self) -> usize {
        self.last_wake.map_or(0, |wake| wake.count)
    }

    /// Adjusts the cursor after a page that covered the due times from `page_start` to `page_end`,
    /// or all later ones if that is `None`. `remaining` are the line's messages in the page that
    /// were not woken.
    ///
    /// The window shrinks if the page didn't reach the newest message, or had far more messages
    /// than the next wake can need. It grows if none remain.
    fn adjust(
        &mut self,
        page_start: Instant,
        page_end: Option<Instant>,
        remaining: &[(Position, Instant)],
    ) {
        let missed_newest = page_end.is_some_and(|end| end < self.newest_due);
        let has_too_many = remaining.len() > FIRST_WAKE_COUNT + 4 * self.last_count();
        if missed_newest || has_too_many {
            self.window = (self.window / 2).max(WINDOW_MIN);
        } else if remaining.is_empty() {
            self.window = (4 * self.window).min(HOLD_MAX);
        }
        // If the page reached the end of the line, the newest message that was not woken is now
        // its end.
        if !missed_newest {
            self.newest_due = match remaining.last() {
                Some((_, due)) => *due,
                // If the line has any other messages, they are due before this page.
                None => page_start.min(self.newest_due),
            };
        }
    }
}

/// Returns a waiting message's position, its cause, and the time until it is due.
fn cause_and_delay(message: &DelayedMessage) -> Option<(Position, Dependency, Duration)> {
    let last_attempt = message.last.as_ref()?;
    let wait = last_attempt.wait?;
    let due_in = Duration::from_millis(wait.delay_ms).saturating_sub(last_attempt.age);
    Some((message.position, wait.cause, due_in))
}
