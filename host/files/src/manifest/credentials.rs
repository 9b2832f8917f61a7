//! Parses a manifest's `[grants.credentials]`, and its global allowlist `[sandbox.credentials]`.

use std::collections::BTreeMap;
use std::sync::Arc;

use outboxd_base::toml_reader::Reader;
use outboxd_egress::{CredentialGrant, HostPattern, Origin, is_aws_name};

/// The origins that manifests may grant each credential for.
pub type CredentialAllowlist = BTreeMap<String, Vec<Origin>>;

/// Reads `credentials` from `[sandbox]`.
pub fn credential_allowlist(sandbox: &Reader) -> CredentialAllowlist {
    let table = sandbox.section("credentials");
    table.keys().into_iter().map(|name| (name.clone(), origins(&table, &name))).collect()
}

/// Reads `credentials` from `[grants]`. `hosts` are the manifest's granted hosts.
pub(super) fn grants(
    reader: &Reader,
    hosts: &[HostPattern],
    allowlist: &CredentialAllowlist,
) -> Vec<Arc<CredentialGrant>> {
    let table = reader.section("credentials");
    let mut grants: Vec<Arc<CredentialGrant>> = Vec::new();
    for name in table.keys() {
        let grant = grant(&table, &name);
        for origin in &grant.origins {
            let conflict = grants.iter().find(|other| other.origins.contains(origin));
            if let Err(why) = check_allowed(&name, origin, allowlist) {
                table.error(&name, why);
            } else if !hosts.iter().any(|host| host.covers(&origin.host)) {
                table.error(
                    &name,
                    format!("{} is not in grants.hosts; add it there too", origin.host),
                );
            } else if let Some(conflict) = conflict {
                let why = format!(
                    "{origin} already has the credential {:?}; a request gets only one",
                    conflict.name
                );
                table.error(&name, why);
            }
        }
        grants.push(Arc::new(grant));
    }
    grants
}

/// Reads one grant. It is either a list of origins, or a table with `hosts` and optionally the
/// `services` and `region` for AWS.
fn grant(table: &Reader, name: &str) -> CredentialGrant {
    if !table.is_table(name) {
        return CredentialGrant {
            name: name.into(),
            origins: origins(table, name),
            ..CredentialGrant::default()
        };
    }
    let entry = table.section(name);
    if !entry.has("hosts") {
        entry.error(
            "hosts",
            r#"is required; write one such as ["https://sqs.eu-west-1.amazonaws.com"]"#,
        );
    }
    let services = entry.strings("services").unwrap_or_default();
    let region = entry.string("region");
    if let Some(service) = services.iter().find(|service| !is_aws_name(service)) {
        entry.error(
            "services",
            format!("{service:?} is not an AWS service such as \"s3\"; list each by its name"),
        );
    }
    match &region {
        Some(region) if !is_aws_name(region) => {
            entry.error("region", format!("{region:?} is not a region such as \"eu-west-1\""));
        }
        Some(_) if services.len() != 1 => {
            entry.error("region", "requires exactly one entry in services")
        }
        _ => {}
    }
    CredentialGrant { name: name.into(), origins: origins(&entry, "hosts"), services, region }
}

fn origins(reader: &Reader, key: &str) -> Vec<Origin> {
    let parse = |text: &String| Origin::parse(text).map_err(|why| reader.error(key, why)).ok();
    reader.strings(key).unwrap_or_default().iter().filter_map(parse).collect()
}

/// A credential that the allowlist does not name may be granted for any exact origin. A wildcard
/// needs the operator's consent, because anybody may be able to register a name that it matches.
fn check_allowed(
    name: &str,
    origin: &Origin,
    allowlist: &CredentialAllowlist,
) -> Result<(), String> {
    const WHERE_TO_ALLOW: &str = "[sandbox.credentials] of outboxd.toml and restart the relay";
    match allowlist.get(name) {
        Some(allowed) if allowed.iter().any(|allowed| allowed.covers(origin)) => Ok(()),
        Some(_) => Err(format!(
            "{origin} is not allowed for this credential; to allow it, add \"{origin}\" to {name} in {WHERE_TO_ALLOW}"
        )),
        None if origin.host.is_exact() => Ok(()),
        None => Err(format!(
            "{origin} has a wildcard; list exact origins, or add `{name} = [\"{origin}\"]` to {WHERE_TO_ALLOW}"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn errors(grant: &str) -> String {
        let sandbox =
            Reader::parse("outboxd.toml", "credentials.fenced = ['https://*.a.test/v1']").unwrap();
        let reader = Reader::parse("shop.toml", &format!("[credentials]\n{grant}")).unwrap();
        grants(
            &reader,
            &[HostPattern::parse("https://*.test:*").unwrap()],
            &credential_allowlist(&sandbox),
        );
        reader.finish().err().unwrap_or_default().iter().map(ToString::to_string).collect()
    }

    #[test]
    fn exact_origins_and_those_in_the_allowlist_may_be_granted() {
        let aws = "aws = { hosts = ['https://s3.test'], services = ['s3'], region = 'eu-west-1' }";

        assert_eq!(
            errors(&format!(
                "crm = ['https://b.test/v2']\nfenced = ['https://*.a.test/v1/x']\n{aws}"
            )),
            ""
        );
    }

    #[test]
    fn a_wrong_grant_is_explained() {
        for (grant, expected) in [
            ("crm = ['https://*.a.test']", "has a wildcard"),
            ("crm = ['https://a.test:*']", "has a wildcard"),
            ("fenced = ['https://b.test/v1']", "not allowed for this credential"),
            ("fenced = ['https://x.a.test']", "not allowed for this credential"),
            ("crm = ['https://a.example']", "not in grants.hosts"),
            ("crm = ['https://a.test/v1/*']", "plain path prefix"),
            ("crm = ['a.test']", "has no scheme"),
            ("a = ['https://a.test']\nb = ['https://a.test/']", "already has the credential \"a\""),
            ("aws = { services = ['s3'] }", "hosts: is required"),
            ("aws = { hosts = [], services = ['*'] }", "list each by its name"),
            ("aws = { hosts = [], region = 'eu-west-1' }", "exactly one entry"),
        ] {
            assert!(errors(grant).contains(expected), "{grant}: {}", errors(grant));
        }
    }
}
