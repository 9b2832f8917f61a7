//! Parses a manifest's `endpoints`, which makes a plugin deliver to the endpoints in the outbox's
//! database.

use std::sync::Arc;
use std::time::Duration;

use outboxd_base::toml_reader::Reader;
use outboxd_core::{
    Catalog, ENDPOINT_URL, EndpointConfig, EndpointPolicy, OnDead, Order, TenantSource,
    TopicPattern, endpoint_topic,
};
use outboxd_egress::{Destination, Host, HostPattern, embedded_ipv4, is_public};

use super::{Ceiling, Manifest, grants};

/// Long enough for an outage over a long weekend.
const DISABLE_AFTER_DEFAULT: Duration = Duration::from_secs(5 * 24 * 3600);

const WARN_AFTER_DEFAULT: Duration = Duration::from_secs(24 * 3600);

/// The formats of `builtin:webhook`.
const WEBHOOK_FORMATS: [&str; 3] = ["payload", "standard", SLACK];
const SLACK: &str = "slack";

/// The default number of concurrent calls per endpoint.
const PER_ENDPOINT_DEFAULT: u32 = 4;

pub(super) fn policy(reader: &Reader) -> Option<EndpointPolicy> {
    let table = reader.table("endpoints")?;
    let disable_after =
        table.duration_or_never("disable_after").unwrap_or(Some(DISABLE_AFTER_DEFAULT));
    let tenant = table.string("tenant").and_then(|text| TenantSource::parse(&text));
    if tenant.is_none() {
        table.error(
            "tenant",
            r#"must say where a message names its tenant: "{header.NAME}" or "{key}""#,
        );
    }
    let warn_after = table.duration_or_never("warn_after");
    if warn_after.flatten().zip(disable_after).is_some_and(|(warn, disable)| warn >= disable) {
        table.error("warn_after", "must be shorter than endpoints.disable_after");
    }
    let catalog_file = table.string("catalog");
    if catalog_file.as_deref().is_some_and(|name| !crate::catalog::is_file_name(name)) {
        table.error("catalog", r#"must name a file beside the manifest, such as "events.json""#);
    }
    let formats = table.strings("formats").unwrap_or_default();
    let is_webhook = reader.string("component").as_deref() == Some("builtin:webhook");
    for name in &formats {
        let why = match name.as_str() {
            name if !EndpointConfig::is_format_name(name) => {
                r#"is not a name of 1 to 64 letters, digits, ".", "_" and "-""#
            }
            name if is_webhook && !WEBHOOK_FORMATS.contains(&name) => {
                "needs your own handler; builtin:webhook knows payload, standard and slack"
            }
            SLACK if is_webhook && catalog_file.is_none() => {
                "sends each event's summary; name the file with those in endpoints.catalog"
            }
            _ => continue,
        };
        table.error("formats", format!("{name:?} {why}"));
    }
    Some(EndpointPolicy {
        tenant: tenant?,
        disable_after,
        warn_after: warn_after.unwrap_or(Some(WARN_AFTER_DEFAULT)),
        formats,
        catalog_file,
        catalog: Arc::default(),
    })
}

impl Manifest {
    /// Returns whether the grants allow an endpoint at `destination`. The addresses of a name are
    /// only checked when a request is sent.
    pub fn allows_endpoint(&self, destination: &Destination) -> bool {
        let networks = self.endpoint_options.private_networks.as_ref();
        let networks = networks.unwrap_or(&self.grants.private_networks);
        let is_reachable = |ip| is_public(ip) || networks.iter().any(|it| it.contains(&ip));
        let is_private = match destination.host {
            Host::Ip(ip) => !embedded_ipv4(ip).into_iter().all(is_reachable),
            Host::Name(_) => false,
        };
        let mut hosts = self.grants.endpoint_hosts.iter();
        hosts.any(|host| host.matches(destination) && (!is_private || host.literal().is_some()))
    }

    /// Adds the catalog that the manifest names. `text` is that file, if it exists.
    pub fn with_catalog(mut self, text: Option<&str>) -> Result<Manifest, String> {
        let is_webhook = self.is_built_in("webhook");
        let Some(policy) = &mut self.endpoints else { return Ok(self) };
        let Some(file) = &policy.catalog_file else { return Ok(self) };
        let text = text.ok_or_else(|| {
            format!("endpoints.catalog names {file:?}, but no such file is beside the manifest")
        })?;
        let catalog = Catalog::parse(outboxd_base::input::without_bom(text))
            .map_err(|why| format!("{file}: {why}"))?;
        if is_webhook
            && policy.formats.iter().any(|name| name == SLACK)
            && let Some((name, _)) = catalog.0.iter().find(|(_, entry)| entry.summary.is_none())
        {
            return Err(format!("{file}: {name:?} needs a summary, which the format slack sends"));
        }
        policy.catalog = Arc::new(catalog);
        Ok(self)
    }
}

/// Adds what `endpoints` implies: the topic of the copies, a limit per endpoint, the allowed hosts
/// and the setting `url`.
pub(super) fn apply_defaults(
    manifest: &mut Manifest,
    reader: &Reader,
    name: &str,
    sandbox: &Ceiling,
) {
    // The hosts of `[grants.endpoints]`, if the manifest has that table.
    let endpoint_hosts = reader
        .section("grants")
        .table("endpoints")
        .map(|grant| grants::http_targets(&grant, sandbox).0);
    if manifest.endpoints.is_none() {
        if endpoint_hosts.is_some() && !reader.has("endpoints") {
            reader.section("grants").error(
                "endpoints",
                "has no effect without `endpoints`; add that, or use grants.hosts",
            );
        }
        return;
    }
    if manifest.batch.is_some() {
        reader.error(
            "endpoints",
            "a call sends to one endpoint, so it cannot take a batch; remove [batch] or `endpoints`",
        );
    }
    let copy_topic = endpoint_topic(name);
    if !manifest.topics.iter().any(|pattern| pattern.matches(&copy_topic)) {
        manifest.topics.push(TopicPattern::Exact(copy_topic));
    }
    // A copy's key is its endpoint's ID, so a limit per key is a limit per endpoint.
    if manifest.order == Order::None {
        manifest.order = Order::Limited { per_key: PER_ENDPOINT_DEFAULT };
    }
    // Dead letters don't block an ordered endpoint by default. A blocked endpoint gets no attempts,
    // so it would neither recover nor be disabled until an operator acts.
    if matches!(manifest.order, Order::ByKey { .. }) && !reader.has("on_dead") {
        manifest.order = Order::ByKey { on_dead: OnDead::Skip };
    }
    // `builtin:webhook` sends only to endpoints, so its own grants can only be meant for them.
    let is_webhook = reader.string("component").as_deref() == Some("builtin:webhook");
    let has_own_grants =
        !manifest.grants.hosts.is_empty() || !manifest.grants.private_networks.is_empty();
    if has_own_grants && endpoint_hosts.is_none() && !is_webhook {
        reader.error("endpoints", "customers' URLs don't get the handler's own hosts and private_networks; add grants.endpoints = {} for public HTTPS, or list their hosts there");
    }
    // If no hosts are listed, endpoints may be on any public HTTPS host.
    manifest.grants.endpoint_hosts =
        endpoint_hosts.unwrap_or_else(|| manifest.grants.hosts.clone());
    if manifest.grants.endpoint_hosts.is_empty() {
        let public = HostPattern::parse("https://*:*")
            .ok()
            .filter(|public| sandbox.check_host(public).is_ok());
        if public.is_none() {
            reader.error("endpoints", "[sandbox] hosts of outboxd.toml does not allow \"https://*:*\", so list the endpoints' hosts in grants.endpoints.hosts");
        }
        manifest.grants.endpoint_hosts.extend(public);
    }
    if is_webhook {
        check_webhook_settings(manifest, reader);
    }
    // The plugin sends to this placeholder, which the host replaces with the endpoint's URL.
    manifest.settings.entry("url".into()).or_insert_with(|| ENDPOINT_URL.into());
}

/// Rejects the settings of `builtin:webhook` that don't work with endpoints.
fn check_webhook_settings(manifest: &Manifest, reader: &Reader) {
    for (key, value) in &manifest.settings {
        if key == "url" || key == "secret" {
            reader.error(
                "settings",
                format!("each endpoint has its own {key}; remove {key:?} or `endpoints`"),
            );
        } else if value.contains("{{secret:") {
            reader.error(
                "settings",
                format!("{key:?} names a secret, but none is sent to endpoints; remove it"),
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::parse;
    use super::*;

    const HOOKS: &str = "component = \"builtin:webhook\"\nsubscribe = [\"orders.*\"]\n";

    #[test]
    fn endpoints_need_no_other_key() {
        let manifest =
            parse(&format!("{HOOKS}endpoints = {{ tenant = \"{{header.tenant}}\" }}")).unwrap();

        assert_eq!(manifest.endpoints.unwrap().disable_after, Some(DISABLE_AFTER_DEFAULT));
        assert_eq!(manifest.topics.last(), Some(&TopicPattern::Exact("shop/@endpoints".into())));
        assert_eq!(manifest.order, Order::Limited { per_key: 4 });
        assert_eq!(manifest.settings["url"], ENDPOINT_URL);
        assert!(manifest.grants.hosts.is_empty() && manifest.grants.endpoint_hosts.len() == 1);
    }

    #[test]
    fn endpoints_never_inherit_a_handlers_grants() {
        let handler = "endpoints.tenant = '{key}'\ngrants.hosts = ['https://crm.internal']\n";

        let errors = parse(handler).unwrap_err();
        let grants = parse(&format!("{handler}grants.endpoints = {{}}")).unwrap().grants;

        assert!(errors[0].contains("add grants.endpoints = {}"), "{errors:?}");
        assert_eq!(grants.endpoint_hosts, [HostPattern::parse("https://*:*").unwrap()]);
    }

    #[test]
    fn each_invalid_endpoints_setting_gives_one_error() {
        for (text, expected) in [
            ("endpoints.tenant = \"{key}\"\nbatch.count = 9", "cannot take a batch"),
            ("grants.endpoints = {}", "has no effect without"),
            (
                "endpoints.tenant = \"{key}\"\ngrants.endpoints.private_networks = [\"100.64.0.0/24\"]",
                "is not allowed by",
            ),
            ("endpoints = { tenant = '{key}', formats = ['teams'] }", "needs your own handler"),
            ("endpoints = { tenant = '{key}', formats = ['slack'] }", "endpoints.catalog"),
            ("endpoints = { tenant = '{key}', catalog = '../a.json' }", "beside the manifest"),
            ("endpoints = { tenant = '{key}', warn_after = '5d' }", "must be shorter"),
            ("endpoints = {}", "endpoints.tenant: must say where"),
            ("endpoints.tenant = \"tenant\"", "endpoints.tenant: must say where"),
            (
                "endpoints.tenant = \"{key}\"\nsettings.url = \"https://a.example\"",
                "has its own url",
            ),
            ("endpoints.tenant = \"{key}\"\nsettings.secret = \"KEY\"", "has its own secret"),
            (
                "endpoints.tenant = \"{key}\"\nsettings.\"header.a\" = \"{{secret:KEY}}\"",
                "none is sent to endpoints",
            ),
        ] {
            let errors = parse(&format!("{HOOKS}{text}")).unwrap_err();

            assert!(errors.len() == 1 && errors[0].contains(expected), "{errors:?}");
        }
    }
}
