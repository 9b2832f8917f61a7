//! One named credential: its current secrets, its client certificate, and the token that all calls
//! share.
//!
//! A token is either *static*, like a bearer token from the configuration, or fetched from a token
//! endpoint. For a fetched token, `cache.rs` decides when to refresh it, and this file runs the
//! refresh. Secrets that come from files are read again before each refresh, so they can be rotated
//! without a restart.
//!
//! A target can reject a token, and the token endpoint can reject the credential's own secret. A
//! 401 from a [`Resource`] (an origin and a path) may mean that the token was revoked, or that no
//! token would help. So `cache.replacements` backs off from replacing tokens until that helps.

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
use tokio::time::{Instant, timeout};
use tracing::{debug, info, warn};

use super::cache::{Cache, FetchResult, FetchSender, TokenLookup};
use super::certificate::ClientCertificate;
use super::client::{FetchError, LazyConnector, TokenClient};
use super::google::AccountKey;
use super::options::{AwsRole, ClientAuth, CredentialOptions, Endpoint, GoogleAccount, Method};
use super::replacements::{Replacements, Resource};
use super::token::{AuthData, LIFETIME_MIN, Token};
use super::{aws_roles, google, oauth2};
use crate::guard::credentials::{CredentialGrant, may_route_to};
use crate::guard::destination::Destination;
use crate::secret_value::SecretValue;

/// The timeout of a fetch. It is shorter than a call's default deadline, so that the call can
/// report the cause.
const FETCH_TIMEOUT: Duration = Duration::from_secs(8);

pub(crate) struct Credential {
    name: String,
    lazy_connector: Arc<LazyConnector>,
    /// The last valid options, which are in use.
    loaded: ArcSwap<LoadedCredential>,
    /// The options with the files' contents as they were last read, which may be invalid.
    last_read: Mutex<CredentialOptions>,
    cache: Mutex<Cache>,
    /// Reports failing fetches as a problem of the relay, until one succeeds.
    outage: Mutex<Outage>,
    /// The number of tokens in a row that arrived with a lifetime of zero.
    zero_lifetime_count: AtomicU32,
}

/// A credential's options, with everything that can be derived from them without the network.
pub(super) struct LoadedCredential {
    pub(super) options: CredentialOptions,
    /// A number that is unique to this load, so that a change can be noticed.
    pub(super) revision: u64,
    /// The token, if the method doesn't fetch one.
    static_token: Option<Arc<Token>>,
    /// The token endpoint, if the method fetches tokens.
    endpoint: Option<Endpoint>,
    certificate: Option<Arc<ClientCertificate>>,
}

impl CredentialOptions {
    /// Checks the keys and certificates. The error names the setting.
    pub fn check(&self) -> Result<(), String> {
        LoadedCredential::of(self.clone()).map(drop)
    }
}

impl LoadedCredential {
    fn of(options: CredentialOptions) -> Result<LoadedCredential, String> {
        static NEXT_REVISION: AtomicU64 = AtomicU64::new(1);
        let auth_data = static_auth_data(&options)?;
        let endpoint = token_endpoint(&options)?;
        let unlimited_lifetime = Duration::MAX;
        let static_token = auth_data.map(|auth_data| {
            Arc::new(Token::new(auth_data, unlimited_lifetime, (Instant::now(), SystemTime::now())))
        });
        let certificate =
            options.identity.as_ref().map(ClientCertificate::parse).transpose()?.map(Arc::new);
        let revision = NEXT_REVISION.fetch_add(1, Ordering::Relaxed);
        Ok(LoadedCredential { options, revision, static_token, endpoint, certificate })
    }
}

/// Returns what authenticates a request, if the method needs no fetch for it.
fn static_auth_data(options: &CredentialOptions) -> Result<Option<AuthData>, String> {
    let auth_data = match &options.method {
        Some(Method::Bearer(token)) => AuthData::header("Bearer", token.expose())?,
        Some(Method::Basic { user, password }) => {
            let pair =
                format!("{}:{}", user.expose(), password.as_ref().map_or("", SecretValue::expose));
            AuthData::header("Basic", &STANDARD.encode(pair))?
        }
        Some(Method::AwsKeys { key_id, secret_key, session_token }) => {
            let session_token = session_token.as_ref().map(SecretValue::expose);
            AuthData::aws(key_id.expose(), secret_key.expose(), session_token)?
        }
        Some(Method::OAuth2(_) | Method::Google(_) | Method::AwsRole(_)) | None => return Ok(None),
    };
    Ok(Some(auth_data))
}

