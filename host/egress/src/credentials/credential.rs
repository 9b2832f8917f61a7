//! One named credential: its current secrets, its certificate, and the token that all calls share.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

use arc_swap::ArcSwap;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use outboxd_base::outage::Outage;
use outboxd_base::problems::Reports;
use outboxd_base::redact::Redactor;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};
use tracing::{debug, info, warn};

use super::cache::{Cache, Fetched, Lookup};
use super::certificate::ClientCertificate;
use super::client::{FetchError, Network, TokenClient};
use super::google::AccountKey;
use super::options::{AwsRole, ClientAuth, CredentialOptions, Endpoint, GoogleAccount, Method};
use super::replacements::{Replacements, Resource};
use super::token::{LIFETIME_MIN, Proof, Token};
use super::{aws_roles, google, oauth2};
use crate::guard::credentials::{CredentialGrant, is_same_resource};
use crate::guard::destination::Destination;
use crate::secret_value::SecretValue;

/// Shorter than a call's default deadline, so that the call can report the cause.
const FETCH_WITHIN: Duration = Duration::from_secs(8);

pub(crate) struct Credential {
    name: String,
    network: Arc<Network>,
    loaded: ArcSwap<Loaded>,
    /// The files as they were last read, which may be invalid.
    read: Mutex<CredentialOptions>,
    cache: Mutex<Cache>,
    outage: Mutex<Outage>,
    /// The number of tokens in a row that arrived with no time left.
    spent_tokens: AtomicU32,
}

/// A credential's options, with everything that can be derived from them without the network.
pub(super) struct Loaded {
    pub(super) options: CredentialOptions,
    /// Differs for each load.
    pub(super) revision: u64,
    /// Set for the methods that fetch nothing.
    fixed: Option<Arc<Token>>,
    /// Set for the others.
    endpoint: Option<Endpoint>,
    certificate: Option<Arc<ClientCertificate>>,
}

impl CredentialOptions {
    /// Checks the keys and certificates. The error names the setting.
    pub fn check(&self) -> Result<(), String> {
        Loaded::of(self.clone()).map(drop)
    }
}

impl Loaded {
    fn of(options: CredentialOptions) -> Result<Loaded, String> {
        static LOADS: AtomicU64 = AtomicU64::new(1);
        let (proof, endpoint) = match &options.method {
            None => (None, None),
            Some(Method::Bearer(token)) => (Some(Proof::header("Bearer", token.expose())?), None),
            Some(Method::Basic { user, password }) => {
                let pair = format!("{}:{}", user.expose(), password.as_ref().map_or("", SecretValue::expose));
                (Some(Proof::header("Basic", &STANDARD.encode(pair))?), None)
            }
            Some(Method::AwsKeys { key_id, secret_key, session_token }) => {
                let session_token = session_token.as_ref().map(SecretValue::expose);
                (Some(Proof::aws(key_id.expose(), secret_key.expose(), session_token)?), None)
            }
            Some(Method::OAuth2(client)) => {
                if let ClientAuth::Assertion(assertion) = &client.client_auth {
                    oauth2::key(assertion)?;
                }
                (None, Some(client.endpoint.clone()))
            }
            Some(Method::Google(google)) => match &google.account {
                GoogleAccount::Key { file, endpoint, .. } => {
                    (None, Some(AccountKey::parse(file.expose(), endpoint.as_ref())?.endpoint))
                }
                GoogleAccount::Instance(endpoint) => (None, Some(endpoint.clone())),
            },
            Some(Method::AwsRole(
                AwsRole::WebIdentity { endpoint, .. }
                | AwsRole::Container { endpoint, .. }
                | AwsRole::Instance(endpoint),
            )) => (None, Some(endpoint.clone())),
        };
        let fixed = proof.map(|proof| Arc::new(Token::new(proof, Duration::MAX, (Instant::now(), SystemTime::now()))));
        let certificate = options.identity.as_ref().map(ClientCertificate::parse).transpose()?.map(Arc::new);
        Ok(Loaded { options, revision: LOADS.fetch_add(1, Ordering::Relaxed), fixed, endpoint, certificate })
    }
}

impl Credential {
    pub(super) fn new(name: &str, options: CredentialOptions, network: Arc<Network>) -> Result<Credential, String> {
        Ok(Credential {
            name: name.into(),
            network,
            loaded: ArcSwap::from_pointee(Loaded::of(options.clone())?),
            read: Mutex::new(options),
            cache: Mutex::default(),
            outage: Mutex::new(Outage::reported(
                Reports::of_process().add_on_demand("credentials"),
                format!("fetching a token for credential {name:?}"),
            )),
            spent_tokens: AtomicU32::new(0),
        })
    }

