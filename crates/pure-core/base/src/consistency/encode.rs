//! Encodes the consistency levels of a forwarded request, and the freshness of its response.

use super::level::{Choice, Consistency, Freshness, Level};
use crate::codec::{Codec, Read, Reader, Writer, invalid, read_flags, read_list, write_list};
use alloc::vec::Vec;
use core::time::Duration;

/// Encoded as a list of choices. Each choice consists of the level, its staleness bound if it has
/// one, and the latency limit in milliseconds, where 0 means no limit.
impl Codec for Consistency {
    fn put(&self, out: &mut Vec<u8>) {
        write_list(out, self.choices().iter(), |out, choice| {
            match choice.level {
                Level::Linearizable => out.put_u8(0),
                Level::Session => out.put_u8(1),
                Level::Eventual => out.put_u8(2),
                Level::Bounded { ms } => {
                    out.put_u8(3);
                    out.put_varint(ms.into());
                }
            }
            out.put_varint(choice.limit().map_or(0, |it| it.as_millis() as u64));
        });
    }

    fn take(reader: &mut Reader) -> Read<Self> {
        let choices = read_list(reader, |reader| {
            let level = match reader.u8()? {
                0 => Level::Linearizable,
                1 => Level::Session,
                2 => Level::Eventual,
                3 => Level::bounded(Duration::from_millis(reader.varint()?)),
                other => return invalid("consistency level", other),
            };
            Ok(match reader.varint()? {
                0 => Choice::from(level),
                ms => level.within(Duration::from_millis(ms)),
            })
        })?;
        Self::list(&choices).or_else(|_| invalid("consistency level list", choices.len() as u64))
    }
}

/// Encoded as a byte of flags, followed by the age plus one, where 0 means that the age is unknown.
impl Codec for Freshness {
    fn put(&self, out: &mut Vec<u8>) {
        out.put_u8(u8::from(self.linearizable) | u8::from(self.session) << 1);
        out.put_varint(self.age_ms.map_or(0, |ms| u64::from(ms) + 1));
    }

    fn take(reader: &mut Reader) -> Read<Self> {
        let flags = read_flags(reader, 0b11, "freshness")?;
        let age = |ms: u64| u32::try_from(ms).or_else(|_| invalid("age", ms));
        let age_ms = reader.varint()?.checked_sub(1).map(age).transpose()?;
        Ok(Self { linearizable: flags & 1 != 0, session: flags & 2 != 0, age_ms })
    }
}
