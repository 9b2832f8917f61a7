//! The per-call budget for requests, connections and bytes, and the call's access to secrets.

use std::borrow::Borrow;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::ops::Deref;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use outboxd_base::endpoints::Recipient;
use outboxd_base::redact::Redactor;
use outboxd_core::failure::Contacts;
use outboxd_core::in_doubt::Writes;
use outboxd_core::{Claim, Message, safe_text};
use parking_lot::Mutex;
use secrecy::{ExposeSecret as _, SecretString};
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::blame::{self, Culprit};
use super::deadline::CallDeadline;
use super::error::EgressError;
use super::gateway::{Gateway, Transport};
use super::last_response::LastResponse;
use super::limits::Limits;
use super::recorder::Recorder;
use super::target_health::TargetStatus;
use crate::guard::destination::Destination;
use crate::http::placeholders::literal;

/// The outgoing traffic of one call. All of the guest's ways to send share one policy and one budget, as do clones.
#[derive(Clone)]
pub struct CallEgress(
    // A trait object, or the compiler would prove all of `Shared` to be `Send` again for each of the sandbox's host functions.
    Arc<dyn Borrow<Shared> + Send + Sync>,
);

/// The part of a [`CallEgress`] that its clones share.
pub struct Shared {
    pub(crate) gateway: Arc<Gateway>,
    pub(crate) redactor: Redactor,
    /// `None` in a dry run.
    pub(crate) claim: Option<Arc<Claim>>,
    /// The customer endpoint that the message is for.
    pub(crate) recipient: Option<Arc<Recipient>>,
    /// All messages of a batch call.
    pub(crate) batch: OnceLock<Arc<[Arc<Claim>]>>,
    pub(crate) pacing: OnceLock<Arc<outboxd_base::plugins::pacing::CallPacing>>,
    call_deadline: OnceLock<CallDeadline>,
    /// The call's deadline, before any extension for waiting for a CPU core.
    pub ends: Instant,
    pub deadline: Duration,
    /// Counts requests, TCP connections, and name look-ups for them.
    pub(crate) requests_left: AtomicU32,
    /// The budgets for requests and uploads at the start of the call.
    pub(crate) requests_max: u32,
    pub(crate) upload_max: u64,
    pub(crate) in_flight: Arc<Semaphore>,
    pub upload_left: Arc<AtomicU64>,
    pub download_left: Arc<AtomicU64>,
    /// The guest's memory limit. A larger response could never be passed to it.
    pub(crate) memory_max: u64,
    /// The addresses of the names that this call has looked up for TCP.
    pub(crate) looked_up: Mutex<BTreeMap<String, Vec<IpAddr>>>,
    /// What the guest puts around a secret's name. `None` if it writes `{{secret:NAME}}`.
    pub(crate) marker: Mutex<Option<String>>,
    /// The secrets whose `{{secret:NAME}}` the host has passed to the guest, as in a response.
    pub(crate) received_placeholders: Mutex<BTreeSet<String>>,
    pub(crate) refusal: Mutex<Option<String>>,
    pub(crate) culprit: Mutex<Option<Culprit>>,
    pub(crate) failure: Mutex<Option<String>>,
    pub(crate) timed_out: AtomicBool,
    /// See [`EgressError::Unavailable`]. It also lists what the call is still waiting for.
    pub(crate) unavailable: Mutex<Vec<String>>,
    pub(crate) contacts: Mutex<Contacts>,
    /// Counts the requests and broker messages that may have changed something at their target.
    pub(crate) effects: AtomicU32,
    /// Counts those of them that their target rejected as invalid.
    pub(crate) rejected: AtomicU32,
    /// Only with `retry.at_most_once`.
    pub(crate) writes: Option<Mutex<Writes>>,
    pub(crate) last_response: LastResponse,
    pub(super) recorder: Mutex<Recorder>,
    pub(crate) target_status: Arc<Mutex<TargetStatus>>,
}

impl Deref for CallEgress {
    type Target = Shared;

    fn deref(&self) -> &Shared {
        (*self.0).borrow()
    }
}

