//! The connection of a relay to the database, and all that can happen to it.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use async_trait::async_trait;
use outboxd_core::failure::Position;
use outboxd_core::{Checkpoint, Held, Lane, LeaseStatus, MessageId, Settlement};
use outboxd_store::delivery::{Claimed, DeliveryStore, Notes, Scan, Settled, Successors, Waiting, WaitingPage};
use outboxd_store::{ClaimTerms, Due, MemoryStore, OutboxEndpoints, SleeperPage, StoreError, Wake};
use tokio::time::{Instant, sleep};

use crate::ledger::Ledger;
use crate::plugins::CONCURRENCY;
use crate::world::LEASE;

/// Randomness of one world. Clones draw from the same stream.
#[derive(Clone)]
pub struct Dice(Arc<Mutex<fastrand::Rng>>);

impl Dice {
    pub fn new(seed: u64) -> Self {
        Dice(Arc::new(Mutex::new(fastrand::Rng::with_seed(seed))))
    }

    pub fn draw<T>(&self, draw: impl FnOnce(&mut fastrand::Rng) -> T) -> T {
        draw(&mut self.0.lock().expect("drawing does not panic"))
    }

    pub fn chance(&self, probability: f64) -> bool {
        self.draw(|rng| rng.f64()) < probability
    }

    pub fn millis(&self, range: Range<u64>) -> Duration {
        Duration::from_millis(self.draw(|rng| rng.u64(range)))
    }
}

/// Troubles of one relay and its statements.
#[derive(Debug)]
pub struct Link {
    /// The relay's process is gone: nothing it began goes on.
    dead: AtomicBool,
    troubles: Mutex<Vec<(Trouble, Range<Instant>)>>,
    /// The chance that a request, and that an answer, is lost.
    pub loss: f64,
    pub in_claim: AtomicBool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trouble {
    /// As SIGSTOP and SIGCONT: nothing of the relay goes on meanwhile.
    Frozen,
    /// No statement arrives.
    Cut,
    /// Nothing can be settled, released or renewed for a short time: a lock, a slow disk. Claims go on.
    Stuck,
    /// Answers come late, by up to [`LATE_MAX`].
    Late,
    /// A settle, release or renewal, or its answer, was lost by chance.
    Lost,
}

const LATE_MAX: Duration = Duration::from_secs(3);
/// A relay tries again at least each second: two statements lost by chance one after the other, the answer of a renewal and the next
/// renewal, may take all of a lease.
const LOST_MAX: usize = 1;

impl Link {
    pub fn new(loss: f64) -> Arc<Self> {
        Arc::new(Link {
            dead: AtomicBool::new(false),
            troubles: Mutex::default(),
            loss,
            in_claim: AtomicBool::new(false),
        })
    }

    pub fn kill(&self) {
        self.dead.store(true, Ordering::Relaxed);
    }

    pub fn is_dead(&self) -> bool {
        self.dead.load(Ordering::Relaxed)
    }

    /// Begins a trouble that lasts for `time`.
    pub fn begin(&self, trouble: Trouble, time: Duration) {
        let now = Instant::now();
        self.troubles().push((trouble, now..now + time));
    }

    /// Ends all trouble.
    pub fn heal(&self) {
        let now = Instant::now();
        self.troubles().iter_mut().for_each(|(_, time)| time.end = time.end.min(now));
    }

    pub fn is_in(&self, trouble: Trouble) -> bool {
        let now = Instant::now();
        self.troubles().iter().any(|(kind, time)| *kind == trouble && time.contains(&now))
    }

    /// Whether the relay stood still at some time since `since`: it may have missed whatever happened meanwhile.
    pub fn was_frozen_since(&self, since: Instant) -> bool {
        self.troubles().iter().any(|(kind, time)| *kind == Trouble::Frozen && time.end > since)
    }

    /// Whether a lease of this relay may have lapsed at `end` without a settle.
    pub fn may_have_let_lapse(&self, end: Instant) -> bool {
        let troubles = self.troubles();
        // A renewal may land at the end of the trouble, when its call was stopped already: so a whole lease counts.
        let recently = end - LEASE - LEASE / 10;
        let times = |trouble: Trouble, since: Instant| {
            let hit = |time: &Range<Instant>| time.start < end && time.end > since;
            troubles.iter().filter(|(kind, time)| *kind == trouble && hit(time)).count()
        };
        let lost = times(Trouble::Lost, recently);
        self.is_dead()
            || times(Trouble::Frozen, recently) + times(Trouble::Cut, recently) > 0
            || times(Trouble::Late, recently - LATE_MAX) > 0
            || (times(Trouble::Stuck, recently) > 0 && lost > 0)
            || lost > LOST_MAX
    }

