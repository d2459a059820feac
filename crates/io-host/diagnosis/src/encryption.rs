//! Describes the encryption of the members' data directories.

use crate::size::size;
use proto::trimaranpb::EncryptionState;

/// How far the files of a member are encrypted, from worst to best.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Stage {
    /// It has no key.
    Plain,
    /// It has a key, and plaintext may be left.
    Encrypting,
    /// It has not answered.
    Unknown,
    /// No plaintext is left, but files under a former data key may be.
    Rotating,
    /// All files are under its current keys.
    Encrypted,
}

impl Stage {
    /// The stage of a member with this report.
    pub const fn of(state: Option<&EncryptionState>) -> Self {
        match state {
            None => Self::Unknown,
            Some(EncryptionState { master_key: 0, .. }) => Self::Plain,
            Some(EncryptionState { has_plaintext: true, .. }) => Self::Encrypting,
            Some(EncryptionState { is_rotating: true, .. }) => Self::Rotating,
            Some(_) => Self::Encrypted,
        }
    }

    /// One word. Only the last stage has `encrypted` in it.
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

/// What a member still has to write again, such as `64 MB of 200 MB`. `None` if nothing, or if that is not known yet.
pub fn left(state: &EncryptionState) -> Option<String> {
    let EncryptionState { left_bytes, total_bytes, awaits_repair, .. } = *state;
    let note = if awaits_repair { ", until its log is repaired" } else { "" };
    (left_bytes > 0).then(|| format!("{} of {}{note}", size(left_bytes), size(total_bytes)))
}

/// The stage of a cluster whose members have these names and stages.
pub fn worst(members: &[(String, Stage)]) -> Stage {
    members.iter().map(|(_, stage)| *stage).min().unwrap_or(Stage::Unknown)
}

/// One line about members with these names and stages. It begins with the name of the worst stage.
pub fn headline(members: &[(String, Stage)]) -> String {
    let worst = worst(members);
    let names: Vec<&str> =
        members.iter().filter(|it| it.1 == worst).map(|it| it.0.as_str()).collect();
    let names = names.join(", ");
    let detail = match worst {
        Stage::Plain => format!("no key was given to {names}"),
        Stage::Encrypting => format!("plaintext is left on {names}"),
        Stage::Unknown => format!("no answer from {names}"),
        Stage::Rotating => format!("files under a former data key are left on {names}"),
        Stage::Encrypted => "no member has a file with plaintext".into(),
    };
    format!("{}: {detail}", worst.name())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_is_called_encrypted_only_if_every_member_says_so() {
        let done = EncryptionState { master_key: 1, data_key: 2, ..Default::default() };
        let rotating = EncryptionState { is_rotating: true, ..done };
        let converting = EncryptionState { has_plaintext: true, ..rotating };
        for (other, expected) in [
            (Some(done), "encrypted: no member has a file with plaintext"),
            (Some(rotating), "rotating: files under a former data key are left on b"),
            (Some(converting), "encrypting: plaintext is left on b"),
            (Some(EncryptionState::default()), "plain: no key was given to b"),
            (None, "unknown: no answer from b"),
        ] {
            let members =
                [("a".into(), Stage::of(Some(&done))), ("b".into(), Stage::of(other.as_ref()))];
            assert_eq!(headline(&members), expected);
        }
    }
}
