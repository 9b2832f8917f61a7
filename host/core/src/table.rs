//! Parses and quotes the outbox table's name, and derives the names of related database objects.

use std::fmt;

/// The longest identifier. PostgreSQL silently truncates longer ones, so they are rejected here.
/// Bytes.
const NAME_BYTES_MAX: usize = 63;

/// The schema of a table that is named without one. Every statement is qualified, so the search
/// path has no effect.
const SCHEMA_DEFAULT: &str = "public";

/// The outbox table's name: `outbox`, `billing.outbox`, `"Odd name"."o.b"`. Default `outbox`.
///
/// A part without double quotes may hold letters, digits, `_`, `$` and `-`, and keeps its case; in
/// double quotes it may hold anything except NUL. Each part has 1 to 63 bytes. Statements get every
/// name quoted.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct TableName {
    schema: Option<String>,
    table: String,
}

impl Default for TableName {
    fn default() -> Self {
        TableName { schema: None, table: "outbox".into() }
    }
}

impl TableName {
    /// Reads `table` or `schema.table`, each bare or in double quotes.
    pub fn parse(text: &str) -> Result<Self, String> {
        let (first, rest) = parse_identifier(text, text)?;
        let Some(rest) = rest else { return Ok(TableName { schema: None, table: first }) };
        let (table, rest) = parse_identifier(rest, text)?;
        if rest.is_some() {
            return Err(format!("table {text:?} has more than two parts; write schema.table"));
        }
        Ok(TableName { schema: Some(first), table })
    }

    /// Returns the schema, if one was given.
    pub fn schema(&self) -> Option<&str> {
        self.schema.as_deref()
    }

    /// The schema that PostgreSQL's statements name: `public` if none was written.
    pub fn schema_or_default(&self) -> &str {
        self.schema.as_deref().unwrap_or(SCHEMA_DEFAULT)
    }

    /// The table's own name, unquoted.
    pub fn table(&self) -> &str {
        &self.table
    }

    /// Returns the unquoted name of a related object, such as an index, the control table or a
    /// function. A name that would be too long is truncated and gets a hash suffix.
    pub fn derived(&self, suffix: &str) -> String {
        let full_name = format!("{}_{suffix}", self.table);
        if full_name.len() <= NAME_BYTES_MAX {
            return full_name;
        }
        let hash = format!("_{:08x}_{suffix}", fnv1a(self.table.as_bytes()) as u32);
        let mut end = NAME_BYTES_MAX.saturating_sub(hash.len());
        while !self.table.is_char_boundary(end) {
            end -= 1;
        }
        format!("{}{hash}", &self.table[..end])
    }

    /// The quoted name of an object in the table's database, for MySQL. Without a schema it is the
    /// connection's database.
    pub fn in_mysql(&self, name: &str) -> String {
        match &self.schema {
            Some(schema) => format!("{}.{}", backquoted(schema), backquoted(name)),
            None => backquoted(name),
        }
    }

    /// The channel that a publish notifies, unquoted. Each schema and table has its own.
    pub fn channel(&self) -> String {
        let full_name = format!("{}.{}", self.schema_or_default(), self.table);
        if full_name.len() + "outboxd:".len() <= NAME_BYTES_MAX {
            format!("outboxd:{full_name}")
        } else {
            format!("outboxd:{:016x}", fnv1a(full_name.as_bytes()))
        }
    }
}

impl fmt::Display for TableName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let format_part = |part: &str| {
            if part.chars().all(is_allowed_unquoted) { part.to_string() } else { quoted(part) }
        };
        if let Some(schema) = &self.schema {
            write!(f, "{}.", format_part(schema))?;
        }
        f.write_str(&format_part(&self.table))
    }
}

impl fmt::Debug for TableName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// A name as SQL's quoted identifier.
pub fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// A name as MySQL's quoted identifier, in every `sql_mode`.
pub fn backquoted(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}

