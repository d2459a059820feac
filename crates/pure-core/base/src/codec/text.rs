//! Turns the contents of a user's file into text. Such files are UTF-8, and may start with the byte
//! order mark that Windows programs write.

use core::fmt;

/// The reason that a file's contents cannot be used. It never quotes them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TextError {
    /// The file is not valid UTF-8.
    NotUtf8 {
        /// The line of the first invalid byte, starting at 1.
        line: usize,
    },
    /// A password ends with a blank, which may or may not be meant as a part of it.
    TrailingBlank,
}

impl fmt::Display for TextError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotUtf8 { line } => write!(f, "invalid UTF-8 on line {line}; save it as UTF-8"),
            Self::TrailingBlank => f.write_str("the password ends with a blank; remove it"),
        }
    }
}

impl core::error::Error for TextError {}

/// Removes a leading byte order mark.
#[must_use]
pub fn without_mark(bytes: &[u8]) -> &[u8] {
    bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes)
}

/// Returns a file's text.
///
/// # Errors
/// Fails if the file is not valid UTF-8.
pub fn decode(bytes: &[u8]) -> Result<&str, TextError> {
    let bytes = without_mark(bytes);
    str::from_utf8(bytes).map_err(|why| {
        let valid = bytes.iter().take(why.valid_up_to());
        TextError::NotUtf8 { line: 1 + valid.filter(|it| **it == b'\n').count() }
    })
}

/// Returns the password on a file's first line.
///
/// # Errors
/// Fails if the file is not valid UTF-8, or if the password ends with a blank.
pub fn password(bytes: &[u8]) -> Result<&str, TextError> {
    let line = decode(bytes)?.lines().next().unwrap_or_default().trim_end_matches('\r');
    if line.ends_with(char::is_whitespace) { Err(TextError::TrailingBlank) } else { Ok(line) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_does_not_depend_on_how_its_file_was_saved() {
        for text in ["a b", "a b\n", "a b\r", "a b\r\n", "\u{feff}a b\r\nnext\n"] {
            assert_eq!(password(text.as_bytes()), Ok("a b"), "{text:?}");
        }
        for text in ["a ", "a\t\r\n", "a\u{a0}\n"] {
            assert_eq!(password(text.as_bytes()), Err(TextError::TrailingBlank), "{text:?}");
        }
    }

    #[test]
    fn another_encoding_is_rejected_with_its_line() {
        assert_eq!(decode(b"\xff\xfea\0"), Err(TextError::NotUtf8 { line: 1 }));
        assert_eq!(decode(b"a\nb\xe9\n"), Err(TextError::NotUtf8 { line: 2 }));
    }
}