    fn troubles(&self) -> MutexGuard<'_, Vec<(Trouble, Range<Instant>)>> {
        self.troubles.lock().expect("not poisoned")
    }

    /// Waits while the relay is frozen, and for ever once it is dead. Called before anything that its own code would do.
    pub async fn alive(&self) {
        loop {
            if self.is_dead() {
                std::future::pending::<()>().await;
            }
            if !self.is_in(Trouble::Frozen) {
                return;
            }
            // In small steps: it may be healed before its time.
            sleep(Duration::from_millis(20)).await;
        }
    }
}

/// A store behind a [`Link`].
pub struct FaultyStore {
    pub inner: Arc<MemoryStore>,
    pub link: Arc<Link>,
    pub dice: Dice,
    pub ledger: Ledger,
}

/// Whether a statement's answer arrives.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Answer {
    Arrives,
    Lost,
}

impl FaultyStore {
    /// Before a statement takes effect: it travels, and may not arrive.
    async fn travel(&self, what: What) -> Result<Answer, StoreError> {
        self.link.alive().await;
        self.ledger.note(|seen| {
            seen.statements += 1;
            seen.steps += 1;
        });
        sleep(self.dice.millis(0..4)).await;
        self.link.alive().await;
        let lost = || StoreError::Unavailable("the connection was lost".into());
        let is_stuck = what == What::Write && self.link.is_in(Trouble::Stuck);
        if is_stuck || self.link.is_in(Trouble::Cut) {
            return Err(lost());
        }
        if self.dice.chance(self.link.loss) {
            if what == What::Write {
                self.link.begin(Trouble::Lost, Duration::ZERO);
            }
            return Err(lost());
        }
        if self.dice.chance(self.link.loss) {
            if what == What::Write {
                self.link.begin(Trouble::Lost, Duration::ZERO);
            }
            return Ok(Answer::Lost);
        }
        Ok(Answer::Arrives)
    }

    async fn answer<T>(&self, answer: Answer, value: T) -> Result<T, StoreError> {
        let late_ms = if self.link.is_in(Trouble::Late) { LATE_MAX.as_millis() as u64 } else { 4 };
        sleep(self.dice.millis(0..late_ms)).await;
        self.link.alive().await;
        match answer {
            Answer::Arrives => Ok(value),
            Answer::Lost => Err(StoreError::Unavailable("the connection was lost before the answer came".into())),
        }
    }

    async fn write(
        &self,
        settlements: &[Settlement],
        notes: &Notes,
        statement: Statement<'_>,
    ) -> Result<Settled, StoreError> {
        let answer = self.travel(What::Write).await.inspect_err(|_| {
            self.ledger.note(|seen| seen.unknown_not_landed += 1);
        })?;
        let settled = match statement {
            Statement::Settle(successors) => self.inner.settle(settlements, notes, successors).await?,
            Statement::Release => self.inner.release(settlements, notes).await?.into(),
        };
        for (settlement, status) in settlements.iter().zip(&settled.statuses) {
            let wait = notes.get(&settlement.id).and_then(|note| note.wait);
            self.ledger.settled(settlement, wait, *status);
        }
        if let Statement::Settle(Some(successors)) = statement {
            let claims = Vec::from_iter(settled.successors.iter().map(|(claim, _)| claim.clone()));
            self.ledger.claimed(&claims, successors.lease, &self.link, answer == Answer::Arrives);
            self.ledger.successors_claimed(successors.lease_id, &claims);
        }
        if answer == Answer::Lost {
            self.ledger.note(|seen| seen.unknown_landed += 1);
        }
        self.answer(answer, settled).await
    }
}

enum Statement<'a> {
    Settle(Option<&'a Successors>),
    Release,
}

/// The kind of a statement that travels.
#[derive(Clone, Copy, PartialEq, Eq)]
enum What {
    Read,
    /// Settles, releases, renewals.
    Write,
}

#[async_trait]
impl DeliveryStore for FaultyStore {
    async fn due_topics(&self) -> Result<Due, StoreError> {
        let answer = self.travel(What::Read).await?;
        let topics = self.inner.due_topics().await?;
        self.answer(answer, topics).await
    }

