//! Examines the credentials: fetches each token, checks each certificate, and compares them with
//! the manifests' grants.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use futures::future::join_all;
use outboxd_egress::Credentials;
use outboxd_egress::credentials::Examined;
use outboxd_store::Finding;

use super::manifests::PluginFolder;

const CHECK: &str = "credential";
/// A certificate that expires sooner gets a warning.
const RENEW_WITHIN: Duration = Duration::from_secs(14 * 24 * 3600);

pub async fn examine(credentials: &Credentials, folder: &PluginFolder) -> Vec<Finding> {
    let mut findings =
        join_all(credentials.names().into_iter().map(|name| check_credential(credentials, name)))
            .await;
    let grants = folder.plugins.iter().flat_map(|manifest| &manifest.grants.credentials);
    let unusable: BTreeSet<String> =
        grants.filter_map(|grant| credentials.check_grant(grant).err()).collect();
    findings.extend(
        unusable
            .into_iter()
            .map(|why| Finding::fail(CHECK, why, "fix it: messages that need it wait")),
    );
    findings
}

async fn check_credential(credentials: &Credentials, name: String) -> Finding {
    let kind = credentials.options(&name).map(|options| options.to_string()).unwrap_or_default();
    let Examined { token_valid_for, certificate_expires } = match credentials.examine(&name).await {
        Ok(examined) => examined,
        Err(why) => {
            let advice =
                format!("check credentials.{name} in outboxd.toml: messages that need it wait");
            return Finding::fail(CHECK, format!("{name}: {why}"), advice);
        }
    };
    let mut found = format!("{name} ({kind})");
    found += &match token_valid_for {
        Some(time) => format!(" got a token that is valid for {} s", time.as_secs_f64().round()),
        None => " is loaded; only a target can tell whether it is accepted".into(),
    };
    let Some(expires) = certificate_expires else { return Finding::ok(CHECK, found) };
    found +=
        &format!("; its certificate expires at {}", humantime::format_rfc3339_seconds(expires));
    if expires < SystemTime::now() + RENEW_WITHIN {
        Finding::warn(CHECK, found, "renew it, unless that happens automatically")
    } else {
        Finding::ok(CHECK, found)
    }
}
