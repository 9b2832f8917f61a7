//! Access tokens for brokers that authenticate with a named credential.

use std::fmt::Debug;
use std::time::Duration;

use async_trait::async_trait;
use secrecy::SecretString;

/// A named credential that yields tokens. It caches them, so callers ask whenever they need one.
#[async_trait]
pub trait TokenSource: Debug + Send + Sync {
    /// The name in `[credentials]`.
    fn name(&self) -> &str;

    /// The region, if the tokens are for Amazon MSK.
    fn region(&self) -> Option<&str>;

    /// Returns a valid token. The error is one line that names the credential.
    async fn token(&self) -> Result<Token, String>;

    /// Records that the server rejected a token, so that it is replaced before it expires.
    fn reject(&self, token: &SecretString);

    /// The error of the last request for a token, if that failed or is still waiting.
    fn failure(&self) -> Option<String>;

    /// Whether there is no token because the token endpoint rejects the credential's own secret.
    fn is_rejected(&self) -> bool {
        false
    }

    /// A number that changes whenever the credential's settings or secrets do.
    fn revision(&self) -> u64 {
        0
    }
}

#[derive(Clone, Debug)]
pub struct Token {
    pub value: SecretString,
    pub valid_for: Duration,
}
