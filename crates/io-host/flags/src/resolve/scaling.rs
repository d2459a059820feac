//! Resolves the flags for replica placement and for automatically replacing failed members.

use crate::duration;
use crate::sources::settings::Settings;
use config::{ReplacementPolicy, Site, VOTERS_MAX, ZONE_BYTES_MAX};
use placement::place::WEIGHT_MAX;
use std::time::Duration;

/// The minimum value for `--replace-after` and `--remove-after`. It must be longer than a node
/// takes to restart.
const SILENCE_MIN: Duration = Duration::from_secs(5);

pub(super) fn site(settings: &Settings<'_>) -> Result<Site, String> {
    let zone = settings.text("zone", "");
    let is_allowed = |it: u8| it.is_ascii_alphanumeric() || b"-_./".contains(&it);
    if zone.len() > ZONE_BYTES_MAX || !zone.bytes().all(is_allowed) {
        return Err(format!(
            "invalid value {zone:?} for --zone; expected up to {ZONE_BYTES_MAX} letters, digits \
             or the characters -_./, for example eu-west-1a"
        ));
    }
    let weight = settings.number("weight", 1..=WEIGHT_MAX)?.unwrap_or(1);
    Ok(Site { zone, weight })
}

pub(super) fn repair(
    settings: &Settings<'_>,
    default: ReplacementPolicy,
) -> Result<ReplacementPolicy, String> {
    let time = |name| settings.parse(name, "a duration of at least 5s, or off", silence);
    let most = u8::try_from(VOTERS_MAX).unwrap_or(u8::MAX);
    Ok(ReplacementPolicy {
        expected_voters: None,
        voters: settings.number("voters", 1..=most)?,
        replace_after: time("replace-after")?.unwrap_or(default.replace_after),
        remove_after: time("remove-after")?.unwrap_or(default.remove_after),
    })
}

/// Parses a timeout. Returns `Some(None)` for `off`, and `None` if the value is invalid.
fn silence(text: &str) -> Option<Option<Duration>> {
    if text == "off" {
        return Some(None);
    }
    duration::parse(text).ok().filter(|it| *it >= SILENCE_MIN).map(Some)
}
