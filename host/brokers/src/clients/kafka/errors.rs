//! Turns librdkafka's errors into text for an operator. Its own wording names internal states, and
//! settings that outboxd does not have.

use rdkafka::error::RDKafkaErrorCode as Code;

use crate::error::BrokerError;

pub(super) const NO_RESPONSE: &str = "the server does not respond";

const MAY_REQUIRE_LOGIN: &str =
    "the server closed the connection; if it requires SASL, set user and password, or credential";

/// The description of a code, without the name of its constant.
pub(super) fn describe_code(code: Code) -> String {
    // For example, `MessageTimedOut (Local: Message timed out)` becomes `message timed out`.
    let text = code.to_string();
    let text =
        text.split_once(" (").map_or(&*text, |(_, rest)| rest.strip_suffix(')').unwrap_or(rest));
    let text = text.trim_start_matches("Local: ").trim_start_matches("Broker: ");
    text.chars().take(1).flat_map(char::to_lowercase).chain(text.chars().skip(1)).collect()
}

/// Parses a connection error such as `ssl://a:9092/1: REASON (after 3ms in state CONNECT)`.
/// `is_authentication_error` says that librdkafka reported it as an authentication error.
pub(super) fn connection_error(line: &str, is_authentication_error: bool) -> BrokerError {
    let may_require_login = is_closed_immediately(line);
    let (line, state) = line.rsplit_once(" (after ").unwrap_or((line, ""));
    let server_and_reason = line.split_once(": ").and_then(|(broker, reason)| {
        let (server, _broker_id) = broker.rsplit_once('/')?;
        Some((server, reason))
    });
    let reason = server_and_reason.map_or(line, |(_, reason)| reason);
    // librdkafka also reports a connection that breaks during the SASL handshake as an
    // authentication error.
    let is_transport_failure = ["Local: Broker transport failure", "Local: Timed out"]
        .iter()
        .any(|words| reason.contains(words));
    let error = if is_authentication_error && !is_transport_failure {
        BrokerError::login_refused(reason)
    } else if may_require_login {
        BrokerError::Unavailable(MAY_REQUIRE_LOGIN.into())
    } else {
        BrokerError::Unavailable(reword(reason, state))
    };
    match server_and_reason {
        Some((server, _)) => error.at(server.rsplit("://").next().unwrap_or(server)),
        None => error,
    }
}

/// Returns the connection error in one of librdkafka's log lines, if it has one. An unresponsive or
/// closed connection is reported only in the log. `facility` is the line's category.
pub(super) fn logged_error(facility: &str, line: &str) -> Option<BrokerError> {
    let line = line.split_once("]: ").map_or(line, |(_thread, line)| line);
    let failed_at_start = facility == "FAIL"
        && (line.contains("state APIVERSION_QUERY")
            || line.contains("require SASL")
            || is_closed_immediately(line));
    let is_authentication_error = false;
    (is_no_response(facility, line) || failed_at_start)
        .then(|| connection_error(line, is_authentication_error))
}

/// Whether a line says that a connection without SASL was closed within two seconds. A server that
/// requires SASL does that at the first request.
fn is_closed_immediately(line: &str) -> bool {
    let after =
        line.rsplit_once(" (after ").and_then(|(_, state)| state.split_once("ms in state UP"));
    let is_early = after.is_some_and(|(ms, _)| ms.parse().is_ok_and(|ms: u32| ms < 2000));
    is_early && line.contains("Disconnected") && !line.starts_with("sasl_")
}

/// Whether a log line says that a request or a handshake got no response.
pub(super) fn is_no_response(facility: &str, line: &str) -> bool {
    match facility {
        "REQTMOUT" => line.contains("in flight"),
        "FAIL" => line.contains("setup timed out"),
        _ => false,
    }
}

/// Rewords librdkafka's reason. `state` is the end of its line, which names the connection's state.
fn reword(reason: &str, state: &str) -> String {
    let has = |words: &str| reason.to_lowercase().contains(words);
    let last_part = || reason.rsplit(": ").next().unwrap_or(reason).to_lowercase();
    if has("timed out") {
        NO_RESPONSE.into()
    } else if has("certificate verify failed") {
        "certificate verify failed; check that the server's certificate is current, has this name, and is signed by ca"
            .into()
    } else if has("disconnected") && state.contains("APIVERSION_QUERY") {
        "the server closed the connection without a response; check whether it requires TLS or a client certificate"
            .into()
    } else if (has("disconnected") && state.contains("SSL_HANDSHAKE"))
        || has("wrong version number")
    {
        "the TLS handshake failed; check that this port uses TLS".into()
    } else if has("require sasl") {
        MAY_REQUIRE_LOGIN.into()
    } else if has("disconnected") {
        "the server closed the connection".into()
    } else if has("failed to resolve") {
        format!("the name cannot be resolved: {}", last_part())
    } else if has("connect to ") {
        last_part()
    } else if let Some((_, alert)) = reason.split_once("SSL routines::") {
        format!("TLS failed: {}", alert.split(':').next().unwrap_or(alert))
    } else {
        reason.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_that_is_closed_at_once_suggests_a_login() {
        let suggests_login = |name, ms| {
            let line = format!(
                "[thrd:a]: {name}/1: Disconnected: connection closed by peer (after {ms}ms in state UP)"
            );
            logged_error("FAIL", &line)
                .is_some_and(|error| error.to_string().contains("requires SASL"))
        };

        assert!(suggests_login("a:1", 8) && suggests_login("ssl://a:1", 0));
        assert!(!suggests_login("a:1", 600_000) && !suggests_login("sasl_ssl://a:1", 8));
    }

    #[test]
    fn a_code_is_described_without_its_constant() {
        assert_eq!(describe_code(Code::MessageSizeTooLarge), "message size too large");
    }

    #[test]
    fn a_connection_that_breaks_during_the_login_is_not_a_rejected_login() {
        let is_rejected = |reason| {
            connection_error(&format!("sasl_ssl://a:1/2: {reason}"), true).is_rejected_login()
        };

        assert!(is_rejected("SASL authentication error: Invalid username or password"));
        assert!(!is_rejected(
            "SASL PLAIN mechanism handshake failed: Local: Broker transport failure"
        ));
    }

    #[test]
    fn a_connection_error_names_server_and_cause_without_internals() {
        for (line, expected) in [
            (
                "a:1/bootstrap: Connect to ipv4#10.0.0.1:1 failed: Connection refused (after 0ms in state CONNECT)",
                "a:1: connection refused",
            ),
            (
                "sasl_ssl://a:1/2: ApiVersionRequest failed: Local: Timed out: probably due to broker version < 0.10 \
                 (see api.version.request configuration) (after 10009ms in state APIVERSION_QUERY)",
                "a:1: the server does not respond",
            ),
            (
                "ssl://a:1/2: error:0A00045C:SSL routines::tlsv13 alert certificate required: SSL alert number 116",
                "a:1: TLS failed: tlsv13 alert certificate required",
            ),
            (
                "a:1/bootstrap: Disconnected: connection reset by peer (after 0ms in state SSL_HANDSHAKE)",
                "a:1: the TLS handshake failed; check that this port uses TLS",
            ),
            ("something new", "something new"),
        ] {
            assert_eq!(connection_error(line, false).to_string(), expected);
        }
    }
}
