//! Alternative encodings that a field can use instead of its type's default [`Codec`].
//!
//! Released formats cannot change, and they do not always encode a type in the same way. For
//! example, a node ID takes eight bytes in one format and is a varint in another. Size limits for
//! strings and lists are also properties of a field rather than of its type.

use super::buffer::{Reader, Writer};
use super::value::{Codec, Read, WORD_BYTES, invalid, write_list};
use crate::id::{Ballot, Revision};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use bytes::Bytes;
use core::marker::PhantomData;

/// An encoding for values of type `T`.
pub trait Format<T> {
    /// Appends the encoding of `value` to `out`.
    fn put(value: &T, out: &mut Vec<u8>);

    /// Decodes a value that was encoded by [`Format::put`].
    fn take(reader: &mut Reader) -> Read<T>;

    /// See [`Codec::footprint`].
    fn footprint(value: &T) -> usize {
        let mut bytes = Vec::new();
        Self::put(value, &mut bytes);
        bytes.len().max(WORD_BYTES)
    }
}

/// Uses the type's default encoding, as defined by its [`Codec`] implementation.
#[derive(Debug)]
pub struct Usual;

impl<T: Codec> Format<T> for Usual {
    fn put(value: &T, out: &mut Vec<u8>) {
        value.put(out);
    }

    fn take(reader: &mut Reader) -> Read<T> {
        T::take(reader)
    }
}

/// Encodes a number or an ID as exactly eight bytes. Any value is accepted when decoding.
#[derive(Debug)]
pub struct Fixed;

impl Format<u64> for Fixed {
    #[inline]
    fn put(value: &u64, out: &mut Vec<u8>) {
        out.put_u64(*value);
    }

    #[inline]
    fn take(reader: &mut Reader) -> Read<u64> {
        reader.u64()
    }
}

macro_rules! fixed_identifiers {
    ($($id:ident),*) => {$(
        impl Format<crate::id::$id> for Fixed {
            #[inline]
            fn put(id: &crate::id::$id, out: &mut Vec<u8>) {
                out.put_u64(id.0);
            }

            #[inline]
            fn take(reader: &mut Reader) -> Read<crate::id::$id> {
                reader.u64().map(crate::id::$id)
            }
        }
    )*};
}

fixed_identifiers!(ClusterId, ClusterIdentity, Era, GroupId, Incarnation);
fixed_identifiers!(Index, KeyspaceId, Lsn, NodeId, Revision);

crate::record!(Ballot { round, node });
crate::record!(Ballot as Fixed { round: Fixed, node: Fixed });

/// Encodes a size or a revision as a varint.
#[derive(Debug)]
pub struct Varint;

impl Format<Revision> for Varint {
    #[inline]
    fn put(value: &Revision, out: &mut Vec<u8>) {
        out.put_varint(value.0);
    }

    #[inline]
    fn take(reader: &mut Reader) -> Read<Revision> {
        reader.varint().map(Revision)
    }
}

impl Format<usize> for Varint {
    fn put(value: &usize, out: &mut Vec<u8>) {
        out.put_varint(*value as u64);
    }

    fn take(reader: &mut Reader) -> Read<usize> {
        Ok(usize::try_from(reader.varint()?).unwrap_or(usize::MAX))
    }
}

/// Encodes a boolean as one byte, and decodes any non-zero byte as true. The default encoding only
/// accepts 0 and 1.
#[derive(Debug)]
pub struct Flag;

impl Format<bool> for Flag {
    fn put(value: &bool, out: &mut Vec<u8>) {
        value.put(out);
    }

    fn take(reader: &mut Reader) -> Read<bool> {
        Ok(reader.u8()? != 0)
    }
}

/// Encodes an optional number in the format `F`, using zero for `None`.
#[derive(Debug)]
pub struct ZeroAsNone<F = Usual>(PhantomData<F>);

impl<T: Copy + Default + PartialEq, F: Format<T>> Format<Option<T>> for ZeroAsNone<F> {
    fn put(value: &Option<T>, out: &mut Vec<u8>) {
        F::put(&value.unwrap_or_default(), out);
    }

    fn take(reader: &mut Reader) -> Read<Option<T>> {
        let value = F::take(reader)?;
        Ok((value != T::default()).then_some(value))
    }
}

/// Encodes a UTF-8 string of at most `MAX` bytes.
#[derive(Debug)]
pub struct Text<const MAX: usize>;

impl<const MAX: usize> Format<String> for Text<MAX> {
    fn put(text: &String, out: &mut Vec<u8>) {
        text.put(out);
    }

    fn take(reader: &mut Reader) -> Read<String> {
        let bytes = reader.bytes()?;
        match str::from_utf8(&bytes) {
            Ok(text) if text.len() <= MAX => Ok(text.into()),
            _ => invalid("text", bytes.len() as u64),
        }
    }
}

/// Encodes a byte string without a length prefix, so that it extends to the end of the input. At
/// most `MAX` bytes are accepted.
#[derive(Debug)]
pub struct Rest<const MAX: usize = { usize::MAX }>;

impl<const MAX: usize> Format<Bytes> for Rest<MAX> {
    fn put(bytes: &Bytes, out: &mut Vec<u8>) {
        out.extend_from_slice(bytes);
    }

