//! Parses and validates the manifest's `[settings]`.

use outboxd_placeholders::Template;

/// What happens to a message after a 4xx response, other than 410 and those that ask to slow down.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum On4xx {
    /// Retry it. Receivers return 401, 403 and 404 during a deploy, or until someone fixes them.
    #[default]
    Retry,
    /// Dead-letter it, because the target would reject it again.
    Cancel,
}

/// What the body of a request is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Format {
    #[default]
    Payload,
    /// See [`crate::envelope`].
    Standard,
    /// See [`crate::slack`]. Only a customer's endpoint can choose it.
    Slack,
}

/// Where to send a message, and how to build and sign the request.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Settings {
    /// `url`: the target. Required.
    pub url: Template,
    /// Whether the target is a customer's endpoint. Only then does the host control the headers
    /// that name a format and a test.
    pub is_for_endpoints: bool,
    /// `method`: see [`Settings::method`].
    pub method: Option<&'static str>,
    /// `format`: `payload` (default) or `standard`.
    pub format: Format,
    /// `type`: the event's type in the standard format. Default: the topic.
    pub event_type: Option<Template>,
    /// `accept`: the statuses that count as delivered, in addition to 2xx.
    pub accepted: Vec<u16>,
    /// `secret`: the names of the granted secrets to sign with, separated by spaces. There is
    /// usually one, and two while a key is rotated. Without any, the request is not signed.
    pub secrets: Vec<String>,
    /// `on_4xx`: `retry` (default) or `cancel`.
    pub on_4xx: On4xx,
    /// `timeout_ms`: for the request and its response. Default: see [`Settings::timeout_ms`].
    pub timeout_ms: Option<u64>,
    /// `header.NAME`: an extra header. The host fills in `{{secret:NAME}}` in its value.
    pub headers: Vec<(String, Template)>,
}

impl Settings {
    /// Parses the entries of `wasi:config/store`. An unknown key is an error, so that a misspelled
    /// `secret` doesn't silently turn signing off.
    pub fn parse(entries: impl IntoIterator<Item = (String, String)>) -> Result<Settings, String> {
        let mut settings = Settings::default();
        for (key, value) in entries {
            match key.as_str() {
                "url" => {
                    settings.url = Template::setting("url", &value)?;
                    settings.is_for_endpoints = value == "https://endpoint.invalid/";
                }
                "method" => settings.method = Some(method(&value)?),
                "format" => settings.format = format(&value)?,
                "type" => settings.event_type = Some(Template::setting("type", &value)?),
                "accept" => settings.accepted = statuses(&value)?,
                "secret" => settings.secrets = secrets(&value)?,
                "on_4xx" => settings.on_4xx = on_4xx(&value)?,
                "timeout_ms" => settings.timeout_ms = Some(timeout_ms(&value)?),
                _ => match key.strip_prefix("header.") {
                    Some(name) => settings
                        .headers
                        .push((header_name(name)?, Template::setting(&key, &value)?)),
                    None => {
                        return Err(format!(
                            "unknown setting {key:?}; known: url, method, format, type, accept, secret, on_4xx, timeout_ms, header.NAME"
                        ));
                    }
                },
            }
        }
        if settings.url.is_empty() {
            return Err(
                "setting `url` is missing: say where to POST, in [settings] of the manifest".into(),
            );
        }
        let may_be_standard = settings.format == Format::Standard || settings.is_for_endpoints;
        if settings.event_type.is_some() && !may_be_standard {
            return Err(
                "setting `type` requires format = \"standard\"; set that, or leave it out".into()
            );
        }
        Ok(settings)
    }

    /// Returns the format that an endpoint has `chosen`, or else the default one.
    pub fn format_for(&self, chosen: Option<&str>) -> Result<Format, String> {
        match chosen {
            None => Ok(self.format),
            Some("slack") => Ok(Format::Slack),
            Some(name) => format(name).map_err(|_| format!("unknown format {name:?}")),
        }
    }

    /// The request's method. Default `POST`.
    pub fn method(&self) -> &'static str {
        self.method.unwrap_or("POST")
    }

    /// Returns the request's timeout, for a call that must end within `deadline_ms`. The default is
    /// one second less, which leaves the plugin time to report the timeout. For a deadline below
    /// three seconds, it is two thirds of the deadline.
    pub fn timeout_ms(&self, deadline_ms: u64) -> u64 {
        self.timeout_ms.unwrap_or(deadline_ms.saturating_sub(1_000).max(deadline_ms * 2 / 3))
    }
}

/// Only methods that can carry the payload are allowed.
fn method(value: &str) -> Result<&'static str, String> {
    let known = ["POST", "PUT", "PATCH", "DELETE"]
        .into_iter()
        .find(|method| method.eq_ignore_ascii_case(value));
    known.ok_or_else(|| {
        format!("setting `method` is {value:?}; it can be POST, PUT, PATCH or DELETE")
    })
}

fn format(value: &str) -> Result<Format, String> {
    match value {
        "payload" => Ok(Format::Payload),
        "standard" => Ok(Format::Standard),
        _ => Err(format!("setting `format` is {value:?}; it can be \"payload\" or \"standard\"")),
    }
}

