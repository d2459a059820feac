//! Splits HCL 1 into tokens.
//!
//! HCL 1 has no templates, so `${HOME}` in a script and `%{http_code}` in a curl command are
//! treated as plain text.

use super::tree::SyntaxError;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::str::Chars;

pub(super) enum Token<'a> {
    /// One of `{}[]=,`.
    Punctuation(char),
    /// A name, a number or a boolean.
    Word(&'a str),
    /// A string or a heredoc, with its escapes resolved.
    Text(String),
}

pub(super) struct Tokens<'a> {
    rest: &'a str,
    /// The line on which `rest` begins.
    rest_line: usize,
    /// The line on which the last token began.
    pub(super) line: usize,
}

impl<'a> Tokens<'a> {
    pub(super) fn new(text: &'a str) -> Self {
        Self { rest: text, rest_line: 1, line: 1 }
    }

    /// Returns the next token, or `None` at the end of the input.
    pub(super) fn read(&mut self) -> Result<Option<Token<'a>>, SyntaxError> {
        self.skip_comments()?;
        let Some(first) = self.rest.chars().next() else { return Ok(None) };
        self.line = self.rest_line;
        let token = match first {
            '{' | '}' | '[' | ']' | '=' | ',' => {
                self.take(1);
                Token::Punctuation(first)
            }
            '"' => Token::Text(self.string()?),
            '<' if self.rest.starts_with("<<") => Token::Text(self.heredoc()?),
            _ if is_in_word(first) => Token::Word(self.take_until(|it| !is_in_word(it))),
            _ if first.is_whitespace() => {
                let code = u32::from(first);
                return Err(self.error(&format!("U+{code:04X} looks like a space, but is not one")));
            }
            ':' => return Err(self.error("expected `=`, not `:`")),
            _ => {
                return Err(
                    self.error("unexpected character; strings must be enclosed in double quotes")
                );
            }
        };
        Ok(Some(token))
    }

    /// Skips the next token if it is a comma.
    pub(super) fn skip_comma(&mut self) -> Result<(), SyntaxError> {
        self.skip_comments()?;
        self.take(self.rest.starts_with(',').into());
        Ok(())
    }

    pub(super) fn error(&self, message: &str) -> SyntaxError {
        invalid(self.line, message)
    }

    fn take(&mut self, bytes: usize) -> &'a str {
        let (taken, rest) = self.rest.split_at_checked(bytes).unwrap_or((self.rest, ""));
        self.rest = rest;
        self.rest_line += taken.matches('\n').count();
        taken
    }

    fn take_until(&mut self, ends: impl Fn(char) -> bool) -> &'a str {
        self.take(self.rest.find(ends).unwrap_or(self.rest.len()))
    }

    fn skip_comments(&mut self) -> Result<(), SyntaxError> {
        loop {
            self.take_until(|it| !matches!(it, ' ' | '\t' | '\r' | '\n'));
            if self.rest.starts_with('#') || self.rest.starts_with("//") {
                self.take_until(|it| it == '\n');
            } else if let Some(comment) = self.rest.strip_prefix("/*") {
                self.line = self.rest_line;
                let end = comment.find("*/").ok_or_else(|| self.error("unterminated comment"))?;
                self.take(end + "/**/".len());
            } else {
                return Ok(());
            }
        }
    }

    /// Reads a quoted string. Between `${` and the matching `}`, quotes, backslashes and line
    /// breaks are taken literally.
    fn string(&mut self) -> Result<String, SyntaxError> {
        let mut text = String::new();
        let mut braces = 0usize;
        let mut previous = None;
        self.take(1);
        let mut characters = self.rest.chars();
        while let Some(mut character) = characters.next() {
            let is_after_dollar = previous.replace(character) == Some('$');
            match character {
                '"' if braces == 0 => {
                    self.take(self.rest.len() - characters.as_str().len());
                    return Ok(text);
                }
                '\n' if braces == 0 => break,
                '\\' if braces == 0 => {
                    let why = r#"invalid escape sequence; expected \n, \r, \t, \", \\ or \uXXXX"#;
                    character = unescape(&mut characters).ok_or_else(|| self.error(why))?;
                }
                '{' if braces > 0 || is_after_dollar => braces += 1,
                '}' if braces > 0 => braces -= 1,
                _ => {}
            }
            text.push(character);
        }
        Err(self.error(if braces == 0 {
            "unterminated string"
        } else {
            "`${` is missing its closing `}`"
        }))
    }

    /// Reads a heredoc. With `<<-`, the indentation of the closing marker is stripped from all
    /// lines, provided that every line starts with it.
    fn heredoc(&mut self) -> Result<String, SyntaxError> {
        let opening = self.take_until(|it| it == '\n').trim_end();
        let marker = opening.trim_start_matches(['<', '-']);
        if marker.is_empty() || !marker.chars().all(is_in_word) {
            return Err(self.error("`<<` must be followed by a marker and a line break"));
        }
        let mut lines = Vec::new();
        let indentation = loop {
            if self.take(1).is_empty() {
                return Err(self.error("unterminated heredoc"));
            }
            let line = self.take_until(|it| it == '\n').trim_end_matches('\r');
            match line.strip_suffix(marker) {
                Some(indentation) if indentation.trim().is_empty() => break indentation,
                _ => lines.push(line),
            }
        };
        let strips =
            opening.starts_with("<<-") && lines.iter().all(|it| it.starts_with(indentation));
        let mut text = String::new();
        for line in lines {
            let line = line.strip_prefix(indentation).filter(|_| strips).unwrap_or(line);
            text.extend([line, "\n"]);
        }
        Ok(text)
    }
}

fn is_in_word(character: char) -> bool {
    character.is_alphanumeric() || matches!(character, '_' | '-' | '+' | '.')
}

/// Decodes the escape sequence after a backslash.
fn unescape(characters: &mut Chars<'_>) -> Option<char> {
    match characters.next()? {
        'a' => Some('\x07'),
        'n' => Some('\n'),
        'r' => Some('\r'),
        't' => Some('\t'),
        'v' => Some('\x0b'),
        itself @ ('"' | '\\') => Some(itself),
        letter @ ('u' | 'U') => {
            let digits = if letter == 'u' { 4 } else { 8 };
            let mut code = 0;
            for _ in 0..digits {
                code = code * 16 + characters.next()?.to_digit(16)?;
            }
            char::from_u32(code)
        }
        _ => None,
    }
}

pub(super) fn invalid(line: usize, message: &str) -> SyntaxError {
    SyntaxError::new(line, format!("invalid HCL: {message}"))
}
