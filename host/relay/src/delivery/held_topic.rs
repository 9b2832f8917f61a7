//! Decides which page of a topic's held-back messages is read next, and which of them are woken. Pure.
//!
//! A *pass* reads them soonest first, until no known line wants more. A *survey* is a pass that reads them all, because
//! another relay may have left some. Most pages, though, are read from the end of one line: its older messages may all belong
//! to a tenant whom the target refuses.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use outboxd_core::MessageId;
use outboxd_core::failure::{Dependency, Position, Sleeper};
use outboxd_store::delivery::WaitingPage;

pub const PAGE: usize = 250;
/// The shortest interval between surveys. It is at least ten times as long as the last one took.
const SURVEY_EVERY: Duration = Duration::from_secs(20);
/// A line that isn't paced gets this many messages at first, and then twice as many each time. Its destination may only not have
/// refused this relay yet.
const FIRST_WAKE: usize = 8;
const FIRST_WINDOW: Duration = Duration::from_secs(4);
/// A release is expected in the table this soon.
const WRITTEN_WITHIN: Duration = Duration::from_secs(2);

/// Returns how many messages a line wants, or `None` if it isn't paced.
pub type Wanted<'a> = &'a dyn Fn(Dependency) -> Option<usize>;

#[derive(Default)]
pub struct HeldTopic {
    /// By the cause of their messages' waits.
    lines: BTreeMap<Dependency, Line>,
    pass: Option<Pass>,
    next_survey: Option<Instant>,
    pages: usize,
    /// How many of its plugin's messages this relay has started.
    starts: u64,
    pub read_at: Option<Instant>,
    /// One moment on the database's clock, in microseconds, and on the relay's.
    clock: Option<(i64, Instant)>,
}

struct Line {
    /// When one of its messages was last seen, or should have been written.
    seen_at: Instant,
    /// When its newest message is due, and how long before that a page has to start.
    last_due: Instant,
    window: Duration,
    unpaced_wake: usize,
    /// The time and the topic's `starts` at its last wake.
    last_wake: Option<(Instant, u64)>,
    /// How many pages have served it. One in eight gives it its oldest messages.
    wakes: usize,
}

#[derive(Clone, Copy)]
struct Pass {
    started: Instant,
    after: Option<Position>,
    is_survey: bool,
}

/// The page to read.
#[derive(Clone, Copy)]
pub struct Read {
    pub after: Option<Position>,
    /// The line whose newest messages it looks for, from this due time on. `None` for the page of a pass.
    newest_of: Option<(Dependency, Instant)>,
}

impl HeldTopic {
    /// Returns what its messages wait for.
    pub fn causes(&self) -> impl Iterator<Item = Dependency> {
        self.lines.keys().copied()
    }

    pub fn is_idle(&self) -> bool {
        self.lines.is_empty() && self.pass.is_none()
    }

    pub fn needs_survey(&self, now: Instant) -> bool {
        self.next_survey.is_none_or(|at| now >= at) && !self.pass.is_some_and(|pass| pass.is_survey)
    }

    pub fn start_survey(&mut self, now: Instant) {
        self.pass = Some(Pass { started: now, after: None, is_survey: true });
    }

    /// Notes that a message is being released.
    pub fn add(&mut self, cause: Dependency, due_in: Duration, now: Instant) {
        self.saw(cause, now + due_in, now + WRITTEN_WITHIN);
    }

    fn saw(&mut self, cause: Dependency, due: Instant, seen_at: Instant) -> &mut Line {
        let new =
            Line { seen_at, last_due: due, window: FIRST_WINDOW, unpaced_wake: FIRST_WAKE, last_wake: None, wakes: 0 };
        let line = self.lines.entry(cause).or_insert(new);
        line.seen_at = line.seen_at.max(seen_at);
        if due > line.last_due + line.window / 8 {
            line.window = FIRST_WINDOW;
        }
        line.last_due = line.last_due.max(due);
        line
    }

    /// The lines that want messages take turns, and every other page continues a pass.
    pub fn next_read(&mut self, wanted: Wanted, starts: u64, now: Instant) -> Option<Read> {
        self.starts = starts;
        let wants_any = |cause, line: &Line| line.wake_count(wanted(cause), starts, now) > 0;
        let wanting = Vec::from_iter(self.lines.iter().filter(|(cause, line)| wants_any(**cause, line)));
        self.pass = self.pass.filter(|pass| pass.is_survey || !wanting.is_empty());
        let is_passes_turn = self.pass.is_some() && self.pages.is_multiple_of(2);
        if let Some((cause, line)) = wanting.get(self.pages / 2 % wanting.len().max(1))
            && let Some((clock_us, clock)) = self.clock.filter(|_| !is_passes_turn && !line.wants_oldest(now))
        {
            let from = line.last_due - line.window;
            let after =
                Position { due_us: clock_us + (from - clock).as_micros() as i64, id: MessageId(uuid::Uuid::nil()) };
            return Some(Read { after: Some(after), newest_of: Some((**cause, from)) });
        }
        if !wanting.is_empty() {
            self.pass.get_or_insert(Pass { started: now, after: None, is_survey: false });
        }
        Some(Read { after: self.pass?.after, newest_of: None })
    }

