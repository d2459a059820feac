//! The four-letter words, which are text commands that a client sends instead of a connect request.
//! The server collects a [`Report`], and `text` formats it the same way as ZooKeeper.

mod clients;
mod report;
mod text;

pub use clients::{ClientReport, ClientStats, Traffic};
pub use report::{Figure, Followers, KeyspaceReport, Report};
pub use text::respond_to_word;

/// Returns the four-letter word at the start of a connection, if any. This is unambiguous, because
/// four lowercase letters would be too large as a frame length.
#[must_use]
pub fn word_in(prefix: &[u8; 4]) -> Option<&str> {
    str::from_utf8(prefix).ok().filter(|word| word.bytes().all(|byte| byte.is_ascii_lowercase()))
}

/// Returns true if the command reveals paths or sessions, or resets counters. If authentication is
/// enabled, only root may run it.
#[must_use]
pub fn is_restricted_word(word: &str) -> bool {
    matches!(word, "cons" | "crst" | "dump" | "srst" | "wchc" | "wchp")
}

#[cfg(test)]
mod tests;
