//! Causes of failures: the few words that attempts share if they failed for the same thing.

use crate::{Reason, one_line};

/// The longest cause. Characters.
const CAUSE_CHARS_MAX: usize = 100;

/// Details that are recorded only for an attempt that failed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Clues {
    /// The last request, as [`crate::request_line`] writes it.
    pub request: Option<String>,
    /// That request went out, and no answer came.
    pub unanswered: bool,
    pub trace_id: Option<String>,
}

/// Names the cause of a failed attempt, as in `503 from hooks.example.com`. If no target is to blame, the cause is the
/// error with `#` for each word that holds a digit, so that ids and amounts make no causes of their own.
pub fn cause(reason: &str, error: &str, status: Option<u16>, clues: &Clues) -> String {
    let url = clues.request.as_deref().and_then(|line| line.split(' ').nth(1));
    let host = url.and_then(|url| url.split_once("://").map_or(url, |(_, rest)| rest).split(['/', '?']).next());
    let host = host.unwrap_or("its target");
    let follows_the_target = matches!(reason.parse(), Ok(Reason::Retry | Reason::Cancelled | Reason::Deadline));
    let cause = match status {
        _ if follows_the_target && clues.unanswered => format!("no answer from {host}"),
        Some(status @ 300..) if follows_the_target => format!("{status} from {host}"),
        _ => {
            let start: String = error.chars().take(CAUSE_ERROR_CHARS).collect();
            let words = start.split_whitespace();
            let words = words.map(|word| if word.contains(|char: char| char.is_ascii_digit()) { "#" } else { word });
            format!("{reason}: {}", words.collect::<Vec<_>>().join(" "))
        }
    };
    one_line(cause.trim_end_matches([':', ' ']), CAUSE_CHARS_MAX)
}

/// The start of an error that its cause depends on. Characters.
pub const CAUSE_ERROR_CHARS: usize = 200;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_target_is_the_cause_only_if_the_plugin_followed_its_answer() {
        let asked = Clues { request: Some("POST https://a.example/7".into()), ..Clues::default() };
        let silent = Clues { unanswered: true, ..asked.clone() };

        assert_eq!(cause("retry", "busy", Some(503), &asked), "503 from a.example");
        assert_eq!(cause("retry", "busy", Some(503), &Clues::default()), "503 from its target");
        assert_eq!(cause("deadline", "late", Some(200), &silent), "no answer from a.example");
        assert_eq!(cause("trap", "order 1042 has no total", Some(503), &asked), "trap: order # has no total");
        assert_eq!(cause("cancelled", "", Some(200), &asked), "cancelled");
    }
}
