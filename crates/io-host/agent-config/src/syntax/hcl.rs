//! Reads HCL with `hcl-edit`, after it was rewritten as HCL 2.

use hcl_edit::Span;
use hcl_edit::expr::Expression;

use super::rewrite::{Rewritten, rewrite};
use super::tree::{Entry, Node, SyntaxError, Value};

pub(crate) fn parse(text: &str) -> Result<Node, SyntaxError> {
    let source = rewrite(text)?;
    let root = hcl_edit::parser::parse_expr(&source.text).map_err(|error| {
        // The error's `Display` would quote the line, which may hold a token.
        let line = source.line_at(error.location().offset());
        SyntaxError::new(line, format!("invalid HCL: {}", error.message()))
    })?;
    convert(&root, &source)
}

fn convert(expression: &Expression, source: &Rewritten) -> Result<Node, SyntaxError> {
    let line = source.line_at(expression.span().map_or(0, |span| span.start));
    let unsupported = || SyntaxError::new(line, "invalid HCL: expected a plain value");
    let value = match expression {
        Expression::Bool(value) => Value::Bool(*value.value()),
        Expression::String(text) => Value::Text(text.value().clone()),
        Expression::Number(number) => {
            let integer = number.as_i64().map(serde_json::Number::from);
            let number = integer.or_else(|| serde_json::Number::from_f64(number.as_f64()?));
            Value::Number(number.ok_or_else(unsupported)?)
        }
        Expression::Array(items) => {
            Value::List(items.iter().map(|item| convert(item, source)).collect::<Result<_, _>>()?)
        }
        Expression::Parenthesis(block) => {
            let items = block.inner().as_array().ok_or_else(unsupported)?;
            let pairs = items.iter().zip(items.iter().skip(1)).step_by(2);
            let entries = pairs.map(|(key, value)| {
                let key = key.as_str().ok_or_else(unsupported)?.to_owned();
                Ok(Entry { key, node: convert(value, source)? })
            });
            Value::Object(entries.collect::<Result<_, _>>()?)
        }
        _ => return Err(unsupported()),
    };
    Ok(Node { line, value })
}
