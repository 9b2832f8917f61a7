//! A TOML file as a tree in which every key has its line number.
//!
//! A *getter* is a method of `Reader` that reads one key. The tree records which keys the getters
//! have asked for, so that all others can be reported as unknown.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::rc::Rc;

use toml::Spanned;
use toml::de::{DeString, DeTable, DeValue};

/// An error shows at most this much of a key.
const KEY_BYTES_SHOWN: usize = 256;

/// A table, which also tracks how it has been read.
#[derive(Default)]
pub(super) struct Node {
    pub(super) line: usize,
    pub(super) entries: BTreeMap<String, Entry>,
    /// The keys that getters have asked for, whether or not they are present.
    pub(super) known: RefCell<BTreeSet<String>>,
    /// Tables that a getter has opened. They are checked for unknown keys too.
    pub(super) opened: RefCell<BTreeMap<String, Rc<Node>>>,
}

pub(super) struct Entry {
    pub(super) line: usize,
    pub(super) value: Value,
}

pub(super) enum Value {
    Text(String),
    Integer(i64),
    Float(f64),
    Bool(bool),
    List(Vec<Value>),
    Table(Rc<Node>),
    /// A value that no getter accepts, with its description for errors.
    Other(&'static str),
}

impl Value {
    /// Describes the value's type for an error.
    pub(super) fn kind(&self) -> &'static str {
        match self {
            Value::Text(_) => "a string",
            Value::Integer(_) => "an integer",
            Value::Float(_) => "a number with a fraction",
            Value::Bool(_) => "a boolean",
            Value::List(_) => "a list",
            Value::Table(_) => "a table",
            Value::Other(kind) => kind,
        }
    }
}

impl Value {
    pub(super) fn of(value: &DeValue<'_>, line: usize, lines: &Lines) -> Value {
        match value {
            DeValue::String(text) => Value::Text(text.to_string()),
            DeValue::Integer(number) => i64::from_str_radix(number.as_str(), number.radix())
                .map_or(Value::Other("a number that is too large"), Value::Integer),
            DeValue::Float(number) => {
                number.as_str().parse().map_or(Value::Other("no number"), Value::Float)
            }
            DeValue::Boolean(flag) => Value::Bool(*flag),
            DeValue::Array(items) => Value::List(
                items.iter().map(|item| Value::of(item.get_ref(), line, lines)).collect(),
            ),
            DeValue::Table(table) => Value::Table(Rc::new(Node::of(table, line, lines))),
            DeValue::Datetime(_) => Value::Other("a date or time"),
        }
    }

    pub(super) fn text(&self) -> Option<String> {
        match self {
            Value::Text(text) => Some(text.clone()),
            _ => None,
        }
    }

    /// Returns a string, a number or a boolean as a string.
    pub(super) fn scalar(&self) -> Option<String> {
        match self {
            Value::Integer(number) => Some(number.to_string()),
            Value::Float(number) => Some(number.to_string()),
            Value::Bool(flag) => Some(flag.to_string()),
            other => other.text(),
        }
    }
}

impl Node {
    pub(super) fn of(table: &DeTable<'_>, line: usize, lines: &Lines) -> Node {
        let to_entry = |(key, value): (&Spanned<DeString<'_>>, &Spanned<DeValue<'_>>)| {
            let line = lines.at(key.span());
            (
                key.get_ref().to_string(),
                Entry { line, value: Value::of(value.get_ref(), line, lines) },
            )
        };
        Node { entries: table.iter().map(to_entry).collect(), line, ..Node::default() }
    }

    /// Searches this table and those below it for one in which `key` is known, and returns its
    /// path. `path` is the path of this table.
    pub(super) fn find_table_for(&self, key: &str, path: &str) -> Option<String> {
        if self.known.borrow().contains(key) {
            return Some(path.into());
        }
        self.opened
            .borrow()
            .iter()
            .find_map(|(name, child)| child.find_table_for(key, &join(path, name)))
    }
}

/// Positions of the line breaks in a text.
pub(super) struct Lines(Vec<usize>);

impl Lines {
    pub(super) fn of(text: &str) -> Lines {
        Lines(
            text.bytes().enumerate().filter(|(_, byte)| *byte == b'\n').map(|(at, _)| at).collect(),
        )
    }

    /// Number of the line in which a span starts, counted from 1.
    pub(super) fn at(&self, span: Range<usize>) -> usize {
        self.0.partition_point(|end| *end < span.start) + 1
    }
}

/// Returns the full name of a key, as errors show it. A huge key is truncated, since each error
/// below it would repeat it.
pub(super) fn join(path: &str, key: &str) -> String {
    let key = &key[..key.floor_char_boundary(KEY_BYTES_SHOWN)];
    if path.is_empty() { key.into() } else { format!("{path}.{key}") }
}
