//! Shares the memory for calls, and decides which call has to wait for more.
//!
//! The ledger counts what each call *holds*: its messages, its guest's memory and its bodies. That
//! misses the relay's own memory, the compiler and unused pages. So it also knows how much memory
//! is really *left*, which its caller measures.
//!
//! 1. A call that needs more than the machine can give to one call fails.
//! 2. At the budget, a call that needs more waits, and its plugin starts no other.
//! 3. Calls grow step by step, so all could end up waiting for each other, or for calls that hang.
//!    To prevent that, a reserve is kept for the calls that go first. See [`Rank`].
//! 4. If such a call has to wait too, unused memory is freed. Then younger calls that wait are
//!    ended for it, one at a time. See [`Ledger::remedy`].
//!
//! No decision waits for a timer. A call that is running is never ended, because it could have an
//! effect at any moment.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashSet};
use std::time::{Duration, Instant};

use super::MemoryBudget;

/// Even on a busy machine, a guest writes to new memory within this time, and before it asks for
/// more. Until then, a measurement may miss it.
const WRITTEN_WITHIN: Duration = Duration::from_secs(1);
/// A built-in plugin's call with a small message holds less. Such calls may use half of the
/// reserve, or a small container would run few webhooks at a time.
const TINY_CALL_BYTES: u64 = 512 << 10;

/// Identifies a call. Older calls have lower numbers.
pub type CallId = u64;
/// Identifies the calls that wait for each other. Each version of a plugin has its own, so that a
/// fix doesn't wait behind the hung calls of the version that it replaces.
pub type PluginId = u64;

/// A call's request for more memory.
#[derive(Clone, Copy, Debug)]
pub struct Request {
    pub purpose: Purpose,
    pub bytes: u64,
    /// Whether the call may have changed something outside the relay.
    pub has_effects: bool,
    /// Whether the caller has just followed [`Decision::FreeUnused`].
    pub is_after_freeing: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// The call wants to start. The bytes are those by which its reused instance has grown.
    Start,
    /// A new instance's initial memory. Instances share most of it, and never write to that part.
    Instance,
    /// More memory for the guest.
    Growth,
    /// A part of a body that the host reads into memory.
    Body,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    Granted,
    /// Free what no call uses, measure, and ask again.
    FreeUnused,
    /// Ask again when [`Ledger::next_to_ask`] names the call, or after a moment.
    Wait,
    End(EndCause),
}

/// Why a call must end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EndCause {
    /// It needs these bytes, which is more than the machine can give to one call.
    TooLarge { needs: u64 },
    /// It needs only these bytes, but something other than calls has taken the memory.
    NoRoom { needs: u64 },
    /// A call that goes first needs what it holds.
    MadeRoom,
}

/// How much of the reserve a call may use. A plugin is *small* if its calls hold no more than the
/// margin, so it isn't what fills the memory.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    /// The relay's oldest call. Most of the reserve is its *share*, so it can finish even if all
    /// other calls have had effects, and wait. It leaves the margin.
    Oldest,
    /// A small plugin's oldest call. Such calls hold no more than the margin together.
    Small,
    /// Another plugin's oldest call, or any call of a small plugin. It leaves room for both.
    Preferred,
    /// It leaves the reserve, and stays within the budget.
    Ordinary,
}

enum Remedy {
    End(CallId),
    GiveUp,
}

pub struct Ledger {
    budget: MemoryBudget,
    calls: BTreeMap<CallId, Call>,
    waiting: BTreeMap<CallId, Waiter>,
    /// The call that has to make room. No other does until it has ended.
    ending: Option<CallId>,
    next_id: CallId,
    /// What all calls hold. Bytes.
    held: u64,
    /// `None` if the memory can't be measured.
    measured_left: Option<u64>,
    /// The highest measurement so far. No call can get more.
    left_max: u64,
    measure_at: Instant,
    /// The bytes that were granted since the measurement.
    granted_since: u64,
}

