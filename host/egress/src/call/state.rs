//! Defines [`CallEgress`], the handle through which one plugin call reaches the network.
//!
//! This file has its state, its budgets for requests and bytes, and its access to secrets. Other
//! modules add methods for their own subject, such as `http/send.rs`, `broker_send.rs` and
//! `tcp.rs`.

use std::borrow::Borrow;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::ops::Deref;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use outboxd_base::call_memory::CallMemory;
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
use super::keyed_writes::KeyedWrites;
use super::last_response::LastResponse;
use super::limits::Limits;
use super::recorder::Recorder;
use super::sent::SentList;
use super::target_health::TargetStatus;
use crate::guard::destination::Destination;
use crate::http::placeholders::plain_placeholder;

/// The outgoing traffic of one call. HTTP, brokers and raw TCP share its grants and budgets. Clones
/// share the same state.
#[derive(Clone)]
pub struct CallEgress(
    // This is a trait object to save compile time. Otherwise the compiler would check again that
    // all of `SharedState` is `Send` for each host function of the sandbox.
    Arc<dyn Borrow<SharedState> + Send + Sync>,
);

/// The state behind a [`CallEgress`], which dereferences to it.
pub struct SharedState {
    pub(crate) gateway: Arc<Gateway>,
    pub(crate) redactor: Redactor,
    /// The message that the call delivers. `None` in a dry run.
    pub(crate) claim: Option<Arc<Claim>>,
    /// The customer endpoint that the message is for.
    pub(crate) recipient: Option<Arc<Recipient>>,
    /// All messages of the call, if it is a batch call.
    pub(crate) batch: OnceLock<Arc<[Arc<Claim>]>>,
    /// The index of each of those messages, by the ID that the handler sees.
    pub(crate) batch_indexes: OnceLock<std::collections::HashMap<outboxd_core::MessageId, usize>>,
    /// Slows the call's requests to a destination that throttles them. Unset if it isn't paced.
    pub(crate) pacing: OnceLock<Arc<outboxd_base::plugins::pacing::CallPacing>>,
    /// Counts the bodies that are read into memory. Unset outside of the sandbox.
    pub(crate) memory: OnceLock<CallMemory>,
    /// The time at which the call really times out: `ends`, plus any extension.
    call_deadline: OnceLock<CallDeadline>,
    /// The time at which the call times out, before any extension for waiting for a CPU core.
    pub ends: Instant,
    /// How long the call may take: the manifest's `limits.deadline`.
    pub deadline: Duration,
    /// The remaining request budget. Broker sends, TCP connections and their DNS lookups use it
    /// too.
    pub(crate) requests_left: AtomicU32,
    /// The request budget at the start of the call.
    pub(crate) requests_max: u32,
    /// How many requests `run --capture` has responded to.
    pub(crate) captured_requests: AtomicUsize,
    /// The upload budget at the start of the call. Bytes.
    pub(crate) upload_max: u64,
    /// Has one permit for each HTTP request that may be in flight at the same time.
    pub(crate) in_flight: Arc<Semaphore>,
    /// The remaining upload budget. Bytes.
    pub upload_left: Arc<AtomicU64>,
    /// The remaining download budget. Bytes.
    pub download_left: Arc<AtomicU64>,
    /// The guest's memory limit. A larger response could never be passed to it.
    pub(crate) memory_max: u64,
    /// The addresses of the names that this call has looked up for TCP.
    pub(crate) resolved_names: Mutex<BTreeMap<String, Vec<IpAddr>>>,
    /// The broker and the ID of each message that is in flight or confirmed.
    pub(crate) send_ids: Mutex<BTreeSet<(String, String)>>,
    /// The broker and the name of each Redis key that a write has only deleted.
    pub(crate) deleted_keys: Mutex<BTreeSet<(String, String)>>,
    pub(crate) broker_feedback: OnceLock<Arc<outboxd_brokers::Feedback>>,
    /// The string that the guest puts before and after a secret's name to form a placeholder.
    /// `None` if it writes `{{secret:NAME}}`. See `http/placeholders.rs`.
    pub(crate) marker: Mutex<Option<String>>,
    /// The names of the secrets whose `{{secret:NAME}}` the host has passed to the guest, for
    /// example in a response.
    pub(crate) received_placeholders: Mutex<BTreeSet<String>>,
    /// The error of the last request that the host refused to send.
    pub(crate) last_refusal: Mutex<Option<String>>,
    /// Who is to blame for the refused requests, if there are any.
    pub(crate) culprit: Mutex<Option<Culprit>>,
    /// The error of the last request that failed for any other reason.
    pub(crate) last_failure: Mutex<Option<String>>,
    /// The key in `[limits]` of the first budget that the call has used up.
    pub(crate) reached_limit: OnceLock<&'static str>,
    pub(crate) timed_out: AtomicBool,
    /// The messages of the call's [`EgressError::Unavailable`] errors. While the call waits for a
    /// token, that is listed here too.
    pub(crate) unavailable_reasons: Mutex<Vec<String>>,
    /// The origins, credentials, brokers and endpoints that the call has used.
    pub(crate) contacts: Mutex<Contacts>,
    /// Counts the *writes*: the requests and broker messages that may have changed something at
    /// their target.
    pub(crate) effect_count: AtomicU32,
    /// How many of those writes their target rejected as invalid.
    pub(crate) rejected_count: AtomicU32,
    /// Tracks whether each write may have arrived. `None` without `retry.at_most_once`.
    pub(crate) at_most_once_writes: Option<Mutex<Writes>>,
    pub(crate) sent: Mutex<SentList>,
    pub(super) keyed_writes: KeyedWrites,
    pub(crate) last_response: LastResponse,
    /// Notes each request and its response, for the attempt's transcript.
    pub(super) recorder: Mutex<Recorder>,
    /// The health of the call's targets, and any pause that they have asked for.
    pub(crate) target_status: Arc<Mutex<TargetStatus>>,
}

