//! Parses JSON files, keeping track of the line that the parser has reached.

use serde_json::de::IoRead;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::io;
use syntax::{Entry, Node, SyntaxError, Value};

pub(crate) fn parse(text: &str) -> Result<Node, SyntaxError> {
    let line = Cell::new(1);
    let reader = LineCounter { rest: text.as_bytes(), newlines: 0, line: &line };
    let root = syntax::parse_json(IoRead::new(reader), &line)?;
    reject_repeated(&root).map(|()| root)
}

/// Rejects a repeated key whose earlier value is an object or a list. Consul drops that value, while
/// the file's author probably meant to combine them, like repeated blocks in HCL.
fn reject_repeated(node: &Node) -> Result<(), SyntaxError> {
    match &node.value {
        Value::List(items) => items.iter().try_for_each(reject_repeated),
        Value::Object(entries) => {
            let mut seen = BTreeMap::new();
            for Entry { key, node } in entries {
                if let Some(earlier) = seen.get(key) {
                    let message = format!(
                        "this key repeats the one on line {earlier}, which Consul would ignore; \
                         remove one of them, or combine them"
                    );
                    return Err(SyntaxError { line: node.line, message });
                }
                if matches!(node.value, Value::List(_) | Value::Object(_)) {
                    seen.insert(key, node.line);
                }
                reject_repeated(node)?;
            }
            Ok(())
        }
        _ => Ok(()),
    }
}

/// A reader that yields one byte at a time in order to track the parser's position.
struct LineCounter<'a> {
    rest: &'a [u8],
    newlines: usize,
    /// The line of the last non-whitespace byte. Whitespace is excluded because the parser reads
    /// one byte past the end of a number.
    line: &'a Cell<usize>,
}

impl io::Read for LineCounter<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some((slot, (byte, rest))) = buffer.first_mut().zip(self.rest.split_first()) else {
            return Ok(0);
        };
        *slot = *byte;
        self.rest = rest;
        self.newlines += usize::from(*byte == b'\n');
        if !byte.is_ascii_whitespace() {
            self.line.set(self.newlines + 1);
        }
        Ok(1)
    }
}
