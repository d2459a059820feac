//! Propagates changes to a node to the topics of its services.

use crate::key::{self, Topic};
use crate::state::table::Table;
use alloc::collections::BTreeSet;
use alloc::string::String;
use model::Meter;

/// The nodes that a command has changed in a way that affects all of their services. The services'
/// topics are updated at the end of the command, so that they are only visited once no matter how
/// often a node changed.
#[derive(Default, Debug)]
pub(in crate::state) struct ChangedNodes(BTreeSet<String>);

impl ChangedNodes {
    pub(super) fn touch(&mut self, table: &mut Table, node: &str) {
        table.touch(Topic::Node(node));
        self.0.insert(node.to_ascii_lowercase());
    }

    pub(in crate::state) fn touch_services(self, table: &mut Table) {
        for node in self.0 {
            let mut names = BTreeSet::new();
            let mut work = 0;
            for row in table.scan(key::on_node(key::SERVICES, &node, "")) {
                work += Meter::VISIT;
                if let Some(service) = row.service()
                    && !names.contains(&service.name)
                {
                    names.insert(service.name.clone());
                }
            }
            table.meter_mut().charge(work);
            names.iter().for_each(|name| table.touch(Topic::Service(name)));
        }
    }
}