    /// Returns the messages of a page that are to be woken.
    pub fn choose(&mut self, read: Read, page: &WaitingPage, wanted: Wanted, now: Instant) -> Vec<Position> {
        self.pages = self.pages.wrapping_add(1);
        self.read_at = Some(now);
        let mut messages = Vec::from_iter(page.messages.iter().filter_map(cause_and_delay));
        let page_end = messages.last().map(|(.., due_in)| now + *due_in);
        // The later pages of a survey only count.
        let only_counts =
            read.newest_of.is_none() && read.after.is_some() && self.pass.is_some_and(|pass| pass.is_survey);
        if read.newest_of.is_some() {
            messages.reverse();
        }
        let starts = self.starts;
        let mut left = BTreeMap::new();
        let mut remaining: BTreeMap<Dependency, Instant> = BTreeMap::new();
        let mut chosen = Vec::new();
        for (position, cause, due_in) in messages {
            self.clock = Some((position.due_us - due_in.as_micros() as i64, now));
            let line = self.saw(cause, now + due_in, now);
            let is_served = match read.newest_of {
                // The page may have only the oldest messages of another line.
                Some((own, _)) => own == cause || page.next.is_none() || page_end >= Some(line.last_due),
                None => !only_counts && (line.wants_oldest(now) || wanted(cause).is_none()),
            };
            let left =
                left.entry(cause).or_insert_with(|| if is_served { line.wake(wanted(cause), starts, now) } else { 0 });
            match left.checked_sub(1) {
                Some(fewer) => {
                    *left = fewer;
                    chosen.push(position);
                }
                None => _ = remaining.entry(cause).or_insert(now + due_in),
            }
        }
        match read.newest_of {
            Some((cause, from)) => {
                let page_end = page_end.filter(|_| page.next.is_some());
                self.lines
                    .entry(cause)
                    .and_modify(|line| line.move_window(from, page_end, remaining.get(&cause).copied()));
            }
            None => self.move_pass(read, page, &|cause| left.get(&cause).copied().or_else(|| wanted(cause)), now),
        }
        chosen
    }

    fn move_pass(&mut self, read: Read, page: &WaitingPage, still_wanted: Wanted, now: Instant) {
        // A survey may have started during the read.
        let Some(pass) = self.pass.take_if(|pass| pass.after == read.after) else { return };
        if page.next.is_none() {
            self.lines.retain(|_, line| line.seen_at >= pass.started);
            if pass.is_survey {
                self.next_survey = Some(now + SURVEY_EVERY.max(10 * (now - pass.started)));
            }
        } else if pass.is_survey || self.lines.keys().any(|cause| still_wanted(*cause) != Some(0)) {
            self.pass = Some(Pass { after: page.next, ..pass });
        }
    }
}

impl Line {
    fn wants_oldest(&self, now: Instant) -> bool {
        self.wakes.is_multiple_of(8) || self.last_due <= now + self.window
    }

    /// Returns how many messages to wake: at most two for each that this relay has started since the last wake, plus one per
    /// second. While its slots are full, they would go to another relay, which may have to hold them back again.
    fn wake_count(&self, wanted: Option<usize>, starts: u64, now: Instant) -> usize {
        let earned = |(at, before): (Instant, u64)| 2 * starts.saturating_sub(before) + (now - at).as_secs();
        self.last_wake.map_or(usize::MAX, |last| earned(last) as usize).min(wanted.unwrap_or(self.unpaced_wake))
    }

    /// Notes a wake, and returns its count.
    fn wake(&mut self, wanted: Option<usize>, starts: u64, now: Instant) -> usize {
        let count = self.wake_count(wanted, starts, now);
        self.unpaced_wake = if wanted.is_none() { PAGE.min(self.unpaced_wake + count) } else { FIRST_WAKE };
        if count > 0 {
            self.wakes = self.wakes.wrapping_add(1);
            self.last_wake = Some((now, starts));
        }
        count
    }

    /// Follows a page that went `from` one due time `until` another, or to the end. `remaining` is its newest message left.
    fn move_window(&mut self, from: Instant, until: Option<Instant>, remaining: Option<Instant>) {
        if until.is_some_and(|until| until < self.last_due) {
            self.window = (self.window / 2).max(Duration::from_millis(10));
            return;
        }
        self.last_due = remaining.unwrap_or(from);
        self.window = if remaining.is_none() { 4 * self.window } else { self.window.min(Duration::from_secs(30)) };
    }
}

fn cause_and_delay(message: &Sleeper) -> Option<(Position, Dependency, Duration)> {
    let last = message.last.as_ref()?;
    Some((message.position, last.wait?.cause, Duration::from_millis(last.wait?.delay_ms).saturating_sub(last.age)))
}
