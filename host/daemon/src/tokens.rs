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
    pub fn from_config(config: &Config) -> Tokens {
        let shared =
            |token: &Option<SecretString>| Arc::new(ArcSwapOption::from_pointee(token.clone()));
        Tokens {
            admin: shared(&config.admin_token),
            read_only: shared(&config.admin_read_only_token),
        }
    }
}
