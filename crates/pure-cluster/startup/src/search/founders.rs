//! Collects the founders of a cluster whose configuration gives only their number.
//!
//! All founders need the same list. A cluster begins only once all of its founders have agreed, so lists that overlap but
//! differ never give two clusters.

use crate::config::Lookup;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use base::limits::VOTERS_MAX;
use metadata::bootstrap::MemberSpec;
use model::servers::address_of;

/// A server that keeps `-bootstrap` may start a second cluster after the loss of its disk.
const ONE_BY_ONE: &str = "start one with -bootstrap, and the others with only -retry-join; then give the first one \
                          -retry-join in place of -bootstrap";

/// What a server does while no cluster runs.
#[derive(PartialEq, Eq, Debug)]
pub(super) enum Founders {
    /// It founds one with the servers at these peer URLs.
    Known(Vec<String>),
    Wait(String),
    Refuse(String),
}

/// A founder is listed under its peer address until it tells the cluster its name.
pub(super) fn members_at(urls: &[String]) -> Vec<MemberSpec> {
    let member =
        |url: &String| MemberSpec { name: address_of(url).into(), peer_urls: [url.clone()].into() };
    urls.iter().map(member).collect()
}

/// The seeds are the founders if they are as many as expected. If they are fewer, the servers that have answered as `new`
/// ones count.
pub(super) fn collect(own: &String, expected: usize, lookup: &Lookup, new: &[String]) -> Founders {
    if let Some(name) = &lookup.unresolved {
        return Founders::Wait(format!("{name} has no address"));
    }
    let count = lookup.seeds.iter().filter(|it| it.endpoint.is_some()).count() + 1;
    if lookup.seeds.len() == expected && count > expected {
        return Founders::Wait(format!(
            "this server's address, {own}, is not among the {expected} that start the cluster"
        ));
    }
    if count > expected || expected > VOTERS_MAX {
        return Founders::Refuse(format!(
            "no cluster runs at the join addresses, and with this server they name {count}, not the {expected} that \
             are to start one\n  \
             try: on each of up to {VOTERS_MAX} first servers, list all of them in retry_join and set bootstrap_expect \
             to their number; or {ONE_BY_ONE}"
        ));
    }
    let mut all: BTreeSet<&String> =
        lookup.seeds.iter().map(|it| &it.peer_url).chain([own]).collect();
    if all.len() < count {
        return Founders::Refuse(format!(
            "servers that start a cluster together need an IP address each, and the same ports.server\n  try: {ONE_BY_ONE}"
        ));
    }
    for url in new {
        if all.len() < expected {
            all.insert(url);
        }
    }
    if all.len() < expected {
        return Founders::Wait(format!("{} of {expected} servers are known", all.len()));
    }
    Founders::Known(all.into_iter().cloned().collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Seed;

    fn at(host: u8) -> String {
        format!("http://10.0.0.{host}:8300")
    }

    fn founders(own: u8, expected: usize, seeds: &[u8], new: &[u8]) -> Founders {
        let seed =
            |host: &u8| Seed { endpoint: (*host != own).then(|| at(*host)), peer_url: at(*host) };
        let lookup = Lookup { seeds: seeds.iter().map(seed).collect(), ..Lookup::default() };
        collect(&at(own), expected, &lookup, &Vec::from_iter(new.iter().copied().map(at)))
    }

    #[test]
    fn servers_get_the_same_founders_whether_they_list_themselves_or_are_called() {
        let all = Founders::Known([1, 2, 3].map(at).into());
        assert_eq!(founders(1, 3, &[1, 2, 3], &[4]), all);
        assert_eq!(founders(2, 3, &[1, 3], &[]), all);
        assert_eq!(founders(1, 3, &[], &[2, 3, 4]), all);
        assert_eq!(founders(1, 1, &[], &[2]), Founders::Known([at(1)].into()));
    }

    #[test]
    fn a_server_waits_for_what_may_still_come() {
        for found in [
            founders(1, 3, &[1, 2], &[2]),
            founders(4, 3, &[1, 2, 3], &[]),
            founders(2, 1, &[1], &[]),
        ] {
            assert!(matches!(found, Founders::Wait(_)), "{found:?}");
        }
    }

    #[test]
    fn a_list_that_could_give_two_clusters_or_none_is_refused() {
        for found in [
            founders(1, 1, &[1, 2, 3], &[]),
            founders(1, 3, &[1, 2, 3, 4, 5, 6], &[]),
            founders(1, 3, &[2, 2], &[]),
        ] {
            assert!(matches!(found, Founders::Refuse(_)), "{found:?}");
        }
    }
}
