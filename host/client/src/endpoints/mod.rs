//! Manages your customers' webhook endpoints in your own transaction.
//!
//! ```no_run
//! # async fn example(pool: sqlx::PgPool) -> Result<(), Box<dyn std::error::Error>> {
//! use outboxd_client::Outbox;
//! use outboxd_client::endpoints::Settings;
//!
//! let outbox = Outbox::default();
//! let mut transaction = pool.begin().await?;
//! sqlx::query("insert into customers (id) values ('acme')").execute(&mut *transaction).await?;
//! let settings = Settings::new().url("https://acme.example/hooks").topics(["orders.*"]);
//! let added = outbox.endpoints("acme").add(&mut transaction, settings, None).await?;
//! transaction.commit().await?;
//! println!("endpoint {}", added.id);
//! # Ok(())
//! # }
//! ```

pub(crate) mod statements;

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use outboxd_core::{EndpointConfig, endpoint_rules as rules};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use sqlx::Transaction;
use uuid::Uuid;

use self::statements::{Argument, Call};
use crate::routines::with_advice;
use crate::{Outbox, OutboxDatabase, PublishError};

/// Why an endpoint was not changed or read. After an error from the database, a PostgreSQL
/// transaction can only be rolled back.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum EndpointError {
    /// A setting, the config or the secret breaks a rule, or the endpoint's state or the tenant's
    /// limit forbids the change. The text quotes no value, so you can show it to your customer.
    #[error("{0}")]
    Invalid(String),
    #[error("endpoint not found: the tenant has none with this ID")]
    NotFound,
    /// The transaction has ended, the outbox is missing, or the database failed.
    #[error(transparent)]
    Outbox(#[from] PublishError),
}

/// The endpoints of one tenant. It never finds another tenant's.
#[derive(Clone, Copy, Debug)]
pub struct Endpoints<'a> {
    outbox: &'a Outbox,
    tenant: &'a str,
}

/// The settings of a new endpoint, or those to change.
#[derive(Clone, Default)]
pub struct Settings {
    url: Option<String>,
    topics: Option<Vec<String>>,
    headers: Option<BTreeMap<String, String>>,
}

/// A new endpoint.
#[derive(Clone, PartialEq, Eq)]
pub struct AddedEndpoint {
    pub id: String,
    /// Give it to your customer, who verifies signatures with it.
    pub secret: String,
}

/// A customer's webhook endpoint, without its secrets. Times are milliseconds since the epoch.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Endpoint {
    pub id: String,
    pub url: String,
    pub topics: Vec<String>,
    /// Once the endpoint is sealed, `[secret]` stands for each value, and for any credential in
    /// `url`.
    pub headers: BTreeMap<String, String>,
    /// An object with its `filter` and its `format`.
    pub config: Value,
    pub state: EndpointState,
    pub disabled_at_ms: Option<i64>,
    pub disabled_reason: Option<String>,
    /// The first failure since the last success.
    pub failing_since_ms: Option<i64>,
    pub last_error: Option<String>,
    /// The end of the latest rotation's grace period.
    pub previous_secret_expires_at_ms: Option<i64>,
    pub created_at_ms: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum EndpointState {
    Enabled,
    Disabled,
}

impl Outbox {
    /// The webhook endpoints of a tenant.
    pub fn endpoints<'a>(&'a self, tenant: &'a str) -> Endpoints<'a> {
        Endpoints { outbox: self, tenant }
    }
}

impl Settings {
    pub fn new() -> Self {
        Settings::default()
    }

    /// Required for a new endpoint.
    pub fn url(self, url: impl Into<String>) -> Self {
        Settings { url: Some(url.into()), ..self }
    }

    /// Patterns such as `orders.*`. A new endpoint receives all topics by default.
    pub fn topics(self, topics: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Settings { topics: Some(topics.into_iter().map(Into::into).collect()), ..self }
    }

    /// The extra headers of each request. They replace all earlier ones.
    pub fn headers(
        self,
        headers: impl IntoIterator<Item = (impl Into<String>, impl Into<String>)>,
    ) -> Self {
        Settings {
            headers: Some(
                headers.into_iter().map(|(name, value)| (name.into(), value.into())).collect(),
            ),
            ..self
        }
    }

