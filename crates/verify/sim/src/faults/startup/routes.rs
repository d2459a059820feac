//! Routes connection attempts by address.

use std::collections::{BTreeMap, BTreeSet};

/// The result of connecting to an address.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Reach {
    /// The connection reaches the process on this machine.
    Process(usize),
    Refused,
    Unresponsive,
}

#[derive(Debug)]
struct Port {
    /// The machine that most recently had this address.
    node: usize,
    reach: Reach,
}

/// The addresses and partitions. A peer URL also represents the same machine's client address.
#[derive(Debug, Default)]
pub(super) struct Routes {
    ports: BTreeMap<String, Port>,
    cuts: BTreeSet<[usize; 2]>,
    /// If true, a partition refuses connections, as a firewall might. Otherwise it drops packets.
    pub(super) cuts_refuse: bool,
}

impl Routes {
    /// Allocates an address that has never been used.
    pub(super) fn allocate(&mut self, node: usize) -> String {
        let url = format!("http://10.0.0.{}:2380", self.ports.len() + 1);
        self.set(&url, node, Reach::Refused);
        url
    }

    pub(super) fn set(&mut self, url: &str, node: usize, reach: Reach) {
        self.ports.insert(url.into(), Port { node, reach });
    }

    pub(super) fn reach(&self, from: usize, url: &str) -> Reach {
        match self.ports.get(url) {
            Some(port) if !self.is_cut(from, port.node) => port.reach,
            Some(_) if self.cuts_refuse => Reach::Refused,
            _ => Reach::Unresponsive,
        }
    }

    pub(super) fn is_cut(&self, one: usize, other: usize) -> bool {
        self.cuts.contains(&[one, other])
    }

    pub(super) fn cut(&mut self, one: usize, other: usize) {
        if one != other {
            self.cuts.extend([[one, other], [other, one]]);
        }
    }

    pub(super) fn heal(&mut self) {
        self.cuts.clear();
    }
}