    async fn renew(&self, held: &[Held], lease: Duration) -> Result<Vec<LeaseStatus>, StoreError> {
        let answer = self.travel(What::Write).await?;
        let statuses = self.inner.renew(held, lease).await?;
        for (held, status) in held.iter().zip(&statuses) {
            self.ledger.renewed(held.id, held.lease_id, *status, lease);
        }
        let statuses = self.answer(answer, statuses).await?;
        self.ledger.told(held, &statuses);
        Ok(statuses)
    }

    async fn save(&self, held: Held, checkpoint: &Checkpoint) -> Result<LeaseStatus, StoreError> {
        let answer = self.travel(What::Write).await?;
        let status = self.inner.save(held, checkpoint).await?;
        assert!(status == LeaseStatus::Lost || self.ledger.is_held(held), "a checkpoint was saved without its lease");
        self.ledger.note(|seen| seen.saves_fenced += u64::from(status == LeaseStatus::Lost));
        self.answer(answer, status).await
    }

    async fn saved(&self, held: Held) -> Result<(LeaseStatus, Option<Checkpoint>), StoreError> {
        let answer = self.travel(What::Read).await?;
        let saved = self.inner.saved(held).await?;
        self.answer(answer, saved).await
    }

    async fn missing_insert(&self) -> Result<Option<String>, StoreError> {
        self.inner.missing_insert().await
    }

    async fn wait_for_work(&self, at_most: Duration) -> Wake {
        let wake = self.inner.wait_for_work(at_most).await;
        self.link.alive().await;
        wake
    }

    async fn cancelled(&self, ids: &[MessageId]) -> Result<Vec<MessageId>, StoreError> {
        self.inner.cancelled(ids).await
    }

    fn endpoints(&self) -> Option<&dyn OutboxEndpoints> {
        self.inner.endpoints()
    }

    fn watches(&self) -> bool {
        self.inner.watches()
    }

    fn can_wake(&self) -> bool {
        true
    }

    async fn claim(&self, lanes: &[Lane], terms: ClaimTerms) -> Result<Claimed, StoreError> {
        self.link.in_claim.store(true, Ordering::Relaxed);
        let answer = self.travel(What::Read).await?;
        let claimed = self.inner.claim(lanes, terms).await?;
        let claims = &Vec::from_iter(claimed.claims.iter().map(|(claim, _)| claim.clone()));
        for lane in lanes {
            let count = claims.iter().filter(|claim| claim.message.topic == lane.topic).count();
            assert!(count <= lane.slots as usize, "{count} claims in a lane of {}", lane.slots);
        }
        let ahead = claims.len() > lanes.len() * CONCURRENCY;
        self.ledger.note(|seen| seen.claimed_ahead += u64::from(ahead));
        self.ledger.claimed(claims, terms.lease, &self.link, answer == Answer::Arrives);
        let claimed = self.answer(answer, claimed).await;
        self.link.in_claim.store(false, Ordering::Relaxed);
        claimed
    }

    async fn release_successors(&self, successors: &Successors) -> Result<u64, StoreError> {
        let answer = self.travel(What::Write).await?;
        let released = self.inner.release_successors(successors).await?;
        self.ledger.successors_released(successors.lease_id, released);
        self.answer(answer, released).await
    }

    async fn settle(
        &self,
        settlements: &[Settlement],
        notes: &Notes,
        successors: Option<&Successors>,
    ) -> Result<Settled, StoreError> {
        self.write(settlements, notes, Statement::Settle(successors)).await
    }

    async fn release(&self, released: &[Settlement], notes: &Notes) -> Result<Vec<LeaseStatus>, StoreError> {
        Ok(self.write(released, notes, Statement::Release).await?.statuses)
    }

    async fn live_topics(&self, scan: Scan) -> Result<Vec<(i64, String)>, StoreError> {
        let answer = self.travel(What::Read).await?;
        self.answer(answer, self.inner.live_topics(scan).await?).await
    }

    async fn waiting(&self, kind: Waiting, page: SleeperPage<'_>) -> Result<WaitingPage, StoreError> {
        let answer = self.travel(What::Read).await?;
        self.answer(answer, self.inner.waiting(kind, page).await?).await
    }

    async fn wake(&self, topic: &str, messages: &[Position]) -> Result<u64, StoreError> {
        let answer = self.travel(What::Read).await?;
        let woken = self.inner.wake(topic, messages).await?;
        self.ledger.note(|seen| seen.woken += woken);
        self.answer(answer, woken).await
    }
}
