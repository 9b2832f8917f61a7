//! All credentials of a relay, by name. Plugins' requests, brokers and the database get their
//! tokens here.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use arc_swap::ArcSwap;
use secrecy::{ExposeSecret, SecretString};

use super::client::LazyConnector;
use super::credential::Credential;
use super::options::CredentialOptions;
use super::token::{AuthData, AwsKeys, Token};
use crate::guard::credentials::CredentialGrant;
use crate::http::proxy::Proxies;
use crate::http::tls::TlsRoots;

/// The validity that is reported for a secret that doesn't expire. A broker asks again after this
/// time, and so notices a rotation.
const STATIC_VALID_FOR: Duration = Duration::from_secs(900);

/// The credentials of a relay. Clones share their tokens and see the same reloads. `Debug` shows
/// only names.
#[derive(Clone, Default)]
pub struct Credentials {
    all: Arc<ArcSwap<BTreeMap<String, Arc<Credential>>>>,
    lazy_connector: Arc<LazyConnector>,
}

/// What `doctor` reports about a credential that works.
pub struct Examined {
    /// The lifetime of the token that was fetched, if any.
    pub token_valid_for: Option<Duration>,
    pub certificate_expires: Option<SystemTime>,
}

impl Credentials {
    /// Creates the credentials without fetching any token. Options that fail
    /// [`CredentialOptions::check`] are left out.
    pub fn new(
        options: BTreeMap<String, CredentialOptions>,
        roots: TlsRoots,
        proxies: Arc<Proxies>,
    ) -> Credentials {
        let lazy_connector = Arc::new(LazyConnector { roots, proxies, ..LazyConnector::default() });
        let credentials = Credentials { all: Arc::default(), lazy_connector };
        credentials.set(options);
        credentials
    }

    pub fn names(&self) -> Vec<String> {
        self.all.load().keys().cloned().collect()
    }

    pub fn options(&self, name: &str) -> Option<CredentialOptions> {
        self.all.load().get(name).map(|credential| credential.loaded().options.clone())
    }

    /// Replaces the credentials with those of `other`, here and in every clone. An unchanged one
    /// keeps its token.
    pub fn replace_with(&self, other: &Credentials) {
        let other = other.all.load();
        self.set(
            other
                .iter()
                .map(|(name, credential)| (name.clone(), credential.loaded().options.clone()))
                .collect(),
        );
    }

    fn set(&self, options: BTreeMap<String, CredentialOptions>) {
        let old = self.all.load_full();
        let mut new = BTreeMap::new();
        for (name, options) in options {
            if let Some(unchanged) = old.get(&name).filter(|old| old.loaded().options == options) {
                new.insert(name, unchanged.clone());
            } else if let Ok(credential) =
                Credential::new(&name, options, self.lazy_connector.clone())
            {
                new.insert(name, Arc::new(credential));
            }
        }
        self.all.store(Arc::new(new));
    }

    /// Reads every credential's files again, and applies any changes. This blocks.
    pub fn reread(&self) {
        self.all.load_full().values().for_each(|credential| credential.reread());
    }

    /// Checks that the credential of a grant exists and is of the right kind.
    pub fn check_grant(&self, grant: &CredentialGrant) -> Result<(), String> {
        self.granted(grant).map(drop)
    }

    /// Returns the credential that a grant names, if it is of the right kind.
    pub(crate) fn granted(&self, grant: &CredentialGrant) -> Result<Arc<Credential>, String> {
        let credential = self.get(&grant.name)?;
        credential.check_grant(grant).map_err(|why| credential_error(&grant.name, &why))?;
        Ok(credential)
    }

    fn get(&self, name: &str) -> Result<Arc<Credential>, String> {
        let missing = || {
            format!(
                "credential {name:?} is not defined here; add it to [credentials] of outboxd.toml, set its secrets, and send the relay SIGHUP"
            )
        };
        self.all.load().get(name).cloned().ok_or_else(missing)
    }

    /// Returns a bearer token, and how long it stays valid.
    pub async fn token(&self, name: &str) -> Result<(SecretString, Duration), String> {
        let (token, valid_for) = self.token_with_validity(name).await?;
        match &token.auth_data {
            AuthData::Header { header, secret } if header.as_bytes().starts_with(b"Bearer ") => {
                Ok((secret.clone(), valid_for))
            }
            _ => Err(credential_error(name, "it is not a bearer, OAuth2 or Google credential")),
        }
    }

    /// Returns AWS keys, and how long they stay valid.
    pub async fn aws_keys(&self, name: &str) -> Result<(AwsKeys, Duration), String> {
        let (token, valid_for) = self.token_with_validity(name).await?;
        match &token.auth_data {
            AuthData::Aws(keys) => Ok((keys.clone(), valid_for)),
            AuthData::Header { .. } => Err(credential_error(name, "it is not an AWS credential")),
        }
    }

    /// Records that a server rejected this bearer token or AWS key ID. The next caller starts a
    /// refresh, and the token stays in use until that succeeds.
    pub fn reject(&self, name: &str, rejected: &SecretString) {
        let is_rejected_value =
            |sent: &SecretString| sent.expose_secret() == rejected.expose_secret();
        if let Ok(credential) = self.get(name)
            && let Some(token) = credential
                .current()
                .filter(|token| token.auth_data.sent_secrets().any(is_rejected_value))
        {
            credential.reject_login(&token);
        }
    }

    /// Waits until a rejected token has been replaced, or its refresh has failed.
    pub(crate) async fn replace_rejected(&self, name: &str) {
        if let Ok(credential) = self.get(name) {
            credential.replace_if_possibly_revoked().await;
        }
    }

    /// Whether the token endpoint rejected the credential's secret in the last fetch.
    pub(crate) fn is_rejected(&self, name: &str) -> bool {
        self.get(name).is_ok_and(|credential| credential.is_rejected())
    }

    /// A number that changes whenever the credential's settings or secrets do.
    pub(crate) fn revision(&self, name: &str) -> u64 {
        self.get(name).map_or(0, |credential| credential.loaded().revision)
    }

    /// Returns a credential's token of any kind, and how long it stays valid.
    async fn token_with_validity(&self, name: &str) -> Result<(Arc<Token>, Duration), String> {
        let credential = self.get(name)?;
        let token = credential.token().await.map_err(|why| credential_error(name, &why))?;
        let token =
            token.ok_or_else(|| credential_error(name, "it is only a client certificate"))?;
        let valid_for =
            if credential.has_token_endpoint() { token.valid_for() } else { STATIC_VALID_FOR };
        Ok((token, valid_for))
    }

    /// Checks a credential's certificate, and fetches a new token if it has an endpoint.
    pub async fn examine(&self, name: &str) -> Result<Examined, String> {
        let credential = self.get(name)?;
        let certificate_expires =
            credential.certificate()?.map(|certificate| certificate.not_after);
        let token_valid_for = if credential.has_token_endpoint() {
            Some(credential.fetch().await.map_err(|error| error.why)?.valid_for())
        } else {
            None
        };
        Ok(Examined { token_valid_for, certificate_expires })
    }
}

fn credential_error(name: &str, why: &str) -> String {
    format!("credential {name:?}: {why}")
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.all.load().keys()).finish()
    }
}
