//! The parser of `outboxd.toml`.

use std::path::Path;
use std::time::Duration;

use outboxd_config::{Environment, Overrides, Purpose, resolve};
use outboxd_core::{MySqlUrl, PostgresUrl};

use crate::assert_readable;

pub fn try_one(text: &str) {
    // Skip inputs that may name a file for a secret. That could be any file of this machine, even a
    // terminal that blocks forever.
    if text.contains("file") {
        return;
    }
    let environment: Environment =
        [("KEY".to_owned(), "a secret".to_owned())].into_iter().collect();
    for purpose in [Purpose::Plugins, Purpose::Outbox] {
        match resolve(
            Some((Path::new("a.toml"), text)),
            Overrides::default(),
            &environment,
            purpose,
        ) {
            Ok(config) => {
                for checked in [
                    MySqlUrl::parse(&config.database, |_| None).map(drop),
                    PostgresUrl::parse(&config.database).map(drop),
                ] {
                    checked.unwrap_or_else(|error| assert_readable(&error));
                }
                let is_public = config.admin.is_some_and(|address| !address.ip().is_loopback());
                assert!(!(is_public && config.is_admin_open), "{:?}", config.admin);
                assert!(config.relay.lease >= Duration::from_secs(1));
                assert!(config.statement_timeout() < config.relay.lease);
                assert!(
                    config.retry.max_attempts > 0
                        && config.retry.backoff.base <= config.retry.backoff.max
                );
            }
            Err(errors) => {
                assert!(!errors.is_empty());
                errors.iter().for_each(|error| assert_readable(&error.to_string()));
            }
        }
    }
}
