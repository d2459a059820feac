//! Parses JSON files, keeping track of the line that the parser has reached.

use serde_json::de::IoRead;
use std::cell::Cell;
use std::io;
use syntax::{Node, SyntaxError};

pub(crate) fn parse(text: &str) -> Result<Node, SyntaxError> {
    let line = Cell::new(1);
    let reader = LineCounter { rest: text.as_bytes(), newlines: 0, line: &line };
    syntax::parse_json(IoRead::new(reader), &line)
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
