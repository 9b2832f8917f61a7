//! The keys of a manifest that the released [`super::Manifest`] has no field for. New keys go here.

use outboxd_base::toml_reader::Reader;
use outboxd_core::EventTypes;
use outboxd_egress::EndpointOptions;

use super::{dead_letter, endpoint_options, event_types};

#[derive(Clone, Default)]
pub struct ManifestExtras {
    /// `retry.dead_letter_topic`.
    pub dead_letter_topic: Option<String>,
    pub endpoint_options: EndpointOptions,
    /// `grants.read_secrets`: the secrets whose values the plugin may read.
    pub read_secrets: Vec<String>,
    /// The manifest says `ordered = false`, `order_per_topic = true`, or limits each key.
    pub accepts_reordering: bool,
    /// The plugin's previous name, whose waiting copies it delivers.
    pub renamed_from: Option<String>,
    /// `record = "full"`: attempts keep their headers, bodies and log lines.
    pub records_in_full: bool,
    /// `limits.pacing`. By default, it is on with automatic concurrency.
    pub pacing: Option<bool>,
    /// `limits.shared`: the name of a limit in outboxd.toml.
    pub shared_limit: Option<std::sync::Arc<str>>,
    /// `event_type` and `subscribe_types`.
    pub event_types: Option<EventTypes>,
    /// `retry.at_most_once`: a write that may have arrived is not repeated.
    pub at_most_once: bool,
    /// The key `component`, such as `builtin:webhook`.
    pub component: Option<String>,
    pub silenced: SilencedWarnings,
}

/// What `[warnings]` has turned off.
#[derive(Clone, Copy, Default)]
pub struct SilencedWarnings {
    pub unhandled_failure: bool,
    pub idempotency_key: bool,
    pub settings: bool,
}

impl ManifestExtras {
    /// Reads a manifest that has been parsed without an error.
    pub fn of(manifest: &str) -> ManifestExtras {
        Reader::parse("", manifest).map(|reader| ManifestExtras::read(&reader)).unwrap_or_default()
    }

    pub fn is_built_in(&self, name: &str) -> bool {
        self.component
            .as_ref()
            .is_some_and(|component| component.strip_prefix("builtin:") == Some(name))
    }

    pub(super) fn read(reader: &Reader) -> ManifestExtras {
        let limits = reader.section("limits");
        let warnings = reader.section("warnings");
        ManifestExtras {
            dead_letter_topic: dead_letter::read(reader),
            endpoint_options: endpoint_options::read(reader),
            read_secrets: reader.section("grants").strings("read_secrets").unwrap_or_default(),
            accepts_reordering: reader.bool("order_per_topic") == Some(true)
                || reader.bool("ordered") == Some(false)
                || limits.has("per_key")
                || limits.has("per_key_rate"),
            renamed_from: reader.string("renamed_from").inspect(|name| {
                if let Err(why) = crate::check_name(name) {
                    reader.error("renamed_from", why);
                }
            }),
            records_in_full: reader.word("record", &["summary", "full"]) == Some("full"),
            pacing: limits.bool("pacing"),
            shared_limit: limits.string("shared").map(Into::into),
            event_types: event_types::read(reader),
            at_most_once: reader.section("retry").bool("at_most_once") == Some(true),
            component: reader.string("component"),
            silenced: SilencedWarnings {
                // A built-in plugin checks every response.
                unhandled_failure: warnings.bool("unhandled_failure") == Some(false)
                    || reader.has("component"),
                idempotency_key: warnings.bool("idempotency_key") == Some(false),
                settings: warnings.bool("settings") == Some(false),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::parse;
    use super::*;

    #[test]
    fn a_webhook_with_a_fixed_origin_has_one_server_despite_a_wildcard_grant() {
        const WEBHOOK: &str = "component = 'builtin:webhook'\n";
        for (component, keys, has_several) in [
            (WEBHOOK, "settings.url = 'https://api.shop.test/{key}'", false),
            (WEBHOOK, "settings.url = 'https://{key}.shop.test/orders'", true),
            (WEBHOOK, "endpoints.tenant = '{key}'", true),
            ("", "settings.url = 'https://api.shop.test/orders'", true),
        ] {
            let text = format!("{component}grants.hosts = ['https://*.shop.test']\n{keys}");

            let manifest = parse(&text).unwrap();

            assert_eq!(
                ManifestExtras::of(&text).has_several_servers(&manifest),
                has_several,
                "{text}"
            );
        }
    }
}
