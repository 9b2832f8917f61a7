//! Decodes what an SDK reports about a failure that its handler has overlooked. plugin.wit defines
//! the format.

use std::collections::HashSet;

use super::{Purpose, Response, Sent};

/// A failure that the handler has ignored or swallowed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Oversight {
    /// The attempt's error, if it fails.
    pub text: String,
    unread: Option<Unread>,
}

/// A response that the handler hasn't looked at.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Unread {
    response: Response,
    /// Empty if a secret names it.
    server: String,
}

impl Oversight {
    pub fn parse(text: String) -> Oversight {
        Oversight { unread: Unread::parse(&text), text }
    }
}

impl Unread {
    fn parse(text: &str) -> Option<Unread> {
        let (result, _advice) = text.strip_prefix("the handler ignored ")?.split_once(": ")?;
        let (response, server) = match result.strip_prefix("a failed request") {
            Some(rest) => (Response::None, rest.strip_prefix(" to ")),
            None => {
                let (status, rest) = result.strip_prefix("HTTP ")?.split_at_checked(3)?;
                (Response::Status(status.parse().ok()?), rest.strip_prefix(" from "))
            }
        };
        Some(Unread { response, server: server.unwrap_or_default().into() })
    }
}

/// Returns the indexes of the requests that these oversights are about.
pub(super) fn find_unread(oversights: &[Oversight], sent: &[Sent]) -> HashSet<usize> {
    let mut found = HashSet::new();
    for unread in oversights.iter().filter_map(|oversight| oversight.unread.as_ref()) {
        let candidates = sent.iter().enumerate();
        // The server only breaks ties, since a handler doesn't know that of a customer's endpoint.
        let best = candidates
            .filter(|(index, sent)| sent.response == unread.response && !found.contains(index))
            .max_by_key(|(_, sent)| (sent.server == unread.server, sent.purpose != Purpose::Read));
        found.extend(best.map(|(index, _)| index));
    }
    found
}
