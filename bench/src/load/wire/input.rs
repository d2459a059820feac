//! Splits the received bytes into frames.

use super::frame::{HEAD, Head, LENGTH_MAX};
use crate::load::error::CallError;

const CAPACITY: usize = 64 << 10;

#[derive(Debug)]
pub(crate) struct Input {
    bytes: Vec<u8>,
    from: usize,
    to: usize,
}

impl Input {
    pub(crate) fn new() -> Self {
        Self { bytes: vec![0; CAPACITY], from: 0, to: 0 }
    }

    /// Returns the free buffer space for the next read. All complete frames must be consumed first.
    pub(crate) fn spare(&mut self) -> &mut [u8] {
        if self.from == self.to {
            self.from = 0;
            self.to = 0;
        } else if self.bytes.len() - self.to < HEAD + LENGTH_MAX {
            self.bytes.copy_within(self.from..self.to, 0);
            (self.from, self.to) = (0, self.to - self.from);
        }
        self.bytes.get_mut(self.to..).unwrap_or_default()
    }

    /// Marks `count` bytes of the free space as filled.
    pub(crate) fn advance(&mut self, count: usize) {
        self.to = (self.to + count).min(self.bytes.len());
    }

    /// Returns the next frame, or `None` if it is incomplete.
    pub(crate) fn next(&mut self) -> Result<Option<(Head, &[u8])>, CallError> {
        let bytes = self.bytes.get(self.from..self.to).unwrap_or_default();
        let Some(head) = Head::read(bytes) else { return Ok(None) };
        if head.length > LENGTH_MAX {
            return Err(CallError::Connection);
        }
        let Some(payload) = bytes.get(HEAD..HEAD + head.length) else { return Ok(None) };
        self.from += HEAD + head.length;
        Ok(Some((head, payload)))
    }
}