#[derive(Default)]
struct Call {
    plugin: PluginId,
    /// Bytes, including `set_aside`.
    held: u64,
    /// What its guest's memory has grown by. Bytes.
    grown: u64,
    /// A guest may pass its data to the host as a request body, whose copy is made before the host
    /// can ask for memory. So room for that copy is set aside as the guest grows. Bytes.
    set_aside: u64,
    /// How much more its request bodies may need. Bytes.
    upload_left: u64,
    /// The bytes and the time of a grant that it may not have written to yet.
    unwritten: Option<(u64, Instant)>,
}

#[derive(Clone, Copy)]
struct Waiter {
    plugin: PluginId,
    rank: Rank,
    has_effects: bool,
}

impl Ledger {
    pub fn new(budget: MemoryBudget, now: Instant) -> Ledger {
        Ledger {
            budget,
            calls: BTreeMap::new(),
            waiting: BTreeMap::new(),
            ending: None,
            next_id: 0,
            held: 0,
            measured_left: None,
            left_max: 0,
            measure_at: now,
            granted_since: 0,
        }
    }

    /// Adds a call whose messages take `held` bytes. `upload_max` limits its request bodies.
    pub fn open(&mut self, plugin: PluginId, held: u64, upload_max: u64) -> CallId {
        let id = self.next_id;
        self.next_id += 1;
        self.held += held;
        self.calls.insert(id, Call { plugin, held, upload_left: upload_max, ..Call::default() });
        id
    }

    /// Removes a call, and frees what it holds.
    pub fn close(&mut self, id: CallId) {
        self.held -= self.calls.remove(&id).map_or(0, |call| call.held);
        self.waiting.remove(&id);
        self.ending.take_if(|ending| *ending == id);
    }

    /// Decides on a request. A call that is closed gets everything, and holds nothing.
    pub fn ask(&mut self, id: CallId, request: Request, now: Instant) -> Decision {
        let left_max = self.left_max.max(self.left());
        let Some(call) = self.calls.get_mut(&id) else { return Decision::Granted };
        call.unwritten = None;
        let grown = call.grown + request.bytes;
        if request.purpose == Purpose::Growth && grown > left_max.max(self.budget.calls) {
            return Decision::End(EndCause::TooLarge { needs: grown });
        }
        if self.ending == Some(id) {
            return Decision::End(EndCause::MadeRoom);
        }
        let plugin = call.plugin;
        let needs = call.held + request.bytes;
        // Most requests fit as they are, which saves looking at the other calls.
        let fits_as_ordinary = self.missing(id, request, Rank::Ordinary) == 0;
        let is_plain = fits_as_ordinary && self.waiting.is_empty();
        let rank = if is_plain { Rank::Ordinary } else { self.rank(id, needs) };
        let missing = if fits_as_ordinary { 0 } else { self.missing(id, request, rank) };
        let is_behind = self.waiting.range(..id).any(|(_, older)| older.plugin == plugin);
        // Otherwise a steady stream would take whatever becomes free for the oldest call.
        let oldest_waits = self.oldest().is_some_and(|oldest| self.waiting.contains_key(&oldest));
        let must_yield = match request.purpose {
            Purpose::Start => is_behind || (oldest_waits && rank > Rank::Small),
            _ => oldest_waits && rank > Rank::Small && !request.has_effects,
        };
        if missing == 0 && !must_yield {
            self.grant(id, request, now);
            return Decision::Granted;
        }

        let waiter = Waiter { plugin, rank, has_effects: request.has_effects };
        let is_new_wait = self.waiting.insert(id, waiter).is_none();
        if missing == 0 || is_behind || rank == Rank::Ordinary {
            return Decision::Wait;
        }
        let remedy = self.remedy(id, rank, missing);
        if !request.is_after_freeing && ((is_new_wait && rank <= Rank::Small) || remedy.is_some()) {
            return Decision::FreeUnused;
        }
        match remedy {
            None => Decision::Wait,
            Some(Remedy::End(victim)) => {
                self.ending = Some(victim);
                Decision::Wait
            }
            Some(Remedy::GiveUp) if needs > self.budget.calls => {
                Decision::End(EndCause::TooLarge { needs })
            }
            Some(Remedy::GiveUp) => Decision::End(EndCause::NoRoom { needs }),
        }
    }

