//! Resolves the flags that place a node in a large cluster, and those by which the cluster repairs itself.

use crate::duration;
use crate::sources::ServerArgs;
use crate::sources::settings::Settings;
use config::{RepairPolicy, Site, VOTERS_MAX, ZONE_BYTES_MAX};
use placement::place::WEIGHT_MAX;
use std::time::Duration;

/// A node must be silent for longer than a restart takes.
const SILENCE_MIN: Duration = Duration::from_secs(5);

pub(super) fn site(args: &ServerArgs, settings: &Settings<'_>) -> Result<Site, String> {
    let zone = settings.text(&args.zone, "zone", "");
    let is_allowed = |it: u8| it.is_ascii_alphanumeric() || b"-_./".contains(&it);
    if zone.len() > ZONE_BYTES_MAX || !zone.bytes().all(is_allowed) {
        return Err(format!(
            "--zone is {zone:?}; expected at most {ZONE_BYTES_MAX} letters, digits and -_./, such as eu-west-1a"
        ));
    }
    let weight = number("weight", &settings.text(&args.weight, "weight", "1"), WEIGHT_MAX)?;
    Ok(Site { zone, weight })
}

pub(super) fn repair(
    args: &ServerArgs,
    settings: &Settings<'_>,
    default: RepairPolicy,
) -> Result<RepairPolicy, String> {
    let time = |flag, name, default| {
        settings.of(flag, name).map_or(Ok(default), |text| silence(name, &text))
    };
    let most = u8::try_from(VOTERS_MAX).unwrap_or(u8::MAX);
    Ok(RepairPolicy {
        expected_voters: None,
        voters: settings
            .of(&args.voters, "voters")
            .map(|text| number("voters", &text, most))
            .transpose()?,
        replace_after: time(&args.replace_after, "replace-after", default.replace_after)?,
        remove_after: time(&args.remove_after, "remove-after", default.remove_after)?,
    })
}

pub(super) fn number<T>(flag: &str, text: &str, most: T) -> Result<T, String>
where
    T: std::str::FromStr + std::fmt::Display + PartialOrd + From<u8>,
{
    let number = text.parse().ok().filter(|it| T::from(1) <= *it && *it <= most);
    number.ok_or_else(|| format!("--{flag} is {text:?}; expected a number from 1 to {most}"))
}

fn silence(flag: &str, text: &str) -> Result<Option<Duration>, String> {
    match duration::parse(text) {
        _ if text == "off" => Ok(None),
        Ok(time) if time >= SILENCE_MIN => Ok(Some(time)),
        _ => Err(format!("--{flag} is {text:?}; expected a duration of at least 5s, or off")),
    }
}
