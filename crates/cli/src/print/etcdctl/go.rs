//! Formats durations the way Go does.

use std::time::Duration;

/// Formats a duration using the largest unit that leaves a nonzero digit before the decimal point,
/// such as `1.966038ms` or `1m0.5s`.
pub(crate) fn duration(time: Duration) -> String {
    let nanos = time.as_nanos();
    match nanos {
        0 => "0s".to_owned(),
        1..1_000 => format!("{nanos}ns"),
        1_000..1_000_000 => format!("{}µs", parts(nanos, 1_000)),
        1_000_000..1_000_000_000 => format!("{}ms", parts(nanos, 1_000_000)),
        _ => seconds(nanos),
    }
}

fn seconds(nanos: u128) -> String {
    const SECOND: u128 = 1_000_000_000;
    let minutes = nanos / (60 * SECOND);
    let rest = nanos % (60 * SECOND);
    let seconds = format!("{}s", parts(rest, SECOND));
    match (minutes / 60, minutes % 60) {
        (0, 0) => seconds,
        (0, minutes) => format!("{minutes}m{seconds}"),
        (hours, minutes) => format!("{hours}h{minutes}m{seconds}"),
    }
}

/// Formats `nanos` divided by `unit` as a decimal without trailing zeros.
fn parts(nanos: u128, unit: u128) -> String {
    let digits = unit.ilog10() as usize;
    let text = format!("{}.{:0digits$}", nanos / unit, nanos % unit);
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

#[cfg(test)]
mod tests {
    use super::duration;
    use std::time::Duration;

    #[test]
    fn durations_are_formatted_as_in_go() {
        for (nanos, text) in [
            (0, "0s"),
            (999, "999ns"),
            (850_300, "850.3µs"),
            (1_966_038, "1.966038ms"),
            (2_000_000, "2ms"),
            (1_000_273_042, "1.000273042s"),
            (60_500_000_000, "1m0.5s"),
            (3_600_000_000_000, "1h0m0s"),
        ] {
            assert_eq!(duration(Duration::from_nanos(nanos)), text);
        }
    }
}
