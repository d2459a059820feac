//! Passes the changes of a node on to the topics of its services.

use crate::key::{self, Topic};
use crate::state::table::Table;
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use model::Meter;

/// The nodes that a command has changed in a way that all their services show. The services follow at the end of the
/// command, so that many changes of one node visit them once.
#[derive(Default, Debug)]
pub(in crate::state) struct ChangedNodes(BTreeSet<String>);

impl ChangedNodes {
    pub(super) fn touch(&mut self, table: &mut Table, node: &str) {
        table.touch(Topic::Node(node));
        self.0.insert(node.to_ascii_lowercase());
    }

    pub(in crate::state) fn touch_services(self, table: &mut Table) {
        for node in self.0 {
            let rows: Vec<_> =
                table.scan(key::on_node(key::SERVICES, &node, "")).cloned().collect();
            table.meter_mut().charge(Meter::VISIT * rows.len() as u64);
            let names: BTreeSet<&str> =
                rows.iter().filter_map(|row| Some(row.service()?.name.as_str())).collect();
            names.into_iter().for_each(|name| table.touch(Topic::Service(name)));
        }
    }
}
