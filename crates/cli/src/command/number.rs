//! Parses numeric arguments. Error messages use Go's wording to match etcdctl.

/// Parses a hexadecimal lease ID.
pub(super) fn hex(text: &str) -> Result<i64, String> {
    i64::from_str_radix(text, 16).map_err(|error| why("Int", text, &error))
}

/// Parses a hexadecimal member ID.
pub(super) fn member(text: &str) -> Result<u64, String> {
    u64::from_str_radix(text, 16).map_err(|error| why("Uint", text, &error))
}

/// Parses a decimal revision or number of seconds.
pub(super) fn decimal(text: &str) -> Result<i64, String> {
    text.parse().map_err(|error| why("Int", text, &error))
}

fn why(kind: &str, text: &str, error: &std::num::ParseIntError) -> String {
    use std::num::IntErrorKind::{NegOverflow, PosOverflow};
    let why = match error.kind() {
        PosOverflow | NegOverflow => "value out of range",
        _ => "invalid syntax",
    };
    format!("strconv.Parse{kind}: parsing {text:?}: {why}")
}

#[cfg(test)]
mod tests {
    use super::{decimal, hex};

    #[test]
    fn integer_parse_errors_match_go() {
        assert_eq!(hex("0250a1fda3f35b0d"), Ok(0x0250_a1fd_a3f3_5b0d));
        assert_eq!(decimal("-1"), Ok(-1));
        let output = |text| decimal(text).err().unwrap_or_default();
        assert_eq!(output("x"), "strconv.ParseInt: parsing \"x\": invalid syntax");
        assert_eq!(output(""), "strconv.ParseInt: parsing \"\": invalid syntax");
        assert!(output("9223372036854775808").ends_with("value out of range"));
    }
}
