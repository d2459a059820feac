//! Defines the syntax tree shared by the JSON and HCL parsers.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

/// The maximum nesting depth of objects and lists. The parsers are recursive, so this bounds their
/// stack usage.
pub const DEPTH_MAX: usize = 16;

/// A value and its line number. For an object entry, this is the line of the key.
#[derive(Clone)]
#[expect(missing_docs, reason = "described above")]
pub struct Node {
    pub line: usize,
    pub value: Value,
}

/// A value in either format.
#[derive(Clone)]
#[expect(missing_docs, reason = "as in JSON")]
pub enum Value {
    Null,
    Bool(bool),
    Number(serde_json::Number),
    Text(String),
    List(Vec<Node>),
    /// An object's entries in source order. A key may occur more than once.
    Object(Vec<Entry>),
}

/// A key of an object and its value.
#[derive(Clone)]
#[expect(missing_docs, reason = "described above")]
pub struct Entry {
    pub key: String,
    pub node: Node,
}

impl Node {
    /// Returns the entries of an object. A list of objects is treated as a single object, because
    /// that is how HCL-to-JSON converters represent blocks.
    #[must_use]
    pub fn entries(&self) -> Option<Vec<&Entry>> {
        let mut all = Vec::new();
        for item in self.items() {
            let Value::Object(entries) = &item.value else { return None };
            all.extend(entries);
        }
        Some(all)
    }

    /// Returns the items of a list. Any other value is treated as a list with one item.
    #[must_use]
    pub fn items(&self) -> &[Self] {
        match &self.value {
            Value::List(items) => items,
            _ => core::slice::from_ref(self),
        }
    }
}

/// A JSON or HCL syntax error. The message never quotes the input.
#[derive(Debug)]
#[expect(missing_docs, reason = "described above")]
pub struct SyntaxError {
    pub line: usize,
    pub message: String,
}

impl SyntaxError {
    pub(super) fn new(line: usize, message: impl Into<String>) -> Self {
        Self { line, message: message.into() }
    }
}

pub(super) fn too_deep() -> String {
    format!("values are nested more than {DEPTH_MAX} levels deep")
}
