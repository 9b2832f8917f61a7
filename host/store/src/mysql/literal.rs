//! Writes values into statements.
//!
//! Prepared statements take no lists, and each costs a round trip. Here a value becomes a number or a hexadecimal literal,
//! so no text can be read as SQL, in any `sql_mode` or character set.

use std::fmt::Write;

use uuid::Uuid;

/// A statement or a part of one, with its values in it.
#[derive(Clone, Debug)]
pub(super) struct Sql(String);

/// Makes an [`Sql`] of one of our own texts and the values of its `?1` to `?9`.
macro_rules! fill {
    ($text:expr $(, $value:expr)* $(,)?) => {{
        // The values must not live until the end of the caller's statement, which may wait.
        let filled = $crate::mysql::literal::Sql::new(&$text, &[$(&$value),*]);
        filled
    }};
}
pub(super) use fill;

impl Sql {
    /// Puts the values in and leaves comments out. Quoted names stay as they are.
    pub(super) fn new(text: &str, values: &[&dyn Literal]) -> Self {
        let (mut sql, mut rest) = (String::with_capacity(text.len()), text);
        while let Some(at) = rest.find(['?', '`', '-']) {
            sql.push_str(&rest[..at]);
            rest = &rest[at..];
            let read = match rest.as_bytes() {
                [b'?', number @ b'1'..=b'9', ..] => {
                    values[usize::from(number - b'1')].write(&mut sql);
                    2
                }
                [b'-', b'-', b' ' | b'\n', ..] => rest.find('\n').unwrap_or(rest.len()),
                _ => {
                    let end = rest.strip_prefix('`').and_then(|name| name.find('`')).map_or(1, |end| end + 2);
                    sql.push_str(&rest[..end]);
                    end
                }
            };
            rest = &rest[read..];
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

/// A string for a statement that people read: quoted if none of its characters can end a literal, otherwise hexadecimal.
pub(super) fn legible(text: &str) -> Sql {
    match text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_.` ".contains(&byte)) {
        true => Sql(format!("'{text}'")),
        false => fill!("_utf8mb4 ?1", text),
    }
}

/// A value that can stand in a statement.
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
    Sql(if sql.pop().is_some() { sql } else { "null".into() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_character_of_a_text_reaches_the_statement() {
        let sql = fill!("?2 - ?1 in (?3) or ?1 in (?4)", 7_i64, "'?1\\", list([Some("a"), None]), list::<u32>([]));

        assert_eq!(sql.0, "x'273f315c' - 7 in (x'61',null) or 7 in (null)");
    }

    #[test]
    fn only_a_plain_string_is_written_legibly() {
        assert_eq!(legible("`shop`.`outbox_publish`").0, "'`shop`.`outbox_publish`'");
        assert_eq!(legible("a'\\").0, "_utf8mb4 x'61275c'");
    }

    #[test]
    fn names_stay_and_comments_go() {
        assert_eq!(fill!("-- ?1 `\nfrom `a?1``--b` limit ?1", 5_u32).0, "\nfrom `a?1``--b` limit 5");
        assert_eq!(fill!("do 'migrate --print'").0, "do 'migrate --print'");
    }
}