    /// Notes that a call no longer waits.
    pub fn stop_waiting(&mut self, id: CallId) {
        self.waiting.remove(&id);
    }

    /// Counts the host's copy of a request body, which already exists.
    pub fn add_request_body(&mut self, id: CallId, bytes: u64) {
        let Some(call) = self.calls.get_mut(&id) else { return };
        let uncovered = bytes.saturating_sub(call.set_aside);
        call.set_aside = call.set_aside.saturating_sub(bytes);
        call.upload_left = call.upload_left.saturating_sub(uncovered);
        call.unwritten = None;
        call.held += uncovered;
        self.held += uncovered;
        self.granted_since += uncovered;
    }

    /// Returns the calls that should ask again after a change: each plugin's oldest waiting call,
    /// and the one that has to end.
    pub fn next_to_ask(&self) -> impl Iterator<Item = CallId> {
        let mut plugins = HashSet::new();
        let oldest = self.waiting.iter().filter(move |(_, waiter)| plugins.insert(waiter.plugin));
        oldest.map(|(id, _)| *id).chain(self.ending)
    }

    /// Returns how many bytes of messages may be claimed now, or `None` if a call of this plugin
    /// waits, or calls have taken nearly everything. Then any new payload would take that room.
    pub fn room_for_claims(&self, plugin: PluginId) -> Option<u64> {
        let is_waiting = self.waiting.values().any(|waiter| waiter.plugin == plugin);
        let is_full = self.left() < self.budget.left_for_claims() && self.held > self.budget.margin;
        (!is_waiting && !is_full).then(|| self.left().saturating_sub(self.budget.lower_reserve()))
    }

    /// Returns whether the caller has to measure the memory, and call [`Ledger::set_left`].
    pub fn needs_measurement(&self, now: Instant) -> bool {
        let spare = self.measured_left.map(|left| left.saturating_sub(self.budget.reserve));
        now >= self.measure_at || spare.is_some_and(|spare| self.granted_since > spare / 2)
    }

    /// Records how many bytes the system has left for this process, if that is known.
    pub fn set_left(&mut self, left: Option<u64>, now: Instant) {
        let promised = |call: &Call| {
            let unwritten = call.unwritten.filter(|(_, at)| now < *at + WRITTEN_WITHIN);
            call.set_aside + unwritten.map_or(0, |(bytes, _)| bytes)
        };
        self.measured_left =
            left.map(|left| left.saturating_sub(self.calls.values().map(promised).sum()));
        self.left_max = self.left_max.max(left.unwrap_or(self.budget.limit));
        self.granted_since = 0;
        let spare = self.left().saturating_sub(self.budget.reserve);
        self.measure_at = now + MemoryBudget::measure_again_after(spare);
    }

    /// Returns the bytes that are left. Without a measurement, it assumes that the relay itself
    /// takes a quarter of the limit.
    fn left(&self) -> u64 {
        match self.measured_left {
            Some(left) => left.saturating_sub(self.granted_since),
            None => (self.budget.limit / 4 * 3).saturating_sub(self.held),
        }
    }

    fn oldest(&self) -> Option<CallId> {
        self.calls.keys().next().copied()
    }

    /// Returns the rank of a call that would hold `needs` bytes.
    fn rank(&self, id: CallId, needs: u64) -> Rank {
        let call = &self.calls[&id];
        let others =
            self.calls.iter().filter(|(other, it)| it.plugin == call.plugin && **other != id);
        let is_oldest = others.clone().next().is_none_or(|(other, _)| id < *other);
        let is_small = others.map(|(_, it)| it.held).sum::<u64>() + needs <= self.budget.margin;
        match (is_oldest, is_small) {
            _ if self.oldest() == Some(id) => Rank::Oldest,
            (true, true) if self.held_by_small(id) + needs <= self.budget.margin => Rank::Small,
            (true, _) | (_, true) => Rank::Preferred,
            (false, false) => Rank::Ordinary,
        }
    }

    /// Returns what the oldest calls of the other plugins hold, as far as they are small.
    fn held_by_small(&self, id: CallId) -> u64 {
        let mut plugins = HashSet::from([self.calls[&id].plugin]);
        let oldest = self.calls.values().filter(|call| plugins.insert(call.plugin));
        oldest.map(|call| call.held).filter(|held| *held <= self.budget.margin).sum()
    }

