//! Finds the values of a JSON payload by a path such as `items.sku`, for searches, endpoints'
//! filters and the catalog's summaries.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};

use serde_json::value::RawValue;

use crate::decimal::Decimal;

/// JSON that is nested more deeply than this is not searched.
const DEPTH_MAX: usize = 32;

/// A payload. Each part of it is parsed once, when a path first leads there, so many filters cost
/// little more than one.
pub struct PayloadFields<'a> {
    bytes: &'a [u8],
    root: OnceCell<Option<Node<'a>>>,
}

struct Node<'a> {
    json: &'a str,
    /// An object's fields by name, or an array's items by their index.
    children: OnceCell<Vec<(String, Node<'a>)>>,
}

/// A value that is neither an object nor an array.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FieldValue {
    /// A string's content, or the JSON of anything else.
    text: String,
    is_string: bool,
    /// Its value as a number. Amounts are often written as strings, so a string has one too.
    number: Option<Decimal>,
}

impl FieldValue {
    pub fn string(text: String) -> FieldValue {
        FieldValue { number: Decimal::parse(&text), text, is_string: true }
    }

    /// Returns `None` for an object or an array.
    pub(crate) fn of_json(json: &str) -> Option<FieldValue> {
        match json.as_bytes().first()? {
            b'{' | b'[' => None,
            b'"' => serde_json::from_str(json).ok().map(FieldValue::string),
            _ => Some(FieldValue { is_string: false, ..FieldValue::string(json.into()) }),
        }
    }

    /// Two strings must be identical. A number equals any spelling of itself, also in a string.
    pub fn equals(&self, other: &FieldValue) -> bool {
        let are_strings = self.is_string && other.is_string;
        self.text == other.text
            || (!are_strings && self.number.is_some() && self.number == other.number)
    }

    pub(crate) fn text(&self) -> &str {
        &self.text
    }

    pub(crate) fn number(&self) -> Option<&Decimal> {
        self.number.as_ref()
    }
}

impl<'a> PayloadFields<'a> {
    /// Bytes that are not JSON have no fields.
    pub fn new(bytes: &'a [u8]) -> PayloadFields<'a> {
        PayloadFields { bytes, root: OnceCell::new() }
    }

    /// Returns the first value at `path` that is wanted. In an array, a number in the path selects
    /// one item. Without a number, every item is tried.
    pub fn find(&self, path: &str, is_wanted: impl Fn(&FieldValue) -> bool) -> Option<FieldValue> {
        self.root()?.find(path, &is_wanted, 0)
    }

    /// Lists the paths of all values. The items of an array share their paths.
    pub(crate) fn paths(&self) -> BTreeSet<String> {
        let mut paths = BTreeSet::new();
        let mut unvisited = Vec::from_iter(self.root().map(|root| (String::new(), root, 0)));
        while let Some((path, node, depth)) = unvisited.pop() {
            if !node.json.starts_with(['{', '[']) {
                paths.extend(path.strip_prefix('.').map(str::to_owned));
            } else if depth < DEPTH_MAX {
                unvisited.extend(node.children().iter().map(|(name, child)| {
                    let path =
                        if node.is_array() { path.clone() } else { format!("{path}.{name}") };
                    (path, child, depth + 1)
                }));
            }
        }
        paths
    }

    fn root(&self) -> Option<&Node<'a>> {
        self.root.get_or_init(|| serde_json::from_slice(self.bytes).ok().map(Node::new)).as_ref()
    }
}

impl<'a> Node<'a> {
    fn new(json: &'a RawValue) -> Node<'a> {
        Node { json: json.get(), children: OnceCell::new() }
    }

    fn is_array(&self) -> bool {
        self.json.starts_with('[')
    }

    fn children(&self) -> &[(String, Node<'a>)] {
        self.children.get_or_init(|| {
            if self.is_array() {
                let items: Vec<&RawValue> = serde_json::from_str(self.json).unwrap_or_default();
                (0..).zip(items).map(|(at, item)| (at.to_string(), Node::new(item))).collect()
            } else {
                let fields: BTreeMap<String, &RawValue> =
                    serde_json::from_str(self.json).unwrap_or_default();
                fields.into_iter().map(|(name, value)| (name, Node::new(value))).collect()
            }
        })
    }

    fn find(
        &self,
        path: &str,
        is_wanted: &dyn Fn(&FieldValue) -> bool,
        depth: usize,
    ) -> Option<FieldValue> {
        if depth > DEPTH_MAX {
            return None;
        }
        if !self.json.starts_with(['{', '[']) {
            return path.is_empty().then(|| FieldValue::of_json(self.json))?.filter(is_wanted);
        }
        let is_numbered = path.split('.').next().is_some_and(|name| name.parse::<usize>().is_ok());
        self.children().iter().find_map(|(name, child)| {
            let rest = if self.is_array() && !is_numbered { path } else { path_after(path, name)? };
            child.find(rest, is_wanted, depth + 1)
        })
    }
}

/// Returns the rest of a path that starts with `name`, which may contain dots itself.
fn path_after<'a>(path: &'a str, name: &str) -> Option<&'a str> {
    let rest = path.strip_prefix(name).filter(|_| !name.is_empty())?;
    if rest.is_empty() { Some(rest) } else { rest.strip_prefix('.') }
}
