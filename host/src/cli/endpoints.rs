//! `outboxd endpoints`: manages customers' webhook endpoints.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::bail;
use clap::{Args, Subcommand};
use outboxd_admin::operations::act::{RATE_DEFAULT, spacing};
use outboxd_admin::operations::catalog::{CheckedConfig, config_parts};
use outboxd_admin::operations::endpoints::{self, IfChanged, Rotation, Update};
use outboxd_admin::operations::format::{counted, describe_in_doubt_skipped};
use outboxd_base::input;
use outboxd_store::{Changed, Endpoint, OutboxAdmin, Sealing};
use serde_json::json;

use super::change::{self, Effect, command_error};
use super::options::Global;
use super::replay::describe_spread;
use super::show_endpoints::{self, ListArgs, ShowArgs};
use super::{endpoint_keys, filters, output, user};
use outboxd_config::WrongSettings;

/// The largest `--secret-file`, in bytes.
const SECRET_BYTES_MAX: u64 = 4096;

#[derive(Debug, Subcommand)]
pub enum EndpointsCommand {
    /// List endpoints, oldest first
    #[command(visible_alias = "ls")]
    List(ListArgs),
    /// Show an endpoint and its recent deliveries
    Show(ShowArgs),
    /// Add an endpoint and print its signing secret, which is shown only once
    Add {
        /// Tenant whose messages the endpoint receives
        tenant: String,
        /// URL that receives the webhooks
        url: String,
        #[command(flatten)]
        fields: Fields,
        #[command(flatten)]
        secret: Secret,
    },
    /// Change an endpoint's URL, topics, headers, filter or format
    Update {
        #[command(flatten)]
        endpoint: Id,
        /// New URL. It also applies to deliveries that are waiting
        #[arg(long)]
        url: Option<String>,
        #[command(flatten)]
        fields: Fields,
        /// Remove all extra headers
        #[arg(long, conflicts_with = "headers")]
        no_headers: bool,
    },
    /// Replace an endpoint's signing secret and print the new one, which is shown only once
    Rotate {
        #[command(flatten)]
        endpoint: Id,
        /// How long the previous secret also signs. Use 0s if it has leaked [default: 24h]
        #[arg(long, value_name = "TIME")]
        grace: Option<String>,
        /// Also end the old secrets of earlier rotations
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        secret: Secret,
    },
    /// Disable an endpoint. Its deliveries become dead letters, which you can resend later
    Disable {
        #[command(flatten)]
        endpoint: Id,
        /// Reason to store with the endpoint [default: manual]
        #[arg(long, value_name = "TEXT")]
        reason: Option<String>,
    },
    /// Enable an endpoint, and optionally resend what it missed
    Enable {
        #[command(flatten)]
        endpoint: Id,
        /// Also send its dead letters and waiting retries now, except those that are expired,
        /// discarded or in doubt
        #[arg(long)]
        resend: bool,
        /// Resend at this rate, such as 20/s or 30/m
        #[arg(long, value_name = "N/s", value_parser = spacing, default_value = RATE_DEFAULT, requires = "resend")]
        rate: Duration,
    },
    /// Delete an endpoint. It receives nothing more
    Delete {
        #[command(flatten)]
        endpoint: Id,
        /// Skip the prompt that an interactive shell shows
        #[arg(long, short)]
        yes: bool,
    },
    /// Send a test event to an endpoint, and print the event's ID
    Test {
        #[command(flatten)]
        endpoint: Id,
        /// Send the catalog's example of this event type
        #[arg(long = "type", value_name = "TYPE")]
        event_type: Option<String>,
    },
    /// List the event types and formats that endpoints can choose
    Catalog {
        /// Print JSON, with each type's example
        #[arg(long)]
        json: bool,
    },
    /// Create a key for endpoint_keys, which seals endpoints' secrets
    GenerateKey {
        /// New file for the key; "-" prints it
        file: PathBuf,
    },
    /// Seal every endpoint with the first of endpoint_keys, so that the others can be removed
    Reseal,
    /// Store every endpoint's secrets unencrypted again. Stop the relays first
    Unseal,
}

#[derive(Debug, Args)]
pub struct Id {
    /// ID of the endpoint, as shown by "outboxd endpoints list"
    id: String,
}

impl Id {
    pub async fn find(&self, store: &dyn OutboxAdmin) -> anyhow::Result<Endpoint> {
        endpoints::find(store, &self.id, None).await.map_err(command_error)
    }
}

