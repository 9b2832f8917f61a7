//! Parses and validates the manifest's `[settings]`. README.md describes each setting.

use outboxd_placeholders::{Fields, Template};

use crate::number::check_number;
use crate::outgoing::check_attribute_name;
use crate::target::{Service, Target};

const KNOWN: &str = "queue_url, topic_arn, region, endpoint, group, headers, attribute.NAME, number.NAME, access_key_id, secret_access_key, session_token";

#[derive(Debug, Default)]
pub struct Settings {
    service: Service,
    /// The queue's URL or the topic's ARN.
    address: Template,
    endpoint: Option<String>,
    region: Option<String>,
    pub group: Option<Template>,
    pub sends_headers: bool,
    pub attributes: Vec<(String, Template)>,
    /// The attributes of type `Number`.
    pub numbers: Vec<(String, Template)>,
    /// This field and the next two hold the names of secrets, not their values.
    pub access_key_id: String,
    pub secret_access_key: String,
    pub session_token: Option<String>,
}

impl Settings {
    pub fn parse(entries: Vec<(String, String)>) -> Result<Settings, String> {
        let mut settings = Settings {
            sends_headers: true,
            access_key_id: "AWS_ACCESS_KEY_ID".into(),
            secret_access_key: "AWS_SECRET_ACCESS_KEY".into(),
            ..Settings::default()
        };
        let mut addresses = vec![];
        for (name, value) in entries {
            if value.contains("{{") {
                return Err(format!(
                    "setting `{name}` takes no {{{{secret:NAME}}}}; keys are named without braces"
                ));
            }
            match name.as_str() {
                "queue_url" => addresses.push((Service::Sqs, name, value)),
                "topic_arn" => addresses.push((Service::Sns, name, value)),
                "region" => settings.region = Some(value),
                "endpoint" => settings.endpoint = Some(value),
                "group" => settings.group = Some(Template::setting(&name, &value)?),
                "headers" => settings.sends_headers = sends_headers(&value)?,
                "access_key_id" => settings.access_key_id = value,
                "secret_access_key" => settings.secret_access_key = value,
                "session_token" => settings.session_token = Some(value),
                _ if name.starts_with("number.") => settings.numbers.push(number(&name, &value)?),
                _ => settings.attributes.push(attribute("attribute.", &name, &value)?),
            }
        }
        if let Some((name, _)) =
            settings.attributes.iter().find(|(name, _)| settings.is_number(name))
        {
            return Err(format!(
                "settings `attribute.{name}` and `number.{name}` name one attribute; remove one"
            ));
        }
        let [(service, name, address)] = &addresses[..] else {
            return Err(
                "[settings] of the manifest need either `queue_url` for SQS or `topic_arn` for SNS"
                    .into(),
            );
        };
        settings.address = Template::setting(name, address)?;
        settings.service = *service;
        // Check the address now. Otherwise a mistake in it would dead-letter every message.
        settings.target_at(address).map_err(|why| format!("setting `{name}`: {why}"))?;
        Ok(settings)
    }

    /// Returns the queue or topic for a message. Placeholder values are percent-encoded, so they
    /// cannot change other parts of the address.
    pub fn target(&self, message: &Fields<'_>) -> Result<Target, String> {
        self.target_at(&self.address.url(message)?)
    }

    pub fn is_number(&self, attribute: &str) -> bool {
        self.numbers.iter().any(|(name, _)| name == attribute)
    }

    fn target_at(&self, address: &str) -> Result<Target, String> {
        Target::new(self.service, address, self.endpoint.as_deref(), self.region.as_deref())
    }
}

fn sends_headers(value: &str) -> Result<bool, String> {
    match value {
        "all" | "none" => Ok(value == "all"),
        _ => Err(format!("setting `headers` is {value:?}; it can be \"all\" or \"none\"")),
    }
}

fn number(setting: &str, value: &str) -> Result<(String, Template), String> {
    let (name, template) = attribute("number.", setting, value)?;
    if matches!(name.as_str(), "outboxd-id" | "outboxd-topic" | "outboxd-key" | "traceparent") {
        return Err(format!(
            "setting `{setting}`: the plugin sets {name:?} itself; choose another name"
        ));
    }
    // A wrong fixed value must not dead-letter every message.
    if !value.contains('{') {
        check_number(value).map_err(|why| format!("setting `{setting}`: {why}"))?;
    }
    Ok((name, template))
}

fn attribute(prefix: &str, setting: &str, value: &str) -> Result<(String, Template), String> {
    let name = setting
        .strip_prefix(prefix)
        .ok_or_else(|| format!("unknown setting {setting:?}; known: {KNOWN}"))?;
    check_attribute_name(name).map_err(|why| format!("setting `{setting}`: {why}"))?;
    Ok((name.into(), Template::setting(setting, value)?))
}

#[cfg(test)]
pub mod tests {
    use super::*;

    pub const TOPIC: (&str, &str) = ("topic_arn", "arn:aws:sns:eu-west-1:1:{key}");

    pub fn pairs(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
        pairs.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect()
    }

    #[test]
    fn an_invalid_setting_is_reported() {
        for (entries, expected) in [
            (&[][..], "need either `queue_url`"),
            (&[TOPIC, ("queue_url", "http://localhost/1/q")], "need either `queue_url`"),
            (&[("queue_url", "orders")], "`queue_url`: \"orders\" is not a queue URL"),
            (&[("queue_url", "http://localhost/1/q")], "add the setting `region`"),
            (&[("topic_arn", "arn:aws:sqs:eu-west-1:1:q")], "is not a topic ARN"),
            (&[("topic_arn", "arn:aws:sns:{key}:1:t")], "\"{key}\" is not a valid region"),
            (&[TOPIC, ("headers", "some")], "\"all\" or \"none\""),
            (&[TOPIC, ("attribute.AWS.x", "1")], "is not a valid name for an attribute"),
            (&[TOPIC, ("number.total", "many")], "`number.total`: \"many\" is not a number"),
            (&[TOPIC, ("number.outboxd-key", "{key}")], "choose another name"),
            (&[TOPIC, ("number.n", "1"), ("attribute.n", "1")], "remove one"),
            (&[TOPIC, ("session_token", "{{secret:T}}")], "without braces"),
            (&[TOPIC, ("queue", "q")], "unknown setting \"queue\""),
        ] {
            let error = Settings::parse(pairs(entries)).unwrap_err();

            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn a_placeholder_value_is_percent_encoded_in_an_address() {
        let message = Fields {
            id: "m-1",
            topic: "orders",
            key: Some("a:b/c"),
            headers: &[],
            outbox: || None,
        };

        let target = Settings::parse(pairs(&[TOPIC])).unwrap().target(&message).unwrap();

        assert_eq!(target.address, "arn:aws:sns:eu-west-1:1:a%3Ab%2Fc");
    }
}
