//! `outboxd publish`: publishes messages by hand.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, BufWriter, Seek as _, Write as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow};
use outboxd_admin::operations::format::counted;
use outboxd_base::input::{self, without_bom};
use outboxd_client::standalone::publish_batches;
use outboxd_client::{Insertion, NewMessage, PublishError, Published};
use outboxd_store::{StoreOptions, primary_url};

use super::args::PublishArgs;
use super::options::Global;
use super::{outbox, output, settings};
use crate::config::{Config, OutboxConfig, WrongSettings};

/// Most lines that are in memory at once.
const BATCH: usize = 1000;
/// A batch ends early when it has this size. Bytes.
const BATCH_BYTES: usize = 8 << 20;

pub async fn publish(global: &Global, args: PublishArgs) -> anyhow::Result<()> {
    let (config, outbox) = target(global, &args).await?;
    super::change::ChangeGuard::new(global)?.check_if_it_exists(&outbox).await?;
    let options = crate::daemon::outbox_options(&config, &outbox)?;
    if args.lines {
        return lines(&config, &outbox, &options, &args).await;
    }
    let messages = vec![with_options(&args, message(&args, config.payload_max)?)];
    let url = primary_url(&options).await?;
    let published = outboxd_client::standalone::publish(&url, &outbox.table, config.payload_max, messages);
    let published = published.await.map_err(without_table).with_context(|| outbox.described())?;
    note_duplicates(count_duplicates(&published));
    if args.json {
        return output::json(&published);
    }
    for message in published {
        output::line(message.id);
    }
    Ok(())
}

