//! Reads a TOML file key by key and reports all errors at once, each with its file, line and key.
//!
//! A getter marks its key as known, even if the key is absent. [`Reader::finish`] then reports
//! every other key, and suggests the most similar known one.

mod bounds;
mod tree;
mod units;
mod values;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fmt;
use std::rc::Rc;

use toml::de::DeTable;
use tree::{Entry, Lines, Node, Value, join};
pub use units::{parse_duration, parse_rate, parse_size};

/// The most errors that are reported for one file. A last line then says that there are more.
const ERRORS_MAX: usize = 100;

/// An error in a settings file, shown as `outboxd.toml:12: unknown key "concurency"; did you mean
/// "concurrency"?`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigError {
    pub file: String,
    /// The line number, starting at 1, or 0 if the error has no line.
    pub line: usize,
    /// The key's full name, such as `relay.concurrency`. Empty if the error has no key.
    pub key: String,
    pub message: String,
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.line {
            0 => write!(f, "{}: {}", self.file, self.message),
            line => write!(f, "{}:{line}: {}", self.file, self.message),
        }
    }
}

impl std::error::Error for ConfigError {}

/// A table of a settings file. [`Reader::parse`] returns the root table. Clones share their state.
#[derive(Clone)]
pub struct Reader {
    source: Rc<Source>,
    node: Rc<Node>,
    /// The table's full name, which is empty for the root.
    path: Rc<str>,
}

/// What all readers of one file share.
struct Source {
    file: String,
    errors: RefCell<Vec<ConfigError>>,
}

impl Reader {
    /// Parses `text`. `file` is the name that errors show. Fails with all syntax errors at once.
    pub fn parse(file: &str, text: &str) -> Result<Reader, Vec<ConfigError>> {
        if let Err((at, message)) = bounds::check(text) {
            let line = text.as_bytes()[..at].iter().filter(|byte| **byte == b'\n').count() + 1;
            return Err(vec![ConfigError { file: file.into(), line, key: String::new(), message }]);
        }
        let lines = Lines::of(text);
        let (table, errors) = DeTable::parse_recoverable(text);
        if !errors.is_empty() {
            let to_error = |error: toml::de::Error| ConfigError {
                file: file.into(),
                line: error.span().map_or(0, |span| lines.at(span)),
                key: String::new(),
                message: error.message().lines().collect::<Vec<_>>().join("; "),
            };
            // Take one more than the limit, so that `truncate_errors` sees that there are more.
            return Err(truncate_errors(
                file,
                errors.into_iter().take(ERRORS_MAX + 1).map(to_error).collect(),
            ));
        }
        let node = Rc::new(Node::of(table.get_ref(), 1, &lines));
        let source = Rc::new(Source { file: file.into(), errors: RefCell::default() });
        Ok(Reader { source, node, path: "".into() })
    }

    /// Creates a reader in which every key is absent.
    pub fn empty(file: &str) -> Reader {
        let source = Rc::new(Source { file: file.into(), errors: RefCell::default() });
        Reader { source, node: Rc::default(), path: "".into() }
    }

    /// Name of the file, as errors show it.
    pub fn file(&self) -> &str {
        &self.source.file
    }

    /// File and line of a key, as errors show them.
    pub fn place(&self, key: &str) -> String {
        match self.node.entries.get(key) {
            Some(entry) => format!("{}:{}", self.file(), entry.line),
            None => self.file().into(),
        }
    }

    /// Opens the table `key`. Returns `None` if it is absent, or records an error if it is not a
    /// table.
    pub fn table(&self, key: &str) -> Option<Reader> {
        let node = self.read(key, "a table", |value| match value {
            Value::Table(node) => Some(node.clone()),
            _ => None,
        })?;
        Some(self.open(key, node))
    }

    /// Opens the table `key`, or an empty one if it is absent, so that hints about unknown keys can
    /// name its keys.
    pub fn section(&self, key: &str) -> Reader {
        self.table(key).unwrap_or_else(|| self.open(key, Rc::default()))
    }

