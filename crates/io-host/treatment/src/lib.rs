//! Classifies etcd, ZooKeeper and Consul settings by how Trimaran handles them: supported, ignored,
//! accepted with a warning, or rejected.
//!
//! Each of the three systems has a table that assigns a [`Treatment`] to every setting. The
//! reference documentation is generated from the table's [`Row`]s. At startup, the process collects
//! [`Notices`] for the settings that the user provided.

use std::collections::BTreeMap;

/// How Trimaran handles a setting.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Treatment {
    /// The setting works as in the original system. The string describes any differences, and may
    /// be empty.
    Obeyed(&'static str),
    /// The setting has no effect. The string explains why ignoring it does not affect safety,
    /// availability, access control or logging.
    Ignored(&'static str),
    /// The setting is not supported and users may depend on it, but it is too common to reject. A
    /// warning is logged at startup and reported by `doctor`.
    Warned {
        /// The behavior that the user may expect but will not get.
        why: &'static str,
        /// The suggested alternative.
        hint: &'static str,
    },
    /// The setting is not supported, and the process refuses to start.
    Rejected {
        /// The reason why the setting is rejected.
        why: &'static str,
        /// The suggested alternative.
        hint: &'static str,
    },
}

/// A row in a settings table of the reference documentation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Row {
    /// The setting names, as users write them.
    pub names: Vec<String>,
    /// The condition under which the row applies, such as "unless `false`". Empty if it always
    /// applies.
    pub condition: String,
    /// How the settings are handled.
    pub treatment: Treatment,
}

impl Row {
    /// Creates a row that always applies.
    pub fn new(names: impl IntoIterator<Item = impl ToString>, treatment: Treatment) -> Self {
        let names = names.into_iter().map(|it| it.to_string()).collect();
        Self { names, condition: String::new(), treatment }
    }

    /// Makes the row apply only under the given condition.
    #[must_use]
    pub fn when(self, condition: impl Into<String>) -> Self {
        Self { condition: condition.into(), ..self }
    }
}

/// A warning or rejection that applies to one or more settings for the same reason.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Objection {
    /// The setting names, as the user provided them.
    pub setting: String,
    /// The reason for the warning or rejection.
    pub why: String,
    /// The suggested alternative.
    pub hint: String,
}

/// The unsupported settings encountered during startup. Only their names are recorded, because
/// values may contain passwords.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Notices {
    /// The ignored settings, grouped by reason.
    pub ignored: BTreeMap<&'static str, Vec<String>>,
    /// The warnings to log at startup and report in `doctor`.
    pub warnings: Vec<Objection>,
    /// The rejected settings, which prevent the process from starting.
    pub rejections: Vec<Objection>,
}

impl Notices {
    /// Records a setting that the user provided.
    pub fn add(&mut self, setting: impl Into<String>, treatment: Treatment) {
        match treatment {
            Treatment::Obeyed(_) => {}
            Treatment::Ignored(why) => self.ignored.entry(why).or_default().push(setting.into()),
            Treatment::Warned { why, hint } => self.warn(setting, why, hint),
            Treatment::Rejected { why, hint } => self.reject(setting, why, hint),
        }
    }

    /// Records a warning that is not defined in a table. Settings with identical messages are
    /// merged into one warning.
    pub fn warn(&mut self, setting: impl Into<String>, why: &str, hint: &str) {
        let setting = setting.into();
        match self.warnings.iter_mut().find(|it| it.why == why && it.hint == hint) {
            Some(same) => same.setting += &format!(", {setting}"),
            None => {
                self.warnings.push(Objection { setting, why: why.into(), hint: hint.into() });
            }
        }
    }

    /// Records a rejection that is not defined in a table.
    pub fn reject(&mut self, setting: impl Into<String>, why: &str, hint: &str) {
        let setting = setting.into();
        self.rejections.push(Objection { setting, why: why.into(), hint: hint.into() });
    }

    /// Merges in the notices from another configuration source.
    pub fn extend(&mut self, other: Self) {
        for (why, settings) in other.ignored {
            self.ignored.entry(why).or_default().extend(settings);
        }
        self.warnings.extend(other.warnings);
        self.rejections.extend(other.rejections);
    }

    /// Returns an error if any setting was rejected. The error lists all of them, so that the user
    /// can fix them at once.
    pub fn check(&self) -> Result<(), String> {
        let mut lines = Vec::new();
        for Objection { setting, why, hint } in &self.rejections {
            lines.push(format!("{setting} is not supported: {why}\n  try: {hint}"));
        }
        if lines.is_empty() { Ok(()) } else { Err(lines.join("\n")) }
    }

    /// Logs one line for each distinct reason. Logging must already be initialized.
    pub fn log(&self) {
        for (why, settings) in &self.ignored {
            tracing::info!(name: EVENT, setting = settings.join(", "), why, "ignoring unsupported setting");
        }
        for Objection { setting, why, hint } in &self.warnings {
            tracing::warn!(name: EVENT, setting, why, remedy = hint, "configuration warning");
        }
    }
}

/// The name of the log events emitted by [`Notices::log`]. They are emitted in a single burst, so
/// they must be exempt from rate limiting.
pub const EVENT: &str = "setting";