fn count_duplicates(published: &[Published]) -> u64 {
    published.iter().filter(|one| one.insertion == Insertion::Duplicate).count() as u64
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

/// On Citus, messages go through the coordinator, which chooses their shard.
async fn target(global: &Global, args: &PublishArgs) -> anyhow::Result<(Config, OutboxConfig)> {
    let config = settings::load_plain(global)?;
    match (outbox::cluster(&config).map(|cluster| cluster.coordinator.clone()), &args.tenant) {
        (Some(coordinator), Some(_)) => Ok((config, coordinator)),
        (Some(_), None) => Err(WrongSettings::one("on Citus, pass the value of the distribution column with --tenant")),
        (None, Some(_)) => Err(WrongSettings::one("--tenant requires an outbox on Citus; choose one with --outbox")),
        (None, None) => outbox::one(global).await,
    }
}

/// Says what to do about a missing database, unless the client's error does already.
fn without_table(error: PublishError) -> anyhow::Error {
    let text = error.to_string();
    if text.contains("outboxd migrate") {
        // The error's source would repeat it.
        return anyhow!(text);
    }
    if ["unable to open database file", "does not exist"].iter().any(|words| text.contains(words)) {
        return anyhow!("there is no outbox yet; create it with \"outboxd migrate\" ({text})");
    }
    error.into()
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

/// Publishes each line of standard input in one transaction. Lines and ids are kept in unnamed files, not in memory:
/// the lines are read and checked before the transaction begins, which would keep others waiting, and the ids are shown
/// when it has committed.
async fn lines(
    config: &Config,
    outbox: &OutboxConfig,
    options: &StoreOptions,
    args: &PublishArgs,
) -> anyhow::Result<()> {
    let mut payloads = BufReader::new(checked_lines(config.payload_max)?).lines();
    let mut answers = BufWriter::new(unnamed_file()?);
    let next = || {
        let (mut batch, mut bytes) = (Vec::new(), 0);
        while batch.len() < BATCH && bytes < BATCH_BYTES {
            let Some(line) = payloads.next().transpose().map_err(broken_file)? else { break };
            bytes += line.len();
            batch.push(with_options(args, NewMessage::from_json(&args.topic, line)));
        }
        Ok(Some(batch).filter(|batch| !batch.is_empty()))
    };
    let mut is_first = true;
    let mut duplicates = 0;
    let write_answers = |published: Vec<Published>| {
        duplicates += count_duplicates(&published);
        for one in published {
            match args.json {
                true => write!(answers, "{}{}", if is_first { "[" } else { "," }, element(&one)),
                false => writeln!(answers, "{}", one.id),
            }
            .map_err(broken_file)?;
            is_first = false;
        }
        Ok(())
    };
    let url = primary_url(options).await?;
    let published = publish_batches(&url, &outbox.table, config.payload_max, next, write_answers);
    published.await.map_err(without_table).with_context(|| outbox.described())?;
    note_duplicates(duplicates);
    if args.json {
        write!(answers, "{}", if is_first { "[]\n" } else { "\n]\n" })?;
    }
    let mut answers = answers.into_inner().map_err(io::IntoInnerError::into_error)?;
    answers.rewind()?;
    output::copy(&mut answers);
    Ok(())
}

/// Indents an element as `--json` does for a whole list.
fn element(published: &Published) -> String {
    let text = serde_json::to_string_pretty(published).unwrap_or_default();
    format!("\n  {}", text.replace('\n', "\n  "))
}

/// Copies the lines of standard input that are not empty into a file. Fails on the first that is not JSON.
fn checked_lines(payload_max: u64) -> anyhow::Result<File> {
    let mut checked = BufWriter::new(unnamed_file()?);
    let lines = std::iter::from_fn(|| input::line(io::stdin().lock(), payload_max).transpose());
    for (line, number) in lines.zip(1..) {
        let line = line.map_err(|error| unread(&format!("line {number} of standard input"), &error, payload_max))?;
        let line = without_bom(&line);
        if line.trim().is_empty() {
            continue;
        }
        serde_json::from_str::<serde::de::IgnoredAny>(line)
            .with_context(|| format!("line {number} of standard input is not JSON; nothing was published"))?;
        writeln!(checked, "{line}").map_err(broken_file)?;
    }
    let mut checked = checked.into_inner().map_err(|error| broken_file(error.into_error()))?;
    checked.rewind()?;
    Ok(checked)
}

fn unnamed_file() -> anyhow::Result<File> {
    tempfile::tempfile().with_context(|| {
        format!("cannot write a temporary file into {:?}; choose another folder with TMPDIR", std::env::temp_dir())
    })
}

fn broken_file(error: io::Error) -> PublishError {
    PublishError::Invalid(format!(
        "cannot write a temporary file into {:?}: {error}; nothing was published",
        std::env::temp_dir()
    ))
}

/// Reads `--payload` or `--file`, and also returns how errors name it.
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
        (None, Some(path)) => (format!("{path:?}"), File::open(path).and_then(|file| input::file(file, payload_max))),
        (None, None) => {
            return Err(WrongSettings::one("say what to publish: --payload JSON, --file FILE or --lines"));
        }
    };
    let bytes = bytes.map_err(|error| unread(&source, &error, payload_max))?;
    Ok((source, bytes))
}

fn message(args: &PublishArgs, payload_max: u64) -> anyhow::Result<NewMessage> {
    let (source, bytes) = read_payload(&args.payload, &args.file, payload_max)?;
    if let Some(content_type) = &args.content_type {
        return Ok(NewMessage::binary(&args.topic, bytes, content_type));
    }
    let text = input::text(bytes)
        .map_err(|error| anyhow!("cannot read {source}: {error}; to publish bytes, pass --content-type"))?;
    Ok(NewMessage::from_json(&args.topic, without_bom(&text)))
}

fn unread(source: &str, error: &io::Error, payload_max: u64) -> anyhow::Error {
    match error.kind() {
        io::ErrorKind::FileTooLarge => anyhow!(
            "cannot publish {source}: {error} (payload_max is {payload_max}); store the data elsewhere and publish a reference to it"
        ),
        _ => anyhow!("cannot read {source}: {error}"),
    }
}
