//! `outboxd messages record`: saves a real message and its target's responses as a test case.

use std::fs::{self, File};
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow};
use clap::Args;
use outboxd_admin::operations::filter::IdPart;
use outboxd_admin::operations::playback::Playback;
use outboxd_admin::operations::recording::{Recording, Redaction};
use outboxd_base::exact_json::ExactJson;
use outboxd_core::one_line;

use super::options::Global;
use super::responses::{ResponseArgs, suggest_response_body};
use super::{outbox, output};

#[derive(Debug, Args)]
pub struct RecordArgs {
    /// ID of the message, or its first or last 8 digits
    id: IdPart,
    /// New file to write, for example orders.tests/no-total.json [default: standard output]
    #[arg(long, short, value_name = "FILE")]
    output: Option<PathBuf>,
    /// Outcome that the test expects: cancel if the plugin gives up, fault if it crashes or exceeds
    /// a limit. The test replays the recorded responses; for a success it replaces the one that
    /// failed with 200
    #[arg(long, value_name = "OUTCOME", default_value = "success", value_parser = ["success", "retry", "cancel", "fault"])]
    expect: String,
    /// Replace email addresses, configured secrets and credentials in URLs with placeholders, as
    /// well as values of fields and headers whose names contain words such as password, token or
    /// phone
    #[arg(long)]
    redact: bool,
    /// Replace the values of these fields (at any depth) and headers with placeholders, for example
    /// iban,note. The name "key" also covers the message's key
    #[arg(long, value_name = "NAME,…", value_delimiter = ',')]
    strike: Vec<String>,
    #[command(flatten)]
    response: ResponseArgs,
}

pub async fn record(global: &Global, args: RecordArgs) -> anyhow::Result<()> {
    let (its_outbox, id) =
        outbox::locate_message(&mut outbox::open_all(global).await?, &args.id).await?;
    let store = its_outbox.handle.admin;
    let recording =
        Recording::load(&*store, id).await?.with_context(|| format!("there is no message {id}"))?;
    let redaction = Redaction { fields: args.strike, usual: args.redact };
    let topic = &recording.message.summary.topic;
    let mut playback = Playback::new(&recording);
    // For a failed message to pass the test, the target must accept what it rejected. So the
    // recorded failure is replaced with a success.
    if args.expect == "success" && recording.message.summary.state != "delivered" {
        playback.accept();
    }
    // The responses come from the flags, else from the recorded exchanges, else from the one
    // response in the message's history (`golden`). `lacks_body` says that a response's body is
    // missing or truncated, which could make the test fail.
    let (recorded, lacks_body) = match args.response.simulated(&*store).await? {
        Some(mut simulated) => {
            let replies = simulated.replies(&*store, topic).await?;
            let recorded =
                replies.and_then(|replies| recording.test_case(&args.expect, &replies, &redaction));
            (recorded, simulated.lacks_body())
        }
        None if !playback.is_empty() => {
            let recorded =
                recording.test_case(&args.expect, &playback.replies_in_order(), &redaction);
            let has_incomplete_reply = playback.are_incomplete.contains(&true);
            (recorded, has_incomplete_reply)
        }
        None => {
            let recorded = recording.golden(&args.expect, &redaction);
            let is_reply_made_up = recording.reply_for(&args.expect).is_none();
            (recorded, is_reply_made_up || !recording.has_whole_response())
        }
    };
    let (mut test_case, redacted) =
        recorded.map_err(|why| anyhow!("cannot record message {id}: {why}"))?;
    // `confirms` are the brokers' responses. The test case gets them only if one is an error.
    let has_failed_send = playback.confirms.iter().any(|confirm| confirm.get("error").is_some());
    if has_failed_send {
        test_case = test_case
            .merged(Some(ExactJson::object([("confirms", ExactJson::of(&playback.confirms))])));
    }
    match &args.output {
        None => output::json(&test_case)?,
        Some(file) => {
            let text = output::json_text(&test_case)? + "\n";
            write_new_file(file, &text)
                .with_context(|| format!("cannot write the new file {file:?}"))?;
            output::line(format!("wrote {}; \"outboxd plugin test\" runs it", file.display()));
        }
    }
    let names = if redacted.is_empty() {
        "nothing (see --redact and --strike)".into()
    } else {
        Vec::from_iter(redacted).join(", ")
    };
    output::note(&format!(
        "redacted: {}; read the rest before you share it",
        one_line(&names, 1000)
    ));
    if args.expect == "success" && lacks_body {
        suggest_response_body(&*store, topic).await;
    }
    Ok(())
}

/// Creates the file and its folders. Fails if the file exists. It has a payload, so other accounts
/// can't read it.
fn write_new_file(file: &Path, text: &str) -> std::io::Result<()> {
    if let Some(folder) = file.parent() {
        fs::create_dir_all(folder)?;
    }
    File::options().write(true).create_new(true).mode(0o600).open(file)?.write_all(text.as_bytes())
}
