//! Detects when a list of endpoints leads to more than one cluster.

use std::collections::{BTreeMap, BTreeSet};

/// The cluster identity reported by the node at one endpoint.
pub struct Responder {
    /// The endpoint's address.
    pub address: String,
    /// The etcd cluster ID, which is derived from the flags of the initial members.
    pub cluster_id: u64,
    /// The cluster's randomly generated identity, if the node knows it.
    pub identity: Option<String>,
}

/// Groups addresses by cluster ID, and also by identity if several clusters share an ID. A node
/// with no identity may simply be lagging, so it is never counted as a separate cluster with the
/// same ID.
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
