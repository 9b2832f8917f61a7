//! The flags with which `plugin try` and `messages record` simulate a target's response.

use clap::Args;
use outboxd_admin::operations::find;
use outboxd_admin::operations::responses::{Body, Sample, Simulated};
use outboxd_base::input;
use outboxd_core::one_line;
use outboxd_store::OutboxAdmin;

use super::options::name_and_value;
use super::output;
use outboxd_config::WrongSettings;

/// The largest `--response-body` file, in bytes. It is half of a test case's size limit.
const BODY_BYTES_MAX: u64 = 1 << 20;

#[derive(Debug, Args)]
#[group(id = "response")]
pub struct ResponseArgs {
    /// Simulate this HTTP status for every request [default: the response in the message's history,
    /// else 200]
    #[arg(long, visible_alias = "response-status", value_name = "STATUS", value_parser = clap::value_parser!(u16).range(200..600))]
    answer: Option<u16>,
    /// Simulate this response body, or the content of @FILE. Repeat the option to give each request
    /// its own
    #[arg(long, value_name = "BODY", allow_hyphen_values = true)]
    response_body: Vec<String>,
    /// Simulate this response header. Repeat the option for more headers
    #[arg(long, value_name = "NAME=VALUE", value_parser = name_and_value)]
    response_header: Vec<(String, String)>,
    /// Simulate the response that another message got: its ID, or "delivered" for the newest
    /// delivered message of the same topic
    #[arg(long, value_name = "ID|delivered", conflicts_with = "response_body")]
    response_from: Option<String>,
}

impl ResponseArgs {
    /// Returns `None` if no flag was given.
    pub async fn simulated(&self, store: &dyn OutboxAdmin) -> anyhow::Result<Option<Simulated>> {
        let body = match self.response_from.as_deref() {
            Some("delivered") => Body::OfDelivered,
            Some(id) => {
                let wrong = |_| {
                    WrongSettings::one(format!(
                        "--response-from {id:?} is neither a message ID nor \"delivered\""
                    ))
                };
                Body::Of(find::one(store, &id.parse().map_err(wrong)?).await??)
            }
            None if self.response_body.is_empty() => Body::Empty,
            None => Body::Given(
                self.response_body.iter().map(|body| read_body(body)).collect::<Result<_, _>>()?,
            ),
        };
        if body == Body::Empty && self.answer.is_none() && self.response_header.is_empty() {
            return Ok(None);
        }
        Ok(Some(
            Simulated::new(self.answer, &self.response_header, body).map_err(WrongSettings::one)?,
        ))
    }
}

/// Returns the value of `--response-body`, or the content of the file if it is `@FILE`.
fn read_body(body: &str) -> anyhow::Result<String> {
    let Some(path) = body.strip_prefix('@') else { return Ok(body.into()) };
    let text = input::text_file(path, BODY_BYTES_MAX);
    let text = text.map_err(|error| {
        WrongSettings::one(format!("--response-body: cannot read {path:?}: {error}"))
    })?;
    Ok(input::without_bom(&text).into())
}

/// Points out that a simulated response lacks a body, and offers the one from a delivered message
/// of `topic`.
pub async fn suggest_response_body(store: &dyn OutboxAdmin, topic: &str) {
    let offer = match Sample::of_topic(store, topic).await {
        Ok(Ok(Sample { id, status, body, .. })) => {
            format!(
                ", or --response-from delivered to use what message {id} got: {status} {}",
                one_line(&body, 200)
            )
        }
        _ => String::new(),
    };
    output::note(&format!(
        "the body of the simulated response is missing or truncated; if the plugin reads it, pass --response-body{offer}"
    ));
}
