//! Reads `endpoint_keys`, the keys that seal the secrets of customers' endpoints.

use outboxd_admin::operations::environment::allows_capture;
use outboxd_base::redact;
use outboxd_base::toml_reader::Reader;
use outboxd_store::EndpointKeys;
use secrecy::ExposeSecret as _;

use super::environment::Environment;
use super::resolve::Purpose;
use super::secret::secret_list;

const KEY: &str = "endpoint_keys";

/// `name` is the setting `environment`.
pub(super) fn read(
    reader: &Reader,
    environment: &Environment,
    purpose: Purpose,
    name: Option<&str>,
) -> EndpointKeys {
    if !reader.has(KEY) && !name.is_some_and(allows_capture) {
        reader.skip(KEY);
        return EndpointKeys::undecided();
    }
    let Some(texts) = secret_list(reader, KEY, environment, purpose == Purpose::Plugins) else {
        return EndpointKeys::unavailable();
    };
    let texts = texts.iter().map(|text| text.expose_secret());
    EndpointKeys::parse(texts, redact::masked_endpoint_url)
        .map_err(|why| reader.error(KEY, why))
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::{Overrides, resolve};

    fn keys(setting: &str, purpose: Purpose) -> Result<EndpointKeys, Vec<String>> {
        let values = [
            ("GOOD", format!("\u{feff}{}\r\n", EndpointKeys::generate().unwrap())),
            ("BAD", "canary".into()),
        ];
        let environment = Environment::from_iter(values.map(|(name, value)| (name.into(), value)));
        let text = format!("{KEY} = {setting}");
        let file = Some((Path::new("outboxd.toml"), &*text));
        let config = resolve(file, Overrides::default(), &environment, purpose);
        config
            .map(|config| config.endpoint_keys)
            .map_err(|errors| errors.iter().map(ToString::to_string).collect())
    }

    #[test]
    fn a_mistake_gets_one_error_without_the_key() {
        for (setting, expected) in [
            ("['canary']", "list of tables"),
            ("'canary'", "list of tables"),
            ("{ env = 'GOOD' }", "list of tables"),
            ("[{ env = 'canary=' }]", "not hold the secret"),
            ("[{ file = 'canary=' }]", "not hold the secret"),
            ("[{}]", "write either"),
            ("[{ env = 'GOOD' }, { env = 'BAD' }]", "key 2 is not 32 bytes"),
            ("[{ env = 'MISSING' }, { env = 'GOOD' }]", "is not set"),
        ] {
            let errors = keys(setting, Purpose::Plugins).unwrap_err();

            assert!(errors.len() == 1 && errors[0].contains(expected), "{errors:?}");
            assert!(!errors[0].contains("canary"), "{errors:?}");
        }
    }

    #[test]
    fn a_command_never_seals_with_the_second_key() {
        let keys = keys("[{ env = 'MISSING' }, { env = 'GOOD' }]", Purpose::Outbox).unwrap();

        assert!(keys.first_id().unwrap_err().contains("missing on this machine"));
    }
}