#[derive(Debug, Args)]
pub struct Fields {
    /// Topic or pattern that the endpoint receives, such as 'orders.*'. Repeat it or use commas to
    /// list all. A new endpoint without any receives every topic. If the plugin has event_type,
    /// patterns match the type
    #[arg(long = "topic", value_name = "PATTERN")]
    topics: Vec<String>,
    /// Extra header for each request. Repeat to list all
    #[arg(long = "header", value_name = "NAME=VALUE")]
    headers: Vec<String>,
    /// Receive only events whose payload matches, as in '{"payload.region": ["eu", "uk"]}'. An
    /// empty value removes the filter
    #[arg(long, value_name = "JSON")]
    filter: Option<String>,
    /// One of the manifest's endpoints.formats. An empty value selects the default
    #[arg(long, value_name = "NAME")]
    format: Option<String>,
}

impl Fields {
    /// Combines the options with `url`. Headers are parsed here instead of by clap, whose error
    /// would quote a value that may be a credential. A filter or format that is not given stays as
    /// in `old_config`.
    fn into_update(
        self,
        global: &Global,
        url: Option<String>,
        old_config: &str,
    ) -> anyhow::Result<Update> {
        let mut config = None;
        if self.filter.is_some() || self.format.is_some() {
            let (old_filter, old_format) = config_parts(old_config);
            let filter = self.filter.unwrap_or(old_filter);
            let format = self.format.unwrap_or(old_format);
            let checked = CheckedConfig::of_parts(&filter, &format, &filters::routing(global)?);
            config = Some(checked.map_err(command_error)?);
        }
        let header = |text: &String| {
            text.split_once('=').map(|(name, value)| (name.to_owned(), value.to_owned()))
        };
        let Some(headers) = self.headers.iter().map(header).collect() else {
            return Err(WrongSettings::one(
                "write each --header as NAME=VALUE, for example x-api-key=abc",
            ));
        };
        let topics = endpoints::split_topics(self.topics.iter().map(String::as_str));
        // An option that was not given becomes `None`, which leaves that field unchanged.
        Ok(Update {
            url,
            topics: if topics.is_empty() { None } else { Some(topics) },
            headers: if self.headers.is_empty() { None } else { Some(headers) },
            config,
        })
    }
}

#[derive(Debug, Args)]
pub struct Secret {
    /// Import the secret in this file instead of generating one; "-" reads standard input
    #[arg(long, value_name = "FILE")]
    secret_file: Option<PathBuf>,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

impl Secret {
    /// Reads `--secret-file`, if it was given. The error doesn't quote the path, in case the user
    /// passed the secret itself.
    fn read(&self) -> anyhow::Result<Option<String>> {
        let Some(path) = &self.secret_file else { return Ok(None) };
        let text = if path == Path::new("-") {
            input::stream(std::io::stdin().lock(), SECRET_BYTES_MAX).and_then(input::text)
        } else {
            input::text_file(path, SECRET_BYTES_MAX)
        };
        let text = text
            .map_err(|error| WrongSettings::one(format!("cannot read --secret-file: {error}")))?;
        Ok(Some(text.trim().to_owned()))
    }