/// Returns the token endpoint, if the method has one. Fails if the key for its requests is invalid.
fn token_endpoint(options: &CredentialOptions) -> Result<Option<Endpoint>, String> {
    let endpoint = match &options.method {
        Some(Method::OAuth2(client)) => {
            if let ClientAuth::Assertion(assertion) = &client.client_auth {
                // Only checks that the key is valid.
                oauth2::assertion_key(assertion)?;
            }
            client.endpoint.clone()
        }
        Some(Method::Google(google)) => match &google.account {
            GoogleAccount::Key { file, endpoint, .. } => {
                AccountKey::parse(file.expose(), endpoint.as_ref())?.endpoint
            }
            GoogleAccount::Instance(endpoint) => endpoint.clone(),
        },
        Some(Method::AwsRole(
            AwsRole::WebIdentity { endpoint, .. }
            | AwsRole::Container { endpoint, .. }
            | AwsRole::Instance(endpoint),
        )) => endpoint.clone(),
        Some(Method::Bearer(_) | Method::Basic { .. } | Method::AwsKeys { .. }) | None => {
            return Ok(None);
        }
    };
    Ok(Some(endpoint))
}

impl Credential {
    pub(super) fn new(
        name: &str,
        options: CredentialOptions,
        lazy_connector: Arc<LazyConnector>,
    ) -> Result<Credential, String> {
        Ok(Credential {
            name: name.into(),
            lazy_connector,
            loaded: ArcSwap::from_pointee(LoadedCredential::of(options.clone())?),
            last_read: Mutex::new(options),
            cache: Mutex::default(),
            outage: Mutex::new(Outage::reported(
                Reports::of_process().add_on_demand("credentials"),
                format!("fetching a token for credential {name:?}"),
            )),
            zero_lifetime_count: AtomicU32::new(0),
        })
    }

    pub(super) fn loaded(&self) -> Arc<LoadedCredential> {
        self.loaded.load_full()
    }

    /// Returns whether tokens are fetched from an endpoint, so that a rejected one can be replaced.
    pub(crate) fn has_token_endpoint(&self) -> bool {
        self.loaded.load().endpoint.is_some()
    }

    /// Checks that a grant suits this kind of credential.
    pub(crate) fn check_grant(&self, grant: &CredentialGrant) -> Result<(), String> {
        let name = &self.name;
        let loaded = self.loaded.load();
        let is_aws = loaded.options.is_aws();
        if is_aws && grant.services.is_empty() {
            return Err(format!(
                "a grant of AWS keys must list their services; write `{name} = {{ hosts = […], services = [\"s3\"] }}` in [grants.credentials]"
            ));
        }
        if !is_aws && !grant.services.is_empty() {
            return Err("its grant lists services, but it is not an AWS credential".into());
        }
        let is_only_certificate = loaded.options.method.is_none();
        if is_only_certificate && grant.origins.iter().any(|origin| origin.is_plain_http()) {
            return Err(
                "a client certificate requires TLS; grant it only for https:// origins".into()
            );
        }
        Ok(())
    }

    /// Returns whether a request would reach this credential's own token endpoint. Its response
    /// would give the plugin a token.
    pub(crate) fn is_own_endpoint(
        &self,
        destination: &Destination,
        path: &str,
        service: Option<&str>,
    ) -> bool {
        let loaded = self.loaded.load();
        let endpoint =
            loaded.endpoint.as_ref().filter(|endpoint| endpoint.destination == *destination);
        endpoint.is_some_and(|endpoint| match loaded.options.method {
            // An emulator serves STS and the other services at one URL, so the path can't tell them
            // apart. The AWS service that the request is signed for does.
            Some(Method::AwsRole(AwsRole::WebIdentity { .. })) => service == Some("sts"),
            _ => may_route_to(endpoint.uri.path(), path),
        })
    }

