//! Named credentials for the relay's own connections: to brokers, SMTP servers and the database.
//!
//! Most servers take a credential's bearer token as it is. Amazon MSK and RDS need a token that is
//! signed with AWS keys, and Google's Managed Service for Apache Kafka needs the access token
//! wrapped like a JWT.

use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::SystemTime;

use async_trait::async_trait;
use futures::FutureExt as _;
use outboxd_brokers::{Token, TokenSource};
use parking_lot::Mutex;
use secrecy::{ExposeSecret as _, SecretString};

use crate::credentials::Credentials;
use crate::credentials::google::kafka_token;
use crate::http::aws::presign::{self, msk_token, rds_token};

/// The credential of one broker.
#[derive(Debug)]
pub struct BrokerCredential {
    credentials: Credentials,
    name: String,
    /// The region of an MSK cluster. Without it, the credential must yield bearer tokens.
    region: Option<String>,
    /// The service account's email address, for Google's Managed Service for Apache Kafka.
    google_account: Option<String>,
    /// Why the last attempt to get a token has failed, or that it is still waiting.
    failure: Mutex<Option<String>>,
    /// What the last token was derived from: the ID of an AWS key, or Google's access token. A
    /// rejection must be reported for this value, because `Credentials` doesn't know the derived
    /// token.
    derived_from: Mutex<Option<SecretString>>,
    /// Set if the broker rejected the last token, so that the next login waits for a new one.
    was_rejected: AtomicBool,
}

impl BrokerCredential {
    pub fn new(credentials: Credentials, name: String, region: Option<String>) -> BrokerCredential {
        BrokerCredential {
            credentials,
            name,
            region,
            google_account: None,
            failure: Mutex::default(),
            derived_from: Mutex::default(),
            was_rejected: AtomicBool::new(false),
        }
    }

    pub fn for_google_kafka(self, google_account: Option<String>) -> BrokerCredential {
        BrokerCredential { google_account, ..self }
    }

    /// Returns a token in the form that this broker takes. It waits if one must be fetched.
    async fn current(&self) -> Result<Token, String> {
        if self.was_rejected.swap(false, Ordering::Relaxed) {
            self.credentials.replace_rejected(&self.name).await;
        }
        if let Some(msk_region) = &self.region {
            let (keys, valid_for) = self.credentials.aws_keys(&self.name).await?;
            *self.derived_from.lock() = Some(keys.key_id.clone());
            let value = msk_token(&keys, msk_region, SystemTime::now());
            return Ok(Token { value, valid_for: valid_for.min(presign::VALID_FOR) });
        }
        let (bearer_token, valid_for) = self.credentials.token(&self.name).await?;
        if let Some(account) = &self.google_account {
            let wrapped =
                kafka_token(bearer_token.expose_secret(), account, SystemTime::now(), valid_for);
            *self.derived_from.lock() = Some(bearer_token);
            return Ok(Token { value: wrapped.into(), valid_for });
        }
        Ok(Token { value: bearer_token, valid_for })
    }
}

#[async_trait]
impl TokenSource for BrokerCredential {
    fn name(&self) -> &str {
        &self.name
    }

    fn region(&self) -> Option<&str> {
        self.region.as_deref()
    }

    async fn token(&self) -> Result<Token, String> {
        let mut current = pin!(self.current());
        let token = match current.as_mut().now_or_never() {
            Some(token) => token,
            None => {
                // Record this in advance, because a send may time out before the fetch does.
                *self.failure.lock() =
                    Some(format!("credential {:?}: still waiting for a token", self.name));
                current.await
            }
        };
        *self.failure.lock() = token.as_ref().err().cloned();
        token
    }

    fn reject(&self, token: &SecretString) {
        let source = self.derived_from.lock().clone();
        self.credentials.reject(&self.name, source.as_ref().unwrap_or(token));
        self.was_rejected.store(true, Ordering::Relaxed);
    }

    fn failure(&self) -> Option<String> {
        self.failure.lock().clone()
    }

    fn is_rejected(&self) -> bool {
        self.failure.lock().is_some() && self.credentials.is_rejected(&self.name)
    }

    fn revision(&self) -> u64 {
        self.credentials.revision(&self.name)
    }
}

impl Credentials {
    /// Returns the password with which `user` connects to the RDS database at `server`, which is
    /// `host:port`.
    pub async fn rds_token(
        &self,
        name: &str,
        region: &str,
        server: &str,
        user: &str,
    ) -> Result<SecretString, String> {
        let (keys, _) = self.aws_keys(name).await?;
        Ok(rds_token(&keys, region, server, user, SystemTime::now()))
    }
}
