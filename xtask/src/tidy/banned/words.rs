//! Rejects a few words that have a standard equivalent in distributed systems.
//!
//! Good English cannot be linted, so the list only has words that are wrong wherever they appear.
//! It applies to the comments, strings and identifiers of source files, and to the documentation.

use crate::tidy::Diagnostic;
use crate::tidy::tree::RepoFile;

/// Each banned word or phrase, and what to write instead.
const BANNED: &[(&str, &str)] = &[
    ("for ever", "forever"),
    ("for good", "permanently"),
    ("founder", "initial member"),
    ("founders", "initial members"),
    ("heir", "transferee"),
    ("mend", "fix, or heal for a partition"),
    ("mended", "fixed, or healed for a partition"),
    ("patience", "timeout"),
    ("stands still", "is paused"),
    ("start line", "command line"),
];

const EXTENSIONS: &[&str] = &[".rs", ".js", ".py", ".go", ".sh", ".md"];

pub(super) fn check(file: &RepoFile) -> Vec<Diagnostic> {
    let is_source = EXTENSIONS.iter().any(|extension| file.path.ends_with(extension));
    if !is_source || file.path.contains("/generated/") || file.path == file!() {
        return Vec::new();
    }
    let mut found = Vec::new();
    for (number, line) in file.lines() {
        let words = split_words(line);
        for (banned, replacement) in BANNED {
            if words.contains(&format!(" {banned} ")) {
                let message = format!("instead of \"{banned}\", write: {replacement}");
                found.push(Diagnostic::error(&file.path, number, "words", message));
            }
        }
    }
    found
}

/// Lowercases a line and surrounds each word with spaces, splitting identifiers into their words.
/// Hyphens are kept, so that the anchors of links do not match a phrase.
fn split_words(line: &str) -> String {
    let mut words = String::from(" ");
    let mut previous = ' ';
    for character in line.chars() {
        if previous.is_lowercase() && character.is_uppercase() {
            words.push(' ');
        }
        let is_kept = character.is_alphanumeric() || character == '-';
        words.push(if is_kept { character.to_ascii_lowercase() } else { ' ' });
        previous = character;
    }
    words + " "
}

#[cfg(test)]
mod tests {
    use crate::tidy::tree::tree;

    #[test]
    fn banned_words_are_found_in_prose_and_identifiers_but_not_inside_other_words() {
        for (path, text, count) in [
            ("a.rs", "// It waits for ever.", 1),
            ("a.rs", "const LEADER_PATIENCE: u32 = 1;", 1),
            ("a.rs", "struct LateFounder;", 1),
            ("a.py", "def check_start_line(): pass", 1),
            ("a.rs", "// We recommend their index for every node.", 0),
            ("a.md", "It waits for ever.", 1),
        ] {
            assert_eq!(super::check(&tree(&[(path, text)]).files[0]).len(), count, "{text}");
        }
    }
}
