//! Parses an AWS response that does not confirm a message, and classifies its cause.

use serde_json::Value;

/// How many characters of the response a reason quotes.
const EXCERPT_MAX: usize = 300;

pub struct Refusal {
    pub cause: Cause,
    pub reason: String,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Cause {
    /// The message itself is invalid, so no retry would succeed.
    Message,
    /// A value is invalid, and the response does not tell whether it came from a message or from
    /// the settings.
    Parameter,
    Throttling,
    /// Credentials, privileges, a missing queue or a failure at AWS. All of these can be fixed
    /// while the message waits.
    Other,
}

impl Refusal {
    /// Parses an error in JSON or XML. `body` is a whole response, or one entry of a batch
    /// response.
    pub fn of(status: u16, body: &str) -> Refusal {
        let json: Value = serde_json::from_str(body).unwrap_or_default();
        let code = json["__type"].as_str().and_then(|name| name.rsplit('#').next());
        let code = code.or(json["Code"].as_str()).or(element(body, "Code"));
        let text = json["message"]
            .as_str()
            .or(json["Message"].as_str())
            .or(element(body, "Message"))
            .unwrap_or(body);
        let code = code.unwrap_or("without a receipt");
        let excerpt: String = text
            .chars()
            .take(EXCERPT_MAX)
            .map(|char| if char.is_control() { ' ' } else { char })
            .collect();
        Refusal {
            cause: cause(status, code, text),
            reason: format!("responded with {status} {code}: {excerpt}"),
        }
    }
}

fn cause(status: u16, code: &str, text: &str) -> Cause {
    // AWS uses the same code for a message that is too large and for a wrong address.
    let is_too_large = code.starts_with("InvalidParameter")
        && ["Message must be shorter", "Message too long"].iter().any(|words| text.contains(words));
    if status == 413
        || is_too_large
        || code == "InvalidMessageContents"
        || code.contains("BatchRequestTooLong")
    {
        Cause::Message
    } else if status == 429 || code.contains("Throttl") {
        Cause::Throttling
    } else if ["Parameter", "Attribute", "Validation"].iter().any(|word| code.contains(word)) {
        Cause::Parameter
    } else {
        Cause::Other
    }
}

/// The text of the first XML element of this name.
pub fn element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    Some(xml.split_once(&format!("<{name}>"))?.1.split_once(&format!("</{name}>"))?.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_are_classified_by_their_cause() {
        for (status, body, cause) in [
            (400, r#"{"__type": "com.amazonaws.sqs#InvalidMessageContents"}"#, Cause::Message),
            (
                400,
                "<Code>InvalidParameter</Code><Message>Invalid parameter: Message too long</Message>",
                Cause::Message,
            ),
            (
                400,
                "<Code>InvalidParameter</Code><Message>Invalid parameter: TopicArn</Message>",
                Cause::Parameter,
            ),
            (
                200,
                r#"{"Id": "3", "Code": "InvalidMessageContents", "SenderFault": true}"#,
                Cause::Message,
            ),
            (400, r#"{"__type": "com.amazonaws.sqs#RequestThrottled"}"#, Cause::Throttling),
            (400, "<Code>KMSThrottling</Code>", Cause::Throttling),
            (502, "[1]", Cause::Other),
        ] {
            assert_eq!(Refusal::of(status, body).cause, cause, "{body}");
        }
    }
}
