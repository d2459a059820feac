//! Summarizes the state of encryption at rest across members.

use crate::text::size::size;
use proto::trimaranpb::EncryptionState;

/// The encryption state of a member's data directory, ordered from worst to best.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Stage {
    /// The member has no encryption key.
    Plain,
    /// The member has a key, but some files may still be in plaintext.
    Encrypting,
    /// The member did not respond.
    Unknown,
    /// All files are encrypted, but some may still use an old data key.
    Rotating,
    /// All files are encrypted with the current keys.
    Encrypted,
}

impl Stage {
    /// Returns the stage for a member's report, which is `None` if the member did not respond.
    pub const fn of(state: Option<&EncryptionState>) -> Self {
        match state {
            None => Self::Unknown,
            Some(EncryptionState { master_key: 0, .. }) => Self::Plain,
            Some(EncryptionState { has_plaintext: true, .. }) => Self::Encrypting,
            Some(EncryptionState { is_rotating: true, .. }) => Self::Rotating,
            Some(_) => Self::Encrypted,
        }
    }

    /// Returns the name of the stage. Only the final stage's name contains the word `encrypted`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Plain => "plain",
            Self::Encrypting => "encrypting",
            Self::Unknown => "unknown",
            Self::Rotating => "rotating",
            Self::Encrypted => "encrypted",
        }
    }
}

/// Describes how much data a member has left to rewrite, such as `64 MB of 200 MB`. Returns `None`
/// if there is nothing left or the amount is not known yet.
pub fn left(state: &EncryptionState) -> Option<String> {
    let EncryptionState { left_bytes, total_bytes, awaits_repair, .. } = *state;
    let note = if awaits_repair { ", until its log is repaired" } else { "" };
    (left_bytes > 0).then(|| format!("{} of {}{note}", size(left_bytes), size(total_bytes)))
}

/// Returns the worst stage among the given members.
pub fn worst(members: &[(String, Stage)]) -> Stage {
    members.iter().map(|(_, stage)| *stage).min().unwrap_or(Stage::Unknown)
}

/// Returns a one-line summary of the members' encryption state, starting with the name of the worst
/// stage.
pub fn headline(members: &[(String, Stage)]) -> String {
    let worst = worst(members);
    let names: Vec<&str> =
        members.iter().filter(|it| it.1 == worst).map(|it| it.0.as_str()).collect();
    let names = names.join(", ");
    let detail = match worst {
        Stage::Plain => format!("no encryption key is configured on {names}"),
        Stage::Encrypting => format!("unencrypted files remain on {names}"),
        Stage::Unknown => format!("no response from {names}"),
        Stage::Rotating => format!("files encrypted with an old data key remain on {names}"),
        Stage::Encrypted => "all files on all members are encrypted".into(),
    };
    format!("{}: {detail}", worst.name())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_is_encrypted_only_if_all_members_are() {
        let done = EncryptionState { master_key: 1, data_key: 2, ..Default::default() };
        let rotating = EncryptionState { is_rotating: true, ..done };
        let converting = EncryptionState { has_plaintext: true, ..rotating };
        for (other, expected) in [
            (Some(done), "encrypted: all files on all members are encrypted"),
            (Some(rotating), "rotating: files encrypted with an old data key remain on b"),
            (Some(converting), "encrypting: unencrypted files remain on b"),
            (Some(EncryptionState::default()), "plain: no encryption key is configured on b"),
            (None, "unknown: no response from b"),
        ] {
            let members =
                [("a".into(), Stage::of(Some(&done))), ("b".into(), Stage::of(other.as_ref()))];
            assert_eq!(headline(&members), expected);
        }
    }
}