    pub(super) fn loaded(&self) -> Arc<Loaded> {
        self.loaded.load_full()
    }

    /// Whether its tokens come from an endpoint, so that a rejected one can be replaced.
    pub(crate) fn is_fetched(&self) -> bool {
        self.loaded.load().endpoint.is_some()
    }

    /// Checks that a grant suits this kind of credential.
    pub(crate) fn check_grant(&self, grant: &CredentialGrant) -> Result<(), String> {
        let (name, loaded) = (&self.name, self.loaded.load());
        let is_plain = || grant.origins.iter().any(|origin| origin.is_plain_http());
        match (loaded.options.is_aws(), grant.services.is_empty()) {
            (true, true) => Err(format!(
                "a grant of AWS keys must list their services; write `{name} = {{ hosts = […], services = [\"s3\"] }}` in [grants.credentials]"
            )),
            (false, false) => Err("its grant lists services, but it is not an AWS credential".into()),
            _ if loaded.options.method.is_none() && is_plain() => {
                Err("a client certificate requires TLS; grant it only for https:// origins".into())
            }
            _ => Ok(()),
        }
    }

    /// Whether a request would reach this credential's own token endpoint, whose response would hand the plugin a token.
    pub(crate) fn is_own_endpoint(&self, destination: &Destination, path: &str, service: Option<&str>) -> bool {
        let loaded = self.loaded.load();
        let endpoint = loaded.endpoint.as_ref().filter(|endpoint| endpoint.destination == *destination);
        endpoint.is_some_and(|endpoint| match loaded.options.method {
            // An emulator serves STS and the other services at one URL.
            Some(Method::AwsRole(AwsRole::WebIdentity { .. })) => service == Some("sts"),
            _ => is_same_resource(endpoint.uri.path(), path),
        })
    }

    pub(crate) fn certificate(&self) -> Result<Option<Arc<ClientCertificate>>, String> {
        let certificate = self.loaded.load().certificate.clone();
        certificate.map(|certificate| certificate.check_dates(SystemTime::now()).map(|()| certificate)).transpose()
    }

    /// Returns the current token, or waits for one. A credential that is only a certificate has none. Safe to cancel:
    /// the fetch continues for the other callers.
    pub(crate) async fn token(self: &Arc<Self>) -> Result<Option<Arc<Token>>, String> {
        if !self.is_fetched() {
            return Ok(self.loaded.load().fixed.clone());
        }
        self.fetched(None).await.map(Some)
    }

    /// Waits for the token that replaces `rejected`. Other callers keep using that one meanwhile.
    pub(crate) async fn successor(self: &Arc<Self>, rejected: &Arc<Token>) -> Fetched {
        self.fetched(Some(rejected)).await
    }

    async fn fetched(self: &Arc<Self>, except: Option<&Arc<Token>>) -> Fetched {
        let (lookup, sender) = self.cache.lock().look_up(except, Instant::now());
        if let Some(sender) = sender {
            tokio::spawn(self.clone().refresh(sender));
        }
        let fetched = match lookup {
            Lookup::Ready(fetched) => Some(fetched),
            Lookup::Pending(mut fetch) => fetch.wait_for(Option::is_some).await.ok().and_then(|result| result.clone()),
        };
        fetched.ok_or("the token request was interrupted")?
    }

    /// Records that `resource` responded 401 to `token`. Returns whether it is worth asking for its successor.
    pub(crate) fn reject(&self, token: &Arc<Token>, resource: Resource) -> bool {
        self.is_fetched() && self.cache.lock().reject(token, resource, Instant::now())
    }

    /// Records that `resource` accepted a request.
    pub(crate) fn note_success(&self, resource: Resource) {
        self.cache.lock().replacements.note_success(resource);
    }

    /// Records that `resource` accepted a request with the successor of a token that it had rejected.
    pub(crate) fn note_help(&self, resource: Resource) {
        self.cache.lock().replacements.note_help(resource);
    }

    /// Has the next request start a refresh, because a server rejected a login with `token`.
    pub(super) fn reject_login(&self, token: &Arc<Token>) {
        self.cache.lock().reject_login(token);
    }

    /// Waits for the refresh of a token that may have been revoked. If that fails, the token stays in use.
    pub(super) async fn replace_doubted(self: &Arc<Self>) {
        let doubted = self.cache.lock().doubted();
        if let Some(token) = doubted {
            self.successor(&token).await.ok();
        }
    }

    /// Whether the endpoint rejected the credential's secret in the last fetch.
    pub(super) fn is_rejected(&self) -> bool {
        self.cache.lock().is_rejected()
    }

