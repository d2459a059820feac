//! A list of znode names or paths in a response.

use alloc::vec::Vec;
use base::codec::{self, Codec, Reader, Writer};
use core::fmt;

/// A list of znode names or paths, stored in a single buffer.
///
/// A list can have tens of thousands of short names. Copying them is several times cheaper than
/// taking a reference to each, and the buffer can be sent to a client as it is.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Names {
    count: usize,
    /// Each name as a Jute string: its length as a big-endian 32-bit integer, then its bytes.
    strings: Vec<u8>,
}

impl Names {
    /// Appends a name.
    #[inline]
    pub(crate) fn push(&mut self, name: &[u8]) {
        // A name is part of a request, which is much smaller than 4 GiB.
        self.strings.extend_from_slice(&(name.len() as u32).to_be_bytes());
        self.strings.extend_from_slice(name);
        self.count += 1;
    }

    /// Returns the number of names.
    #[must_use]
    pub const fn count(&self) -> usize {
        self.count
    }

    /// Returns the names as consecutive Jute strings, without a count.
    #[must_use]
    pub fn as_jute(&self) -> &[u8] {
        &self.strings
    }

    /// Returns the size of the allocated buffer, in bytes.
    #[must_use]
    pub const fn allocated_bytes(&self) -> usize {
        self.strings.capacity()
    }

    /// Iterates over the names in the order in which they were added.
    pub fn iter(&self) -> impl Iterator<Item = &[u8]> {
        let mut rest = self.strings.as_slice();
        core::iter::from_fn(move || {
            let (length, tail) = rest.split_first_chunk()?;
            let name;
            (name, rest) = tail.split_at_checked(u32::from_be_bytes(*length) as usize)?;
            Some(name)
        })
    }
}

impl<T: AsRef<[u8]>> FromIterator<T> for Names {
    fn from_iter<I: IntoIterator<Item = T>>(all: I) -> Self {
        let mut names = Self::default();
        for name in all {
            names.push(name.as_ref());
        }
        names
    }
}

impl fmt::Debug for Names {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter().map(alloc::string::String::from_utf8_lossy)).finish()
    }
}

/// Between nodes, the names are encoded as a list of byte strings.
impl Codec for Names {
    fn put(&self, out: &mut Vec<u8>) {
        out.put_varint(self.count as u64);
        for name in self.iter() {
            out.put_bytes(name);
        }
    }

    fn take(reader: &mut Reader) -> codec::Read<Self> {
        let mut names = Self::default();
        for _ in 0..reader.varint()? {
            names.push(&reader.bytes()?);
        }
        Ok(names)
    }

    fn footprint(&self) -> usize {
        self.strings.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::codec::{decode, encode};
    use bytes::Bytes;

    #[test]
    fn names_are_encoded_like_a_list_of_byte_strings() {
        let list: Vec<Bytes> = vec!["a".into(), "".into(), vec![b'x'; 300].into()];
        let names = Names::from_iter(&list);
        assert!(names.iter().eq(list.iter().map(|it| &it[..])));
        assert!(names.as_jute().starts_with(b"\0\0\0\x01a\0\0\0\0\0\0\x01\x2cxx"));
        let bytes = encode(&list);
        assert_eq!(encode(&names), bytes);
        assert_eq!(decode(&bytes), Ok(names));
        assert!(decode::<Names>(&bytes.slice(..bytes.len() - 1)).is_err());
    }
}
