//! Parses HCL 1, which is the version that Consul uses.
//!
//! ```text
//! file    entry…
//! entry   key "=" value  |  key label… "{" entry… "}"
//! value   string | number | boolean | "[" value… "]" | "{" entry… "}"
//! ```
//!
//! An entry may be followed by a comma, and each label wraps its block in another object. The parser recurses once
//! per level, so it limits `depth`, which is the number of objects and lists that enclose a value.

use super::token::{Token, Tokens, invalid};
use super::tree::{DEPTH_MAX, Entry, Node, SyntaxError, Value, too_deep};
use alloc::borrow::ToOwned;
use alloc::string::String;
use alloc::vec::Vec;
use alloc::{format, vec};
use serde_json::Number;

/// Parses a file into an object.
///
/// # Errors
/// Fails at the first text that is not valid HCL.
pub fn parse(text: &str) -> Result<Node, SyntaxError> {
    let mut tokens = Tokens::new(text);
    let mut entries = Vec::new();
    while let Some(token) = tokens.read()? {
        entries.push(entry(&mut tokens, token, 1)?);
        tokens.skip_comma()?;
    }
    Ok(Node { line: 1, value: Value::Object(entries) })
}

fn entry(tokens: &mut Tokens<'_>, first: Token<'_>, depth: usize) -> Result<Entry, SyntaxError> {
    let line = tokens.line;
    let key = match first {
        Token::Text(text) => text,
        Token::Word(word) => name(tokens, word)?,
        Token::Punctuation(sign) => return Err(unexpected(tokens, sign)),
    };
    let value = match after_key(tokens)? {
        Token::Punctuation('=') => {
            let first = after_key(tokens)?;
            value(tokens, first, depth)?.value
        }
        next => block(tokens, next, line, depth)?,
    };
    Ok(Entry { key, node: Node { line, value } })
}

/// Parses the labels and block for the key on `line`. Errors are reported on that line, because any
/// keys that follow a malformed entry look like labels.
fn block(
    tokens: &mut Tokens<'_>,
    first: Token<'_>,
    line: usize,
    depth: usize,
) -> Result<Value, SyntaxError> {
    let key = match first {
        Token::Text(text) => text,
        Token::Word(word) => name(tokens, word)?,
        Token::Punctuation('{') => return items(tokens, '}', depth, entry).map(Value::Object),
        Token::Punctuation(_) => return Err(invalid(line, "expected `=` or `{` after the key")),
    };
    let depth = deeper(tokens, depth)?;
    let next = after_key(tokens)?;
    let value = block(tokens, next, line, depth)?;
    Ok(Value::Object(vec![Entry { key, node: Node { line, value } }]))
}

/// Checks a key or label that is written without quotes.
fn name(tokens: &Tokens<'_>, word: &str) -> Result<String, SyntaxError> {
    let is_name = word.starts_with(|it: char| it.is_alphabetic() || it == '_')
        && !word.contains('+')
        && !matches!(word, "true" | "false");
    is_name.then(|| word.to_owned()).ok_or_else(|| tokens.error("this name needs double quotes"))
}

fn value(tokens: &mut Tokens<'_>, first: Token<'_>, depth: usize) -> Result<Node, SyntaxError> {
    let line = tokens.line;
    let value = match first {
        Token::Text(text) => Value::Text(text),
        Token::Word(word @ ("true" | "false")) => Value::Bool(word == "true"),
        Token::Word(word) => match number(word) {
            Some(number) => Value::Number(number),
            None => {
                return Err(
                    tokens.error("expected a value; strings must be enclosed in double quotes")
                );
            }
        },
        Token::Punctuation('{') => Value::Object(items(tokens, '}', depth, entry)?),
        Token::Punctuation('[') => Value::List(items(tokens, ']', depth, value)?),
        Token::Punctuation(sign) => return Err(unexpected(tokens, sign)),
    };
    Ok(Node { line, value })
}

/// Parses the items between the opening bracket that was just read and `closing`.
fn items<T>(
    tokens: &mut Tokens<'_>,
    closing: char,
    depth: usize,
    item: fn(&mut Tokens<'_>, Token<'_>, usize) -> Result<T, SyntaxError>,
) -> Result<Vec<T>, SyntaxError> {
    let line = tokens.line;
    let depth = deeper(tokens, depth)?;
    let mut items = Vec::new();
    loop {
        match tokens.read()? {
            None => return Err(invalid(line, "unclosed bracket")),
            Some(Token::Punctuation(',')) if closing == ']' => {}
            Some(Token::Punctuation(sign)) if sign == closing => return Ok(items),
            Some(first) => items.push(item(tokens, first, depth)?),
        }
        tokens.skip_comma()?;
    }
}

/// Parses a number. Integers may be hexadecimal or octal, and a float with no fractional part is
/// treated as an integer.
fn number(word: &str) -> Option<Number> {
    let integer = match word.strip_prefix('0') {
        Some(rest) if rest.starts_with(['x', 'X']) => i64::from_str_radix(rest.get(1..)?, 16),
        Some(_) => i64::from_str_radix(word, 8),
        None => word.parse(),
    };
    if integer.is_ok() || !word.contains(['.', 'e', 'E']) {
        return integer.ok().map(Number::from);
    }
    let float: f64 = word.parse().ok()?;
    let whole = float as i64;
    if whole as f64 == float { Some(whole.into()) } else { Number::from_f64(float) }
}

fn after_key<'a>(tokens: &mut Tokens<'a>) -> Result<Token<'a>, SyntaxError> {
    tokens.read()?.ok_or_else(|| tokens.error("the key has no value"))
}

fn deeper(tokens: &Tokens<'_>, depth: usize) -> Result<usize, SyntaxError> {
    if depth < DEPTH_MAX { Ok(depth + 1) } else { Err(SyntaxError::new(tokens.line, too_deep())) }
}

fn unexpected(tokens: &Tokens<'_>, sign: char) -> SyntaxError {
    tokens.error(&format!("unexpected `{sign}`"))
}