    /// Opens each table of the list `key`. An error doesn't quote the list, which may hold secrets.
    pub fn tables(&self, key: &str) -> Vec<Reader> {
        self.skip(key);
        let Some(entry) = self.node.entries.get(key) else { return Vec::new() };
        let open = |(number, item): (usize, &Value)| match item {
            Value::Table(node) => Some(self.open(&format!("{key}[{number}]"), node.clone())),
            _ => None,
        };
        let tables = match &entry.value {
            Value::List(items) => (1..).zip(items).map(open).collect(),
            _ => None,
        };
        tables.unwrap_or_else(|| {
            self.error(key, r#"must be a list of tables, as in [{ file = "PATH" }]"#);
            Vec::new()
        })
    }

    /// Returns the reader of a nested table, and remembers the table so that `finish` checks its
    /// keys.
    fn open(&self, key: &str, node: Rc<Node>) -> Reader {
        self.node.opened.borrow_mut().insert(key.into(), node.clone());
        Reader { source: self.source.clone(), node, path: self.path_of(key).into() }
    }

    /// Whether the key is present and holds a table.
    pub fn is_table(&self, key: &str) -> bool {
        matches!(self.node.entries.get(key), Some(Entry { value: Value::Table(_), .. }))
    }

    /// Whether the key is present and holds a string.
    pub fn is_string(&self, key: &str) -> bool {
        matches!(self.node.entries.get(key), Some(Entry { value: Value::Text(_), .. }))
    }

    /// Whether the key is present.
    pub fn has(&self, key: &str) -> bool {
        self.node.entries.contains_key(key)
    }

    /// Marks a key as known without reading its value.
    pub fn skip(&self, key: &str) {
        self.node.known.borrow_mut().insert(key.into());
    }

    /// Lists the keys that are present, for tables with user-defined keys.
    pub fn keys(&self) -> Vec<String> {
        self.node.entries.keys().cloned().collect()
    }

    /// Records an error about `key`, which may be absent.
    pub fn error(&self, key: &str, message: impl fmt::Display) {
        let line = self.node.entries.get(key).map_or(self.node.line, |entry| entry.line);
        let path = self.path_of(key);
        self.record_error(line, path.clone(), format!("{path}: {message}"));
    }

    /// Returns every recorded error and unknown key, sorted by line.
    pub fn finish(&self) -> Result<(), Vec<ConfigError>> {
        self.report_unknown(&self.node, &self.path);
        let mut errors = self.source.errors.take();
        errors.sort_by(|a, b| (a.line, &a.key).cmp(&(b.line, &b.key)));
        // A key that is read twice reports its error twice.
        errors.dedup();
        if errors.is_empty() { Ok(()) } else { Err(truncate_errors(self.file(), errors)) }
    }

    /// Records an error for each key that no getter has asked for, in the table `node` and in the
    /// opened tables below it. `path` is the full name of `node`.
    fn report_unknown(&self, node: &Node, path: &str) {
        let known_keys = node.known.borrow();
        for (key, entry) in node.entries.iter().filter(|(key, _)| !known_keys.contains(*key)) {
            // Stop early, because finding each hint searches the whole file.
            if self.has_too_many_errors() {
                return;
            }
            let place = if path.is_empty() { String::new() } else { format!(" in [{path}]") };
            let hint = self.hint_for_unknown(key, &known_keys);
            self.record_error(
                entry.line,
                join(path, key),
                format!("unknown key {key:?}{place}; {hint}"),
            );
        }
        for (name, child) in node.opened.borrow().iter() {
            self.report_unknown(child, &join(path, name));
        }
    }

    /// Suggests a similar key of the same table, or else another table that knows `key`.
    fn hint_for_unknown(&self, key: &str, known_keys: &BTreeSet<String>) -> String {
        if let Some(similar) = nearest(key, known_keys.iter().map(String::as_str)) {
            return format!("did you mean {similar:?}?");
        }
        match self.node.find_table_for(key, &self.path) {
            Some(table) if table.is_empty() => {
                format!("{key:?} belongs at the top, before the first [section]")
            }
            Some(table) => format!("{key:?} belongs in [{table}]"),
            None => {
                format!("known here: {}", known_keys.iter().cloned().collect::<Vec<_>>().join(", "))
            }
        }
    }

    fn has_too_many_errors(&self) -> bool {
        self.source.errors.borrow().len() > ERRORS_MAX
    }

    fn record_error(&self, line: usize, key: String, message: String) {
        if self.has_too_many_errors() {
            return;
        }
        // An error quotes its value, which may be a URL with credentials.
        let message = crate::redact::text_with_urls(&message).into_owned();
        self.source.errors.borrow_mut().push(ConfigError {
            file: self.source.file.clone(),
            line,
            key,
            message,
        });
    }

    fn path_of(&self, key: &str) -> String {
        join(&self.path, key)
    }
}

/// Replaces the errors above [`ERRORS_MAX`] with one that says that there are more.
fn truncate_errors(file: &str, mut errors: Vec<ConfigError>) -> Vec<ConfigError> {
    if errors.len() > ERRORS_MAX {
        errors.truncate(ERRORS_MAX);
        let message =
            format!("there are more than {ERRORS_MAX} errors; fix these to see the others");
        errors.push(ConfigError { file: file.into(), line: 0, key: String::new(), message });
    }
    errors
}

/// Parses a text into a plain table, with the size limits of [`Reader::parse`]. Use it to inspect a
/// file that may be invalid or belong to another program.
pub fn plain_table(text: &str) -> Option<toml::Table> {
    bounds::check(text).ok()?;
    text.parse().ok()
}

/// Finds the candidate that looks most like `word`, if one is similar enough.
pub fn nearest<'a>(word: &str, candidates: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let length = word.chars().count();
    // Allow one typo for every three characters, and at least two.
    let distance_max = (length / 3).max(2);
    candidates
        // Skip hopeless candidates, since the comparison's memory grows with the product of the
        // lengths.
        .filter(|candidate| length <= candidate.len() + distance_max)
        .map(|candidate| (strsim::damerau_levenshtein(&word.to_lowercase(), candidate), candidate))
        // A short candidate is not similar if every one of its characters had to change.
        .filter(|(distance, candidate)| {
            *distance <= distance_max && *distance < candidate.chars().count()
        })
        .min()
        .map(|(_, candidate)| candidate)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn errors(reader: &Reader) -> Vec<String> {
        reader.finish().err().unwrap_or_default().iter().map(ConfigError::to_string).collect()
    }

