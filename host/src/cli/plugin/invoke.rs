//! `outboxd plugin invoke`: delivers one message or one batch with a component, without a database.

use std::fs::File;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::bail;
use outboxd_admin::operations::attempts::AttemptRecord;
use outboxd_base::exact_json::ExactJson;
use outboxd_base::input;
use outboxd_core::{
    Attempt, Checkpoint, Claim, Draft, LeaseId, Message, MessageId, Order, Outcome, Payload,
    binary, one_line,
};
use outboxd_plugin::{BrokerSend, Exchange, Invoked, Responses, Run};
use serde_json::value::RawValue;
use serde_json::{Value, json};
use uuid::Uuid;

use super::AbsentSecrets;
use super::args::InvokeArgs;
use crate::cli::options::Global;
use crate::cli::output;
use crate::cli::settings;
use outboxd_config::WrongSettings;

/// Delivers one message with a component. Its requests are really sent, and its log lines go to
/// stderr.
pub async fn invoke(global: &Global, args: InvokeArgs) -> anyhow::Result<()> {
    let config = settings::load_for_command(global)?;
    let payloads = payloads(&args, config.payload_max)?;
    let plugin =
        super::load(&config, &args.file, args.allow.clone(), AbsentSecrets::Missing).await?;
    let stem = args.file.file_stem().unwrap_or_default().to_string_lossy();
    let topic =
        args.topic.clone().unwrap_or_else(|| plugin.manifest.default_topic(&stem).to_owned());
    let mut claims: Vec<Claim> =
        payloads.into_iter().map(|payload| claim(&args, topic.clone(), payload)).collect();
    for claim in &mut claims {
        plugin
            .check_type(&mut claim.message)
            .map_err(|why| WrongSettings::one(format!("{why}; set the type with --header")))?;
    }
    let count_max = plugin.manifest.batch.map_or(1, |batch| batch.count);
    if claims.len() > count_max {
        let why = format!(
            "{} payloads need a [batch] count of at least {0} in the manifest",
            claims.len()
        );
        return Err(WrongSettings::one(why));
    }
    let first_payload = claims[0].message.payload.as_bytes().to_vec();
    let outcomes_and_run = match claims.as_slice() {
        [claim] => {
            // `--saved` becomes the message's first checkpoint.
            let checkpoint =
                args.saved.clone().and_then(|saved| Checkpoint::after(None, saved.into_bytes()));
            let run = plugin.run(claim, checkpoint, Responses::Live).await;
            run.map(|run| (vec![run.invoked.outcome.clone()], run))
        }
        _ => plugin.run_batch(claims).await,
    };
    let (outcomes, Run { invoked, transcript, .. }) =
        outcomes_and_run.map_err(anyhow::Error::msg)?;
    let record = AttemptRecord::of(transcript, Some(&first_payload), first_payload.len() as u64);
    if args.json {
        let takes_batches = plugin.manifest.batch.is_some();
        output::json(&result_json(&invoked, &record, &outcomes, takes_batches))?;
    } else {
        print(&invoked, &record, &outcomes);
    }
    let failed = outcomes.iter().filter(|outcome| **outcome != Outcome::Success).count();
    match (failed, outcomes.len()) {
        (0, _) => Ok(()),
        (_, 1) => bail!("the message was not delivered"),
        (failed, all) => bail!("{failed} of {all} messages were not delivered"),
    }
}

/// The output of `--json`. Its `outcome` is that of the first message that failed, if any did.
fn result_json(
    invoked: &Invoked,
    record: &AttemptRecord,
    outcomes: &[Outcome],
    takes_batches: bool,
) -> ExactJson {
    let first_failure = outcomes.iter().find(|outcome| **outcome != Outcome::Success);
    let (kind, error, after) = first_failure.unwrap_or(&Outcome::Success).parts();
    let mut result = json!({
        "outcome": kind,
        "error": error,
        "after_ms": after.map(|after| after.as_millis() as u64),
        "requests": invoked.requests,
        "sends": invoked.sends,
        "exchanges": record.exchanges,
        "exchanges_omitted": record.exchanges_omitted,
        "response_excerpt": invoked.response_excerpt,
        "saved": invoked.saved.as_deref().map(String::from_utf8_lossy),
        "cpu_us": invoked.cpu.as_micros() as u64,
        "memory_bytes": invoked.memory_bytes,
    });
    if takes_batches {
        result["outcomes"] = outcomes.iter().map(outcome_json).collect();
    }
    let published = ExactJson::Array(invoked.published.iter().map(follow_up_json).collect());
    ExactJson::of(result).merged(Some(ExactJson::object([("published", published)])))
}

fn outcome_json(outcome: &Outcome) -> Value {
    let (kind, error, after) = outcome.parts();
    json!({ "outcome": kind, "error": error, "after_ms": after.map(|after| after.as_millis() as u64) })
}

/// Reads and validates the payloads of `--payload-file` or `--payload`.
fn payloads(args: &InvokeArgs, bytes_max: u64) -> anyhow::Result<Vec<Vec<u8>>> {
    let files = args.payload_file.iter().map(|path| {
        let bytes = File::open(path).and_then(|file| input::file(file, bytes_max));
        let read_error =
            |error| WrongSettings::one(format!("cannot read --payload-file {path:?}: {error}"));
        validate_payload(args, "--payload-file", bytes.map_err(read_error)?)
    });
    files
        .chain(
            args.payload
                .iter()
                .map(|text| validate_payload(args, "--payload", text.clone().into_bytes())),
        )
        .collect()
}

