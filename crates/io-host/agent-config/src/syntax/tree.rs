//! The tree that both formats are read into.

use crate::limits::DEPTH_MAX;

/// A value and its line. For the value of a key, that is the line of the key.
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
    /// The entries in the order of the text. A key may occur several times.
    Object(Vec<Entry>),
}

#[derive(Clone)]
pub(crate) struct Entry {
    pub(crate) key: String,
    pub(crate) node: Node,
}

impl Node {
    /// The entries of an object. A list of objects counts as one, because tools that turn HCL into JSON write
    /// blocks in that way.
    pub(crate) fn entries(&self) -> Option<Vec<&Entry>> {
        let mut all = Vec::new();
        for item in self.items() {
            let Value::Object(entries) = &item.value else { return None };
            all.extend(entries);
        }
        Some(all)
    }

    /// The items of a list, or any other value as the only item.
    pub(crate) fn items(&self) -> &[Self] {
        match &self.value {
            Value::List(items) => items,
            _ => std::slice::from_ref(self),
        }
    }
}

/// Why a text is not JSON or HCL. The message never quotes the text.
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
    format!("values are nested more than {DEPTH_MAX} deep")
}
