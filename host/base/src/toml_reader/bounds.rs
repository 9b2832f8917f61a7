//! Rejects a TOML text that would take too much memory or stack to parse.
//!
//! A limit on bytes is not enough. The parser keeps every token, and allocates about a kilobyte for
//! each table. A key such as `a.a.a` opens a table every two bytes. So this check first runs only
//! the lexer, which allocates nothing.

use toml_parser::Source;
use toml_parser::lexer::TokenKind;

/// The most keys, values, punctuation marks, comments and line breaks in a file. An outbox with
/// five settings has about 30.
const TOKENS_MAX: usize = 100_000;
/// The most dots in a file. Each dot of a key can open a table, so dots cost more than other
/// tokens.
const DOTS_MAX: usize = 20_000;
/// The deepest nesting, in which both brackets and the dots of keys count. The parser limits each
/// of them to 80, but not their combination.
const DEPTH_MAX: usize = 100;

/// On failure, returns the offset at which the text exceeds a limit, and the error.
pub(super) fn check(text: &str) -> Result<(), (usize, String)> {
    // `open_brackets` has the depth inside each open bracket, at which its next item starts.
    let mut depth = 0;
    let mut dots = 0;
    let mut open_brackets = Vec::new();
    let tokens = Source::new(text)
        .lex()
        .filter(|token| !matches!(token.kind(), TokenKind::Whitespace | TokenKind::Eof));
    for (index, token) in tokens.enumerate() {
        match token.kind() {
            TokenKind::Dot => {
                depth += 1;
                dots += 1;
            }
            TokenKind::LeftCurlyBracket | TokenKind::LeftSquareBracket => {
                depth += 1;
                open_brackets.push(depth);
            }
            TokenKind::RightCurlyBracket | TokenKind::RightSquareBracket => _ = open_brackets.pop(),
            TokenKind::Comma | TokenKind::Newline => {
                depth = open_brackets.last().copied().unwrap_or(0)
            }
            _ => {}
        }
        let why = if index == TOKENS_MAX {
            format!(
                "the file has more than {TOKENS_MAX} keys, values, punctuation marks and line breaks; shorten it"
            )
        } else if dots > DOTS_MAX {
            format!("the file has more than {DOTS_MAX} dots in keys and numbers; shorten it")
        } else if depth > DEPTH_MAX {
            format!(
                "tables and lists are nested more than {DEPTH_MAX} levels deep; look for a missing bracket"
            )
        } else {
            continue;
        };
        return Err((token.span().start(), why));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn three_thousand_outboxes_with_five_settings_each_fit() {
        let outbox = |number| {
            format!(
                "[outboxes.shop-{number}]\ndatabase = {{ env = \"SHOP_{number}\" }}\ntable = \"events\"\nmigrate = \"off\"\npooler = \"none\"\ndatabase_credential = \"rds\"\n\n"
            )
        };

        assert_eq!(check(&(0..3000).map(outbox).collect::<String>()), Ok(()));
    }

    #[test]
    fn the_size_of_a_string_or_a_comment_does_not_count() {
        let long = "[a.{,".repeat(TOKENS_MAX);

        assert_eq!(check(&format!("# {long}\na = '{long}'\nb = \"\"\"\n{long}\"\"\"")), Ok(()));
    }

    #[test]
    fn the_first_token_above_the_limit_is_reported() {
        assert_eq!(check(&"\n".repeat(TOKENS_MAX)), Ok(()));
        for unit in ["\n", ",", "=", "]"] {
            assert_eq!(check(&unit.repeat(10 * TOKENS_MAX)).unwrap_err().0, TOKENS_MAX);
        }
    }

    #[test]
    fn dotted_keys_have_a_lower_limit() {
        let keys = |dots| "a.b.c.d.e = 1\n".repeat(dots / 4);

        assert_eq!(check(&keys(DOTS_MAX)), Ok(()));
        assert!(check(&keys(DOTS_MAX + 4)).unwrap_err().1.contains("more than 20000 dots"));
    }

    #[test]
    fn dots_and_brackets_add_up_to_the_depth_but_neighbours_do_not() {
        let nested =
            format!("a = {}1{}", format!("{{ {}a = ", "a.".repeat(20)).repeat(20), "}".repeat(20));
        let neighbours =
            format!("a = [{}]\n{}", "{ b.c = 1.5 },".repeat(200), "[[d.e]]\nf.g = 1\n".repeat(200));

        assert!(check(&nested).unwrap_err().1.contains("nested"));
        assert_eq!(check(&neighbours), Ok(()));
    }
}
