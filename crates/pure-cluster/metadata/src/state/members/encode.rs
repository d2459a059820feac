//! Encodes the two membership sections of the metadata checkpoint.

use super::Membership;
use crate::codec::{Address, ByMember, Urls};
use crate::member::{Member, Transition};
use alloc::vec::Vec;
use base::Incarnation;
use base::codec::{Codec, Fixed, Flag, Format, List, Read, Reader, ZeroAsNone, invalid};
use base::limits::{MEMBERS_MAX, REMOVED_MEMBERS_MAX};

type Gone = List<(Fixed, Urls), REMOVED_MEMBERS_MAX>;
type Retired = List<Fixed, { MEMBERS_MAX + REMOVED_MEMBERS_MAX }>;

impl Membership {
    /// Encodes the first section. The member count that precedes it is written by the caller,
    /// because it is not part of the state hash.
    pub(crate) fn put(&self, bytes: &mut Vec<u8>) {
        for member in self.all() {
            put_record(bytes, member, self.incarnation(member.id).unwrap_or_default());
        }
        AfterMembers::put(self, bytes);
    }

    /// Decodes the member count and the first section.
    pub(crate) fn take(reader: &mut Reader) -> Read<Self> {
        let count = reader.varint()?;
        if count > MEMBERS_MAX as u64 {
            return invalid("count", count);
        }
        let records: Vec<_> = (0..count).map(|_| take_record(reader)).collect::<Read<_>>()?;
        let mut members = AfterMembers::take(reader)?;
        for (member, incarnation) in records {
            if base::mutant!(IncarnationsNotRestored, incarnation > Incarnation::ZERO, false) {
                members.incarnations.insert(member.id, incarnation);
            }
            members.current.insert(member.id, member);
        }
        Ok(members)
    }

    /// Encodes the second section, which exists from cluster version 2 on.
    pub(crate) fn put_v2(&self, bytes: &mut Vec<u8>) {
        ByMember::put(&self.transitions, bytes);
        Retired::put(&self.retired, bytes);
    }

    pub(crate) fn take_v2(&mut self, reader: &mut Reader) -> Read<()> {
        self.transitions = ByMember::take(reader)?;
        self.retired = Retired::take(reader)?;
        Ok(())
    }
}

/// Encodes the part of the first section that follows the member records.
struct AfterMembers;
base::record!(Membership as AfterMembers {
    roles_changed: Fixed, list_changed: Fixed, voters_limit: ZeroAsNone, gone: Gone,
    ..Membership::default()
});

fn put_record(bytes: &mut Vec<u8>, member: &Member, incarnation: Incarnation) {
    Address::put(member, bytes);
    Urls::put(&member.client_urls, bytes);
    Fixed::put(&incarnation, bytes);
    bytes.extend([member.role as u8, member.presence as u8, u8::from(member.is_unresponsive)]);
    member.site.put(bytes);
    member.listing.put(bytes);
}

fn take_record(reader: &mut Reader) -> Read<(Member, Incarnation)> {
    let mut member = Address::take(reader)?;
    member.client_urls = Urls::take(reader)?;
    let incarnation = Fixed::take(reader)?;
    member.role = Codec::take(reader)?;
    member.presence = Codec::take(reader)?;
    member.is_unresponsive = Flag::take(reader)?;
    member.site = Codec::take(reader)?;
    member.listing = Codec::take(reader)?;
    Ok((member, incarnation))
}

base::record!(Transition { since: Fixed, shown, is_newcomer: Flag, removed: Removed });

/// Encodes an optional removed member as a flag followed by its record, with no incarnation.
struct Removed;

impl Format<Option<Member>> for Removed {
    fn put(removed: &Option<Member>, out: &mut Vec<u8>) {
        removed.is_some().put(out);
        if let Some(member) = removed {
            put_record(out, member, Incarnation::ZERO);
        }
    }

    fn take(reader: &mut Reader) -> Read<Option<Member>> {
        Ok(if Flag::take(reader)? { Some(take_record(reader)?.0) } else { None })
    }
}