    fn take(reader: &mut Reader) -> Read<Bytes> {
        match reader.left() {
            left if left > MAX => invalid("length", left as u64),
            _ => Ok(reader.rest()),
        }
    }
}

/// Encodes a list without a length prefix, so that it extends to the end of the input. Each item
/// uses the format `F`.
#[derive(Debug)]
pub struct UntilEnd<F = Usual>(PhantomData<F>);

impl<T, F: Format<T>> Format<Vec<T>> for UntilEnd<F> {
    fn put(items: &Vec<T>, out: &mut Vec<u8>) {
        for item in items {
            F::put(item, out);
        }
    }

    fn take(reader: &mut Reader) -> Read<Vec<T>> {
        let mut items = Vec::new();
        while reader.left() > 0 {
            items.push(F::take(reader)?);
        }
        Ok(items)
    }
}

/// Encodes a length-prefixed collection of at most `MAX` items in the format `F`. For a map, `F` is
/// a pair of key and value formats. The items of a set or map are accepted in any order.
#[derive(Debug)]
pub struct List<F, const MAX: usize>(PhantomData<F>);

impl<T, F: Format<T>, const MAX: usize> Format<Vec<T>> for List<F, MAX> {
    fn put(items: &Vec<T>, out: &mut Vec<u8>) {
        write_list(out, items.iter(), |out, item| F::put(item, out));
    }

    fn take(reader: &mut Reader) -> Read<Vec<T>> {
        take_items(reader, MAX, F::take)
    }
}

impl<T: Ord, F: Format<T>, const MAX: usize> Format<BTreeSet<T>> for List<F, MAX> {
    fn put(items: &BTreeSet<T>, out: &mut Vec<u8>) {
        write_list(out, items.iter(), |out, item| F::put(item, out));
    }

    fn take(reader: &mut Reader) -> Read<BTreeSet<T>> {
        take_items(reader, MAX, F::take)
    }
}

impl<K: Ord, V, F: Format<K>, G: Format<V>, const MAX: usize> Format<BTreeMap<K, V>>
    for List<(F, G), MAX>
{
    fn put(map: &BTreeMap<K, V>, out: &mut Vec<u8>) {
        write_list(out, map.iter(), |out, (key, value)| {
            F::put(key, out);
            G::put(value, out);
        });
    }

    fn take(reader: &mut Reader) -> Read<BTreeMap<K, V>> {
        take_items(reader, MAX, <(F, G)>::take)
    }
}

fn take_items<T, C: FromIterator<T>>(
    reader: &mut Reader,
    count_max: usize,
    take: impl Fn(&mut Reader) -> Read<T>,
) -> Read<C> {
    let count = reader.varint()?;
    if count > count_max as u64 {
        return invalid("count", count);
    }
    (0..count).map(|_| take(reader)).collect()
}

impl<A, B, F: Format<A>, G: Format<B>> Format<(A, B)> for (F, G) {
    fn put(pair: &(A, B), out: &mut Vec<u8>) {
        F::put(&pair.0, out);
        G::put(&pair.1, out);
    }

    fn take(reader: &mut Reader) -> Read<(A, B)> {
        Ok((F::take(reader)?, G::take(reader)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::{decode, encode};
    use crate::id::NodeId;

    #[derive(PartialEq, Debug)]
    enum Sample {
        Node { id: NodeId, leader: Option<NodeId>, is_up: bool },
        Names(Vec<String>),
        Body(Bytes),
        Numbers(Vec<u64>),
    }

    crate::variants! {
        Sample {
            1 => Node { id: Fixed, leader: ZeroAsNone, is_up: Flag },
            2 => Names(names: List<Text<1>, 2>),
            3 => Body(body: Rest<2>),
            4 => Numbers(numbers: UntilEnd),
        }
    }

    fn read(bytes: &[u8]) -> Read<Sample> {
        decode(&Bytes::copy_from_slice(bytes))
    }

    #[test]
    fn each_field_is_encoded_in_its_format() {
        let check = |sample: Sample, bytes: &[u8]| {
            assert_eq!(encode(&sample), bytes);
            assert_eq!(read(bytes), Ok(sample));
        };
        check(
            Sample::Node { id: NodeId(7), leader: None, is_up: true },
            &[1, 7, 0, 0, 0, 0, 0, 0, 0, 0, 1],
        );
        check(Sample::Names(vec!["a".into(), String::new()]), &[2, 2, 1, b'a', 0]);
        check(Sample::Body("ab".into()), &[3, b'a', b'b']);
        check(Sample::Numbers(vec![1, 128]), &[4, 1, 0x80, 1]);
    }

    #[test]
    fn a_field_over_its_size_limit_is_rejected() {
        assert_eq!(read(&[2, 3, 0, 0, 0]), invalid("count", 3u8));
        assert_eq!(read(&[2, 1, 2, b'a', b'b']), invalid("text", 2u8));
        assert_eq!(read(&[3, 0, 0, 0]), invalid("length", 3u8));
        assert_eq!(read(&[5]), invalid("kind of Sample", 5u8));
    }
}
