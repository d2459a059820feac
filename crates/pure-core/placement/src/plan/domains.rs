//! Limits how many replicas of a shard can be in the same failure domain.

use crate::place::Node;
use alloc::collections::BTreeMap;

/// Returns the maximum number of a shard's replicas in any one domain. This is 1 if there are
/// enough domains, and otherwise the smallest limit at which all replicas can be placed.
pub(super) fn per_domain_max(nodes: &[Node], replicas: usize) -> usize {
    let mut sizes: BTreeMap<u32, usize> = BTreeMap::new();
    nodes.iter().for_each(|node| *sizes.entry(node.domain).or_default() += 1);
    let holds = |per_domain_max: &usize| {
        sizes.values().map(|size| size.min(per_domain_max)).sum::<usize>() >= replicas
    };
    (1..replicas).find(holds).unwrap_or(replicas)
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::NodeId;

    #[test]
    fn the_per_domain_limit_is_the_smallest_that_fits_all_replicas() {
        let nodes = |domains: &[u32]| -> std::vec::Vec<Node> {
            let node = |(id, domain): (u64, &u32)| Node {
                id: NodeId(id),
                weight: 1,
                domain: *domain,
                stays: true,
            };
            (1..).zip(domains).map(node).collect()
        };
        for (domains, replicas, expected) in [
            (&[1, 2, 3][..], 3, 1),
            (&[1, 1, 2, 2], 3, 2),
            (&[1, 2, 2, 2, 2], 5, 4),
            (&[7, 7, 7], 3, 3),
            (&[7, 7, 7], 1, 1),
        ] {
            assert_eq!(per_domain_max(&nodes(domains), replicas), expected, "{domains:?}");
        }
    }
}
