//! Detects ignored proxy variables. outboxd reads them only on request, which surprises anyone
//! whose other tools honor them.

use outboxd_egress::Proxies;

const VARIABLES: [&str; 6] =
    ["HTTPS_PROXY", "https_proxy", "HTTP_PROXY", "http_proxy", "ALL_PROXY", "all_proxy"];

pub const ADVICE: &str =
    "set from_environment = true in [proxy] of outboxd.toml, or unset the variable";

/// Describes the first proxy variable that is set while no proxy is configured. Its value is left
/// out because it may contain a password.
pub fn ignored(proxies: &Proxies) -> Option<String> {
    let name = VARIABLES
        .into_iter()
        .find(|name| std::env::var_os(name).is_some_and(|value| !value.is_empty()))?;
    (proxies.http.is_none() && proxies.https.is_none())
        .then(|| format!("{name} is set, but outboxd does not use a proxy"))
}
