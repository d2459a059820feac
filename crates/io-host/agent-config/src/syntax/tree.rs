//! Defines the syntax tree shared by the JSON and HCL parsers.

use crate::limits::DEPTH_MAX;

/// A value and its line number. For an object entry, this is the line of the key.
#[derive(Clone)]
pub(crate) struct Node {
    pub(crate) line: usize,
    pub(crate) value: Value,
}

#[derive(Clone)]
pub(crate) enum Value {
    Null,
    Bool(bool),
    Number(serde_json::Number),
    Text(String),
    List(Vec<Node>),
    /// An object's entries in source order. A key may occur more than once.
    Object(Vec<Entry>),
}

#[derive(Clone)]
pub(crate) struct Entry {
    pub(crate) key: String,
    pub(crate) node: Node,
}

impl Node {
    /// Returns the entries of an object. A list of objects is treated as a single object, because
    /// that is how HCL-to-JSON converters represent blocks.
    pub(crate) fn entries(&self) -> Option<Vec<&Entry>> {
        let mut all = Vec::new();
        for item in self.items() {
            let Value::Object(entries) = &item.value else { return None };
            all.extend(entries);
        }
        Some(all)
    }

    /// Returns the items of a list. Any other value is treated as a list with one item.
    pub(crate) fn items(&self) -> &[Self] {
        match &self.value {
            Value::List(items) => items,
            _ => std::slice::from_ref(self),
        }
    }
}

/// A JSON or HCL syntax error. The message never quotes the input.
pub(crate) struct SyntaxError {
    pub(crate) line: usize,
    pub(crate) message: String,
}

impl SyntaxError {
    pub(super) fn new(line: usize, message: impl Into<String>) -> Self {
        Self { line, message: message.into() }
    }
}

pub(super) fn too_deep() -> String {
    format!("values are nested more than {DEPTH_MAX} levels deep")
}