    /// Has the next request start a refresh, because `token` may have been revoked.
    pub(crate) fn doubt(&self, token: &Arc<Token>) {
        self.cache.lock().doubt(token, Instant::now());
    }

    /// The token that the next request would get, if there is one.
    pub(super) fn current(&self) -> Option<Arc<Token>> {
        self.cache.lock().current()
    }

    async fn refresh(self: Arc<Self>, waiting: watch::Sender<Option<Fetched>>) {
        // An identity token may have been rotated a moment ago.
        let credential = self.clone();
        tokio::task::spawn_blocking(move || credential.reread()).await.ok();
        let fetched = self.fetch().await;
        match &fetched {
            Ok(token) => {
                debug!("credential {:?} has a new token for {} s", self.name, token.valid_for().as_secs());
                self.outage.lock().over();
            }
            Err(error) => {
                self.outage.lock().note(&error.why);
            }
        }
        self.cache.lock().record(&fetched, Instant::now());
        waiting.send_replace(Some(fetched.map_err(|error| error.why)));
    }

    /// Requests a token, bypassing the cache.
    pub(super) async fn fetch(&self) -> Result<Arc<Token>, FetchError> {
        let (loaded, requested) = (self.loaded(), (Instant::now(), SystemTime::now()));
        let mut connector = self.network.connector()?;
        if let Some(certificate) = self.certificate()? {
            connector = certificate.connector(&connector);
        }
        if loaded.options.is_from_metadata() {
            // Through a proxy, the response would be the identity of the proxy's machine.
            connector.proxies = Arc::default();
        }
        let client = TokenClient { connector, redactor: Redactor::default() };
        let fetch = async {
            match &loaded.options.method {
                Some(Method::OAuth2(options)) => oauth2::fetch(&client, options).await,
                Some(Method::Google(options)) => google::fetch(&client, options).await,
                Some(Method::AwsRole(role)) => aws_roles::fetch(&client, role).await,
                _ => Err("it has no token endpoint".into()),
            }
        };
        let fetched = timeout(FETCH_WITHIN, fetch).await.unwrap_or_else(|_| {
            let endpoint = loaded.endpoint.as_ref().map(Endpoint::to_string).unwrap_or_default();
            Err(format!("{endpoint} did not respond within {} s", FETCH_WITHIN.as_secs()).into())
        });
        // The platforms' own services lock nobody out, and STS also responds 400 when it throttles.
        let may_lock = !loaded.options.is_aws() && !loaded.options.is_from_metadata();
        let (proof, lifetime) = fetched.map_err(|error| FetchError {
            why: client.redactor.redact(&error.why),
            is_rejection: error.is_rejection && may_lock,
            ..error
        })?;
        Ok(Arc::new(Token::new(proof, self.assumed_lifetime(lifetime), requested)))
    }

    /// A lifetime of zero means the token's last second on some servers, and no expiry on others. Only those keep
    /// sending it, so it counts for longer each time.
    fn assumed_lifetime(&self, stated: Duration) -> Duration {
        if !stated.is_zero() {
            self.spent_tokens.store(0, Ordering::Relaxed);
            return stated;
        }
        let doublings = self.spent_tokens.fetch_add(1, Ordering::Relaxed).min(16);
        (LIFETIME_MIN * (1 << doublings)).min(oauth2::LIFETIME_DEFAULT)
    }

    /// Reads the credential's files again. Invalid contents change nothing, because a certificate and its key are
    /// not replaced at the same instant. Blocks.
    pub(super) fn reread(&self) {
        let (mut read, mut has_changed) = (self.read.lock(), false);
        for value in read.values_mut() {
            if value.reread() {
                value.redact();
                has_changed = true;
            }
        }
        if !has_changed {
            return;
        }
        match Loaded::of(read.clone()) {
            Ok(loaded) => {
                self.loaded.store(Arc::new(loaded));
                let mut cache = self.cache.lock();
                cache.end_backoff();
                cache.replacements = Replacements::default();
                info!("credential {:?} was reloaded from its files", self.name);
            }
            Err(why) => warn!("credential {:?} has changed, but its old files stay in use: {why}", self.name),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_with_no_time_left_is_replaced_at_once_unless_the_server_always_says_so() {
        let credential =
            Credential::new("a", CredentialOptions { method: None, identity: None }, Arc::default()).unwrap();
        let assumed = |stated| credential.assumed_lifetime(Duration::from_secs(stated)).as_secs();

        assert_eq!([3, 0, 3600, 0].map(assumed), [3, 2, 3600, 2]);
        assert_eq!([0; 10].map(assumed), [4, 8, 16, 32, 64, 128, 256, 512, 600, 600]);
    }
}