/// Parses one identifier from the start of `rest`, and returns it with the text after its dot.
fn parse_identifier<'a>(
    rest: &'a str,
    full_name: &str,
) -> Result<(String, Option<&'a str>), String> {
    let (name, after) = match rest.strip_prefix('"') {
        Some(inside) => parse_quoted_identifier(inside)
            .ok_or_else(|| format!("table {full_name:?} has an open double quote"))?,
        None => {
            let end = rest.find('.').unwrap_or(rest.len());
            (rest[..end].to_string(), &rest[end..])
        }
    };
    if !rest.starts_with('"') && !name.chars().all(is_allowed_unquoted) {
        return Err(format!(
            "table {full_name:?}: a name with characters other than letters, digits, \"_\", \"$\" and \"-\" must be in double quotes"
        ));
    }
    if name.is_empty() {
        return Err(format!("table {full_name:?} has an empty part"));
    }
    if name.contains('\0') {
        return Err(format!("table {full_name:?} contains a NUL"));
    }
    // The migrations quote function bodies with this text.
    if name.contains("$outboxd_body$") {
        return Err(format!("table {full_name:?} contains \"$outboxd_body$\""));
    }
    if name.len() > NAME_BYTES_MAX {
        return Err(format!("table {full_name:?}: a name has at most {NAME_BYTES_MAX} bytes"));
    }
    match after.strip_prefix('.') {
        Some(next) => Ok((name, Some(next))),
        None if after.is_empty() => Ok((name, None)),
        None => Err(format!("table {full_name:?}: after the closing quote only a dot may follow")),
    }
}

/// The text up to the closing quote, with doubled quotes made single, and the text after it.
fn parse_quoted_identifier(inside: &str) -> Option<(String, &str)> {
    let mut name = String::new();
    let mut chars = inside.char_indices().peekable();
    while let Some((at, char)) = chars.next() {
        if char != '"' {
            name.push(char);
        } else if chars.next_if(|&(_, next)| next == '"').is_some() {
            name.push('"');
        } else {
            return Some((name, &inside[at + 1..]));
        }
    }
    None
}

fn is_allowed_unquoted(char: char) -> bool {
    char.is_alphanumeric() || matches!(char, '_' | '$' | '-')
}

/// 64-bit FNV-1a. It must never change, because names in existing databases depend on it.
fn fnv1a(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3)
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn every_name_survives_quoting(schema in "[^\0]{1,15}", table in "[^\0]{1,15}") {
            let text = format!("{}.{}", quoted(&schema), quoted(&table));

            let name = TableName::parse(&text).unwrap();

            prop_assert_eq!(name.schema(), Some(schema.as_str()));
            prop_assert_eq!(name.table(), table.as_str());
            prop_assert_eq!(TableName::parse(&name.to_string()), Ok(name.clone()));
        }

        #[test]
        fn derived_names_fit(table in "\\PC{1,63}", suffix in "[a-z_]{1,20}") {
            if let Ok(name) = TableName::parse(&quoted(&table)) {
                prop_assert!(name.derived(&suffix).len() <= NAME_BYTES_MAX);
                prop_assert!(name.channel().len() <= NAME_BYTES_MAX);
            }
        }
    }

    #[test]
    fn long_names_with_the_same_start_get_different_derived_names() {
        let [a, b] =
            ["a", "b"].map(|end| TableName::parse(&format!("{}{end}", "x".repeat(62))).unwrap());

        assert_ne!(a.derived("control"), b.derived("control"));
        assert_ne!(a.channel(), b.channel());
    }

    #[test]
    fn injections_and_broken_names_are_refused() {
        for text in [
            "outbox; drop table x",
            "a\"b",
            "\"open",
            "a.b.c",
            "",
            ".",
            "a.",
            ".a",
            "\"a\"b",
            "a b",
            "\"a\0\"",
            "a'--",
            &"x".repeat(64),
        ] {
            assert!(TableName::parse(text).is_err(), "{text:?}");
        }
    }
}
