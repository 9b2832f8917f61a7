//! Chooses the response to a captured request among those of the plugin's test cases. A real
//! message has other IDs than a test case's, so URLs only need to be similar.

use std::collections::BTreeMap;

use outboxd_brokers::Protocol;

use super::http::ScriptedReply;

#[derive(Default)]
pub struct CaptureMocks {
    /// For brokers whose URL is a secret without a value.
    pub protocols: BTreeMap<String, Protocol>,
    mocks: Vec<Mock>,
}

struct Mock {
    /// The method and the URL, if the test case lists its requests.
    line: Option<String>,
    /// The request's position in its test case.
    position: usize,
    /// Whether all responses of its test case are successes.
    is_ordinary: bool,
    reply: ScriptedReply,
}

impl CaptureMocks {
    /// Adds one test case. `lines` has the method and the URL of each request, or is empty.
    pub fn add(&mut self, mut lines: impl Iterator<Item = String>, replies: &[ScriptedReply]) {
        let is_ordinary = replies.iter().all(ScriptedReply::is_success);
        let mock = |(position, reply)| Mock { line: lines.next(), position, is_ordinary, reply };
        self.mocks.extend(replies.iter().cloned().enumerate().map(mock));
    }

    /// Returns the response to the call's request at `position`.
    pub(super) fn choose(&self, line: &str, position: usize) -> Option<&ScriptedReply> {
        let ranked = self.mocks.iter().filter_map(|mock| {
            let differences = match &mock.line {
                Some(expected) => differences(expected, line)?,
                None => (mock.position == position).then_some(usize::MAX)?,
            };
            Some(((differences, !mock.is_ordinary, mock.position.abs_diff(position)), &mock.reply))
        });
        ranked.min_by_key(|(rank, _)| *rank).map(|(_, reply)| reply)
    }
}

/// Counts the segments in which two URLs differ, if their methods and numbers of segments are the
/// same. The hosts may differ only if the paths don't.
fn differences(a: &str, b: &str) -> Option<usize> {
    let [a, b] = [a, b].map(|line| {
        let line = line.split('?').next().unwrap_or_default();
        Vec::from_iter(
            line.split([' ', '/']).filter(|part| !["", "http:", "https:"].contains(part)),
        )
    });
    let count = a.iter().zip(&b).filter(|(a, b)| a != b).count();
    (a.len() == b.len() && a.first() == b.first() && (a.get(1) == b.get(1) || count == 1))
        .then_some(count)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_gets_the_response_to_the_most_similar_one() {
        let reply = |status: u16| {
            serde_json::from_str::<ScriptedReply>(&format!(r#"{{"status": {status}}}"#)).unwrap()
        };
        let mut mocks = CaptureMocks::default();
        mocks.add(["POST https://a/users".into()].into_iter(), &[reply(409)]);
        let lines = [
            "GET https://a/users/1",
            "POST https://a/users",
            "GET https://a/list?page=1",
            "GET https://a/list?page=2",
        ];
        mocks.add(lines.into_iter().map(Into::into), &[200, 201, 202, 203].map(reply));
        mocks.add(std::iter::empty(), &[reply(204)]);

        for (line, position, status) in [
            ("GET https://a/users/ada?full=1", 0, Some(200)),
            ("POST https://a/users", 0, Some(201)),
            ("POST http://staging/users", 9, Some(201)),
            ("GET https://a/list?page=1", 2, Some(202)),
            ("GET https://a/list?page=7", 8, Some(203)),
            ("PUT https://a/users", 0, Some(204)),
            ("PUT https://a/users", 1, None),
            ("POST https://b/orders", 1, None),
        ] {
            let chosen = mocks
                .choose(line, position)
                .map(|reply| reply.to_response().unwrap().status().as_u16());
            assert_eq!(chosen, status, "{line}");
        }
    }
}