fn statuses(value: &str) -> Result<Vec<u16>, String> {
    let words = value.split([' ', ',']).filter(|word| !word.is_empty());
    let statuses =
        words.map(|word| word.parse().ok().filter(|status| (200..=599).contains(status)));
    statuses.collect::<Option<_>>().ok_or_else(|| {
        format!("setting `accept` is {value:?}; list statuses from 200 to 599, as in \"404 409\"")
    })
}

fn secrets(value: &str) -> Result<Vec<String>, String> {
    let names: Vec<String> = value.split_whitespace().map(str::to_owned).collect();
    if names.is_empty() {
        return Err("setting `secret` names no secret; leave it out to send unsigned".into());
    }
    Ok(names)
}

fn on_4xx(value: &str) -> Result<On4xx, String> {
    match value {
        "cancel" => Ok(On4xx::Cancel),
        "retry" => Ok(On4xx::Retry),
        _ => Err(format!("setting `on_4xx` is {value:?}; it can be \"retry\" or \"cancel\"")),
    }
}

fn timeout_ms(value: &str) -> Result<u64, String> {
    match value.parse() {
        Ok(ms) if ms > 0 => Ok(ms),
        _ => Err(format!(
            "setting `timeout_ms` is {value:?}; it must be a number of milliseconds above 0"
        )),
    }
}

/// Settings cannot change the headers that identify and sign a message.
fn header_name(name: &str) -> Result<String, String> {
    let name = name.to_ascii_lowercase();
    match name.as_str() {
        "" => Err("setting \"header.\" lacks the header's name".into()),
        _ if name.starts_with("webhook-") => {
            Err(format!("setting \"header.{name}\": webhook-… headers are the plugin's own"))
        }
        _ => Ok(name),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(entries: &[(&str, &str)]) -> Result<Settings, String> {
        Settings::parse(entries.iter().map(|(key, value)| (key.to_string(), value.to_string())))
    }

    #[test]
    fn a_url_is_enough() {
        let settings = parse(&[("url", "https://a.example/x")]).unwrap();

        assert_eq!(
            settings,
            Settings {
                url: Template::parse("https://a.example/x").unwrap(),
                ..Settings::default()
            }
        );
    }

    #[test]
    fn every_setting_is_read() {
        let settings = parse(&[
            ("url", "https://a.example/{key}"),
            ("method", "put"),
            ("format", "standard"),
            ("type", "{header.type}"),
            ("accept", "404, 409 410"),
            ("secret", "NEW_KEY  OLD_KEY"),
            ("on_4xx", "cancel"),
            ("timeout_ms", "2500"),
            ("header.Authorization", "Bearer {{secret:TOKEN}}"),
        ]);

        let expected = Settings {
            url: Template::parse("https://a.example/{key}").unwrap(),
            is_for_endpoints: false,
            method: Some("PUT"),
            format: Format::Standard,
            event_type: Some(Template::parse("{header.type}").unwrap()),
            accepted: vec![404, 409, 410],
            secrets: vec!["NEW_KEY".into(), "OLD_KEY".into()],
            on_4xx: On4xx::Cancel,
            timeout_ms: Some(2_500),
            headers: vec![(
                "authorization".into(),
                Template::parse("Bearer {{secret:TOKEN}}").unwrap(),
            )],
        };
        assert_eq!(settings, Ok(expected));
    }

    #[test]
    fn the_timeout_defaults_to_a_second_less_than_the_deadline() {
        let url = ("url", "https://a.example/x");
        let by_default = parse(&[url]).unwrap();

        assert_eq!(
            [31_000, 15_000, 1_500, 0].map(|deadline| by_default.timeout_ms(deadline)),
            [30_000, 14_000, 1_000, 0]
        );
        assert_eq!(parse(&[url, ("timeout_ms", "2500")]).unwrap().timeout_ms(31_000), 2_500);
    }

    #[test]
    fn invalid_settings_are_reported() {
        let url = ("url", "https://a.example/x");

        assert!(parse(&[]).unwrap_err().contains("`url` is missing"));
        assert!(parse(&[url, ("secert", "K")]).unwrap_err().contains("\"secert\""));
        assert!(parse(&[url, ("secret", " ")]).unwrap_err().contains("names no secret"));
        assert!(
            parse(&[("url", "https://a.example/{kay}")])
                .unwrap_err()
                .contains("setting `url`: {kay}")
        );
        assert!(parse(&[url, ("on_4xx", "drop")]).unwrap_err().contains("\"drop\""));
        assert!(parse(&[url, ("method", "GET")]).unwrap_err().contains("POST, PUT"));
        for wrong in ["4xx", "99", "409;410"] {
            assert!(parse(&[url, ("accept", wrong)]).unwrap_err().contains("list statuses"));
        }
        assert!(parse(&[url, ("timeout_ms", "10s")]).unwrap_err().contains("milliseconds"));
        assert!(parse(&[url, ("header.Webhook-Id", "1")]).unwrap_err().contains("webhook-id"));
    }
}
