//! Parses booleans and integers as the flags of Go programs do.

/// `true`, `t`, `1`, their opposites, and some capitalised forms.
pub fn boolean(text: &str) -> Option<bool> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Some(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Some(false),
        _ => None,
    }
}

/// [`boolean`] for clap.
pub fn switch(text: &str) -> Result<bool, &'static str> {
    boolean(text).ok_or("expected true or false")
}

/// A decimal number, or one that begins with `0x`, `0b`, or `0o` or `0` for octal.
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

#[cfg(test)]
mod tests {
    use super::integer;

    #[test]
    fn integers_have_the_bases_of_go() {
        for (text, number) in [("0", 0), ("-1", -1), ("010", 8), ("0X1f", 31), ("1_000", 1000)] {
            assert_eq!(integer::<i64>(text), Ok(number), "{text}");
        }
        for text in ["", "x", "08", "0x", "--1", "9223372036854775808"] {
            assert!(integer::<i64>(text).is_err(), "{text}");
        }
    }
}