    /// Validates the settings and converts them to a routine's arguments. The routine validates
    /// them too, but its error would abort a PostgreSQL transaction.
    fn into_arguments(self) -> Result<Vec<Argument>, EndpointError> {
        if let Some(url) = &self.url {
            rules::check_url(url).map_err(EndpointError::Invalid)?;
        }
        if let Some(topics) = self.topics.as_deref() {
            rules::check_topics(topics).map_err(EndpointError::Invalid)?;
        }
        if let Some(headers) = &self.headers {
            rules::check_headers(headers).map_err(EndpointError::Invalid)?;
        }
        let topics = self.topics.map(|topics| Value::from(topics).to_string());
        let headers = self.headers.map(|headers| Value::from_iter(headers).to_string());
        Ok(vec![("url", self.url), ("topics", topics), ("headers", headers)])
    }
}

impl Endpoints<'_> {
    /// Adds an endpoint. It gets a new secret unless you import a `whsec_` one.
    pub async fn add<DB: OutboxDatabase>(
        self,
        transaction: &mut Transaction<'_, DB>,
        settings: Settings,
        secret: Option<&str>,
    ) -> Result<AddedEndpoint, EndpointError> {
        rules::check_tenant(self.tenant).map_err(EndpointError::Invalid)?;
        // A missing URL becomes an empty one, so that the check rejects it.
        let mut arguments = Settings { url: Some(settings.url.unwrap_or_default()), ..settings }
            .into_arguments()?;
        let secret = choose_secret(secret)?;
        arguments.push(("secret", Some(secret.clone())));
        Ok(AddedEndpoint { id: self.call(transaction, "add", None, arguments).await?, secret })
    }

    /// Changes the settings that are set in `settings`. Waiting deliveries go to the new URL.
    pub async fn update<DB: OutboxDatabase>(
        self,
        transaction: &mut Transaction<'_, DB>,
        id: &str,
        settings: Settings,
    ) -> Result<(), EndpointError> {
        self.call(transaction, "update", Some(id), settings.into_arguments()?).await.map(drop)
    }

    /// Replaces the endpoint's filter and format, as in
    /// `json!({"filter": {"payload.region": "eu"}, "format": "slack"})`.
    pub async fn configure<DB: OutboxDatabase>(
        self,
        transaction: &mut Transaction<'_, DB>,
        id: &str,
        config: &(impl Serialize + Sync),
    ) -> Result<(), EndpointError> {
        // What isn't JSON becomes an empty text, so that the check rejects it.
        let config = serde_json::to_string(config).unwrap_or_default();
        EndpointConfig::check(&config).map_err(EndpointError::Invalid)?;
        self.call(transaction, "configure", Some(id), vec![("config", Some(config))])
            .await
            .map(drop)
    }

    /// Replaces the secret with a new or imported one, and returns it. During `grace`, requests are
    /// signed with the old secret too.
    pub async fn rotate<DB: OutboxDatabase>(
        self,
        transaction: &mut Transaction<'_, DB>,
        id: &str,
        grace: Duration,
        secret: Option<&str>,
    ) -> Result<String, EndpointError> {
        let secret = choose_secret(secret)?;
        rules::check_grace(grace).map_err(EndpointError::Invalid)?;
        let arguments = vec![
            ("grace_ms", Some(grace.as_millis().to_string())),
            ("secret", Some(secret.clone())),
        ];
        self.call(transaction, "rotate", Some(id), arguments).await.map(|_| secret)
    }

    /// Stops deliveries to an endpoint.
    pub async fn disable<DB: OutboxDatabase>(
        self,
        transaction: &mut Transaction<'_, DB>,
        id: &str,
        reason: &str,
    ) -> Result<(), EndpointError> {
        self.call(
            transaction,
            "disable",
            Some(id),
            vec![("reason", Some(reason.replace('\0', "")))],
        )
        .await
        .map(drop)
    }

    /// Resumes deliveries to an endpoint.
    pub async fn enable<DB: OutboxDatabase>(
        self,
        transaction: &mut Transaction<'_, DB>,
        id: &str,
    ) -> Result<(), EndpointError> {
        self.call(transaction, "enable", Some(id), Vec::new()).await.map(drop)
    }

    /// Deletes an endpoint. It receives nothing more.
    pub async fn delete<DB: OutboxDatabase>(
        self,
        transaction: &mut Transaction<'_, DB>,
        id: &str,
    ) -> Result<(), EndpointError> {
        self.call(transaction, "delete", Some(id), Vec::new()).await.map(drop)
    }

    /// Publishes a test event for this endpoint alone, and returns its message ID.
    pub async fn send_test<DB: OutboxDatabase>(
        self,
        transaction: &mut Transaction<'_, DB>,
        id: &str,
    ) -> Result<Uuid, EndpointError> {
        self.call(transaction, "test", Some(id), Vec::new()).await?.parse().map_err(decode_error)
    }

    /// Lists the tenant's endpoints, oldest first.
    pub async fn list<DB: OutboxDatabase>(
        self,
        transaction: &mut Transaction<'_, DB>,
    ) -> Result<Vec<Endpoint>, EndpointError> {
        // No stored tenant contains a NUL, and PostgreSQL would fail on it.
        if self.tenant.contains('\0') {
            return Ok(Vec::new());
        }
        let rows = DB::select_endpoints(transaction, self.outbox, self.tenant).await;
        let rows = rows.map_err(|error| with_advice(error.into(), self.outbox, "endpoints"))?;
        let mut endpoints = rows
            .iter()
            .map(|row| parse_endpoint(row))
            .collect::<Result<Vec<_>, _>>()
            .map_err(decode_error)?;
        // An ID starts with the time of its creation.
        endpoints.sort_by(|a, b| a.id.cmp(&b.id));
        Ok(endpoints)
    }

    pub async fn get<DB: OutboxDatabase>(
        self,
        transaction: &mut Transaction<'_, DB>,
        id: &str,
    ) -> Result<Option<Endpoint>, EndpointError> {
        Ok(self.list(transaction).await?.into_iter().find(|endpoint| endpoint.id == id))
    }

    /// Calls the routine for `action` with the tenant, the endpoint's `id` if there is one, and the
    /// `more` arguments. Returns the endpoint's ID for `add`, and the message ID for `test`.
    async fn call<DB: OutboxDatabase>(
        self,
        transaction: &mut Transaction<'_, DB>,
        action: &'static str,
        id: Option<&str>,
        more: Vec<Argument>,
    ) -> Result<String, EndpointError> {
        // No stored tenant or ID contains a NUL, and PostgreSQL would fail on it.
        if self.tenant.contains('\0') || id.is_some_and(|id| id.contains('\0')) {
            return Err(EndpointError::NotFound);
        }
        let mut arguments = vec![("tenant", Some(self.tenant.to_owned()))];
        if let Some(id) = id {
            arguments.push(("id", Some(id.to_owned())));
        }
        arguments.extend(more);
        let called =
            DB::call_endpoint_routine(transaction, self.outbox, Call { action, arguments }).await;
        called.map_err(|error| classify_error(with_advice(error, self.outbox, "endpoint")))
    }
}

