//! A term: one test of the value that a selector names.

use super::pattern::{Cache, Pattern};
use super::schema::{Entry, Step, Type};
use super::work::{Exhausted, Work};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use serde_json::Value as Json;

/// The work of one step of a selector, or of a test beside its bytes.
const STEP_WORK: usize = 8;

/// So many bytes are compared in one unit of work.
const COMPARED_BYTES: usize = 16;

/// An operator without its negation, and its operand as it was written.
pub(super) enum Operator {
    Equals(String),
    Contains(String),
    Matches(String),
    IsEmpty,
}

pub(super) struct Term {
    steps: Vec<Step>,
    test: Test,
    is_negated: bool,
}

/// An operator whose operand has the type of the selector.
enum Test {
    IsText(String),
    IsNumber(i128),
    IsBool(bool),
    HasSubstring(String),
    HasItem(String),
    HasKey(String),
    Matches(Pattern),
    IsEmpty,
}

impl Term {
    /// Checks the selector and the types. A pattern takes its size from `pattern_bytes_left`.
    pub(super) fn new(
        entry: Entry,
        selector: &[String],
        operator: Operator,
        is_negated: bool,
        pattern_bytes_left: &mut usize,
    ) -> Result<Self, String> {
        let (steps, selected) = entry.select(selector)?;
        let mismatch =
            |what: &str| format!("{:?} is {}, {what}", selector.join("."), selected.name());
        let other_type = |text: &str| mismatch(&format!("and {text:?} is not"));
        let test = match (operator, selected) {
            (Operator::Equals(text), Type::Text) => Test::IsText(text),
            (Operator::Equals(text), Type::Number) => {
                Test::IsNumber(number(&text).ok_or_else(|| other_type(&text))?)
            }
            (Operator::Equals(text), Type::Bool) => {
                Test::IsBool(boolean(&text).ok_or_else(|| other_type(&text))?)
            }
            (Operator::Equals(_), _) => return Err(mismatch("to which `==` does not apply")),
            (Operator::Contains(text), Type::Text) => Test::HasSubstring(text),
            (Operator::Contains(text), Type::List(Type::Text)) => Test::HasItem(text),
            (Operator::Contains(text), Type::Map(_)) => Test::HasKey(text),
            (Operator::Contains(_), _) => return Err(mismatch("to which `in` does not apply")),
            (Operator::Matches(text), Type::Text) => {
                Test::Matches(Pattern::new(&text, pattern_bytes_left)?)
            }
            (Operator::Matches(_), _) => return Err(mismatch("to which `matches` does not apply")),
            (Operator::IsEmpty, Type::Text | Type::List(_) | Type::Map(_)) => Test::IsEmpty,
            (Operator::IsEmpty, _) => return Err(mismatch("to which `is empty` does not apply")),
        };
        Ok(Self { steps, test, is_negated })
    }

    /// Through a list it holds if it holds for one item, also if it is negated. So it never holds through an empty list.
    pub(super) fn holds(
        &self,
        entry: &Json,
        cache: &mut Cache,
        work: &mut Work,
    ) -> Result<bool, Exhausted> {
        self.holds_after(&self.steps, entry, cache, work)
    }

    fn holds_after(
        &self,
        steps: &[Step],
        value: &Json,
        cache: &mut Cache,
        work: &mut Work,
    ) -> Result<bool, Exhausted> {
        work.charge(STEP_WORK)?;
        let Some((step, rest)) = steps.split_first() else {
            return Ok(self.test.passes(value, cache, work)? != self.is_negated);
        };
        match step {
            Step::Field(name) => {
                self.holds_after(rest, value.get(name).unwrap_or(&Json::Null), cache, work)
            }
            Step::Key(key) => {
                work.charge(key.len())?;
                match value.get(key) {
                    Some(value) => self.holds_after(rest, value, cache, work),
                    // A missing value is empty, and equals, contains and matches nothing.
                    None => Ok(matches!(self.test, Test::IsEmpty) != self.is_negated),
                }
            }
            Step::Items => {
                for item in items(value) {
                    if self.holds_after(rest, item, cache, work)? {
                        return Ok(true);
                    }
                }
                Ok(false)
            }
        }
    }
}

impl Test {
    /// `null` stands for the zero value of every type.
    fn passes(&self, value: &Json, cache: &mut Cache, work: &mut Work) -> Result<bool, Exhausted> {
        let text = value.as_str().unwrap_or_default();
        Ok(match self {
            Self::IsText(wanted) => {
                work.charge(wanted.len() / COMPARED_BYTES)?;
                text == wanted
            }
            Self::IsNumber(wanted) => i128::from(value.as_u64().unwrap_or_default()) == *wanted,
            Self::IsBool(wanted) => value.as_bool().unwrap_or_default() == *wanted,
            Self::HasSubstring(wanted) => {
                work.charge(text.len() + wanted.len())?;
                text.contains(wanted.as_str())
            }
            Self::HasItem(wanted) => {
                work.charge(items(value).len() * (1 + wanted.len() / COMPARED_BYTES))?;
                items(value).iter().any(|it| it == wanted)
            }
            Self::HasKey(wanted) => {
                work.charge(wanted.len())?;
                value.get(wanted).is_some()
            }
            Self::Matches(pattern) => pattern.is_in(text, cache, work)?,
            Self::IsEmpty => {
                let has_keys = value.as_object().is_some_and(|it| !it.is_empty());
                text.is_empty() && items(value).is_empty() && !has_keys
            }
        })
    }
}

fn items(list: &Json) -> &[Json] {
    list.as_array().map(Vec::as_slice).unwrap_or_default()
}

/// A whole decimal number. Consul reads a leading zero as octal, so that is refused.
fn number(text: &str) -> Option<i128> {
    text.parse().ok().filter(|it: &i128| it.to_string() == text)
}

fn boolean(text: &str) -> Option<bool> {
    match text {
        "1" | "t" | "T" | "true" | "True" | "TRUE" => Some(true),
        "0" | "f" | "F" | "false" | "False" | "FALSE" => Some(false),
        _ => None,
    }
}
