//! IDs that are presented to clients as UUIDs.

use core::fmt;

/// The ID of a session, event, token, role or policy. It is formatted as described in RFC 9562,
/// section 4.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub struct Uuid(pub u128);

impl Uuid {
    /// Parses a UUID string, ignoring case.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let has_form = text.split('-').map(str::len).eq([8, 4, 4, 4, 12]);
        let mut digits = text.chars().filter(|it| *it != '-');
        let number =
            digits.try_fold(0, |sum: u128, it| Some(sum << 4 | u128::from(it.to_digit(16)?)));
        number.filter(|_| has_form).map(Self)
    }
}

impl fmt::Display for Uuid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let high = (self.0 >> 64) as u64;
        let low = self.0 as u64;
        let groups = [(high >> 16) as u16, high as u16, (low >> 48) as u16];
        write!(f, "{:08x}-", high >> 32)?;
        groups.iter().try_for_each(|group| write!(f, "{group:04x}-"))?;
        write!(f, "{:012x}", low & 0xffff_ffff_ffff)
    }
}