    #[test]
    fn an_unknown_key_is_named_with_its_line_and_the_nearest_known_key() {
        let reader =
            Reader::parse("outboxd.toml", "# top\ntable = \"outbox\"\n[relay]\nconcurency = 4\n")
                .unwrap();
        reader.string("table");
        reader.table("relay").unwrap().integer("concurrency", 1..=10);

        assert_eq!(
            errors(&reader),
            [r#"outboxd.toml:4: unknown key "concurency" in [relay]; did you mean "concurrency"?"#]
        );
    }

    #[test]
    fn a_key_in_the_wrong_table_is_reported_with_the_right_one() {
        let reader = Reader::parse("f", "poll_interval = \"1s\"\n").unwrap();
        reader.section("relay").duration("poll_interval");

        assert_eq!(
            errors(&reader),
            [r#"f:1: unknown key "poll_interval"; "poll_interval" belongs in [relay]"#]
        );
    }

    #[test]
    fn a_name_with_a_dot_gets_the_advice_to_quote_it() {
        let reader = Reader::parse("f", "[settings]\nheader.x-note = \"a\"\n").unwrap();
        reader.map("settings");

        assert!(errors(&reader)[0].contains(r#"in quotation marks, as in "header.x-note""#));
    }

    #[test]
    fn all_mistakes_are_reported_at_once_in_the_order_of_their_lines() {
        let reader = Reader::parse("f", "a = 1\nb = \"soon\"\nc = -1\nd = \"big\"\n").unwrap();
        reader.size("d");
        reader.integer("c", 0..=9);
        reader.duration("b");
        reader.string("a");

        let errors = errors(&reader);

        assert_eq!(errors.len(), 4);
        assert_eq!(errors[0], "f:1: a: expected a string, found 1");
        assert_eq!(
            errors[1],
            r#"f:2: b: expected a time such as "500ms", "5s", "10m" or "7d", found "soon""#
        );
        assert_eq!(errors[2], "f:3: c: expected an integer from 0 to 9, found -1");
    }

    #[test]
    fn a_syntax_error_names_its_line() {
        let errors = Reader::parse("f", "a = 1\nb = = 2\n").err().unwrap();

        assert_eq!(errors[0].line, 2);
    }

    #[test]
    fn a_file_with_too_many_tables_gets_one_error_before_it_is_parsed() {
        let text: String = (0..100_000)
            .map(|number| format!("[outboxes.o{number}]\ndatabase = 'sqlite:a'\n"))
            .collect();

        let errors = Reader::parse("f", &text).err().unwrap();

        assert_eq!((errors.len(), errors[0].line), (1, 20_001));
        assert!(errors[0].message.contains("more than 100000 keys"), "{errors:?}");
        assert_eq!(plain_table(&text), None);
    }

    #[test]
    fn errors_stay_few_and_short_however_many_keys_a_long_named_table_has() {
        let name = "é".repeat(100_000);
        let keys: String = (0..10_000).map(|number| format!("k{number} = 1\n")).collect();
        let reader = Reader::parse("f", &format!("['{name}']\n{keys}")).unwrap();
        reader.table(&name).unwrap().string("url");

        let errors = errors(&reader);

        assert_eq!(errors.len(), ERRORS_MAX + 1);
        assert!(errors.iter().all(|error| error.len() < 400));
        assert_eq!(
            errors[ERRORS_MAX],
            "f: there are more than 100 errors; fix these to see the others"
        );
        assert_eq!(
            Reader::parse("f", &"a = = 1\n".repeat(1000)).err().unwrap().len(),
            ERRORS_MAX + 1
        );
    }

    #[test]
    fn the_users_own_names_are_not_unknown_keys() {
        let reader =
            Reader::parse("f", "[settings]\nurl = \"u\"\n[secrets]\nK = [\"https://a\"]\n")
                .unwrap();

        assert_eq!(reader.map("settings").unwrap()["url"], "u");
        assert_eq!(reader.lists("secrets").unwrap()["K"], ["https://a"]);
        assert!(errors(&reader).is_empty());
    }

    #[test]
    fn a_misspelt_word_is_reported_with_the_known_words() {
        let reader = Reader::parse("f", "watch = \"atuo\"\n").unwrap();

        assert_eq!(reader.word("watch", &["auto", "off"]), None);
        assert_eq!(
            errors(&reader),
            [r#"f:1: watch: "atuo" is not one of "auto", "off"; did you mean "auto"?"#]
        );
    }

    #[test]
    fn never_is_accepted_only_by_its_own_getter() {
        let reader = Reader::parse("f", "dead = \"never\"\nlease = \"never\"\n").unwrap();

        assert_eq!(reader.duration_or_never("dead"), Some(None));
        assert_eq!(reader.duration("lease"), None);
    }

    #[test]
    fn sizes_have_units_and_do_not_overflow() {
        assert_eq!(parse_size("64MiB"), Some(64 << 20));
        assert_eq!(parse_size("1 KiB"), Some(1024));
        assert_eq!(parse_size("10MB"), Some(10_000_000));
        assert_eq!(parse_size("0B"), Some(0));
        for wrong in [
            "",
            "64",
            "MiB",
            "-1MiB",
            "1.5MiB",
            "99999999999999999999B",
            "18446744073709551615GiB",
            "1 TiB",
        ] {
            assert_eq!(parse_size(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn times_are_in_human_units() {
        assert_eq!(parse_duration("5s"), Some(Duration::from_secs(5)));
        assert_eq!(parse_duration("10m"), Some(Duration::from_secs(600)));
        assert_eq!(parse_duration("7d"), Some(Duration::from_secs(7 * 86_400)));
        assert_eq!(parse_duration("0s"), Some(Duration::ZERO));
        assert_eq!(parse_duration("5"), None);
        assert_eq!(parse_duration("-5s"), None);
    }
}
