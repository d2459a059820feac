//! Tells apart the clusters that respond at a list of addresses.

use std::collections::{BTreeMap, BTreeSet};

/// What the node at one address says of its cluster.
pub struct Responder {
    /// The address.
    pub address: String,
    /// etcd's id of the cluster, which follows from the flags of its founders.
    pub cluster_id: u64,
    /// The random identity, if the node knows one.
    pub identity: Option<String>,
}

/// The addresses of each cluster, by its id and, where that is ambiguous, its identity. A node without an identity may
/// only lag, so it never counts as a further cluster with the same id.
pub(super) fn addresses_by_cluster(responders: &[Responder]) -> BTreeMap<String, Vec<String>> {
    let mut clusters: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for Responder { address, cluster_id, identity } in responders {
        let with_same_id = responders.iter().filter(|it| it.cluster_id == *cluster_id);
        let identities: BTreeSet<_> = with_same_id.filter_map(|it| it.identity.as_ref()).collect();
        let name = match identity {
            _ if identities.len() < 2 => format!("{cluster_id:x}"),
            Some(identity) => format!("{cluster_id:x} (identity {identity})"),
            None => continue,
        };
        clusters.entry(name).or_default().push(address.clone());
    }
    clusters
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_two_known_identities_split_a_cluster_id() {
        let names = |identities: [Option<&str>; 3]| {
            let responders = identities.map(|it| Responder {
                address: String::new(),
                cluster_id: 7,
                identity: it.map(String::from),
            });
            Vec::from_iter(addresses_by_cluster(&responders).into_keys())
        };
        assert_eq!(names([Some("a"), Some("a"), None]), ["7"]);
        assert_eq!(names([Some("a"), Some("b"), None]), ["7 (identity a)", "7 (identity b)"]);
    }
}
