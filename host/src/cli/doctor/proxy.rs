//! Examines the outbound proxy by asking it for a tunnel to a granted host. No request is sent.

use std::sync::Arc;
use std::time::Duration;

use outboxd_egress::{
    AddressGuard, Connector, Destination, Lookups, Proxy, SystemResolver, TlsRoots, client_config,
};
use outboxd_plugin::Manifest;
use outboxd_store::Finding;

use super::manifests::PluginFolder;
use outboxd_config::Config;
use outboxd_daemon::process::proxy;

const CHECK: &str = "proxy";
const TIMEOUT: Duration = Duration::from_secs(5);

/// Tests the configured proxy. Without one, it only warns if a variable such as `HTTPS_PROXY` is
/// set, which outboxd ignores.
pub async fn examine(config: &Config, folder: &PluginFolder) -> Option<Finding> {
    let Some(first_proxy) = config.proxies.https.as_ref().or(config.proxies.http.as_ref()) else {
        return proxy::ignored(&config.proxies)
            .map(|found| Finding::warn(CHECK, found, proxy::ADVICE));
    };
    let mut connector = Connector {
        guard: Arc::default(),
        tls: client_config(&TlsRoots::default()).ok()?,
        lookups: Lookups::new(Arc::new(SystemResolver)),
        proxies: config.proxies.clone(),
    };
    let checked = match folder.plugins.iter().find_map(|manifest| proxied_target(config, manifest))
    {
        Some((guard, proxy, target)) => {
            connector.guard = Arc::new(guard);
            let opened = connector.check_route(&target, TIMEOUT).await;
            opened.map(|()| format!("{target} is reachable with proxy {proxy}"))
        }
        None => {
            let opened = connector.check_proxy(first_proxy, TIMEOUT).await;
            opened.map(|()| format!("{first_proxy} accepts connections; no granted host is available to test a tunnel"))
        }
    };
    Some(match checked {
        Ok(found) => Finding::ok(CHECK, found),
        Err(error) => Finding::fail(
            CHECK,
            error.to_string(),
            "check [proxy] in outboxd.toml, and the proxy's log",
        ),
    })
}

/// Finds the plugin's first granted host that has no wildcard and is reached through a proxy.
/// Returns the plugin's SSRF protection, the proxy and the host.
fn proxied_target<'a>(
    config: &'a Config,
    manifest: &Manifest,
) -> Option<(AddressGuard, &'a Proxy, Destination)> {
    let grants = &manifest.grants;
    let mut targets = grants
        .hosts
        .iter()
        .filter_map(|host| Destination::of(&host.to_string().parse().ok()?).ok());
    let (proxy, target) =
        targets.find_map(|target| Some((config.proxies.for_destination(&target)?, target)))?;
    // `literals` lets a URL use an IP address that a grant names. `manifest` is a name for errors.
    let private_networks = grants.private_networks.clone();
    let literals = grants.hosts.clone();
    Some((
        AddressGuard {
            private_networks,
            literals,
            manifest: grants.manifest.clone(),
            ..AddressGuard::default()
        },
        proxy,
        target,
    ))
}
