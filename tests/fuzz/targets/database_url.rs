//! Database URLs, and the names of discovered outboxes.

use std::path::Path;
use std::sync::LazyLock;

use outboxd_config::{Discovery, Environment, OutboxSource, Overrides, Purpose, resolve};
use outboxd_core::{DatabaseKind, MySqlUrl, PostgresUrl, TableName};

use crate::assert_readable;

static DISCOVERY: LazyLock<Discovery> = LazyLock::new(|| {
    let text = "[outboxes.a]\ndatabase = 'postgres://db/{name}'\ntable = '{name}_outbox'\ndiscover = { database = 'sqlite:a', query = 'q' }";
    let config = resolve(
        Some((Path::new("a.toml"), text)),
        Overrides::default(),
        &Environment::default(),
        Purpose::Outbox,
    );
    match config.expect("a valid configuration").outboxes.pop() {
        Some(OutboxSource::Discovered(discovery)) => *discovery,
        other => panic!("{other:?}"),
    }
});

/// The text is read as the URL of a database, and as a name that a discovery query returns.
pub fn try_one(text: &str) {
    let rewritten = match DatabaseKind::of(text) {
        Ok(DatabaseKind::Sqlite) => Ok(text.to_owned()),
        Ok(DatabaseKind::MySql) => MySqlUrl::parse(text, |_| None).map(|url| url.server),
        Ok(DatabaseKind::Postgres) => PostgresUrl::parse(text).map(|mut url| url.servers.remove(0)),
        Err(error) => Err(error),
    };
    match rewritten {
        Ok(url) => assert_eq!(DatabaseKind::of(&url), DatabaseKind::of(text), "{url:?}"),
        Err(error) => assert_readable(&error),
    }

    match DISCOVERY.outbox(text) {
        Ok(outbox) => {
            let url = url::Url::parse(&outbox.database).expect(&outbox.database);
            assert_eq!(
                (url.host_str(), url.path(), url.query()),
                (Some("db"), &*format!("/{text}"), None)
            );
            assert!(
                TableName::parse(&outbox.table).expect(&outbox.table).schema().is_none(),
                "{}",
                outbox.table
            );
        }
        Err(error) => assert_readable(&error),
    }
}
