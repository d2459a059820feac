//! Rewrites HCL 1, which Consul reads, as one expression of HCL 2.
//!
//! HCL 2 refuses much that real files contain: quoted keys in blocks, several attributes on a line, commas between
//! attributes, and blocks inside of `key = { }` or of a list. Its objects do not help: they drop a
//! repeated key, and take quadratic time to parse. So a block becomes a list of keys and values in parentheses,
//! `(["key", value, …])`, and each label one more such block around it.
//!
//! The result has no operators and a bounded depth, so the parser's recursion is bounded.

use super::token::{Token, Tokens};
use super::tree::{SyntaxError, too_deep};
use crate::limits::DEPTH_MAX;

const BLOCK_START: &str = "([";
const BLOCK_END: &str = "])";

/// The HCL 2 text, and where its parts came from.
pub(super) struct Rewritten {
    pub(super) text: String,
    marks: Vec<Mark>,
}

/// From `offset` on, the text stems from `line` of the original.
struct Mark {
    offset: usize,
    line: usize,
}

impl Rewritten {
    pub(super) fn line_at(&self, offset: usize) -> usize {
        let after = self.marks.partition_point(|mark| mark.offset <= offset);
        self.marks.get(after.saturating_sub(1)).map_or(1, |mark| mark.line)
    }
}

/// A block or a list that is still open.
struct Frame {
    kind: Kind,
    line: usize,
}

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    File,
    Block,
    /// The block around a labelled block. It ends with that block.
    Label,
    List,
}

/// What was read last in the innermost frame.
#[derive(Clone, Copy, PartialEq)]
enum Position {
    BetweenItems,
    AfterKey,
    AfterEquals,
}

struct Rewriter<'a> {
    tokens: Tokens<'a>,
    output: Rewritten,
    frames: Vec<Frame>,
    position: Position,
}

pub(super) fn rewrite(text: &str) -> Result<Rewritten, SyntaxError> {
    let mut rewriter = Rewriter {
        tokens: Tokens::new(text),
        output: Rewritten { text: String::new(), marks: Vec::new() },
        frames: Vec::new(),
        position: Position::BetweenItems,
    };
    rewriter.open(Kind::File)?;
    while let Some(token) = rewriter.tokens.read()? {
        rewriter.on_token(token)?;
    }
    if rewriter.position != Position::BetweenItems {
        return Err(rewriter.tokens.error("the key has no value"));
    }
    if let Some(open) = rewriter.frames.last().filter(|frame| frame.kind != Kind::File) {
        return Err(SyntaxError::new(open.line, "invalid HCL: this bracket is never closed"));
    }
    rewriter.output.text.push_str(BLOCK_END);
    Ok(rewriter.output)
}

impl Rewriter<'_> {
    fn on_token(&mut self, token: Token<'_>) -> Result<(), SyntaxError> {
        use Position::{AfterEquals, AfterKey, BetweenItems};
        let kind = self.frames.last().map_or(Kind::File, |frame| frame.kind);
        let expects_value = kind == Kind::List || self.position == AfterEquals;
        if self.position == BetweenItems {
            self.output.marks.push(Mark { offset: self.output.text.len(), line: self.tokens.line });
        }
        match (token, self.position) {
            (Token::Text(text), _) if expects_value => self.end_item(&format!("\"{text}\"")),
            (Token::Word(word), _) if expects_value => {
                let error = || self.tokens.error("expected a value; strings need double quotes");
                let literal = literal(word).ok_or_else(error)?;
                self.end_item(&literal);
            }
            (Token::Text(text), _) => self.key(&text)?,
            (Token::Word(word), _) => self.key(word)?,
            (Token::Punctuation('='), AfterKey) if kind != Kind::Label => {
                self.position = AfterEquals;
            }
            (Token::Punctuation('{'), _) if expects_value || self.position == AfterKey => {
                self.open(Kind::Block)?;
            }
            (Token::Punctuation('['), _) if expects_value => self.open(Kind::List)?,
            (Token::Punctuation(','), BetweenItems) => {}
            (Token::Punctuation('}'), BetweenItems) if kind == Kind::Block => self.close(BLOCK_END),
            (Token::Punctuation(']'), BetweenItems) if kind == Kind::List => self.close("]"),
            (Token::Punctuation(_), AfterKey) => {
                return Err(self.missing_assignment());
            }
            (Token::Punctuation(sign), _) => {
                return Err(self.tokens.error(&format!("unexpected `{sign}`")));
            }
        }
        Ok(())
    }

    /// Blames the line of the key, since what follows it was taken for labels.
    fn missing_assignment(&self) -> SyntaxError {
        let line = self.output.line_at(self.output.text.len());
        SyntaxError::new(line, "invalid HCL: expected `=` or `{` after the key")
    }

    fn key(&mut self, name: &str) -> Result<(), SyntaxError> {
        if self.position == Position::AfterKey {
            self.open(Kind::Label)?;
        }
        self.output.text.extend(["\"", name, "\","]);
        self.position = Position::AfterKey;
        Ok(())
    }

    fn open(&mut self, kind: Kind) -> Result<(), SyntaxError> {
        if self.frames.len() == DEPTH_MAX {
            return Err(SyntaxError::new(self.tokens.line, too_deep()));
        }
        self.frames.push(Frame { kind, line: self.tokens.line });
        self.output.text.push_str(if kind == Kind::List { "[" } else { BLOCK_START });
        self.position = Position::BetweenItems;
        Ok(())
    }

    fn close(&mut self, bracket: &str) {
        self.frames.pop();
        self.end_item(bracket);
        while self.frames.pop_if(|frame| frame.kind == Kind::Label).is_some() {
            self.end_item(BLOCK_END);
        }
    }

    fn end_item(&mut self, text: &str) {
        self.output.text.extend([text, ","]);
        self.position = Position::BetweenItems;
    }
}

/// A boolean, or a number in decimal. HCL 1 also has hexadecimal and octal integers.
fn literal(word: &str) -> Option<String> {
    if matches!(word, "true" | "false") {
        return Some(word.to_owned());
    }
    let integer = match word.strip_prefix('0') {
        Some(rest) if rest.starts_with(['x', 'X']) => i64::from_str_radix(rest.get(1..)?, 16),
        Some(_) => i64::from_str_radix(word, 8),
        None => word.parse(),
    };
    match integer {
        Ok(integer) => (integer != i64::MIN).then(|| integer.to_string()),
        Err(_) if word.contains(['.', 'e', 'E']) => {
            word.parse::<f64>().ok().filter(|it| it.is_finite()).map(|it| format!("{it:?}"))
        }
        Err(_) => None,
    }
}
