//! Parses flag values: Go-style booleans and integers, and byte sizes with units.

/// Parses a Go-style boolean: `true`, `t`, `1`, `false`, `f`, `0`, or one of their capitalized
/// forms.
pub fn boolean(text: &str) -> Option<bool> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Some(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Some(false),
        _ => None,
    }
}

/// Wraps [`boolean`] as a clap value parser.
pub fn switch(text: &str) -> Result<bool, &'static str> {
    boolean(text).ok_or("expected true or false")
}

/// Parses a Go-style integer. The prefix `0x` selects hexadecimal, `0b` binary, and `0o` or `0`
/// octal.
pub fn integer<T: TryFrom<i128>>(text: &str) -> Result<T, String> {
    let digits = text.strip_prefix(['-', '+']).unwrap_or(text).to_lowercase().replace('_', "");
    let (radix, digits) = match digits.split_at_checked(2) {
        Some(("0x", rest)) => (16, rest),
        Some(("0b", rest)) => (2, rest),
        Some(("0o", rest)) => (8, rest),
        _ if digits.starts_with('0') => (8, digits.as_str()),
        _ => (10, digits.as_str()),
    };
    let size = i128::from(u64::from_str_radix(digits, radix).map_err(|why| why.to_string())?);
    let number = if text.starts_with('-') { -size } else { size };
    T::try_from(number).map_err(|_| "the number is out of range".to_owned())
}

/// Parses a byte size with an optional unit, such as `4096`, `1.5GiB` or `500MB`. As in Kubernetes,
/// `Gi` is a binary unit and `G` is a decimal unit.
pub fn size<T: TryFrom<u64>>(text: &str) -> Result<T, String> {
    let bytes =
        parse_size::parse_size(text).map_err(|_| "expected a size, such as 4096, 64MiB or 2GB")?;
    T::try_from(bytes).map_err(|_| "the size is too large".to_owned())
}

#[cfg(test)]
mod tests {
    use super::{integer, size};

    #[test]
    fn sizes_take_binary_and_decimal_units() {
        for (text, bytes) in [("7", 7), ("1GiB", 1 << 30), ("1.5Ki", 1536), ("2MB", 2_000_000)] {
            assert_eq!(size::<u64>(text), Ok(bytes), "{text}");
        }
        for text in ["", "GiB", "-1", "1 apple", "99EiB"] {
            assert!(size::<u64>(text).is_err(), "{text}");
        }
    }

    #[test]
    fn integers_accept_go_base_prefixes() {
        for (text, number) in [("0", 0), ("-1", -1), ("010", 8), ("0X1f", 31), ("1_000", 1000)] {
            assert_eq!(integer::<i64>(text), Ok(number), "{text}");
        }
        for text in ["", "x", "08", "0x", "--1", "9223372036854775808"] {
            assert!(integer::<i64>(text).is_err(), "{text}");
        }
    }
}