impl CallEgress {
    pub fn new(
        gateway: Arc<Gateway>,
        limits: &Limits,
        redactor: Redactor,
        claim: Option<Arc<Claim>>,
        recipient: Option<Arc<Recipient>>,
    ) -> Self {
        redactor.begin(&gateway.credentials, claim.as_ref().map(|claim| claim.message.id));
        CallEgress(Arc::new(Shared {
            writes: gateway.at_most_once.then(Mutex::default),
            gateway,
            redactor,
            claim,
            recipient,
            batch: OnceLock::new(),
            pacing: OnceLock::new(),
            call_deadline: OnceLock::new(),
            ends: Instant::now() + limits.deadline,
            deadline: limits.deadline,
            requests_left: AtomicU32::new(limits.requests),
            requests_max: limits.requests,
            upload_max: limits.upload,
            in_flight: Arc::new(Semaphore::new(limits.requests_at_once as usize)),
            upload_left: Arc::new(AtomicU64::new(limits.upload)),
            download_left: Arc::new(AtomicU64::new(limits.download)),
            memory_max: limits.memory,
            looked_up: Mutex::default(),
            marker: Mutex::default(),
            received_placeholders: Mutex::default(),
            refusal: Mutex::default(),
            culprit: Mutex::default(),
            failure: Mutex::default(),
            timed_out: AtomicBool::new(false),
            unavailable: Mutex::default(),
            contacts: Mutex::default(),
            effects: AtomicU32::new(0),
            rejected: AtomicU32::new(0),
            last_response: LastResponse::default(),
            recorder: Mutex::default(),
            target_status: Arc::default(),
        }))
    }

    /// Makes this the call of a batch, so that the checks of a request consider all of its messages.
    pub fn set_batch(&self, claims: Arc<[Arc<Claim>]>) {
        self.batch.get_or_init(|| claims);
    }

    #[doc(hidden)]
    pub fn set_call_deadline(&self, deadline: CallDeadline) {
        self.call_deadline.get_or_init(|| deadline);
    }

    #[doc(hidden)]
    pub fn call_deadline(&self) -> &CallDeadline {
        self.call_deadline.get_or_init(|| CallDeadline::fixed(self.ends))
    }

    /// Returns the messages of the call.
    pub(crate) fn messages(&self) -> impl ExactSizeIterator<Item = &Message> {
        let claims = self.batch.get().map_or(self.claim.as_slice(), |batch| &batch[..]);
        claims.iter().map(|claim| &claim.message)
    }

    /// Charges one request, TCP connection or DNS lookup to the budget.
    pub(crate) fn spend(&self) -> Result<(), EgressError> {
        let spent = |left: u32| left.checked_sub(1);
        let left = self.requests_left.fetch_update(Ordering::AcqRel, Ordering::Acquire, spent);
        left.map(|_| ()).map_err(|_| EgressError::RequestsSpent)
    }

    /// Checks that a secret may be sent to `destination`.
    pub(crate) fn may_carry(&self, name: &str, destination: &Destination) -> Result<(), EgressError> {
        self.gateway.policy.may_carry(name, destination).map_err(EgressError::Denied)
    }

    /// Returns the value of a secret. Use [`CallEgress::may_carry`] to check where it may be sent.
    pub(crate) fn secret(&self, name: &str) -> Result<SecretString, EgressError> {
        let missing = || {
            let name = safe_text(name, 64);
            EgressError::Denied(format!(
                "there is no secret {name:?}; add it to [secrets] of outboxd.toml, and send the relay SIGHUP"
            ))
        };
        self.gateway.secrets.get(name).ok_or_else(missing)
    }

    /// Returns a secret that the guest may read. A test case gets its placeholder, so that its output can't contain it.
    pub fn reveal(&self, name: &str) -> Result<String, EgressError> {
        if let Transport::Script(script) = &self.gateway.transport {
            self.received_placeholders.lock().insert(name.into());
            return Ok(literal(name) + script.replay.map_or("", |replay| replay.salt));
        }
        let secret = self.secret(name)?;
        self.redactor.watch_secret(&secret);
        Ok(secret.expose_secret().into())
    }

    /// Returns the signature that the secret `name` has made, or its stand-in in a comparison.
    #[doc(hidden)]
    pub fn signature_for_guest(&self, signature: Vec<u8>, name: &str, algorithm: &str, data: &[u8]) -> Vec<u8> {
        match &self.gateway.transport {
            Transport::Script(script) => script.signature(signature, name, algorithm, data),
            Transport::Network(_) => signature,
        }
    }

    /// Returns whether the placeholder came from the message rather than the plugin.
    pub(crate) fn message_asks_for(&self, placeholder: &str) -> bool {
        let settings = &self.gateway.settings;
        self.messages().any(|message| blame::asks_for(message, settings, placeholder))
    }
}
