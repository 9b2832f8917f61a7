//! Writes values into the text of statements, instead of binding them as parameters.
//!
//! Prepared statements take no lists, and each costs a round trip. To prevent SQL injection, a
//! value is written as a number or a hexadecimal literal. So no string can be read as SQL, in any
//! `sql_mode` or character set.

use std::fmt::Write;

use uuid::Uuid;

/// A statement or a part of one, with its values in it.
#[derive(Clone, Debug)]
pub(super) struct Sql(String);

/// Builds an [`Sql`] from a template and the values for its placeholders `?1` to `?19`.
///
/// The template is not escaped, so it must never come from a user. A value that is an [`Sql`]
/// itself is inserted as SQL, so `fill!(outer, fill!("asc"))` inserts a keyword.
macro_rules! fill {
    ($text:expr $(, $value:expr)* $(,)?) => {{
        // The `let` drops the references to the values here. Otherwise they would live until the
        // end of the caller's statement, which may contain an `await`.
        let filled = $crate::mysql::literal::Sql::new(&$text, &[$(&$value),*]);
        filled
    }};
}
pub(super) use fill;

impl Sql {
    /// Replaces the placeholders with the values, and removes `--` comments. Names in backticks are
    /// copied unchanged.
    pub(super) fn new(text: &str, values: &[&dyn Literal]) -> Self {
        let mut sql = String::with_capacity(text.len());
        let mut rest = text;
        while let Some(at) = rest.find(['?', '`', '-']) {
            sql.push_str(&rest[..at]);
            rest = &rest[at..];
            let consumed = match rest.as_bytes() {
                [b'?', b'1', digit @ b'0'..=b'9', ..] => {
                    values[9 + usize::from(digit - b'0')].write(&mut sql);
                    3
                }
                [b'?', number @ b'1'..=b'9', ..] => {
                    values[usize::from(number - b'1')].write(&mut sql);
                    2
                }
                [b'-', b'-', b' ' | b'\n', ..] => rest.find('\n').unwrap_or(rest.len()),
                // A quoted name, or a single character without a special meaning.
                _ => {
                    let name_len = rest.strip_prefix('`').and_then(|name| name.find('`'));
                    let end = name_len.map_or(1, |name_len| name_len + "``".len());
                    sql.push_str(&rest[..end]);
                    end
                }
            };
            rest = &rest[consumed..];
        }
        Sql(sql + rest)
    }

    /// Joins conditions by `or`.
    pub(super) fn any(conditions: impl Iterator<Item = Sql>) -> Self {
        Sql(conditions.fold("false".into(), |any, condition| any + " or " + &condition.0))
    }

    pub(super) fn union_all(queries: impl Iterator<Item = Sql>) -> Self {
        Sql(Vec::from_iter(queries.map(|query| query.0)).join(" union all "))
    }
}

impl std::fmt::Display for Sql {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(self.0.trim())
    }
}

/// Returns a string literal for SQL that an operator may read. It is quoted if it has only harmless
/// characters, and hexadecimal otherwise.
pub(super) fn readable_literal(text: &str) -> Sql {
    let is_harmless =
        text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_.` ".contains(&byte));
    if is_harmless { Sql(format!("'{text}'")) } else { fill!("_utf8mb4 ?1", text) }
}

/// A value that can be written into a statement.
pub(super) trait Literal {
    fn write(&self, sql: &mut String);
}

impl Literal for Sql {
    fn write(&self, sql: &mut String) {
        sql.push_str(&self.0);
    }
}

macro_rules! as_displayed {
    ($($type:ty),*) => {$(
        impl Literal for $type {
            fn write(&self, sql: &mut String) {
                // Writing into a String cannot fail.
                let _ = write!(sql, "{self}");
            }
        }
    )*};
}
as_displayed!(bool, u32, u64, i64);

macro_rules! as_bytes {
    ($($type:ty),*) => {$(
        impl Literal for $type {
            fn write(&self, sql: &mut String) {
                write_bytes(self.as_ref(), sql);
            }
        }
    )*};
}
as_bytes!([u8], Vec<u8>, str, String, Uuid);

fn write_bytes(bytes: &[u8], sql: &mut String) {
    sql.push_str("x'");
    for digit in bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]) {
        sql.push(char::from(b"0123456789abcdef"[usize::from(digit)]));
    }
    sql.push('\'');
}

impl<T: Literal + ?Sized> Literal for &T {
    fn write(&self, sql: &mut String) {
        T::write(self, sql);
    }
}

impl Literal for std::sync::Arc<str> {
    fn write(&self, sql: &mut String) {
        write_bytes(self.as_bytes(), sql);
    }
}

impl<T: Literal> Literal for Option<T> {
    fn write(&self, sql: &mut String) {
        match self {
            Some(value) => value.write(sql),
            None => sql.push_str("null"),
        }
    }
}

/// Joins values by commas. An empty list is `null`, which no row matches.
pub(super) fn list<T: Literal>(values: impl IntoIterator<Item = T>) -> Sql {
    let mut sql = String::new();
    for value in values {
        value.write(&mut sql);
        sql.push(',');
    }
    let last_comma = sql.pop();
    Sql(if last_comma.is_some() { sql } else { "null".into() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strings_are_written_in_hexadecimal() {
        let sql = fill!(
            "?2 - ?1 in (?3) or ?1 in (?4)",
            7_i64,
            "'?1\\",
            list([Some("a"), None]),
            list::<u32>([])
        );

        assert_eq!(sql.0, "x'273f315c' - 7 in (x'61',null) or 7 in (null)");
    }

    #[test]
    fn only_a_harmless_string_is_quoted() {
        assert_eq!(readable_literal("`shop`.`outbox_publish`").0, "'`shop`.`outbox_publish`'");
        assert_eq!(readable_literal("a'\\").0, "_utf8mb4 x'61275c'");
    }

    #[test]
    fn quoted_names_are_kept_and_comments_are_removed() {
        assert_eq!(
            fill!("-- ?1 `\nfrom `a?1``--b` limit ?1", 5_u32).0,
            "\nfrom `a?1``--b` limit 5"
        );
        assert_eq!(fill!("do 'migrate --print'").0, "do 'migrate --print'");
    }
}
