//! The tokens of the admin address.

use std::sync::Arc;

use arc_swap::ArcSwapOption;
use outboxd_config::Config;
use secrecy::SecretString;

/// The tokens of the admin address. A reload replaces their values.
#[derive(Clone)]
pub struct Tokens {
    pub admin: Arc<ArcSwapOption<SecretString>>,
    pub read_only: Arc<ArcSwapOption<SecretString>>,
}

impl Tokens {
    /// `generated` is the admin token if none is configured.
    pub fn new(config: &Config, generated: Option<SecretString>) -> Tokens {
        let shared = |token| Arc::new(ArcSwapOption::from_pointee(token));
        Tokens {
            admin: shared(config.admin_token.clone().or(generated)),
            read_only: shared(config.admin_read_only_token.clone()),
        }
    }
}
