//! Resolves the logging flags.

use crate::sources::settings::Settings;
use config::{LogOutput, Rotation};
use serde_json::{Map, Value};
use std::time::Duration;
use treatment::Notices;

const ROTATION: &str = "log-rotation-config-json";
/// The default size limit for a log file, in MiB. Matches etcd.
const FILE_MIB: u64 = 100;

/// The logging configuration of a node.
#[derive(Debug)]
pub struct LogSettings {
    /// The minimum log level.
    pub level: String,
    /// The log destinations.
    pub outputs: Vec<LogOutput>,
    /// The log format, or `None` to choose one based on the outputs.
    pub format: Option<String>,
}

impl LogSettings {
    /// Resolves the logging flags, and adds a notice for each unsupported option.
    pub fn resolve(settings: &Settings<'_>, notices: &mut Notices) -> Result<Self, String> {
        let mut rotation = None;
        if settings.is_set("enable-log-rotation")? {
            let parsed = parse_rotation(&settings.text(ROTATION, "{}"), notices);
            rotation = Some(parsed.map_err(|why| format!("--{ROTATION}: {why}"))?);
        }
        Ok(Self {
            level: settings.text("log-level", "info"),
            outputs: LogOutput::list(&settings.list("log-outputs"), rotation),
            format: settings.of("log-format"),
        })
    }
}

/// Parses `--log-rotation-config-json`. As in etcd, keys are case-insensitive and 0 selects the
/// default.
fn parse_rotation(json: &str, notices: &mut Notices) -> Result<Rotation, String> {
    let keys: Map<String, Value> = serde_json::from_str(json).map_err(|why| why.to_string())?;
    let value = |name: &str| {
        keys.iter().find_map(|(key, value)| key.eq_ignore_ascii_case(name).then_some(value))
    };
    let number = |name: &str| match value(name).map(Value::as_u64) {
        None | Some(Some(0)) => Ok(None),
        Some(None) => Err(format!("{name} must be a non-negative integer")),
        Some(number) => Ok(number),
    };
    if value("compress") == Some(&Value::Bool(true)) {
        let why = "rotated log files are not compressed, so they use more disk space";
        notices.warn(
            format!("compress in --{ROTATION}"),
            why,
            "set maxbackups to limit the number of rotated files",
        );
    }
    Ok(Rotation {
        bytes_max: Some(number("maxsize")?.unwrap_or(FILE_MIB).saturating_mul(1 << 20)),
        age_max: None,
        files_kept: number("maxbackups")?.and_then(|it| usize::try_from(it).ok()),
        kept_for: number("maxage")?.map(|days| Duration::from_secs(days.saturating_mul(86_400))),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rotation_uses_etcd_units_and_defaults() {
        let mut notices = Notices::default();
        let json = r#"{"maxsize": 0, "MaxAge": 2, "maxbackups": 3, "compress": true}"#;
        let rotation = parse_rotation(json, &mut notices).unwrap();
        assert_eq!(rotation.bytes_max, Some(100 << 20));
        assert_eq!(rotation.files_kept, Some(3));
        assert_eq!(rotation.kept_for, Some(Duration::from_secs(2 * 86_400)));
        assert_eq!(notices.warnings.len(), 1);
        assert!(parse_rotation(r#"{"maxsize": "1"}"#, &mut notices).is_err());
    }
}
