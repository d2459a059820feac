//! Finds the checks that a client's request could remove or make critical, which would end the
//! sessions that depend on them.

use crate::definition::Runner;
use crate::registry::{Change, Registry};
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;

/// The reach of one request. As elsewhere, the empty service ID stands for the node.
#[derive(Debug)]
pub struct AtRisk<'a> {
    registry: &'a Registry,
    node: &'a str,
    checks: BTreeSet<&'a str>,
    /// The services that may become critical, or be deregistered along with all their checks.
    services: BTreeSet<&'a str>,
}

impl<'a> AtRisk<'a> {
    pub(crate) const fn new(registry: &'a Registry, node: &'a str) -> Self {
        Self { registry, node, checks: BTreeSet::new(), services: BTreeSet::new() }
    }

    /// Returns the IDs of the checks that a change puts at risk.
    #[must_use]
    pub fn of_change(mut self, change: &'a Change) -> Vec<String> {
        match change {
            Change::Register(new) => {
                self.services.extend(new.service.iter().map(|it| it.id.as_str()));
                for check in new.checks.iter().map(|it| &it.check) {
                    self.checks.insert(&check.id);
                    self.services.insert(&check.service_id);
                }
            }
            Change::DeregisterService(id) => _ = self.services.insert(id),
            Change::DeregisterCheck(id) => _ = self.checks.insert(id),
            // Maintenance never gets a service deregistered, so it only affects the aliases.
            Change::Maintenance { service, reason: Some(_) } => _ = self.add_aliases_of(service),
            Change::Maintenance { reason: None, .. } | Change::Files(_) | Change::Reap => {}
        }
        self.finish()
    }

    /// Returns the IDs of the checks that are at risk if the check `id` becomes critical.
    #[must_use]
    pub fn of_failure(mut self, id: &'a str) -> Vec<String> {
        self.checks.insert(id);
        let entry = self.registry.checks.get(id);
        self.services.extend(entry.map(|it| it.value.check.service_id.as_str()));
        self.finish()
    }

    /// Adds the alias checks that mirror a service, and returns the services that this adds.
    fn add_aliases_of(&mut self, target: &str) -> Vec<&'a str> {
        let mut added = Vec::new();
        for definition in self.registry.checks.values().map(|it| &it.value) {
            if let Runner::Alias { node, service } = &definition.runner
                && (node.is_empty() || node.eq_ignore_ascii_case(self.node))
                && (target.is_empty() || service == target)
            {
                self.checks.insert(&definition.check.id);
                let own = definition.check.service_id.as_str();
                added.extend(self.services.insert(own).then_some(own));
            }
        }
        added
    }

    fn finish(mut self) -> Vec<String> {
        let mut open = Vec::from_iter(self.services.iter().copied());
        while let Some(service) = open.pop() {
            open.extend(self.add_aliases_of(service));
        }
        // The node itself is never deregistered.
        self.services.remove("");
        let all = self.registry.checks.values().map(|it| &it.value.check);
        all.filter(|it| self.checks.contains(&*it.id) || self.services.contains(&*it.service_id))
            .map(|it| it.id.clone())
            .collect()
    }
}
