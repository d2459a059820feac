//! Translates the system properties that select the log level and log file in ZooKeeper's default
//! log4j configuration.

use super::Launch;
use crate::sources::zoo_cfg::ZooCfg;
use crate::sources::zoo_cfg::properties::Keys;
use std::path::Path;

/// The logging configuration files that ZooKeeper looks for in its configuration directory.
const FILES: [&str; 6] = [
    "log4j.properties",
    "log4j.xml",
    "log4j2.properties",
    "log4j2.xml",
    "log4j2.yaml",
    "logback.xml",
];

impl ZooCfg {
    /// Translates the logging properties. `has_outputs` is true if `--log-outputs` is set, which
    /// overrides the log destination.
    pub(crate) fn add_logging(&mut self, keys: &Keys, launch: &Launch<'_>, has_outputs: bool) {
        let text = |key: &str| keys.get(key).map(String::as_str).filter(|it| !it.is_empty());
        let logger = text("root.logger").unwrap_or_default().to_uppercase();
        let has_file = logger.contains("FILE") || logger.contains("RFA");
        let threshold = text(if has_file { "log.threshold" } else { "console.threshold" });
        let level = strictest_level(&format!("{logger},{}", threshold.unwrap_or_default()));
        self.values.extend(level.map(|it| ("log-level", it.into())));
        if has_outputs {
            return;
        }
        let hint = "set --log-outputs and --log-level (TRIMARAN_LOG_OUTPUTS, TRIMARAN_LOG_LEVEL)";
        let mut outputs = String::from(if launch.is_java() { "stdout" } else { "stderr" });
        let dir = Path::new(text("log.dir").unwrap_or("."));
        let file = dir.join(text("log.file").unwrap_or("zookeeper.log"));
        if has_file {
            let access =
                if dir.exists() { data_dir::can_append(&file) } else { data_dir::can_create(dir) };
            // ZooKeeper also starts if it cannot write its log file, so this is only a warning.
            if let Err(why) = access {
                let why = format!("cannot write to {}: {why}", file.display());
                self.notices.warn("root.logger", &why, hint);
            } else {
                outputs += &format!(",{}", file.display());
                self.values.insert("enable-log-rotation", "true".into());
                self.values.insert("log-rotation-config-json", r#"{"maxbackups":10}"#.into());
            }
        }
        let why = format!("Java logging configuration is not read; logs are written to {outputs}");
        let config = self.path.as_deref().unwrap_or(Path::new(""));
        for name in FILES.into_iter().filter(|it| config.with_file_name(it).exists()) {
            self.notices.warn(name, &why, hint);
        }
        for key in keys.keys().filter(|it| it.starts_with("-Dlog") && it.contains(".config")) {
            self.notices.warn(key, &why, hint);
        }
        self.values.insert("log-outputs", outputs);
    }
}

/// Returns the most severe level in a list of log4j levels and appenders, translated to a Trimaran
/// level name.
fn strictest_level(list: &str) -> Option<&'static str> {
    let has = |name: &str| list.split(',').any(|it| it.trim().eq_ignore_ascii_case(name));
    let level = ["fatal", "error", "warn", "info", "debug"].into_iter().find(|it| has(it));
    level.or(has("trace").then_some("debug"))
}
