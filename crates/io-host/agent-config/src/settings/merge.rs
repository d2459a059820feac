//! Collects the settings of all sources in order, and applies the table's rule to each one that is still in force.

use std::collections::BTreeSet;

use super::draft::Draft;
use super::input::Input;
use super::table::{ALIASES, Rule, TABLE};
use crate::config::{Config, Ignored};
use crate::error::{Error, Origin, Problem, unknown};
use crate::files::Document;
use crate::flags::Flag;
use crate::limits::PROBLEMS_MAX;
use crate::syntax::{Node, Value};

struct Assignment {
    /// The current name of the setting. `input` has the name that was written.
    key: &'static str,
    rule: &'static Rule,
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
        // Within one file, the current name of a setting wins over its old name.
        if let Some(added) = self.assignments.get_mut(first..) {
            added.sort_by_key(|it| it.key == it.input.name);
        }
    }

    pub(crate) fn add_flag(&mut self, flag: &Flag) {
        self.add(flag.key, &flag.node, Origin::Flag(flag.name));
    }

    /// `prefix` is empty or ends with a dot.
    fn add_section(&mut self, prefix: &str, node: &Node, origin: &Origin) {
        let Some(entries) = node.entries() else {
            let what = prefix.strip_suffix('.').map_or("the file".into(), |it| format!("`{it}`"));
            return self.report(origin.at(node.line).problem(format!("{what} must be an object")));
        };
        for entry in entries {
            let origin = origin.at(entry.node.line);
            if entry.key.contains('.') {
                self.report(origin.problem("a key cannot contain a dot; nest it in an object"));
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
        if let Some((key, rule)) = rules().find(|(key, _)| *key == current) {
            if !is_null {
                let name = alias.map_or(key, |(old, _)| old);
                let input = Input { name, node: node.clone(), origin };
                self.assignments.push(Assignment { key, rule, input });
            }
            return;
        }
        let prefix = format!("{path}.");
        if !rules().any(|(key, _)| key.starts_with(&prefix)) {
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

    /// Applies the settings on top of `base`.
    pub(crate) fn finish(mut self, base: Config) -> Result<Config, Error> {
        let mut draft = Draft::new(base);
        for Assignment { key, rule, input } in in_force(std::mem::take(&mut self.assignments)) {
            if self.problems.len() == PROBLEMS_MAX {
                break;
            }
            match rule {
                Rule::Honour(apply) => {
                    if let Err(problem) = apply(&mut draft, &input) {
                        self.report(problem);
                    }
                    draft.origins.insert(key, input.origin);
                }
                Rule::Ignore(reason) => {
                    if !draft.ignored.iter().any(|it| it.name == input.name) {
                        let Input { name, origin, .. } = input;
                        draft.ignored.push(Ignored { name, origin, reason });
                    }
                }
                Rule::Refuse(_) if input.is_off() => {}
                Rule::RefuseUnless(accepted, _) if input.is_one_of(accepted) => {}
                Rule::Refuse(reason) | Rule::RefuseUnless(_, reason) => {
                    self.report(input.problem(&format!("is refused: {reason}")));
                }
            }
        }
        if self.problems.is_empty() {
            return Ok(draft.finish()?);
        }
        Err(Error { problems: self.problems })
    }
}

/// Drops the single values that a later one replaces. Such a value is neither refused nor resolved.
fn in_force(mut assignments: Vec<Assignment>) -> Vec<Assignment> {
    let mut replaced = BTreeSet::new();
    assignments.reverse();
    assignments.retain(|it| {
        matches!(it.input.node.value, Value::List(_) | Value::Object(_)) || replaced.insert(it.key)
    });
    assignments.reverse();
    assignments
}

fn rules() -> impl Iterator<Item = (&'static str, &'static Rule)> {
    TABLE.iter().flat_map(|(keys, rule)| keys.iter().map(move |key| (*key, rule)))
}

/// The names of all settings and sections.
fn known_names() -> impl Iterator<Item = &'static str> {
    let keys = rules().map(|(key, _)| key).chain(ALIASES.iter().map(|(old, _)| *old));
    keys.flat_map(|key| [key, key.rsplit_once('.').map_or(key, |(section, _)| section)])
}
