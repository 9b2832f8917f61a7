//! Customers' webhook endpoints, and the helpers that their tests share.

mod changes;
mod config;
mod cost;
mod deliveries;
mod privileges;
mod revisions;
mod rules;
mod sealing;

use std::collections::BTreeMap;

use outboxd_client::Outbox;
use outboxd_client::endpoints::{EndpointError, Settings};
use outboxd_fakes::Unaudited as _;
use outboxd_store::{
    EndpointChange, EndpointTarget, NewEndpoint, OutboxError, StoreOptions, new_endpoint_secret,
};
use serde_json::value::RawValue;
use sqlx::{AssertSqlSafe, Connection as _, Row as _};

use crate::backend::TestStore;

const PAGE: &str = include_str!("../../../docs/reference/endpoints-sql.md");
const URL: &str = "https://acme.example/hooks";

/// Runs a client's function in a transaction on a new connection. It commits if the function
/// succeeds and `$commits`.
macro_rules! with_client {
    ($store:expr, $commits:expr, |$open:ident| $call:expr) => {
        match $store.options.url.split(':').next() {
            Some("sqlite") => with_client!(@on $store.sqlite_connection(), $commits, $open, $call),
            Some("postgres") => with_client!(@on $store.postgres_connection(), $commits, $open, $call),
            _ => with_client!(@on $store.mysql_connection(), $commits, $open, $call),
        }
    };
    (@on $connect:expr, $commits:expr, $open:ident, $call:expr) => {{
        let mut connection = $connect.await;
        let mut transaction = sqlx::Connection::begin(&mut connection).await.unwrap();
        let $open = &mut transaction;
        let result = $call;
        if result.is_ok() && $commits { transaction.commit().await } else { transaction.rollback().await }.unwrap();
        result
    }};
}
use with_client;

/// Who changes an endpoint: the store's statements, or the database's routines through the Rust
/// client.
#[derive(Clone, Copy, Debug)]
enum By {
    Operator,
    Application,
}

impl By {
    /// Memory has no routines.
    fn all(store: &TestStore) -> &'static [By] {
        if is_memory(store) { &[By::Operator] } else { &[By::Operator, By::Application] }
    }

    async fn add(self, store: &TestStore, new: &NewEndpoint) -> Result<String, String> {
        if let By::Operator = self {
            return store.admin.add_endpoint(new).await.map_err(refusal);
        }
        let outbox = Outbox::of(store.options.table.clone());
        let settings = Settings::new().url(&new.url).topics(&new.topics).headers(&new.headers);
        let tenant = outbox.endpoints(&new.tenant);
        let added =
            with_client!(store, true, |open| tenant.add(open, settings, Some(&new.secret)).await);
        added.map(|added| added.id).map_err(|error| error.to_string())
    }

    /// Returns whether the endpoint existed.
    async fn change(
        self,
        store: &TestStore,
        tenant: &str,
        id: &str,
        change: &EndpointChange,
    ) -> Result<bool, String> {
        if let By::Operator = self {
            return store.admin.change_endpoint(id, change).await.map_err(refusal);
        }
        let outbox = Outbox::of(store.options.table.clone());
        let tenant = outbox.endpoints(tenant);
        let changed = with_client!(store, true, |open| match change {
            EndpointChange::Update { config: Some(config), .. } =>
                tenant
                    .configure(open, id, &serde_json::from_str::<&RawValue>(config).unwrap())
                    .await,
            EndpointChange::Update { url, topics, headers, config: None } => {
                let settings = url.iter().fold(Settings::new(), Settings::url);
                let settings = headers
                    .iter()
                    .fold(topics.iter().fold(settings, Settings::topics), Settings::headers);
                tenant.update(open, id, settings).await
            }
            EndpointChange::Rotate { secret, grace, .. } =>
                tenant.rotate(open, id, *grace, Some(secret)).await.map(drop),
            EndpointChange::Disable { reason } => tenant.disable(open, id, reason).await,
            EndpointChange::Enable => tenant.enable(open, id).await,
            EndpointChange::Delete => tenant.delete(open, id).await,
        });
        match changed {
            Ok(()) => Ok(true),
            Err(EndpointError::NotFound) => Ok(false),
            Err(error) => Err(error.to_string()),
        }
    }
}

fn is_memory(store: &TestStore) -> bool {
    store.options.url == StoreOptions::default().url
}

fn refusal(error: OutboxError) -> String {
    assert!(error.is_refused(), "{error}");
    error.to_string()
}

fn new_endpoint(tenant: &str) -> NewEndpoint {
    let topics = vec!["*".to_owned()];
    let headers = BTreeMap::new();
    NewEndpoint {
        tenant: tenant.into(),
        url: URL.into(),
        topics,
        headers,
        secret: new_endpoint_secret(),
        config: None,
    }
}

pub async fn add(store: &TestStore, tenant: &str) -> String {
    store.admin.add_endpoint(&new_endpoint(tenant)).await.unwrap()
}

async fn target(store: &TestStore, id: &str) -> EndpointTarget {
    let endpoints = store.outbox.endpoints();
    endpoints.endpoint_targets(&[id.to_owned()]).await.unwrap().pop().expect("the endpoint exists")
}

/// Writes a text as a string in SQL.
fn literal(store: &TestStore, text: &str) -> String {
    let text = if store.is_mysql() { text.replace('\\', "\\\\") } else { text.into() };
    format!("'{}'", text.replace('\'', "''"))
}

/// The first code block of the reference page after some text.
fn block_after(text: &str) -> &'static str {
    let block = PAGE.split_once(text).expect(text).1.split("```").nth(1).unwrap();
    block.split_once('\n').unwrap().1
}

/// Runs statements on a new connection to `url`, and returns each row's columns as text with `|`
/// between them.
pub async fn lines(url: &str, sql: &str) -> sqlx::Result<Vec<String>> {
    macro_rules! on {
        ($connection:ty, $sql:expr) => {{
            let mut connection = <$connection>::connect(url).await?;
            let rows = sqlx::raw_sql(AssertSqlSafe($sql)).fetch_all(&mut connection).await?;
            let mut lines = Vec::new();
            for row in rows {
                let columns = (0..row.len())
                    .map(|at| row.get_unchecked::<Option<String>, _>(at).unwrap_or_default());
                lines.push(columns.collect::<Vec<_>>().join("|"));
            }
            Ok(lines)
        }};
    }
    match url.split(':').next() {
        Some("sqlite") => on!(sqlx::SqliteConnection, sql.to_owned()),
        Some("postgres") => on!(sqlx::PgConnection, format!("set search_path = shop; {sql}")),
        _ => on!(sqlx::MySqlConnection, sql.to_owned()),
    }
}
