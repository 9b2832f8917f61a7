//! Keeps test cases passing that expect an error in the wording of a released version. A relay
//! rejects a plugin whose test case fails, so rewording an error would otherwise stop deliveries.

/// Today's wording, and the released one. A longer phrase comes before the shorter one that it
/// contains.
const REWORDED: &[(&str, &str)] = &[
    ("the plugin's own timeout expired", "no whole answer in the time the plugin allowed"),
    ("the request timed out", "no answer in time"),
    ("the connection timed out", "no connection in time"),
    ("the handshake timed out", "no handshake in time"),
    ("the acknowledgement timed out", "no acknowledgement in time"),
    ("the response timed out after it had begun", "the answer stopped half-way"),
    ("invalid response: ", "no usable answer: "),
    ("no response: ", "no answer: "),
    ("the response was too large", "the answer was too large"),
    ("the response has an unexpected format", "the answer is not what this plugin reads"),
    ("the payload is in an unexpected format", "the payload is not what this plugin reads"),
    ("the checkpoint has an unexpected format", "the checkpoint is not what this plugin reads"),
    ("did not respond within", "did not answer within"),
    ("before returning", "before answering"),
    ("test cases can't mock TCP connections", "a golden message plays HTTP, and no TCP"),
    ("the test case has no mock response left", "the golden message has no reply left"),
    ("mocked by the test case", "as the golden message says"),
    ("a header of the test case's mock response", "a header of the golden message's reply"),
    ("is not a queue URL", "is no URL of a queue"),
    ("is not a valid URL", "is no URL"),
    ("is not a valid path", "is no path"),
    ("is not a valid host name", "is no host name"),
    ("is not a valid host and port", "is no host and port"),
    ("is not a valid IPv6 address", "is no IPv6 address"),
    ("is not a port from", "is no port from"),
    ("is not a valid name for", "is no name for"),
    ("is not a valid Kafka topic", "is no topic of Kafka"),
    ("is not a valid NATS subject", "is no subject of NATS"),
    ("is not a valid region", "is no region"),
    ("is not a topic ARN", "is no ARN of a topic"),
    ("is not a known placeholder", "is no place for a value"),
    ("is not a Redis broker", "is no Redis"),
    ("is not a valid key:", "is no key:"),
    ("is not a JSON object", "is no JSON object, so it is no document"),
    ("is not valid JSON", "is no JSON"),
    ("is not text", "is no text"),
    ("is not a row:", "is no row:"),
    ("is not allowed by brokers.", "lies beyond brokers."),
    ("cannot supply a secret's placeholder", "may not ask for a secret"),
    (
        "a secret can only start a URL, or be in its path or query",
        "a secret may be the beginning of a URL, or stand in its path or query",
    ),
    ("the call has reached its request limit", "this call has no outgoing request left"),
    ("return a retry to continue", "answer with a retry to go on"),
    ("which the settings require", "which the settings ask for"),
    ("invalid response from Redis", "this is not how Redis answers"),
    ("must be in [grants]", "has to stand in [grants]"),
    ("responded with ", "answered "),
    ("no recipient got the email", "nobody got the email"),
    ("Redis responded:", "Redis answered:"),
    ("did not respond:", "did not answer:"),
    ("is not a valid method", "is no method"),
    ("is not a valid header name", "is no header name"),
    ("the response is not JSON", "the answer is no JSON"),
];

/// Returns whether the error contains `expected`, in today's wording or in the released one.
pub(super) fn contains(error: &str, expected: &str) -> bool {
    let released = || {
        REWORDED
            .iter()
            .fold(error.to_owned(), |error, (today, released)| error.replace(today, released))
    };
    error.contains(expected) || released().contains(expected)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_part_of_an_error_matches_in_either_wording() {
        let error = "fetch failed: no response: timeout [the request timed out]";

        assert!(
            ["no response: timeout", "no answer", "timeout [no answer in"]
                .iter()
                .all(|part| contains(error, part))
        );
        assert!(!contains(error, "no connection in time"));
    }
}
