//! The lexer for filter expressions, which reads words, strings and numbers.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

/// A cursor into an expression.
#[derive(Clone, Copy)]
pub(super) struct Tokens<'a> {
    text: &'a str,
    rest: &'a str,
}

impl<'a> Tokens<'a> {
    pub(super) const fn new(text: &'a str) -> Self {
        Self { text, rest: text }
    }

    pub(super) fn is_at_end(&self) -> bool {
        self.rest.trim_ascii_start().is_empty()
    }

    /// Returns an error message saying that `what` was expected at the current position.
    pub(super) fn expected(&self, what: &str) -> String {
        let rest = self.rest.trim_ascii_start();
        let found: String = rest.chars().take(20).collect();
        let found = if found.is_empty() {
            "the end of the expression".into()
        } else {
            format!("{found:?}")
        };
        format!("expected {what} at byte {}, found {found}", self.text.len() - rest.len() + 1)
    }

    /// Consumes the given symbol if it is next. Returns true if it was.
    pub(super) fn symbol(&mut self, symbol: &str) -> bool {
        let rest = self.rest.trim_ascii_start().strip_prefix(symbol);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    /// Consumes the given keyword if it is next. Returns true if it was.
    pub(super) fn keyword(&mut self, keyword: &str) -> bool {
        let mut after = Self { rest: self.rest.trim_ascii_start(), ..*self };
        let is_next = after.word() == Some(keyword) && !after.rest.starts_with(['.', '[']);
        if is_next {
            *self = after;
        }
        is_next
    }

    /// Reads a selector such as `Service.Meta["a-b"]`, and returns its components.
    pub(super) fn selector(&mut self) -> Result<Vec<String>, String> {
        self.rest = self.rest.trim_ascii_start();
        let mut names = Vec::from([self.word().ok_or_else(|| self.expected("a selector"))?.into()]);
        loop {
            if let Some(rest) = self.rest.strip_prefix('.') {
                self.rest = rest;
                names.push(self.word().ok_or_else(|| self.expected("a name"))?.into());
            } else if let Some(rest) = self.rest.strip_prefix('[') {
                self.rest = rest;
                names.push(self.string()?);
                if !self.symbol("]") {
                    return Err(self.expected("`]`"));
                }
            } else {
                return Ok(names);
            }
        }
    }

    /// Reads a value, which is a string, a number, or a selector that is interpreted as literal
    /// text.
    pub(super) fn value(&mut self) -> Result<String, String> {
        self.rest = self.rest.trim_ascii_start();
        match self.rest.chars().next() {
            Some('"' | '`') => self.string(),
            Some(first) if first.is_ascii_alphabetic() => Ok(self.selector()?.join(".")),
            _ => self.number().map(Into::into).ok_or_else(|| self.expected("a value")),
        }
    }

    fn word(&mut self) -> Option<&'a str> {
        let is_word = self.rest.starts_with(|it: char| it.is_ascii_alphabetic());
        is_word.then(|| self.take_while(|it| it.is_ascii_alphanumeric() || matches!(it, '_' | '/')))
    }

    fn number(&mut self) -> Option<&'a str> {
        let mut after = *self;
        let text = after.take_while(|it| it != ')' && !it.is_ascii_whitespace());
        let is_digits = |it: &str| !it.is_empty() && it.bytes().all(|it| it.is_ascii_digit());
        text.strip_prefix('-').unwrap_or(text).splitn(2, '.').all(is_digits).then(|| {
            *self = after;
            text
        })
    }

    /// Reads a string in backticks, or in double quotes with Go escape sequences.
    fn string(&mut self) -> Result<String, String> {
        if self.symbol("`") {
            let text = self.take_while(|it| it != '`');
            return if self.symbol("`") {
                Ok(text.into())
            } else {
                Err(self.expected("a backtick"))
            };
        }
        if !self.symbol("\"") {
            return Err(self.expected("a string"));
        }
        let mut bytes = Vec::new();
        loop {
            bytes.extend(self.take_while(|it| !matches!(it, '"' | '\\')).bytes());
            if self.symbol("\"") {
                return String::from_utf8(bytes)
                    .map_err(|_| "a string literal is not valid UTF-8".into());
            }
            if !self.symbol("\\") {
                return Err(self.expected("a closing quote"));
            }
            let hint = "an escape sequence (use backticks for a raw string)";
            self.rest = unescape(self.rest, &mut bytes).ok_or_else(|| self.expected(hint))?;
        }
    }

    fn take_while(&mut self, is_wanted: impl Fn(char) -> bool) -> &'a str {
        let end = self.rest.find(|it| !is_wanted(it)).unwrap_or(self.rest.len());
        let (taken, rest) = self.rest.split_at(end);
        self.rest = rest;
        taken
    }
}

/// Decodes the escape sequence following a backslash into `bytes`, and returns the remaining text.
fn unescape<'a>(text: &'a str, bytes: &mut Vec<u8>) -> Option<&'a str> {
    let (kind, rest) = text.split_at_checked(1)?;
    let (digits, radix) = match kind {
        "0" | "1" | "2" | "3" => (text.split_at_checked(3)?, 8),
        "x" => (rest.split_at_checked(2)?, 16),
        "u" => (rest.split_at_checked(4)?, 16),
        "U" => (rest.split_at_checked(8)?, 16),
        _ => {
            bytes.push(*b"\x07\x08\x0c\n\r\t\x0b\\\"".get("abfnrtv\\\"".find(kind)?)?);
            return Some(rest);
        }
    };
    let code = digits.0.chars().try_fold(0, |code, it| Some(code * radix + it.to_digit(radix)?))?;
    if matches!(kind, "u" | "U") {
        bytes.extend(char::from_u32(code)?.encode_utf8(&mut [0; 4]).bytes());
    } else {
        bytes.push(code.try_into().ok()?);
    }
    Some(digits.1)
}
