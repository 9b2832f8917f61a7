//! Decides which page of a topic's held-back messages is read next, and which of them are woken. Pure.
//!
//! The newest messages of a line are woken first, because its older ones may all belong to a tenant whom the target refuses.
//! Now and then the first page is read anyway, to find the lines that another relay has left.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use outboxd_core::MessageId;
use outboxd_core::failure::{Dependency, HOLD_MAX, Position, Sleeper};
use outboxd_store::delivery::WaitingPage;

use crate::capacity::LineRoom;

/// A line that isn't slowed gets this many messages at first. Its destination may only not have refused this relay yet.
const FIRST_WAKE: usize = 8;
/// A release is expected in the table this soon.
const WRITTEN_WITHIN: Duration = Duration::from_secs(2);

/// Returns the room of the line with this cause.
pub type RoomOf<'a> = &'a dyn Fn(Dependency) -> LineRoom;

#[derive(Default)]
pub struct HeldTopic {
    /// By the cause of their line.
    cursors: BTreeMap<Dependency, Cursor>,
    pub needs_first_page: bool,
    pages: usize,
    /// One moment on the database's clock, in microseconds, and on the relay's.
    clock: Option<(i64, Instant)>,
}

/// Where the newest messages of a line are. Pages are sorted by due time, so the next one starts a `window` before them.
struct Cursor {
    last_due: Instant,
    window: Duration,
    last_wake: Option<Wake>,
}

#[derive(Clone, Copy)]
struct Wake {
    at: Instant,
    count: usize,
    /// [`LineRoom::starts`] at that time.
    starts: u64,
}

/// The page to read.
#[derive(Clone, Copy)]
pub struct Read {
    pub after: Option<Position>,
    /// The line whose newest messages it looks for, from this due time on. `None` if it wakes nothing.
    newest_of: Option<(Dependency, Instant)>,
}

impl HeldTopic {
    /// Returns what its messages wait for.
    pub fn causes(&self) -> impl Iterator<Item = Dependency> {
        self.cursors.keys().copied()
    }

    pub fn is_idle(&self) -> bool {
        self.cursors.is_empty() && !self.needs_first_page
    }

    /// Notes a message of a line.
    pub fn add(&mut self, cause: Dependency, due: Instant) {
        let cursor =
            self.cursors.entry(cause).or_insert(Cursor { last_due: due, window: WRITTEN_WITHIN, last_wake: None });
        cursor.last_due = cursor.last_due.max(due);
    }

    /// The lines that have room take turns.
    pub fn next_read(&mut self, room: RoomOf, now: Instant) -> Option<Read> {
        self.cursors.retain(|_, cursor| now < cursor.last_due + WRITTEN_WITHIN);
        if self.needs_first_page {
            return Some(Read { after: None, newest_of: None });
        }
        let wanting =
            Vec::from_iter(self.cursors.iter().filter(|(cause, cursor)| cursor.wanted(room(**cause), now) > 0));
        let (cause, cursor) = wanting.get(self.pages % wanting.len().max(1))?;
        let from = now + cursor.last_due.saturating_duration_since(now).saturating_sub(cursor.window);
        let position = |(clock_us, clock): (i64, Instant)| Position {
            due_us: clock_us + (from - clock).as_micros() as i64,
            id: MessageId(uuid::Uuid::nil()),
        };
        let after = self.clock.map(position);
        Some(Read { after, newest_of: Some((**cause, if after.is_some() { from } else { now })) })
    }

    /// Returns the messages of a page that are to be woken.
    pub fn choose(&mut self, read: Read, page: &WaitingPage, room: RoomOf, now: Instant) -> Vec<Position> {
        self.pages = self.pages.wrapping_add(1);
        let mut lines: BTreeMap<Dependency, Vec<(Position, Instant)>> = BTreeMap::new();
        for (position, cause, due_in) in page.messages.iter().filter_map(cause_and_delay) {
            self.clock = Some((position.due_us - due_in.as_micros() as i64, now));
            self.add(cause, now + due_in);
            lines.entry(cause).or_default().push((position, now + due_in));
        }
        let Some((own, from)) = read.newest_of else {
            self.needs_first_page = false;
            return Vec::new();
        };
        let mut chosen = Vec::new();
        for (cause, messages) in &mut lines {
            let Some(cursor) = self.cursors.get_mut(cause) else { continue };
            let room = room(*cause);
            let count = cursor.wanted(room, now).min(messages.len());
            chosen.extend(messages.drain(messages.len() - count..).map(|(position, _)| position));
            if count > 0 {
                cursor.last_wake = Some(Wake { at: now, count, starts: room.starts });
            }
        }
        let page_end = page.next.zip(self.clock).map(|(next, (clock_us, clock))| {
            clock + Duration::from_micros(u64::try_from(next.due_us - clock_us).unwrap_or(0))
        });
        if let Some(cursor) = self.cursors.get_mut(&own) {
            cursor.follow(from, page_end, lines.get(&own).map_or(&[], Vec::as_slice));
        }
        chosen
    }
}

impl Cursor {
    /// Returns how many messages to wake: at most two for each that this relay has started since the last wake, plus one per
    /// second. While its slots are full, they would go to another relay, which may have to hold them back again.
    fn wanted(&self, room: LineRoom, now: Instant) -> usize {
        let per_call = room.per_call.unwrap_or(1);
        let earned = |last: Wake| {
            2 * room.starts.saturating_sub(last.starts) as usize / per_call + (now - last.at).as_secs() as usize
        };
        let unslowed = FIRST_WAKE.div_ceil(per_call).max(2 * self.last_count() / per_call);
        per_call * room.calls.unwrap_or(unslowed).min(self.last_wake.map_or(usize::MAX, earned))
    }

    fn last_count(&self) -> usize {
        self.last_wake.map_or(0, |wake| wake.count)
    }

    /// Follows a page that went `from` one due time `until` another, or to the end. `left` are the messages that it didn't wake.
    fn follow(&mut self, from: Instant, until: Option<Instant>, left: &[(Position, Instant)]) {
        let is_short = until.is_some_and(|until| until < self.last_due);
        if is_short || left.len() > FIRST_WAKE + 4 * self.last_count() {
            self.window = (self.window / 2).max(Duration::from_millis(10));
        } else if left.is_empty() {
            self.window = (4 * self.window).min(HOLD_MAX);
        }
        if !is_short {
            self.last_due = left.last().map_or(from.min(self.last_due), |(_, due)| *due);
        }
    }
}

fn cause_and_delay(message: &Sleeper) -> Option<(Position, Dependency, Duration)> {
    let last = message.last.as_ref()?;
    Some((message.position, last.wait?.cause, Duration::from_millis(last.wait?.delay_ms).saturating_sub(last.age)))
}
