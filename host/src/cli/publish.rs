//! `outboxd publish`: publishes messages by hand.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, BufWriter, Seek as _, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use clap::Args;
use outboxd_admin::operations::format::counted;
use outboxd_base::input::{self, without_bom};
use outboxd_client::{
    Insertion, NewMessage, Outbox, OutboxDatabase, PublishError, Published, publish_all,
};
use outboxd_store::{ErrorCause, Primary, StoreOptions, classify_error, find_primary};
use sqlx::{ConnectOptions, Connection};

use super::options::{Global, content_type, duration, name_and_value};
use super::{outbox, output, settings};
use outboxd_config::{Config, OutboxConfig, WrongSettings};

/// The most lines of `--lines` that are in memory at once.
const BATCH_LINES_MAX: usize = 1000;
/// A batch ends early when it reaches this many bytes.
const BATCH_BYTES_MAX: usize = 8 << 20;
/// The longest wait for another process that writes to the SQLite file.
const BUSY_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Args)]
pub struct PublishArgs {
    /// Topic of the message, for example orders.created. It selects the plugin that delivers the
    /// message
    pub topic: String,
    /// Payload as JSON, for example '{"order": 1}'
    #[arg(long, value_name = "JSON", conflicts_with_all = ["file", "lines"])]
    pub payload: Option<String>,
    /// File with the payload; "-" reads standard input
    #[arg(long, value_name = "FILE", conflicts_with = "lines")]
    pub file: Option<PathBuf>,
    /// Publish the payload as bytes of this type instead of JSON, for example
    /// application/x-protobuf
    #[arg(long, value_name = "TYPE", conflicts_with = "lines", value_parser = content_type)]
    pub content_type: Option<String>,
    /// Publish each line of standard input as a message, in one transaction
    #[arg(long)]
    pub lines: bool,
    /// Value of the distribution column. Required on Citus
    #[arg(long)]
    pub tenant: Option<String>,
    /// Key for ordering and per-key limits, for example a customer ID
    #[arg(long)]
    pub key: Option<String>,
    /// Message header. Can be repeated
    #[arg(long = "header", value_name = "NAME=VALUE", value_parser = name_and_value)]
    pub headers: Vec<(String, String)>,
    /// Skip publishing if the outbox already has a message with this topic and dedup key
    #[arg(long, value_name = "KEY")]
    pub dedup_key: Option<String>,
    /// Wait this long before the first attempt, for example 5s or 2h
    #[arg(long, value_name = "TIME", value_parser = duration)]
    pub delay: Option<Duration>,
    /// Dead-letter the message if it is not delivered within this time, for example 10m
    #[arg(long, value_name = "TIME", value_parser = duration)]
    pub expires: Option<Duration>,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

pub async fn publish(global: &Global, args: PublishArgs) -> anyhow::Result<()> {
    let (config, outbox) = choose_outbox(global, &args).await?;
    // Refuse an outbox that belongs to another environment.
    super::change::ChangeGuard::new(global)?.check_owner_if_readable(&outbox).await?;
    let options = outboxd_daemon::outbox_options(&config, &outbox)?;
    if args.lines {
        return publish_lines(&config, &outbox, &options, &args).await;
    }
    let mut message = Some(with_options(&args, read_message(&args, config.payload_max)?));
    let mut published = Vec::new();
    let next_batch = || Ok(message.take().map(|message| vec![message]));
    let keep_results = |results| {
        published = results;
        Ok(())
    };
    publish_batches(&outbox, &options, next_batch, keep_results).await?;
    note_duplicates(count_duplicates(&published));
    if args.json {
        return output::json(&published);
    }
    for message in published {
        output::line(message.id);
    }
    Ok(())
}

/// Publishes the batches that `next` returns until it returns `None`, all in one transaction.
/// `on_published` receives the results of each batch. An error from either rolls everything back.
async fn publish_batches(
    config: &OutboxConfig,
    options: &StoreOptions,
    next: impl FnMut() -> Result<Option<Vec<NewMessage>>, PublishError>,
    on_published: impl FnMut(Vec<Published>) -> Result<(), PublishError>,
) -> anyhow::Result<()> {
    // A single transaction gains little from prepared statements, and a pooler could refuse them.
    let outbox = Outbox::new(&config.table)?.payload_max(options.payload_max).behind_pooler();
    let published = match find_primary(options).await? {
        Primary::Postgres(server) => {
            let server = server.application_name("outboxd publish");
            in_transaction(server, "begin", &outbox, next, on_published).await
        }
        Primary::MySql(server) => {
            in_transaction(server, "start transaction", &outbox, next, on_published).await
        }
        Primary::Sqlite(file) => {
            let file = file.busy_timeout(BUSY_TIMEOUT);
            in_transaction(file, "begin immediate", &outbox, next, on_published).await
        }
    };
    published.map_err(|error| explain(error, &options.url)).with_context(|| config.described())
}

async fn in_transaction<C: Connection<Database: OutboxDatabase>>(
    server: impl ConnectOptions<Connection = C>,
    begin: &'static str,
    outbox: &Outbox,
    mut next: impl FnMut() -> Result<Option<Vec<NewMessage>>, PublishError>,
    mut on_published: impl FnMut(Vec<Published>) -> Result<(), PublishError>,
) -> Result<(), PublishError> {
    let mut connection = server.connect().await?;
    let mut transaction = connection.begin_with(begin).await?;
    while let Some(messages) = next()? {
        on_published(publish_all(&mut transaction, outbox, &messages).await?)?;
    }
    transaction.commit().await?;
    // The messages are committed: an error while closing changes nothing.
    let _ = connection.close().await;
    Ok(())
}

fn count_duplicates(published: &[Published]) -> u64 {
    published.iter().filter(|message| message.insertion == Insertion::Duplicate).count() as u64
}

fn note_duplicates(count: u64) {
    if count > 0 {
        output::note(&format!(
            "skipped {}: the message with the printed ID already has this topic and dedup key; to correct a dead letter, \
             use \"outboxd messages repair\"",
            counted(count, "duplicate")
        ));
    }
}

/// Chooses the outbox to publish to. On Citus that is the coordinator, which picks the message's
/// shard.
async fn choose_outbox(
    global: &Global,
    args: &PublishArgs,
) -> anyhow::Result<(Config, OutboxConfig)> {
    let config = settings::load_for_command(global)?;
    match (outbox::citus_cluster(&config).map(|cluster| cluster.coordinator.clone()), &args.tenant)
    {
        (Some(coordinator), Some(_)) => Ok((config, coordinator)),
        (Some(_), None) => Err(WrongSettings::one(
            "on Citus, pass the value of the distribution column with --tenant",
        )),
        (None, Some(_)) => Err(WrongSettings::one(
            "--tenant requires an outbox on Citus; choose one with --outbox",
        )),
        (None, None) => outbox::require_single(global).await,
    }
}

/// Adds advice to an error about a missing outbox, or about a limit of this machine.
fn explain(error: PublishError, url: &str) -> anyhow::Error {
    let PublishError::Database(driver_error) = &error else { return error.into() };
    let classified = classify_error(driver_error, url);
    match classified.cause() {
        ErrorCause::MissingObject
        | ErrorCause::MissingFile
        | ErrorCause::InaccessibleFile
        | ErrorCause::Shortage(_) => anyhow!("{classified}"),
        _ => error.into(),
    }
}

fn with_options(args: &PublishArgs, mut message: NewMessage) -> NewMessage {
    if let Some(tenant) = &args.tenant {
        message = message.tenant(tenant);
    }
    if let Some(key) = &args.key {
        message = message.key(key);
    }
    for (name, value) in &args.headers {
        message = message.header(name, value);
    }
    if let Some(dedup_key) = &args.dedup_key {
        message = message.dedup_key(dedup_key);
    }
    if let Some(delay) = args.delay {
        message = message.delay(delay);
    }
    if let Some(expires) = args.expires {
        message = message.expires(expires);
    }
    message
}

/// Publishes each line of standard input as a message, all in one transaction.
///
/// The lines are read and checked before the transaction begins, because an open transaction would
/// keep others waiting. The IDs are printed only after it has committed. Meanwhile, both are kept
/// in temporary files instead of in memory.
async fn publish_lines(
    config: &Config,
    outbox: &OutboxConfig,
    options: &StoreOptions,
    args: &PublishArgs,
) -> anyhow::Result<()> {
    let mut payloads = BufReader::new(spool_lines(config.payload_max)?).lines();
    let mut results = BufWriter::new(temporary_file()?);
    let next_batch = || {
        let mut batch = Vec::new();
        let mut bytes = 0;
        while batch.len() < BATCH_LINES_MAX && bytes < BATCH_BYTES_MAX {
            let Some(line) = payloads.next().transpose().map_err(temporary_file_error)? else {
                break;
            };
            bytes += line.len();
            batch.push(with_options(args, NewMessage::from_json(&args.topic, line)));
        }
        Ok(Some(batch).filter(|batch| !batch.is_empty()))
    };
    let mut has_results = false;
    let mut duplicates = 0;
    let write_results = |published: Vec<Published>| {
        duplicates += count_duplicates(&published);
        for message in published {
            let written = if args.json {
                let opening_or_comma = if has_results { "," } else { "[" };
                write!(results, "{opening_or_comma}{}", json_element(&message))
            } else {
                writeln!(results, "{}", message.id)
            };
            written.map_err(temporary_file_error)?;
            has_results = true;
        }
        Ok(())
    };
    publish_batches(outbox, options, next_batch, write_results).await?;
    note_duplicates(duplicates);
    if args.json {
        let end_of_array = if has_results { "\n]\n" } else { "[]\n" };
        write!(results, "{end_of_array}")?;
    }
    let mut results = results.into_inner().map_err(io::IntoInnerError::into_error)?;
    results.rewind()?;
    output::copy(&mut results);
    Ok(())
}

/// Formats one element of the JSON array, indented as if the whole array had been formatted at
/// once.
fn json_element(published: &Published) -> String {
    let text = serde_json::to_string_pretty(published).unwrap_or_default();
    format!("\n  {}", text.replace('\n', "\n  "))
}

/// Copies the lines of standard input that are not empty into a file. Fails on the first that is
/// not JSON.
fn spool_lines(payload_max: u64) -> anyhow::Result<File> {
    let mut checked = BufWriter::new(temporary_file()?);
    let lines = std::iter::from_fn(|| input::line(io::stdin().lock(), payload_max).transpose());
    for (line, number) in lines.zip(1..) {
        let line = line.map_err(|error| {
            read_error(&format!("line {number} of standard input"), &error, payload_max)
        })?;
        let line = without_bom(&line);
        if line.trim().is_empty() {
            continue;
        }
        serde_json::from_str::<serde::de::IgnoredAny>(line).with_context(|| {
            format!("line {number} of standard input is not JSON; nothing was published")
        })?;
        writeln!(checked, "{line}").map_err(temporary_file_error)?;
    }
    let mut checked =
        checked.into_inner().map_err(|error| temporary_file_error(error.into_error()))?;
    checked.rewind()?;
    Ok(checked)
}

fn temporary_file() -> anyhow::Result<File> {
    tempfile::tempfile().with_context(|| {
        format!(
            "cannot write a temporary file into {:?}; choose another folder with TMPDIR",
            std::env::temp_dir()
        )
    })
}

fn temporary_file_error(error: io::Error) -> PublishError {
    PublishError::Invalid(format!(
        "cannot write a temporary file into {:?}: {error}; nothing was published",
        std::env::temp_dir()
    ))
}

/// Reads `--payload` or `--file`. Returns the name of the source, for use in errors, and the bytes.
pub fn read_payload(
    payload: &Option<String>,
    file: &Option<PathBuf>,
    payload_max: u64,
) -> anyhow::Result<(String, Vec<u8>)> {
    let (source, bytes) = match (payload, file) {
        (Some(payload), _) => ("--payload".into(), Ok(payload.clone().into_bytes())),
        (None, Some(path)) if path == Path::new("-") => {
            ("standard input".into(), input::stream(io::stdin(), payload_max))
        }
        (None, Some(path)) => {
            (format!("{path:?}"), File::open(path).and_then(|file| input::file(file, payload_max)))
        }
        (None, None) => {
            return Err(WrongSettings::one(
                "say what to publish: --payload JSON, --file FILE or --lines",
            ));
        }
    };
    let bytes = bytes.map_err(|error| read_error(&source, &error, payload_max))?;
    Ok((source, bytes))
}

fn read_message(args: &PublishArgs, payload_max: u64) -> anyhow::Result<NewMessage> {
    let (source, bytes) = read_payload(&args.payload, &args.file, payload_max)?;
    if let Some(content_type) = &args.content_type {
        return Ok(NewMessage::binary(&args.topic, bytes, content_type));
    }
    let text = input::text(bytes).map_err(|error| {
        anyhow!("cannot read {source}: {error}; to publish bytes, pass --content-type")
    })?;
    Ok(NewMessage::from_json(&args.topic, without_bom(&text)))
}

fn read_error(source: &str, error: &io::Error, payload_max: u64) -> anyhow::Error {
    match error.kind() {
        io::ErrorKind::FileTooLarge => anyhow!(
            "cannot publish {source}: {error} (payload_max is {payload_max}); store the data elsewhere and publish a reference to it"
        ),
        _ => anyhow!("cannot read {source}: {error}"),
    }
}
