//! Says what becomes of a setting of etcd, ZooKeeper or Consul: it is obeyed, ignored, warned of or refused.
//!
//! The table of each original gives every setting a [`Treatment`]. The reference is generated from its [`Row`]s, and a
//! start collects [`Notices`] for the settings that it was given.

use std::collections::BTreeMap;

/// What becomes of a setting.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Treatment {
    /// It works as in the original, but for this remark, which may be empty.
    Obeyed(&'static str),
    /// It has no effect. The text says why neither safety, availability, access nor logs depend on it.
    Ignored(&'static str),
    /// Its owner may rely on it, but it is too common to be refused. The start and `doctor` report it.
    Warned {
        /// What the owner does not get.
        why: &'static str,
        /// What to do instead.
        remedy: &'static str,
    },
    /// The process does not start.
    Refused {
        /// What the owner would not get.
        why: &'static str,
        /// What to do instead.
        remedy: &'static str,
    },
}

/// A row of a table, as the reference shows it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Row {
    /// The settings, as users write them.
    pub names: Vec<String>,
    /// When the row holds, as in "unless `false`". It is empty if the row always holds.
    pub condition: String,
    /// What becomes of the settings.
    pub treatment: Treatment,
}

impl Row {
    /// A row that always holds.
    pub fn new(names: impl IntoIterator<Item = impl ToString>, treatment: Treatment) -> Self {
        let names = names.into_iter().map(|it| it.to_string()).collect();
        Self { names, condition: String::new(), treatment }
    }

    /// Restricts the row to a condition.
    #[must_use]
    pub fn when(self, condition: impl Into<String>) -> Self {
        Self { condition: condition.into(), ..self }
    }
}

/// Settings that are warned of or refused for the same reason.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Objection {
    /// The settings, as they were given.
    pub setting: String,
    /// What their owner does not get.
    pub why: String,
    /// What to do instead.
    pub remedy: String,
}

/// The settings of one start that are not obeyed. It holds no values, because some are passwords.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Notices {
    /// The ignored settings, by their reason.
    pub ignored: BTreeMap<&'static str, Vec<String>>,
    /// What the start and `doctor` warn of.
    pub warnings: Vec<Objection>,
    /// What prevents the start.
    pub refusals: Vec<Objection>,
}

impl Notices {
    /// Notes a setting that was given.
    pub fn add(&mut self, setting: impl Into<String>, treatment: Treatment) {
        match treatment {
            Treatment::Obeyed(_) => {}
            Treatment::Ignored(why) => self.ignored.entry(why).or_default().push(setting.into()),
            Treatment::Warned { why, remedy } => self.warn(setting, why, remedy),
            Treatment::Refused { why, remedy } => self.refuse(setting, why, remedy),
        }
    }

    /// Notes a warning whose text is not in a table. Settings with the same text share one warning.
    pub fn warn(&mut self, setting: impl Into<String>, why: &str, remedy: &str) {
        let setting = setting.into();
        match self.warnings.iter_mut().find(|it| it.why == why && it.remedy == remedy) {
            Some(same) => same.setting += &format!(", {setting}"),
            None => {
                self.warnings.push(Objection { setting, why: why.into(), remedy: remedy.into() });
            }
        }
    }

    /// Notes a refusal whose text is not in a table.
    pub fn refuse(&mut self, setting: impl Into<String>, why: &str, remedy: &str) {
        let setting = setting.into();
        self.refusals.push(Objection { setting, why: why.into(), remedy: remedy.into() });
    }

    /// Adds the notices of another source.
    pub fn extend(&mut self, other: Self) {
        for (why, settings) in other.ignored {
            self.ignored.entry(why).or_default().extend(settings);
        }
        self.warnings.extend(other.warnings);
        self.refusals.extend(other.refusals);
    }

    /// Fails if a setting is refused. The error names all refusals, so that one edit can correct them.
    pub fn check(&self) -> Result<(), String> {
        let mut lines = Vec::new();
        for Objection { setting, why, remedy } in &self.refusals {
            lines.push(format!("{setting} is refused: {why}\n  try: {remedy}"));
        }
        if lines.is_empty() { Ok(()) } else { Err(lines.join("\n")) }
    }

    /// Logs one line for each reason. The log must have been started.
    pub fn log(&self) {
        for (why, settings) in &self.ignored {
            tracing::info!(name: EVENT, setting = settings.join(", "), why, "ignored a setting");
        }
        for Objection { setting, why, remedy } in &self.warnings {
            tracing::warn!(name: EVENT, setting, why, remedy, "a setting needs attention");
        }
    }
}

/// The name of the events of [`Notices::log`]. They come in one burst, which a rate limit must let pass.
pub const EVENT: &str = "setting";