/// Validates an imported secret, or generates one from the random bytes of two UUIDs. The client
/// generates it because MariaDB before 10.10 cannot.
fn choose_secret(imported: Option<&str>) -> Result<String, EndpointError> {
    let secret = imported
        .map_or_else(|| rules::secret_from([Uuid::new_v4(), Uuid::new_v4()]), str::to_owned);
    rules::check_secret(&secret).map_err(EndpointError::Invalid)?;
    Ok(secret)
}

/// Recognizes the errors that only the routines can find.
fn classify_error(error: PublishError) -> EndpointError {
    let PublishError::Database(sqlx::Error::Database(cause)) = &error else { return error.into() };
    match cause.message() {
        text @ (rules::TOO_MANY | rules::TEST_WHILE_DISABLED) => {
            EndpointError::Invalid(text.into())
        }
        text if text.starts_with("invalid endpoint ") => EndpointError::Invalid(text.into()),
        text if text.starts_with("endpoint not found") => EndpointError::NotFound,
        _ => error.into(),
    }
}

fn parse_endpoint(row: &str) -> serde_json::Result<Endpoint> {
    let mut row: Value = serde_json::from_str(row)?;
    // MySQL and SQLite can return these fields as strings that contain JSON.
    for name in ["topics", "headers", "config"] {
        if let Some(text) = row[name].as_str() {
            row[name] = serde_json::from_str(text)?;
        }
    }
    if row["config"].is_null() {
        row["config"] = Value::Object(serde_json::Map::new());
    }
    serde_json::from_value(row)
}

fn decode_error(error: impl std::error::Error + Send + Sync + 'static) -> EndpointError {
    PublishError::Database(sqlx::Error::Decode(Box::new(error))).into()
}

/// Leaves out the headers, which can hold credentials.
impl fmt::Debug for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Settings")
            .field("url", &self.url)
            .field("topics", &self.topics)
            .finish_non_exhaustive()
    }
}

/// Leaves out the secret.
impl fmt::Debug for AddedEndpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AddedEndpoint").field("id", &self.id).finish_non_exhaustive()
    }
}

/// Leaves out the headers, which can hold credentials.
impl fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = f.debug_struct("Endpoint");
        fields
            .field("id", &self.id)
            .field("url", &self.url)
            .field("topics", &self.topics)
            .field("state", &self.state);
        fields.finish_non_exhaustive()
    }
}
