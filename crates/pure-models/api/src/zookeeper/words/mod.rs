//! The four-letter words: text commands that a client sends in place of a connect request. The server gathers a
//! [`Report`], and `text` prints it in ZooKeeper's formats.

mod clients;
mod report;
mod text;

pub use clients::{ClientReport, ClientStats, Traffic};
pub use report::{Figure, Followers, KeyspaceReport, Report};
pub use text::answer_word;

/// The word that the first bytes of a connection spell. As a length they would be too large.
#[must_use]
pub fn word_in(prefix: &[u8; 4]) -> Option<&str> {
    str::from_utf8(prefix).ok().filter(|word| word.bytes().all(|byte| byte.is_ascii_lowercase()))
}

/// Whether a word shows paths or sessions, or resets counters. With users, only root may send it.
#[must_use]
pub fn is_restricted_word(word: &str) -> bool {
    matches!(word, "cons" | "crst" | "dump" | "srst" | "wchc" | "wchp")
}

#[cfg(test)]
mod tests;
