//! Human-readable formatting of sizes, durations and counts. Sizes are formatted exactly as in
//! etcdctl.

/// Formats a byte count in decimal units with at least two significant digits, such as `20 kB` or
/// `1.5 MB`.
pub fn size(bytes: u64) -> String {
    const UNITS: [&str; 6] = ["kB", "MB", "GB", "TB", "PB", "EB"];
    let mut unit = "B";
    let mut divisor = 1u64;
    for next in UNITS {
        if bytes / divisor < 1000 {
            break;
        }
        unit = next;
        divisor *= 1000;
    }
    // Round to tenths first, since the rounded value determines whether to show a decimal place.
    let tenths = (u128::from(bytes) * 10 + u128::from(divisor) / 2) / u128::from(divisor);
    match (unit, tenths) {
        ("B", _) => format!("{bytes} B"),
        (_, ..100) => format!("{}.{} {unit}", tenths / 10, tenths % 10),
        _ => format!("{} {unit}", half_to_even(tenths)),
    }
}

/// Formats a configured limit in the unit that the user most likely wrote it in. Exact binary
/// multiples are shown as `2 GiB` or `512 MiB`, and anything else is passed to [`size`].
pub fn limit(bytes: u64) -> String {
    for (unit, shift) in [("GiB", 30), ("MiB", 20)] {
        if bytes > 0 && bytes.trailing_zeros() >= shift {
            return format!("{} {unit}", bytes >> shift);
        }
    }
    size(bytes)
}

/// Formats a duration in flag syntax, such as `720h` or `1m30s`, rounding up to whole seconds.
pub fn span(ms: u64) -> String {
    let seconds = ms.div_ceil(1_000);
    let part = |count: u64, unit| if count > 0 { format!("{count}{unit}") } else { String::new() };
    match seconds {
        0 => "0s".into(),
        _ => [part(seconds / 3_600, 'h'), part(seconds / 60 % 60, 'm'), part(seconds % 60, 's')]
            .concat(),
    }
}

/// Formats a count with a singular or plural noun, such as `1 shard` or `2 shards`.
pub fn counted(count: impl TryInto<u64>, noun: &str) -> String {
    match count.try_into().unwrap_or(u64::MAX) {
        1 => format!("1 {noun}"),
        count => format!("{count} {noun}s"),
    }
}

/// Rounds tenths to the nearest integer, with ties to even.
fn half_to_even(tenths: u128) -> u128 {
    match (tenths / 10, tenths % 10) {
        (whole, 5) => whole + whole % 2,
        (whole, rest) => whole + u128::from(rest > 5),
    }
}

#[cfg(test)]
mod tests {
    use super::size;

    #[test]
    fn sizes_are_formatted_in_decimal_units() {
        for (bytes, text) in [
            (0, "0 B"),
            (999, "999 B"),
            (1_000, "1.0 kB"),
            (9_949, "9.9 kB"),
            (9_951, "10 kB"),
            (20_480, "20 kB"),
            (21_500, "22 kB"),
            (1_500_000, "1.5 MB"),
            (82_854_982, "83 MB"),
            (u64::MAX, "18 EB"),
        ] {
            assert_eq!(size(bytes), text);
        }
    }
}