    /// Returns the client certificate, if there is one. Fails if it has expired or isn't valid yet.
    pub(crate) fn certificate(&self) -> Result<Option<Arc<ClientCertificate>>, String> {
        let certificate = self.loaded.load().certificate.clone();
        if let Some(certificate) = &certificate {
            certificate.check_dates(SystemTime::now())?;
        }
        Ok(certificate)
    }

    /// Returns the current token, or waits for one. A credential that is only a certificate has
    /// none. Safe to cancel: the fetch continues for the other callers.
    pub(crate) async fn token(self: &Arc<Self>) -> Result<Option<Arc<Token>>, String> {
        if !self.has_token_endpoint() {
            return Ok(self.loaded.load().static_token.clone());
        }
        self.cached_or_fetched(None).await.map(Some)
    }

    /// Waits for the token that replaces `rejected`. Other callers keep using the rejected one
    /// meanwhile.
    pub(crate) async fn replacement(self: &Arc<Self>, rejected: &Arc<Token>) -> FetchResult {
        self.cached_or_fetched(Some(rejected)).await
    }

    /// Returns a token other than `except` from the cache. It starts a fetch or waits for one if
    /// the cache says so.
    async fn cached_or_fetched(self: &Arc<Self>, except: Option<&Arc<Token>>) -> FetchResult {
        let (lookup, sender) = self.cache.lock().look_up(except, Instant::now());
        // Only the caller that has to start a fetch gets a sender.
        if let Some(sender) = sender {
            tokio::spawn(self.clone().refresh(sender));
        }
        match lookup {
            TokenLookup::Ready(result) => result,
            TokenLookup::Pending(mut fetch) => {
                // This is `None` if the fetch's task ended without sending a result.
                let result =
                    fetch.wait_for(Option::is_some).await.ok().and_then(|result| result.clone());
                result.unwrap_or_else(|| Err("the token request was interrupted".into()))
            }
        }
    }

    /// Records that `resource` responded 401 to `token`. Returns whether the request should wait
    /// for a replacement and try again.
    pub(crate) fn reject(&self, token: &Arc<Token>, resource: Resource) -> bool {
        self.has_token_endpoint() && self.cache.lock().reject(token, resource, Instant::now())
    }

    /// Records that `resource` accepted a request.
    pub(crate) fn note_success(&self, resource: Resource) {
        self.cache.lock().replacements.note_success(resource);
    }

    /// Records that `resource` accepted the replacement of a token that it had rejected.
    pub(crate) fn note_replacement_helped(&self, resource: Resource) {
        self.cache.lock().replacements.note_replacement_helped(resource);
    }

    /// Makes the next request start a refresh, because a broker or database rejected a login with
    /// `token`.
    pub(super) fn reject_login(&self, token: &Arc<Token>) {
        self.cache.lock().reject_login(token);
    }

    /// If the token may have been revoked, waits for its refresh. If that fails, the token stays in
    /// use.
    pub(super) async fn replace_if_possibly_revoked(self: &Arc<Self>) {
        let token_to_replace = self.cache.lock().token_to_replace();
        if let Some(token) = token_to_replace {
            self.replacement(&token).await.ok();
        }
    }

    /// Whether the endpoint rejected the credential's secret in the last fetch.
    pub(super) fn is_rejected(&self) -> bool {
        self.cache.lock().is_rejected()
    }

    /// Makes the next request start a refresh, because `token` may have been revoked.
    pub(crate) fn note_possible_revocation(&self, token: &Arc<Token>) {
        self.cache.lock().note_possible_revocation(token, Instant::now());
    }

    /// The token that the next request would get, if there is one.
    pub(super) fn current(&self) -> Option<Arc<Token>> {
        self.cache.lock().current()
    }

