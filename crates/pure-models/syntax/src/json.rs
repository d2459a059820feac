//! Parses JSON with `serde_json`, recording the line number of each value.

use alloc::borrow::ToOwned;
use alloc::format;
use alloc::string::ToString;
use alloc::vec::Vec;
use core::cell::Cell;
use core::fmt;
use serde::de::{self, DeserializeSeed, MapAccess, SeqAccess, Visitor};

use super::tree::{DEPTH_MAX, Entry, Node, SyntaxError, Value, too_deep};

/// Parses a value. Each node gets the number that `line` has when it is read, which `input` may
/// keep up to date.
///
/// # Errors
/// Fails if the input is not valid JSON.
pub fn parse<'de>(
    input: impl serde_json::de::Read<'de>,
    line: &Cell<usize>,
) -> Result<Node, SyntaxError> {
    let mut parser = serde_json::Deserializer::new(input);
    let root = NodeSeed { line, depth: 0 }.deserialize(&mut parser);
    root.and_then(|root| parser.end().map(|()| root)).map_err(|error| {
        let message = error.to_string();
        let reason = message.split(" at line ").next().unwrap_or_default();
        // Column 0 means that the error is at the preceding line break.
        let at_fault = error.line().saturating_sub(usize::from(error.column() == 0));
        let line = if error.is_eof() { line.get() } else { at_fault };
        SyntaxError::new(line, format!("invalid JSON: {reason}"))
    })
}

#[derive(Clone, Copy)]
struct NodeSeed<'a> {
    line: &'a Cell<usize>,
    depth: usize,
}

impl NodeSeed<'_> {
    fn node(self, value: Value) -> Node {
        Node { line: self.line.get(), value }
    }

    fn nested<E: de::Error>(self) -> Result<Self, E> {
        if self.depth == DEPTH_MAX {
            return Err(E::custom(too_deep()));
        }
        Ok(Self { depth: self.depth + 1, ..self })
    }
}

impl<'de> DeserializeSeed<'de> for NodeSeed<'_> {
    type Value = Node;

    fn deserialize<D: de::Deserializer<'de>>(self, parser: D) -> Result<Node, D::Error> {
        parser.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for NodeSeed<'_> {
    type Value = Node;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value")
    }

    fn visit_unit<E>(self) -> Result<Node, E> {
        Ok(self.node(Value::Null))
    }

    fn visit_bool<E>(self, value: bool) -> Result<Node, E> {
        Ok(self.node(Value::Bool(value)))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Node, E> {
        Ok(self.node(Value::Number(value.into())))
    }

    fn visit_u64<E>(self, value: u64) -> Result<Node, E> {
        Ok(self.node(Value::Number(value.into())))
    }

    fn visit_f64<E: de::Error>(self, value: f64) -> Result<Node, E> {
        let number =
            serde_json::Number::from_f64(value).ok_or_else(|| E::custom("not a number"))?;
        Ok(self.node(Value::Number(number)))
    }

    fn visit_str<E>(self, value: &str) -> Result<Node, E> {
        Ok(self.node(Value::Text(value.to_owned())))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut access: A) -> Result<Node, A::Error> {
        let line = self.line.get();
        let nested = self.nested()?;
        let mut items = Vec::new();
        while let Some(item) = access.next_element_seed(nested)? {
            items.push(item);
        }
        Ok(Node { line, value: Value::List(items) })
    }

    fn visit_map<A: MapAccess<'de>>(self, mut access: A) -> Result<Node, A::Error> {
        let line = self.line.get();
        let nested = self.nested()?;
        let mut entries = Vec::new();
        while let Some(key) = access.next_key()? {
            let line = self.line.get();
            let value = access.next_value_seed(nested)?.value;
            entries.push(Entry { key, node: Node { line, value } });
        }
        Ok(Node { line, value: Value::Object(entries) })
    }
}
