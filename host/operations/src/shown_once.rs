//! Avoids repeating a long error or response in the admin UI and the CLI. Each retry of a message
//! often has the same one.

/// Shorter texts are always shown, because repeating them is clearer than "(shown above)". Bytes.
const TEXT_BYTES_MIN: usize = 40;

/// How much of a response an error must contain to count as quoting it. Less could match by chance.
/// Bytes.
const QUOTE_BYTES_MIN: usize = 12;

/// The long texts that have been shown so far.
#[derive(Default)]
pub struct ShownOnce(Vec<String>);

impl ShownOnce {
    /// Returns the text, or "(shown above)" if an earlier text contains it.
    pub fn text<'a>(&mut self, text: &'a str) -> &'a str {
        if self.is_new(text) { text } else { "(shown above)" }
    }

    /// Returns whether the text should be shown, and remembers it if it is long.
    pub fn is_new(&mut self, text: &str) -> bool {
        let start = text.trim_end_matches('…');
        if start.len() < TEXT_BYTES_MIN {
            return true;
        }
        let is_new = !self.0.iter().any(|shown| shown.contains(start));
        if is_new {
            self.0.push(text.into());
        }
        is_new
    }
}

/// Removes the part of an error that quotes the start of `response`, because the response is shown
/// next to it.
pub fn without_quoted_response(error: &str, response: Option<&str>) -> String {
    let response = response.unwrap_or_default().trim();
    let start = &response[..response.ceil_char_boundary(QUOTE_BYTES_MIN)];
    if start.len() < QUOTE_BYTES_MIN {
        return error.into();
    }
    let Some(quote_position) = error.find(start) else { return error.into() };
    let (before, rest) = error.split_at(quote_position);
    // The quote ends where the error and the response first differ.
    let quote = rest
        .chars()
        .zip(response.chars())
        .take_while(|(in_error, in_response)| in_error == in_response);
    let quote_bytes: usize = quote.map(|(char, _)| char.len_utf8()).sum();
    let after_quote = &rest[quote_bytes..];
    format!("{}{}", before.trim_end_matches([':', ' ']), after_quote.trim_start_matches('…'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stack_trace_and_a_quoted_response_are_shown_once() {
        let trace = "TypeError: order is undefined\n    at handle (billing.js:7)";
        let mut shown = ShownOnce::default();

        assert_eq!(
            [trace, &format!("{}…", &trace[..45]), "short", "short"]
                .map(|text| shown.text(text).to_owned())[1..],
            ["(shown above)", "short", "short"]
        );
        assert_eq!(
            without_quoted_response(
                "422: the currency is wr… (hint)",
                Some("the currency is wrong")
            ),
            "422 (hint)"
        );
        assert_eq!(without_quoted_response("410 gone", Some("gone")), "410 gone");
    }
}
