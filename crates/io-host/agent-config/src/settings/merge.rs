//! Collects the settings from all sources in order, and applies the settings tables to each value
//! that has not been overridden.

use std::collections::BTreeSet;

use treatment::Treatment;

use super::draft::Draft;
use super::exceptions::{OUT_OF_SCOPE, rules};
use super::fields;
use super::input::Input;
use super::rule::Rule;
use super::table::{ALIASES, Setter, TABLE};
use crate::config::Config;
use crate::error::{Error, Origin, Problem, unknown};
use crate::files::Document;
use crate::flags::Flag;
use crate::limits::PROBLEMS_MAX;
use syntax::{Node, Value};

struct Assignment {
    /// The current name of the setting. `input` has the name that was actually used, which may be a
    /// legacy alias.
    key: &'static str,
    input: Input,
}

#[derive(Default)]
pub(crate) struct Merger {
    assignments: Vec<Assignment>,
    problems: Vec<Problem>,
}

impl Merger {
    pub(crate) fn add_document(&mut self, document: &Document) {
        let first = self.assignments.len();
        match document.parse() {
            Ok(root) => self.add_section("", &root, &document.origin),
            Err(problem) => self.report(problem),
        }
        // Within a file, the current name of a setting takes precedence over its legacy name.
        if let Some(added) = self.assignments.get_mut(first..) {
            added.sort_by_key(|it| it.key == it.input.name);
        }
    }

    pub(crate) fn add_flag(&mut self, flag: &Flag) {
        self.add(flag.key, &flag.node, Origin::Flag(flag.name));
    }

    /// Adds the entries of a section. `prefix` is either empty or ends with a dot.
    fn add_section(&mut self, prefix: &str, node: &Node, origin: &Origin) {
        let Some(entries) = node.entries() else {
            let what = prefix.strip_suffix('.').map_or("the file".into(), |it| format!("`{it}`"));
            return self.report(origin.at(node.line).problem(format!("{what} must be an object")));
        };
        for entry in entries {
            let origin = origin.at(entry.node.line);
            if entry.key.contains('.') {
                self.report(
                    origin.problem("a key cannot contain a dot; use a nested object instead"),
                );
            } else {
                let path = format!("{prefix}{}", entry.key.to_ascii_lowercase());
                self.add(&path, &entry.node, origin);
            }
        }
    }

    fn add(&mut self, path: &str, node: &Node, origin: Origin) {
        if self.problems.len() == PROBLEMS_MAX {
            return;
        }
        let is_null = matches!(node.value, Value::Null);
        let alias = ALIASES.iter().find(|(old, _)| *old == path);
        let current = alias.map_or(path, |(_, current)| current);
        if let Some(key) = keys().find(|key| *key == current) {
            if !is_null {
                let name = alias.map_or(key, |(old, _)| old);
                let input = Input { name, node: node.clone(), origin };
                self.assignments.push(Assignment { key, input });
            }
            return;
        }
        let prefix = format!("{path}.");
        if !keys().any(|key| key.starts_with(&prefix)) {
            self.report(origin.problem(unknown("key", path, known_names())));
        } else if !is_null {
            self.add_section(&prefix, node, &origin);
        }
    }

    fn report(&mut self, problem: Problem) {
        if self.problems.len() < PROBLEMS_MAX {
            self.problems.push(problem);
        }
    }

    /// Applies the valid settings and skips the rest.
    pub(crate) fn salvage(self) -> Config {
        let mut draft = Draft::default();
        for Assignment { key, input } in in_force(self.assignments) {
            if let Some(apply) = setter(key) {
                _ = apply(&mut draft, &input);
            }
        }
        Config::clone(&draft)
    }

    /// Applies the settings on top of `base`.
    pub(crate) fn finish(mut self, base: Config) -> Result<Config, Error> {
        let mut draft = Draft::new(base);
        let assignments = in_force(std::mem::take(&mut self.assignments));
        let has_syslog = assignments
            .iter()
            .any(|it| it.key == "enable_syslog" && matches!(it.input.boolean(), Ok(Some(true))));
        for Assignment { key, input } in &assignments {
            if self.problems.len() < PROBLEMS_MAX
                && let Some(apply) = setter(key)
                && let Err(problem) = apply(&mut draft, input)
                && (has_syslog || *key != "syslog_facility")
            {
                self.report(problem);
            }
            draft.origins.insert(key, input.origin.clone());
        }
        // Rule scopes depend on the supported settings, so resolve those first.
        draft.resolve();
        let mut noted = BTreeSet::new();
        for Assignment { key, input } in &assignments {
            match exception(key, input, &draft) {
                Some(Treatment::Rejected { why, hint }) => {
                    self.report(input.problem(&format!("is not supported: {why}; try: {hint}")));
                }
                Some(treatment) if noted.insert(key) => draft.notices.add(input.name, treatment),
                _ => {}
            }
        }
        if self.problems.is_empty() {
            let mut config = draft.finish()?;
            fields::review(&mut config);
            return Ok(config);
        }
        Err(Error { problems: self.problems })
    }
}

/// Returns how an unsupported setting is handled, or `None` if the setting is supported or its
/// value is harmless.
fn exception(key: &str, input: &Input, draft: &Draft) -> Option<Treatment> {
    let mut otherwise = None;
    for rule in rules().filter(|it| it.concerns(key, input)) {
        if (rule.scope.holds)(draft) {
            return Some(rule.treatment);
        }
        otherwise = setter(key).is_none().then_some(OUT_OF_SCOPE);
    }
    otherwise
}

/// Removes scalar values that are overridden by a later assignment, so that they are neither
/// validated nor resolved.
fn in_force(mut assignments: Vec<Assignment>) -> Vec<Assignment> {
    let mut replaced = BTreeSet::new();
    assignments.reverse();
    assignments.retain(|it| {
        matches!(it.input.node.value, Value::List(_) | Value::Object(_)) || replaced.insert(it.key)
    });
    assignments.reverse();
    assignments
}

fn setter(key: &str) -> Option<Setter> {
    TABLE.iter().find(|(keys, _)| keys.contains(&key)).map(|(_, setter)| *setter)
}

fn keys() -> impl Iterator<Item = &'static str> {
    let obeyed = TABLE.iter().flat_map(|(keys, _)| keys.iter().copied());
    obeyed.chain(rules().flat_map(Rule::keys).filter(|key| !key.ends_with('*')))
}

/// Returns the names of all settings and sections.
fn known_names() -> impl Iterator<Item = &'static str> {
    let keys = keys().chain(ALIASES.iter().map(|(old, _)| *old));
    keys.flat_map(|key| [key, key.rsplit_once('.').map_or(key, |(section, _)| section)])
}