    /// Fetches a token, stores the result in the cache, and sends it to the waiting requests.
    async fn refresh(self: Arc<Self>, waiters: FetchSender) {
        // Read the files first, because an identity token in one of them may have just been
        // rotated.
        let credential = self.clone();
        tokio::task::spawn_blocking(move || credential.reread()).await.ok();
        let fetched = self.fetch().await;
        match &fetched {
            Ok(token) => {
                debug!(
                    "credential {:?} has a new token for {} s",
                    self.name,
                    token.valid_for().as_secs()
                );
                self.outage.lock().over();
            }
            Err(error) => {
                self.outage.lock().note(&error.why);
            }
        }
        self.cache.lock().record(&fetched, Instant::now());
        waiters.send_replace(Some(fetched.map_err(|error| error.why)));
    }

    /// Requests a token, bypassing the cache.
    pub(super) async fn fetch(&self) -> Result<Arc<Token>, FetchError> {
        let loaded = self.loaded();
        let requested_at = (Instant::now(), SystemTime::now());
        let mut connector = self.lazy_connector.connector()?;
        if let Some(certificate) = self.certificate()? {
            connector = certificate.connector(&connector);
        }
        if loaded.options.is_from_metadata() {
            // The token comes from a cloud's metadata service. Through a proxy, the response would
            // be the identity of the proxy's machine.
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
        let fetched = timeout(FETCH_TIMEOUT, fetch).await.unwrap_or_else(|_| {
            let endpoint = loaded.endpoint.as_ref().map(Endpoint::to_string).unwrap_or_default();
            Err(format!("{endpoint} did not respond within {} s", FETCH_TIMEOUT.as_secs()).into())
        });
        // A rejection gets a long backoff, to avoid locking the account. AWS and the metadata
        // services never lock a client out, and STS also responds 400 when it throttles.
        let may_lock_account = !loaded.options.is_aws() && !loaded.options.is_from_metadata();
        let (auth_data, lifetime) = fetched.map_err(|error| FetchError {
            why: client.redactor.redact(&error.why),
            is_rejection: error.is_rejection && may_lock_account,
            ..error
        })?;
        Ok(Arc::new(Token::new(auth_data, self.assumed_lifetime(lifetime), requested_at)))
    }

    /// Returns the lifetime to assume for a token whose response says `stated`.
    ///
    /// On some servers, zero means that the token is in its last second. On others, it means that
    /// the token doesn't expire. Only the second kind keeps sending zero, so the assumed lifetime
    /// doubles with each zero in a row.
    fn assumed_lifetime(&self, stated: Duration) -> Duration {
        if !stated.is_zero() {
            self.zero_lifetime_count.store(0, Ordering::Relaxed);
            return stated;
        }
        // The cap of 16 only keeps the shift from overflowing.
        let doublings = self.zero_lifetime_count.fetch_add(1, Ordering::Relaxed).min(16);
        (LIFETIME_MIN * (1 << doublings)).min(oauth2::LIFETIME_DEFAULT)
    }

    /// Reads the credential's files again, which blocks. Invalid contents change nothing, because a
    /// certificate and its key are not replaced at the same instant.
    pub(super) fn reread(&self) {
        let mut last_read = self.last_read.lock();
        let mut has_changed = false;
        for value in last_read.values_mut() {
            if value.reread() {
                // Keep the new secret out of logs and errors.
                value.redact();
                has_changed = true;
            }
        }
        if !has_changed {
            return;
        }
        match LoadedCredential::of(last_read.clone()) {
            Ok(loaded) => {
                self.loaded.store(Arc::new(loaded));
                // Earlier failures say nothing about the new secrets, so reset the backoffs of
                // failed fetches and of replacements.
                let mut cache = self.cache.lock();
                cache.end_backoff();
                cache.replacements = Replacements::default();
                info!("credential {:?} was reloaded from its files", self.name);
            }
            Err(why) => warn!(
                "credential {:?} has changed, but its old files stay in use: {why}",
                self.name
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_with_no_time_left_is_replaced_at_once_unless_the_server_always_says_so() {
        let credential = Credential::new(
            "a",
            CredentialOptions { method: None, identity: None },
            Arc::default(),
        )
        .unwrap();
        let assumed = |stated| credential.assumed_lifetime(Duration::from_secs(stated)).as_secs();

        assert_eq!([3, 0, 3600, 0].map(assumed), [3, 2, 3600, 2]);
        assert_eq!([0; 10].map(assumed), [4, 8, 16, 32, 64, 128, 256, 512, 600, 600]);
    }
}
