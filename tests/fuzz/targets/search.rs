//! Search terms, and the causes by which failures are grouped.

use outboxd_admin::operations::filter::Terms;
use outboxd_core::{Clues, cause, request_line};
use outboxd_store::Search;

use crate::assert_readable;

/// The text has terms as in `since=2h&state=dead`. It is read as a URL and as an error too.
pub fn try_one(text: &str) {
    let terms: Terms = text.split('&').filter_map(|term| term.split_once('=')).collect();
    assert_readable(&terms.to_string());
    match terms.filter(&[]) {
        Err(error) => assert_readable(&error),
        Ok(query) => {
            let time_ms = query.search.time_ms;
            assert!(
                0 <= time_ms.start
                    && time_ms.start < time_ms.end
                    && time_ms.end <= Search::ALWAYS.end
            );
            assert!(
                query
                    .id
                    .is_none_or(|id| !id.as_start().is_empty() && id.to_string().parse() == Ok(id))
            );
        }
    }

    let request = request_line("POST", text);
    assert_readable(&request);
    let with_token = |token| request_line("POST", &format!("{text}?token={token}"));
    assert_eq!(with_token("a"), with_token("b"), "the record shows a value of the query");
    let clues = Clues { request: Some(request), ..Clues::default() };
    for status in [None, Some(503)] {
        assert_readable(&cause("retry", text, status, &clues));
    }
}