impl Deref for CallEgress {
    type Target = SharedState;

    fn deref(&self) -> &SharedState {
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
        redactor
            .begin(&gateway.credentials_in_settings, claim.as_ref().map(|claim| claim.message.id));
        CallEgress(Arc::new(SharedState {
            at_most_once_writes: gateway.at_most_once.then(Mutex::default),
            gateway,
            redactor,
            claim,
            recipient,
            batch: OnceLock::new(),
            batch_indexes: OnceLock::new(),
            pacing: OnceLock::new(),
            memory: OnceLock::new(),
            call_deadline: OnceLock::new(),
            ends: Instant::now() + limits.deadline,
            deadline: limits.deadline,
            requests_left: AtomicU32::new(limits.requests),
            requests_max: limits.requests,
            captured_requests: AtomicUsize::new(0),
            upload_max: limits.upload,
            in_flight: Arc::new(Semaphore::new(limits.requests_at_once as usize)),
            upload_left: Arc::new(AtomicU64::new(limits.upload)),
            download_left: Arc::new(AtomicU64::new(limits.download)),
            memory_max: limits.memory,
            resolved_names: Mutex::default(),
            send_ids: Mutex::default(),
            deleted_keys: Mutex::default(),
            broker_feedback: OnceLock::new(),
            marker: Mutex::default(),
            received_placeholders: Mutex::default(),
            last_refusal: Mutex::default(),
            culprit: Mutex::default(),
            last_failure: Mutex::default(),
            reached_limit: OnceLock::new(),
            timed_out: AtomicBool::new(false),
            unavailable_reasons: Mutex::default(),
            contacts: Mutex::default(),
            effect_count: AtomicU32::new(0),
            rejected_count: AtomicU32::new(0),
            sent: Mutex::default(),
            keyed_writes: KeyedWrites::default(),
            last_response: LastResponse::default(),
            recorder: Mutex::default(),
            target_status: Arc::default(),
        }))
    }