/// Returns the payload if it is JSON or has a content type. `source` is the flag that an error
/// names.
fn validate_payload(args: &InvokeArgs, source: &str, bytes: Vec<u8>) -> anyhow::Result<Vec<u8>> {
    // Parsing as `RawValue` also checks for valid UTF-8, which `IgnoredAny` would not.
    if args.content_type.is_none()
        && let Err(error) = serde_json::from_slice::<&RawValue>(&bytes)
    {
        return Err(WrongSettings::one(format!(
            "{source} is not JSON: {error}; for other data, pass --content-type"
        )));
    }
    Ok(bytes)
}

fn print(invoked: &Invoked, record: &AttemptRecord, outcomes: &[Outcome]) {
    for (number, outcome) in (1..).zip(outcomes) {
        let (kind, error, after) = outcome.parts();
        let number = if outcomes.len() > 1 { format!("{number}: ") } else { String::new() };
        let error = error.map(|error| format!(": {}", one_line(error, 2000))).unwrap_or_default();
        let after = after
            .map(|after| format!(", retry after {}", humantime::format_duration(after)))
            .unwrap_or_default();
        output::line(format!("outcome   {number}{kind}{error}{after}"));
    }
    // The key and the ID are left out of the details, because the line of a send already has them.
    let print_details = |kind, index| {
        for (name, value) in
            record.details_of(kind, index).iter().filter(|(name, _)| !matches!(*name, "key" | "id"))
        {
            output::line(format!("{name:<9} {}", output::indented(value, 10)));
        }
    };
    for (index, Exchange { method, url, answer, ms, .. }) in invoked.requests.iter().enumerate() {
        let method = one_line(method, 20);
        let url = one_line(url, 500);
        output::line(format!("request   {method} {url} -> {} in {ms} ms", one_line(answer, 200)));
        print_details("request", index);
    }
    for (index, BrokerSend { broker, destination, key, id, answer, ms, .. }) in
        invoked.sends.iter().enumerate()
    {
        let key = key.as_ref().map(|key| format!(", key {key:?}")).unwrap_or_default();
        let message = one_line(&format!("{broker} {destination}{key}, id {id}"), 800);
        output::line(format!("send      {message} -> {answer} in {ms} ms"));
        print_details("send", index);
    }
    if let Some(saved) = &invoked.saved {
        output::line(format!("saved     {}", one_line(&String::from_utf8_lossy(saved), 500)));
    }
    for draft @ Draft { topic, key, delay, .. } in &invoked.published {
        let payload = match draft.content_type() {
            Some(content_type) => {
                format!("{content_type}, b\"{}\"", draft.payload_bytes().escape_ascii())
            }
            None => draft.payload.clone(),
        };
        let key = key.as_ref().map(|key| format!(", key {key:?}")).unwrap_or_default();
        let delay = if delay.is_zero() {
            String::new()
        } else {
            format!(", in {}", humantime::format_duration(*delay))
        };
        output::line(format!(
            "publish   {}{key}{delay}: {}",
            one_line(topic, 255),
            one_line(&payload, 500)
        ));
    }
    output::line(format!("cpu       {:.2} ms", invoked.cpu.as_secs_f64() * 1000.0));
    output::line(format!("memory    {:.1} MiB", invoked.memory_bytes as f64 / f64::from(1 << 20)));
}

/// Formats a follow-up as JSON, with the fields that a test case expects.
fn follow_up_json(draft: &Draft) -> ExactJson {
    let payload = match draft.content_type() {
        Some(content_type) => ExactJson::of(
            json!({ "payload_base64": binary::to_base64(&draft.payload_bytes()), "content_type": content_type }),
        ),
        None => ExactJson::object([(
            "payload",
            draft.payload.parse().unwrap_or_else(|_| ExactJson::of(&draft.payload)),
        )]),
    };
    let fields = ExactJson::object([
        ("topic", ExactJson::of(&draft.topic)),
        ("key", ExactJson::of(&draft.key)),
        ("headers", ExactJson::of(&draft.headers)),
        ("delay_ms", ExactJson::of(draft.delay.as_millis() as u64)),
    ]);
    fields.merged(Some(payload))
}

/// Builds a message from the arguments, as if a relay had claimed it.
fn claim(args: &InvokeArgs, topic: String, payload: Vec<u8>) -> Claim {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Claim {
        message: Message {
            id: MessageId(Uuid::now_v7()),
            topic: topic.into(),
            key: args.key.clone(),
            payload: Payload::Bytes(payload),
            headers: headers(args),
            created_at_ms: now.as_millis() as u64,
        },
        lease_id: LeaseId(Uuid::new_v4()),
        attempt: Attempt(args.attempt.max(1)),
        lapses: 0,
        lapsed: false,
        order: Order::None,
        key_failures: 0,
        replay: None,
        expired: false,
    }
}

/// The message's headers, sorted by name.
fn headers(args: &InvokeArgs) -> Vec<(String, String)> {
    let mut headers = args.headers.clone();
    headers.extend(
        args.content_type
            .clone()
            .map(|content_type| (binary::CONTENT_TYPE_HEADER.into(), content_type)),
    );
    headers.sort();
    headers
}
