//! Guesses from their lists of members whether servers belong to one cluster. It is for clusters at version 1, which
//! have no identity.

use api::consul::link;

/// Whether a server that gives this list belongs to the cluster of the known servers.
pub(super) fn is_same_cluster(listed: &link::Servers, known: &link::Servers) -> bool {
    Overlap::between(listed, known) == Overlap::Majority
}

/// The servers that seem to be left of those that an agent remembers, if none of their `lists` [`is_same_cluster`].
pub(super) fn survivors<T>(
    servers: impl Iterator<Item = T>,
    lists: &[Option<link::Servers>],
    known: &link::Servers,
) -> Vec<T> {
    let mut survivors = Vec::new();
    for (server, listed) in servers.zip(lists) {
        match listed.as_ref().map_or(Overlap::None, |it| Overlap::between(it, known)) {
            Overlap::Majority => return Vec::new(),
            Overlap::Minority => survivors.push(server),
            Overlap::None => {}
        }
    }
    survivors
}

/// How many of the known servers another list names.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Overlap {
    None,
    /// The other servers may have been replaced while the agent was down.
    Minority,
    Majority,
}

impl Overlap {
    fn between(listed: &link::Servers, known: &link::Servers) -> Self {
        let shared = listed.keys().filter(|id| known.contains_key(id)).count();
        if 2 * shared > known.len() {
            Self::Majority
        } else if shared > 0 && listed.len() > 1 {
            Self::Minority
        } else {
            // A server that has bootstrapped again on an empty disk has its former id, and lists only itself.
            Self::None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_that_lists_only_itself_is_not_taken_for_a_survivor() {
        let servers = |ids: &[u64]| ids.iter().map(|id| (*id, Vec::new())).collect();
        let overlap = |listed| Overlap::between(&servers(listed), &servers(&[1, 2, 3]));
        assert_eq!(overlap(&[1]), Overlap::None);
        assert_eq!(overlap(&[4, 5]), Overlap::None);
        assert_eq!(overlap(&[1, 4]), Overlap::Minority);
        assert_eq!(overlap(&[1, 2]), Overlap::Majority);
    }
}
