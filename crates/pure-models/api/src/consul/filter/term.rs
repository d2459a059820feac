//! Terms, each of which tests the value identified by a selector.

use super::pattern::{Cache, Pattern};
use super::schema::{Entry, Step, Type};
use super::work::{Exhausted, Work};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use serde_json::Value as Json;

/// The cost of one selector step, and the fixed cost of a test.
const STEP_WORK: usize = 8;

/// The number of bytes compared per unit of work.
const COMPARED_BYTES: usize = 16;

/// An operator and its raw operand. Negation is tracked separately.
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

/// An operator whose operand has been converted to the selector's type.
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
    /// Creates a term, validating its selector and types. The size of a compiled pattern is
    /// subtracted from `pattern_bytes_left`.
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
        let other_type = |text: &str| mismatch(&format!("but {text:?} is not"));
        let test = match (operator, selected) {
            (Operator::Equals(text), Type::Text) => Test::IsText(text),
            (Operator::Equals(text), Type::Number) => {
                Test::IsNumber(number(&text).ok_or_else(|| other_type(&text))?)
            }
            (Operator::Equals(text), Type::Bool) => {
                Test::IsBool(boolean(&text).ok_or_else(|| other_type(&text))?)
            }
            (Operator::Equals(_), _) => return Err(mismatch("which does not support `==`")),
            (Operator::Contains(text), Type::Text) => Test::HasSubstring(text),
            (Operator::Contains(text), Type::List(Type::Text)) => Test::HasItem(text),
            (Operator::Contains(text), Type::Map(_)) => Test::HasKey(text),
            (Operator::Contains(_), _) => return Err(mismatch("which does not support `in`")),
            (Operator::Matches(text), Type::Text) => {
                Test::Matches(Pattern::new(&text, pattern_bytes_left)?)
            }
            (Operator::Matches(_), _) => return Err(mismatch("which does not support `matches`")),
            (Operator::IsEmpty, Type::Text | Type::List(_) | Type::Map(_)) => Test::IsEmpty,
            (Operator::IsEmpty, _) => return Err(mismatch("which does not support `is empty`")),
        };
        Ok(Self { steps, test, is_negated })
    }

    /// Evaluates the term. If the selector traverses a list, the term is true if it is true for any
    /// item, even when negated. It is therefore always false for an empty list.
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
                    // A missing value is considered empty, and never equals, contains or matches
                    // anything.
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
    /// Tests a value, treating `null` as the zero value of any type.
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

/// Parses a decimal integer. Leading zeros are rejected, because Consul would interpret them as
/// octal.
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
