//! Reads the keys `credential` of a broker and `database_credential`. Each names an entry of
//! `[credentials]`, whose token replaces a password.

use std::sync::Arc;

use outboxd_base::toml_reader::Reader;
use outboxd_brokers::{BrokerOptions, Protocol, TokenSource};
use outboxd_core::DatabaseKind;
use outboxd_egress::{BrokerCredential, Credentials, aws_region_of};

/// The entries of `[credentials]`, which those keys can refer to.
pub(super) struct DefinedCredentials<'a> {
    /// The section itself, with all entries.
    pub(super) section: &'a Reader,
    /// Only the entries whose secrets are available on this machine.
    pub(super) usable: &'a Credentials,
}

/// The settings of RDS IAM authentication.
#[derive(Clone, Debug)]
pub struct DatabaseCredential {
    pub name: String,
    /// The AWS region. Default: the region in the database's host name.
    pub region: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Bearer,
    Aws,
    Other,
}

impl DefinedCredentials<'_> {
    /// Reads the name of a credential from `key`, and looks up its kind.
    fn read(&self, reader: &Reader, key: &str) -> Option<(String, Kind)> {
        let name = reader.string(key)?;
        if !self.section.is_table(&name) {
            reader.error(key, format!("{name:?} is not defined; add it to [credentials]"));
            return None;
        }
        let entry = self.section.section(&name);
        let is_bearer = ["oauth2", "google", "bearer"].into_iter().any(|kind| entry.has(kind));
        let kind = if is_bearer {
            Kind::Bearer
        } else if entry.has("aws") {
            Kind::Aws
        } else {
            Kind::Other
        };
        Some((name, kind))
    }

    /// Reads `credential` of a Kafka cluster or an SMTP server.
    pub(super) fn of_broker(
        &self,
        reader: &Reader,
        options: &BrokerOptions,
    ) -> Option<Arc<dyn TokenSource>> {
        let is_kafka = options.protocol == Protocol::Kafka;
        let credential = self.read(reader, "credential");
        let configured_region = if is_kafka { region(reader, "region") } else { None };
        // MSK is Amazon's managed Kafka, which accepts AWS credentials.
        let is_msk = is_kafka && matches!(credential, Some((_, Kind::Aws)));
        if configured_region.is_some() && !is_msk {
            reader.error("region", "is only for an AWS credential; remove it");
        }
        let (name, kind) = credential?;
        let region_in_host_name =
            || aws_region_of(&options.servers.first()?.host).map(str::to_owned);
        let region = if is_msk { configured_region.or_else(region_in_host_name) } else { None };
        let login = options.login.load();
        let is_google = self.section.section(&name).has("google");
        if kind != Kind::Bearer && !is_msk {
            let kinds = if is_kafka {
                "an OAuth2, Google, bearer or AWS"
            } else {
                "an OAuth2, Google or bearer"
            };
            reader.error("credential", format!("{name:?} must be {kinds} credential"));
        } else if is_msk && region.is_none() {
            reader.error(
                "region",
                r#"is required, because the server's name has none; write one such as "eu-west-1""#,
            );
        } else if login.password.is_some() || reader.has("password") || reader.has("mechanism") {
            reader.error("credential", "replaces password and mechanism; remove them");
        } else if is_kafka && login.user.is_some() && !is_google {
            reader.error("user", "has no effect with a credential; remove it");
        } else if !is_kafka && login.user.is_none() {
            reader.error("user", "is required with a credential; write the address of the mailbox");
        }
        // Of Kafka clusters, only Google's takes a user with a credential. That user is the service
        // account.
        let google_account = if is_kafka { login.user.clone() } else { None };
        Some(Arc::new(
            BrokerCredential::new(self.usable.clone(), name, region)
                .for_google_kafka(google_account),
        ))
    }

    /// Reads `database_credential`, which only PostgreSQL supports. It is an error if `url` is
    /// MySQL's. For SQLite it is not, because a flag may point a command at a local file, which
    /// needs no credentials.
    pub(super) fn of_database(&self, reader: &Reader, url: &str) -> Option<DatabaseCredential> {
        const KEY: &str = "database_credential";
        let credential = self.read(reader, KEY);
        let region = region(reader, "database_region");
        if region.is_some() && !reader.has(KEY) {
            reader.error("database_region", "requires database_credential; remove it");
        }
        let (name, kind) = credential?;
        if kind != Kind::Aws {
            reader.error(KEY, format!("{name:?} must be an AWS credential"));
        } else if DatabaseKind::of(url) == Ok(DatabaseKind::MySql) {
            reader.error(KEY, "is supported only for PostgreSQL; put a password into the URL");
        }
        Some(DatabaseCredential { name, region })
    }
}

fn region(reader: &Reader, key: &str) -> Option<String> {
    let region = reader.string(key)?;
    if region.is_empty()
        || !region.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'))
    {
        reader.error(key, format!(r#"{region:?} is not a region such as "eu-west-1""#));
    }
    Some(region)
}
