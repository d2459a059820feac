//! Discovers the initial members of a cluster when the configuration only specifies how many there
//! are.
//!
//! All initial members need the same list. A cluster only forms once every member on its list has
//! agreed, so two lists that overlap but differ can never produce two clusters.

use crate::config::Lookup;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use base::limits::VOTERS_MAX;
use metadata::bootstrap::MemberSpec;
use model::servers::address_of;

/// Instructions for starting servers one at a time. They end by removing `-bootstrap`, because a
/// server that keeps that flag could start a second cluster after losing its disk.
const ONE_BY_ONE: &str = "start one server with -bootstrap and the others with only -retry-join; then replace \
     -bootstrap with -retry-join on the first server";

/// The next step for a server that has found no running cluster.
#[derive(PartialEq, Eq, Debug)]
pub(super) enum InitialMembers {
    /// Bootstrap a cluster with the servers at these peer URLs.
    Known(Vec<String>),
    Wait(String),
    Reject(String),
}

/// Builds the initial member list from peer URLs. Each member is named after its address until it
/// publishes its real name.
pub(super) fn members_at(urls: &[String]) -> Vec<MemberSpec> {
    let member =
        |url: &String| MemberSpec { name: address_of(url).into(), peer_urls: [url.clone()].into() };
    urls.iter().map(member).collect()
}

/// Determines the initial members. If there are exactly as many seeds as expected, they are the
/// initial members. If there are fewer, the list is filled up from `new`, the servers that have
/// responded and have no cluster yet.
pub(super) fn collect(
    own: &String,
    expected: usize,
    lookup: &Lookup,
    new: &[String],
) -> InitialMembers {
    if let Some(name) = &lookup.unresolved {
        return InitialMembers::Wait(format!("cannot resolve {name}"));
    }
    let count = lookup.seeds.iter().filter(|it| it.endpoint.is_some()).count() + 1;
    if lookup.seeds.len() == expected && count > expected {
        return InitialMembers::Wait(format!(
            "this server's address, {own}, is not one of the {expected} join addresses that \
             will bootstrap the cluster"
        ));
    }
    if count > expected || expected > VOTERS_MAX {
        return InitialMembers::Reject(format!(
            "no cluster is running at the join addresses, and they list {count} servers \
             including this one, but bootstrap_expect is {expected}\n  \
             try: on each initial server (at most {VOTERS_MAX}), list all initial servers in \
             retry_join and set bootstrap_expect to their number; or {ONE_BY_ONE}"
        ));
    }
    let mut all: BTreeSet<&String> =
        lookup.seeds.iter().map(|it| &it.peer_url).chain([own]).collect();
    if all.len() < count {
        return InitialMembers::Reject(format!(
            "servers that bootstrap a cluster together must have different IP addresses and the \
             same ports.server\n  \
             try: {ONE_BY_ONE}"
        ));
    }
    for url in new {
        if all.len() < expected {
            all.insert(url);
        }
    }
    if all.len() < expected {
        return InitialMembers::Wait(format!("found {} of {expected} expected servers", all.len()));
    }
    InitialMembers::Known(all.into_iter().cloned().collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Seed;

    fn at(host: u8) -> String {
        format!("http://10.0.0.{host}:8300")
    }

    fn initial_members(own: u8, expected: usize, seeds: &[u8], new: &[u8]) -> InitialMembers {
        let seed =
            |host: &u8| Seed { endpoint: (*host != own).then(|| at(*host)), peer_url: at(*host) };
        let lookup = Lookup { seeds: seeds.iter().map(seed).collect(), ..Lookup::default() };
        collect(&at(own), expected, &lookup, &Vec::from_iter(new.iter().copied().map(at)))
    }

    #[test]
    fn listed_and_discovered_servers_yield_the_same_initial_members() {
        let all = InitialMembers::Known([1, 2, 3].map(at).into());
        assert_eq!(initial_members(1, 3, &[1, 2, 3], &[4]), all);
        assert_eq!(initial_members(2, 3, &[1, 3], &[]), all);
        assert_eq!(initial_members(1, 3, &[], &[2, 3, 4]), all);
        assert_eq!(initial_members(1, 1, &[], &[2]), InitialMembers::Known([at(1)].into()));
    }

    #[test]
    fn server_waits_while_the_initial_members_are_undetermined() {
        for found in [
            initial_members(1, 3, &[1, 2], &[2]),
            initial_members(4, 3, &[1, 2, 3], &[]),
            initial_members(2, 1, &[1], &[]),
        ] {
            assert!(matches!(found, InitialMembers::Wait(_)), "{found:?}");
        }
    }

    #[test]
    fn list_that_could_form_two_clusters_or_none_is_rejected() {
        for found in [
            initial_members(1, 1, &[1, 2, 3], &[]),
            initial_members(1, 3, &[1, 2, 3, 4, 5, 6], &[]),
            initial_members(1, 3, &[2, 2], &[]),
        ] {
            assert!(matches!(found, InitialMembers::Reject(_)), "{found:?}");
        }
    }
}