    fn print(&self, id: &str, secret: &str) -> anyhow::Result<()> {
        if self.json {
            return output::json(&json!({ "id": id, "secret": secret }));
        }
        output::line(format!("endpoint  {}\nsecret    {secret}", outboxd_core::one_line(id, 255)));
        output::note("copy the secret now; it is not shown again");
        Ok(())
    }
}

pub async fn endpoints(global: &Global, command: EndpointsCommand) -> anyhow::Result<()> {
    let effect = match command {
        EndpointsCommand::Catalog { json } => return show_endpoints::catalog(global, json),
        EndpointsCommand::GenerateKey { file } => return endpoint_keys::generate(&file),
        EndpointsCommand::Reseal => {
            return endpoint_keys::rewrite_all(global, Sealing::Reseal).await;
        }
        EndpointsCommand::Unseal => {
            return endpoint_keys::rewrite_all(global, Sealing::Unseal).await;
        }
        EndpointsCommand::List(_) | EndpointsCommand::Show(_) => Effect::None,
        EndpointsCommand::Delete { .. }
        | EndpointsCommand::Disable { .. }
        | EndpointsCommand::Rotate { .. } => Effect::Destructive,
        _ => Effect::Reversible,
    };
    let admin = change::open_store(global, effect).await?.admin;
    let operator = user::operator();
    let store = &*admin;
    let report = |endpoint: &Endpoint, text: &str| {
        output::line(format!("endpoint {:?} {text}", endpoint.id))
    };
    match command {
        EndpointsCommand::List(args) => show_endpoints::list(store, args).await?,
        EndpointsCommand::Show(args) => show_endpoints::show(store, args).await?,
        EndpointsCommand::Add { tenant, url, fields, secret: secret_options } => {
            let fields = fields.into_update(global, Some(url), "{}")?;
            let imported_secret = secret_options.read()?;
            let (id, signing_secret) =
                endpoints::add(store, &operator, &tenant, fields, imported_secret)
                    .await
                    .map_err(command_error)?;
            secret_options.print(&id, &signing_secret)?;
        }
        EndpointsCommand::Update { endpoint, url, fields, no_headers } => {
            let endpoint = endpoint.find(store).await?;
            let mut update = fields.into_update(global, url, &endpoint.config)?;
            // The new config may include a part of the one that was read.
            let if_changed =
                if update.config.is_some() { IfChanged::Refuse } else { IfChanged::Apply };
            if no_headers {
                // An empty map removes the headers, whereas `None` would keep them.
                update.headers.get_or_insert_default();
            }
            endpoints::update(store, &operator, &endpoint, update, if_changed)
                .await
                .map_err(command_error)?;
            report(&endpoint, "is updated");
        }
        EndpointsCommand::Rotate { endpoint, grace, force, secret: secret_options } => {
            let grace = endpoints::parse_grace(grace.as_deref()).map_err(command_error)?;
            let rotation = Rotation { secret: secret_options.read()?, grace, force };
            let endpoint = endpoint.find(store).await?;
            let (signing_secret, changed) =
                endpoints::rotate(store, &operator, &endpoint, &rotation)
                    .await
                    .map_err(command_error)?;
            if changed == Changed::No {
                output::note("that is already the endpoint's secret, so nothing was changed");
            }
            secret_options.print(&endpoint.id, &signing_secret)?;
        }
        EndpointsCommand::Disable { endpoint, reason } => {
            let endpoint = endpoint.find(store).await?;
            endpoints::disable(store, &operator, &endpoint, reason.as_deref())
                .await
                .map_err(command_error)?;
            report(&endpoint, "is disabled");
        }
        EndpointsCommand::Enable { endpoint, resend: false, .. } => {
            let endpoint = endpoint.find(store).await?;
            endpoints::enable(store, &operator, &endpoint).await.map_err(command_error)?;
            report(
                &endpoint,
                "is enabled; to send what it missed, repeat the command with --resend",
            );
        }
        EndpointsCommand::Enable { endpoint, resend: true, rate } => {
            let endpoint = endpoint.find(store).await?;
            // This also enables the endpoint.
            let resent = endpoints::resend(
                store,
                &operator,
                &endpoint,
                rate,
                filters::event_types(global)?.0,
            )
            .await
            .map_err(command_error)?;
            let count = resent.count;
            report(
                &endpoint,
                &format!(
                    "is enabled; resending {}{}",
                    counted(count, "message"),
                    describe_spread(rate, count)
                ),
            );
            if let Some(note) = describe_in_doubt_skipped(resent.in_doubt_skipped) {
                output::note(&format!(
                    "{note}; to send those, run: outboxd redrive --in-doubt --endpoint {:?}",
                    endpoint.id
                ));
            }
        }
        EndpointsCommand::Delete { endpoint, yes } => {
            let endpoint = endpoint.find(store).await?;
            let question =
                format!("Delete endpoint {:?} of tenant {:?}?", endpoint.id, endpoint.tenant);
            if !yes && user::is_interactive() && !user::ask_yes_no(&question) {
                bail!("nothing was changed");
            }
            endpoints::delete(store, &operator, &endpoint).await.map_err(command_error)?;
            report(&endpoint, "is deleted");
        }
        EndpointsCommand::Test { endpoint, event_type } => {
            let endpoint = endpoint.find(store).await?;
            let plugins = match event_type {
                Some(_) => show_endpoints::plugins_with_catalogs(global)?,
                None => Vec::new(),
            };
            let sent = endpoints::send_test_event(
                store,
                &operator,
                &endpoint,
                event_type.as_deref(),
                &plugins,
            );
            output::line(sent.await.map_err(command_error)?);
        }
        EndpointsCommand::Catalog { .. }
        | EndpointsCommand::GenerateKey { .. }
        | EndpointsCommand::Reseal
        | EndpointsCommand::Unseal => unreachable!("they have returned above"),
    }
    Ok(())
}