    /// Returns how many more bytes would have to be free for a request.
    fn missing(&self, id: CallId, request: Request, rank: Rank) -> u64 {
        let MemoryBudget { calls, reserve, margin, .. } = self.budget;
        let call = &self.calls[&id];
        let bytes = request.bytes + call.room_for_copy(request);
        // Only its guest's memory is certain to come back for the next oldest call. The rest of
        // what it holds may be bodies that are gone, or memory that it never wrote to.
        let oldest_has_grown = self.calls.values().next().map_or(0, |oldest| oldest.grown);
        let share_left = (reserve / 16 * 9).saturating_sub(oldest_has_grown);
        let floor = match rank {
            Rank::Oldest => margin,
            Rank::Small => self.budget.left_for_claims(),
            Rank::Preferred => self.budget.left_for_claims() + margin + share_left,
            Rank::Ordinary if call.held + bytes <= TINY_CALL_BYTES => self.budget.lower_reserve(),
            Rank::Ordinary => reserve,
        };
        let new_bytes = match request.purpose {
            Purpose::Start => bytes - request.bytes,
            // A call is not refused for memory that it may never use.
            Purpose::Instance if self.oldest() == Some(id) => 0,
            _ => bytes,
        };
        let beyond_budget = (self.held + bytes).saturating_sub(calls);
        let beyond_left = (new_bytes + floor).saturating_sub(self.left());
        if rank == Rank::Ordinary { beyond_left.max(beyond_budget) } else { beyond_left }
    }

    /// Chooses how a call that goes first gets its `missing` bytes. `None` means that it waits for
    /// running calls to end.
    fn remedy(&self, id: CallId, rank: Rank, missing: u64) -> Option<Remedy> {
        if self.ending.is_some() {
            return None;
        }
        let oldest = self.oldest();
        // A call may have become the oldest since it last asked.
        let goes_later = |(other, waiter): &(&CallId, &Waiter)| {
            Some(**other) != oldest && (waiter.rank, **other) > (rank, id)
        };
        let mut later = Vec::from_iter(self.waiting.iter().filter(goes_later));
        later.sort_by_key(|(other, waiter)| (waiter.has_effects, Reverse((waiter.rank, **other))));
        // Of the youngest calls that hold enough together, the last one is certainly needed.
        let mut freed = 0;
        let victim = later.into_iter().find(|(other, _)| {
            freed += self.calls[other].held;
            freed >= missing
        });
        // A slow webhook holds too little to be worth waiting for, and a stream of them never ends.
        let running = self.calls.iter().filter(|(other, _)| !self.waiting.contains_key(other));
        let all_wait = running.map(|(_, call)| call.held).sum::<u64>() <= self.budget.margin;
        match victim {
            Some((victim, waiter)) if !waiter.has_effects => Some(Remedy::End(*victim)),
            _ if rank != Rank::Oldest || !all_wait => None,
            Some((victim, _)) => Some(Remedy::End(*victim)),
            None => Some(Remedy::GiveUp),
        }
    }

    fn grant(&mut self, id: CallId, request: Request, now: Instant) {
        self.waiting.remove(&id);
        let Some(call) = self.calls.get_mut(&id) else { return };
        let for_copy = call.room_for_copy(request);
        call.set_aside += for_copy;
        call.upload_left -= for_copy;
        call.held += request.bytes + for_copy;
        self.held += request.bytes + for_copy;
        self.granted_since += for_copy;
        if request.purpose != Purpose::Start {
            self.granted_since += request.bytes;
        }
        if matches!(request.purpose, Purpose::Growth | Purpose::Body) {
            call.unwritten = Some((request.bytes, now));
        }
        if matches!(request.purpose, Purpose::Start | Purpose::Growth) {
            call.grown += request.bytes;
        }
    }
}

impl Call {
    fn room_for_copy(&self, request: Request) -> u64 {
        let is_guests = matches!(request.purpose, Purpose::Start | Purpose::Growth);
        if is_guests { request.bytes.min(self.upload_left) } else { 0 }
    }
}