    /// Makes this the call of a batch, so that the checks of a request consider all of its
    /// messages.
    pub fn set_batch(&self, claims: Arc<[Arc<Claim>]>) {
        self.batch.get_or_init(|| claims);
    }

    pub fn set_memory(&self, memory: CallMemory) {
        self.memory.get_or_init(|| memory);
    }

    pub fn set_call_deadline(&self, deadline: CallDeadline) {
        self.call_deadline.get_or_init(|| deadline);
    }

    /// Returns the call's deadline. If none was set, it is `ends` without extensions.
    pub fn call_deadline(&self) -> &CallDeadline {
        self.call_deadline.get_or_init(|| CallDeadline::fixed(self.ends))
    }

    /// Returns the messages of the call.
    pub(crate) fn messages(&self) -> impl ExactSizeIterator<Item = &Message> {
        let claims = self.batch.get().map_or(self.claim.as_slice(), |batch| &batch[..]);
        claims.iter().map(|claim| &claim.message)
    }

    /// Charges one request, TCP connection or DNS lookup to the budget.
    pub(crate) fn charge_request(&self) -> Result<(), EgressError> {
        let decrement = |left: u32| left.checked_sub(1);
        let charged = self.requests_left.try_update(Ordering::AcqRel, Ordering::Acquire, decrement);
        charged.map(|_| ()).map_err(|_| {
            self.reached_limit.get_or_init(|| "requests");
            EgressError::RequestsSpent
        })
    }

    /// Checks that a secret may be sent to `destination`.
    pub(crate) fn check_secret_grant(
        &self,
        name: &str,
        destination: &Destination,
    ) -> Result<(), EgressError> {
        self.gateway.policy.check_secret_grant(name, destination).map_err(EgressError::Denied)
    }

    /// Returns the value of a secret. The caller must check where it may be sent, with
    /// [`CallEgress::check_secret_grant`].
    pub(crate) fn secret(&self, name: &str) -> Result<SecretString, EgressError> {
        let missing = || {
            let name = safe_text(name, 64);
            EgressError::Denied(format!(
                "there is no secret {name:?}; add it to [secrets] of outboxd.toml, and send the relay SIGHUP"
            ))
        };
        self.gateway.secrets.get(name).ok_or_else(missing)
    }

    /// Returns a secret that the guest may read. A test case gets the placeholder instead, so that
    /// its output can't contain the secret.
    pub fn reveal(&self, name: &str) -> Result<String, EgressError> {
        if let Transport::Mock(script) = &self.gateway.transport {
            self.received_placeholders.lock().insert(name.into());
            // `replay` is set when two plugin versions are compared. Running a call again with
            // another salt shows which parts of its requests depend on a secret's value.
            let salt = script.replay.map_or("", |replay| replay.salt);
            return Ok(plain_placeholder(name) + salt);
        }
        let secret = self.secret(name)?;
        self.redactor.watch_secret(&secret);
        Ok(secret.expose_secret().into())
    }

    /// Returns `signature`, which was made with the secret `name`. When two plugin versions are
    /// compared, it returns a repeatable substitute instead.
    pub fn signature_for_guest(
        &self,
        signature: Vec<u8>,
        name: &str,
        algorithm: &str,
        data: &[u8],
    ) -> Vec<u8> {
        match &self.gateway.transport {
            Transport::Mock(script) => script.signature(signature, name, algorithm, data),
            Transport::Network(_) => signature,
        }
    }

    /// Returns whether the placeholder came from the message rather than the plugin.
    pub(crate) fn message_supplies_placeholder(&self, placeholder: &str) -> bool {
        let settings = &self.gateway.settings;
        self.messages().any(|message| blame::supplies_placeholder(message, settings, placeholder))
    }
}
