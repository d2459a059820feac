//! Makes text that users or clients chose safe to print, and to paste into a shell. [`size`]
//! formats numbers.
//!
//! Escapes use JSON's syntax, so escaping a line of JSON does not change its value. Backslashes are
//! left alone, so escaping twice is the same as escaping once.

pub mod size;

use std::fmt::Write;

/// Escapes control characters, including newlines, so that the text stays on one line.
pub fn escape(text: &str) -> String {
    escape_except(text, &[])
}

/// Escapes control characters in text that is already laid out with newlines and tabs.
pub fn escape_lines(text: &str) -> String {
    escape_except(text, &['\n', '\t'])
}

/// Quotes an argument of a suggested command, if a shell would otherwise interpret it. Control
/// characters are escaped first, because a terminal acts on them even inside quotes.
pub fn quote(argument: &str) -> String {
    let argument = escape(argument);
    // `shlex` also quotes `,`, `=` and non-ASCII letters, which a shell leaves alone.
    let is_plain = |it: char| it.is_alphanumeric() || "-_=:/.,+@%".contains(it);
    if !argument.is_empty() && argument.chars().all(is_plain) {
        return argument;
    }
    // Quoting only fails on NUL, which has been escaped.
    shlex::try_quote(&argument).unwrap_or_default().into_owned()
}

fn escape_except(text: &str, kept: &[char]) -> String {
    let mut out = String::with_capacity(text.len());
    for character in text.chars() {
        if !is_control(character) || kept.contains(&character) {
            out.push(character);
        } else if character == '\n' {
            out.push_str("\\n");
        } else {
            let _ = write!(out, "\\u{:04x}", u32::from(character));
        }
    }
    out
}

/// Returns true for control codes, Unicode's `Bidi_Control` characters, and the line and paragraph
/// separators.
fn is_control(character: char) -> bool {
    character.is_control()
        || matches!(
            character,
            '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}'
        )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_escaped() {
        let text = "é\u{1b}[2J\r\n\u{9b}\u{202e}";
        assert_eq!(escape(text), r"é\u001b[2J\u000d\n\u009b\u202e");
        assert_eq!(escape(&escape(text)), escape(text));
        assert_eq!(escape_lines("a\n\tb\u{7}"), "a\n\tb\\u0007");
    }

    #[test]
    fn plain_arguments_are_not_quoted() {
        for argument in ["n1", "zürich", "/var/lib/a_b", "n1=http://a:2380,n2=http://b:2380"] {
            assert_eq!(quote(argument), argument);
        }
    }

    #[test]
    fn a_quoted_argument_is_one_shell_word() {
        assert_eq!(quote("a;$(echo b)"), "'a;$(echo b)'");
        for argument in ["", "a b", "it's \"b\"", "`echo a`", "a\n\0b"] {
            assert_eq!(shlex::split(&quote(argument)), Some(vec![escape(argument)]));
        }
    }
}
