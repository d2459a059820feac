//! Parses a transaction comparison, such as `value("key") = "text"` or `mod("key") > "5"`.

use super::quoted;
use crate::command::number;
use crate::print;
use client::wire::Compare;
use client::wire::compare::{CompareResult, CompareTarget, TargetUnion};

/// Parses one comparison. Errors use etcdctl's wording.
pub(super) fn parse(line: &str) -> Result<Compare, String> {
    let malformed = || format!("malformed comparison: {line}");
    let (target, rest) = line.split_once('(').ok_or_else(malformed)?;
    if !rest.contains(')') || target.contains(')') {
        return Err(malformed());
    }
    let got = CompareParts::read(rest);
    let CompareParts { key, sign, value: Some(value) } = &got else {
        return Err(format!("{}; got {}", malformed(), got.text(target)));
    };
    let result = result(sign).ok_or_else(|| format!("{} (unknown sign {sign})", malformed()))?;
    let (kind, union) = match target_of(target, value) {
        Some(Ok(pair)) => pair,
        Some(Err(_)) => return Err(format!("invalid txn compare request: {line}")),
        None => return Err(format!("{} (unknown target {target})", malformed())),
    };
    Ok(Compare {
        result: result.into(),
        target: kind.into(),
        key: key.clone().into(),
        target_union: Some(union),
        ..Compare::default()
    })
}

/// The components after the opening parenthesis. Those that could not be parsed are left empty.
#[derive(Default)]
struct CompareParts {
    key: Vec<u8>,
    sign: String,
    value: Option<Vec<u8>>,
}

impl CompareParts {
    /// Parses `"key") sign "value"`. The spaces are required.
    fn read(text: &str) -> Self {
        let mut got = Self::default();
        let Some((key, rest)) = quoted::leading(text) else { return got };
        got.key = key;
        let Some(rest) = rest.strip_prefix(')').and_then(blanks) else { return got };
        let (sign, rest) = rest.split_once(char::is_whitespace).unwrap_or((rest, ""));
        got.sign = sign.to_owned();
        got.value = quoted::leading(rest.trim_start()).map(|(value, _)| value);
        got
    }

    fn text(&self, target: &str) -> String {
        let value = self.value.as_deref().unwrap_or_default();
        let key = print::quoted(&self.key);
        let value = print::quoted(value);
        format!("{target}({key}) {} {value}", self.sign)
    }
}

/// Strips leading spaces. Returns `None` if there are none.
fn blanks(text: &str) -> Option<&str> {
    text.strip_prefix(char::is_whitespace).map(str::trim_start)
}

fn result(sign: &str) -> Option<CompareResult> {
    match sign {
        "=" => Some(CompareResult::Equal),
        "!=" => Some(CompareResult::NotEqual),
        ">" => Some(CompareResult::Greater),
        "<" => Some(CompareResult::Less),
        _ => None,
    }
}

/// Parses the comparison target and its value. Returns `None` if the target is unknown.
fn target_of(target: &str, value: &[u8]) -> Option<Result<(CompareTarget, TargetUnion), String>> {
    let text = String::from_utf8_lossy(value);
    let number = || number::decimal(&text);
    Some(match target {
        "ver" | "version" => number().map(|n| (CompareTarget::Version, TargetUnion::Version(n))),
        "c" | "create" => number().map(|n| (CompareTarget::Create, TargetUnion::CreateRevision(n))),
        "m" | "mod" => number().map(|n| (CompareTarget::Mod, TargetUnion::ModRevision(n))),
        "val" | "value" => Ok((CompareTarget::Value, TargetUnion::Value(value.to_vec().into()))),
        "lease" => number::hex(&text).map(|id| (CompareTarget::Lease, TargetUnion::Lease(id))),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_compare_target_and_operator_is_parsed() {
        for (line, target, union, result) in [
            ("ver(\"k\") > \"1\"", CompareTarget::Version, TargetUnion::Version(1), ">"),
            ("version(\"k\") = \"1\"", CompareTarget::Version, TargetUnion::Version(1), "="),
            ("c(\"k\") != \"0\"", CompareTarget::Create, TargetUnion::CreateRevision(0), "!="),
            ("create(\"k\") < \"5\"", CompareTarget::Create, TargetUnion::CreateRevision(5), "<"),
            ("mod(\"k\")  =   \"-1\"", CompareTarget::Mod, TargetUnion::ModRevision(-1), "="),
            ("val(\"k\") = \"a b\"", CompareTarget::Value, TargetUnion::Value("a b".into()), "="),
            ("lease(\"k\") = \"1f\"", CompareTarget::Lease, TargetUnion::Lease(31), "="),
        ] {
            let compare = parse(line).expect(line);
            assert_eq!(compare.key.as_ref(), b"k");
            assert_eq!((compare.target(), compare.target_union), (target, Some(union)), "{line}");
            assert_eq!(
                Some(CompareResult::try_from(compare.result).expect("known")),
                super::result(result)
            );
        }
    }

    /// The messages match etcdctl 3.5, except for an unknown operator, which makes etcdctl panic.
    #[test]
    fn errors_match_those_of_etcdctl() {
        for (line, words) in [
            ("foo", "malformed comparison: foo"),
            ("foo(\"k\") = \"1\"", "malformed comparison: foo(\"k\") = \"1\" (unknown target foo)"),
            ("value(\"k\") = 1", "malformed comparison: value(\"k\") = 1; got value(\"k\") = \"\""),
            ("value(k) = 1", "malformed comparison: value(k) = 1; got value(\"\")  \"\""),
            (
                "value(\"k\")=\"x\"",
                "malformed comparison: value(\"k\")=\"x\"; got value(\"k\")  \"\"",
            ),
            ("mod(\"k\") = \"x\"", "invalid txn compare request: mod(\"k\") = \"x\""),
            ("mod(\"k\") ~ \"1\"", "malformed comparison: mod(\"k\") ~ \"1\" (unknown sign ~)"),
        ] {
            assert_eq!(parse(line), Err(words.to_owned()));
        }
    }
}
