//! A recursive descent parser for filter expressions. The operator precedence from highest to
//! lowest is `not`, `and`, `or`.

use super::pattern::COMPILED_BYTES_MAX;
use super::schema::Entry;
use super::term::{Operator, Term};
use super::token::Tokens;
use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

const TEXT_BYTES_MAX: usize = 8 << 10;
const TERMS_MAX: usize = 128;

/// The maximum nesting depth of parentheses and `not` operators.
const NESTING_MAX: usize = 32;

/// A parsed expression whose selectors and types have been validated.
pub(super) struct Program {
    pub(super) terms: Vec<Term>,
    pub(super) root: Expression,
}

/// The boolean expression that combines the results of the terms. It has fewer than four nodes per
/// term.
pub(super) enum Expression {
    /// The term at the given index.
    Term(usize),
    Not(Box<Expression>),
    And(Box<Expression>, Box<Expression>),
    Or(Box<Expression>, Box<Expression>),
}

struct Parser<'a> {
    tokens: Tokens<'a>,
    entry: Entry,
    terms: Vec<Term>,
    pattern_bytes_left: usize,
}

/// Parses an expression, or returns a description of the error.
pub(super) fn program(text: &str, entry: Entry) -> Result<Program, String> {
    if text.len() > TEXT_BYTES_MAX {
        return Err(format!("the expression exceeds {TEXT_BYTES_MAX} bytes"));
    }
    let tokens = Tokens::new(text);
    let mut parser =
        Parser { tokens, entry, terms: Vec::new(), pattern_bytes_left: COMPILED_BYTES_MAX };
    let root = parser.disjunction(0)?;
    if !parser.tokens.is_at_end() {
        return Err(parser.tokens.expected("`and`, `or` or the end of the expression"));
    }
    Ok(Program { terms: parser.terms, root })
}

impl Expression {
    /// Evaluates the expression, given the result of each term.
    pub(super) fn holds(&self, results: &[bool]) -> bool {
        match self {
            Self::Term(position) => results.get(*position) == Some(&true),
            Self::Not(inner) => !inner.holds(results),
            Self::And(left, right) => left.holds(results) && right.holds(results),
            Self::Or(left, right) => left.holds(results) || right.holds(results),
        }
    }
}

impl Parser<'_> {
    fn disjunction(&mut self, depth: usize) -> Result<Expression, String> {
        let mut left = self.conjunction(depth)?;
        while self.tokens.keyword("or") {
            left = Expression::Or(left.into(), self.conjunction(depth)?.into());
        }
        Ok(left)
    }

    fn conjunction(&mut self, depth: usize) -> Result<Expression, String> {
        let mut left = self.operand(depth)?;
        while self.tokens.keyword("and") {
            left = Expression::And(left.into(), self.operand(depth)?.into());
        }
        Ok(left)
    }

    fn operand(&mut self, depth: usize) -> Result<Expression, String> {
        if depth > NESTING_MAX {
            return Err(format!("the expression is nested more than {NESTING_MAX} levels deep"));
        }
        if self.tokens.keyword("not") {
            return Ok(match self.operand(depth + 1)? {
                Expression::Not(inner) => *inner,
                other => Expression::Not(other.into()),
            });
        }
        if self.tokens.symbol("(") {
            let inner = self.disjunction(depth + 1)?;
            let is_closed = self.tokens.symbol(")");
            return is_closed.then_some(inner).ok_or_else(|| self.tokens.expected("`)`"));
        }
        let position = self.terms.len();
        if position == TERMS_MAX {
            return Err(format!("the expression has more than {TERMS_MAX} terms"));
        }
        let term = self.term()?;
        self.terms.push(term);
        Ok(Expression::Term(position))
    }

    /// Parses a term. It only starts with a value if that is followed by `in`, so the parser
    /// backtracks otherwise.
    fn term(&mut self) -> Result<Term, String> {
        let start = self.tokens;
        let value = self.tokens.value()?;
        let mut is_negated = self.tokens.keyword("not");
        let (selector, operator) = if self.tokens.keyword("in") {
            (self.tokens.selector()?, Operator::Contains(value))
        } else {
            self.tokens = start;
            (self.tokens.selector()?, self.operator(&mut is_negated)?)
        };
        Term::new(self.entry, &selector, operator, is_negated, &mut self.pattern_bytes_left)
    }

    fn operator(&mut self, is_negated: &mut bool) -> Result<Operator, String> {
        let tokens = &mut self.tokens;
        *is_negated = tokens.symbol("!=");
        if *is_negated || tokens.symbol("==") {
            return tokens.value().map(Operator::Equals);
        }
        let has_is = tokens.keyword("is");
        *is_negated = tokens.keyword("not");
        if has_is {
            let is_empty = tokens.keyword("empty");
            is_empty.then_some(Operator::IsEmpty).ok_or_else(|| tokens.expected("`empty`"))
        } else if tokens.keyword("contains") {
            tokens.value().map(Operator::Contains)
        } else if tokens.keyword("matches") {
            tokens.value().map(Operator::Matches)
        } else {
            Err(tokens.expected("`==`, `!=`, `in`, `contains`, `matches` or `is empty`"))
        }
    }
}
