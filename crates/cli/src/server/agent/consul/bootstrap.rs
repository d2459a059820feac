//! Finds the cluster of a server without data: one that runs at its join addresses, or else a new one.
//!
//! Consul's servers find each other by gossip, and any `bootstrap_expect` of them begin. Here all initial members need the
//! same list. So a server bootstraps only if it and its join addresses are exactly that many servers, or if the one
//! server that all name has collected such a list (see `hub`). A cluster begins only once all of its initial members have agreed, so lists that overlap but differ never give two clusters.

use super::flags::Network;
use super::hub::{self, Hub};
use crate::failure::Failure;
use crate::os;
use crate::server::join;
use client::wire::Member;
use futures_util::future::join_all;
use server::config::{ServerConfig, VOTERS_MAX};
use std::collections::BTreeSet;
use std::net::{SocketAddr, ToSocketAddrs};
use std::time::Duration;
use tracing::warn;

const PAUSE: Duration = Duration::from_millis(500);
/// The bound on the servers that are asked in one round.
const PROBES_MAX: usize = 32;
/// A server that keeps `-bootstrap` may start a second cluster after the loss of its disk.
const ONE_BY_ONE: &str = "start one with -bootstrap, and the others with only -retry-join; then give the first one \
                          -retry-join in place of -bootstrap";

/// What the settings say about a new cluster.
#[derive(Clone, Copy, Debug)]
pub(super) struct Wanted {
    /// This server starts it, whatever the join addresses are.
    pub(super) is_alone: bool,
    /// `bootstrap_expect`.
    pub(super) expected: Option<usize>,
}

/// What the join addresses stand for now.
#[derive(Debug, Default)]
struct Listed {
    /// Client addresses.
    servers: BTreeSet<SocketAddr>,
    /// Whether there are DNS names, whose addresses may still change.
    has_names: bool,
    /// A name without an address.
    unresolved: Option<String>,
}

/// What a server does while no cluster runs.
#[derive(PartialEq, Eq, Debug)]
enum Plan {
    /// With the servers at these client addresses.
    Bootstrap(BTreeSet<SocketAddr>),
    Wait(String),
    Refuse(String),
}

/// Sets the initial members in `config`, or joins a cluster. It waits until one of the two is possible.
pub(super) fn prepare(
    network: &Network,
    wanted: Wanted,
    config: &mut ServerConfig,
) -> Result<(), Failure> {
    let mut logged = String::new();
    let mut hub = None;
    loop {
        let listed = Listed::resolve(network);
        let others = listed.others(network.own);
        let probes = os::block_on(async {
            Ok(join_all(others.iter().map(|it| join::probe(it, config))).await)
        })?;
        let mut failures = Vec::new();
        for (endpoint, probe) in others.iter().zip(probes) {
            match probe? {
                Ok(()) => return join_at(endpoint, network, config),
                Err(why) => failures.push(why),
            }
        }
        let plan = match (wanted.expected, listed.hub(network.own, wanted.expected)) {
            _ if wanted.is_alone => {
                match member_lists(&others, config)?.iter().any(Option::is_some) {
                    true => Plan::Wait("a cluster exists, but has no leader".into()),
                    false => Plan::Bootstrap([network.own].into()),
                }
            }
            (Some(expected), Some(address)) => plan_with_hub(network, expected, address, &mut hub)?,
            (expected, _) => listed.plan(network.own, expected),
        };
        match plan {
            Plan::Bootstrap(servers) => {
                // A member is listed under its peer address until it tells the cluster its name.
                let name = |it: &SocketAddr| network.peer_address(it.ip()).to_string();
                let member = |it: &SocketAddr| (name(it), vec![network.peer_url(it.ip())]);
                config.initial_cluster = servers.iter().map(member).collect();
                config.listed_as = Some(name(&network.own));
                return Ok(());
            }
            Plan::Refuse(why) => return Err(Failure::error(why)),
            Plan::Wait(why) if why == logged => {}
            Plan::Wait(why) => {
                warn!(
                    why,
                    servers = failures.join("; "),
                    "no cluster runs at the join addresses; waiting"
                );
                logged = why;
            }
        }
        std::thread::sleep(PAUSE);
    }
}

/// The plan by the list of the hub at `address`, which may be this server.
fn plan_with_hub(
    network: &Network,
    expected: usize,
    address: SocketAddr,
    own: &mut Option<Hub>,
) -> Result<Plan, Failure> {
    let servers = match own {
        _ if address != network.own => hub::ask(address, network.own, expected),
        Some(hub) => hub.servers(),
        None => own.insert(Hub::start(network, expected)?).servers(),
    };
    Ok(match servers {
        Some(servers) => Listed { servers, ..Listed::default() }.plan(network.own, Some(expected)),
        None => Plan::Wait(format!(
            "{address} has not heard of {expected} new servers yet; they need it in retry_join, and UDP to that port"
        )),
    })
}

/// The members as each of these servers knows them, if it tells.
fn member_lists(
    servers: &[String],
    config: &ServerConfig,
) -> Result<Vec<Option<Vec<Member>>>, Failure> {
    os::block_on(async {
        Ok(join_all(servers.iter().map(|it| join::members_at(it, config))).await)
    })
}

/// Refuses the start of a member that the others know at another address: they would hear it, and never reach it.
pub(super) fn check_address(network: &Network, config: &ServerConfig) -> Result<(), Failure> {
    let others = Listed::resolve(network).others(network.own);
    let lists = member_lists(&others, config)?;
    let url = network.peer_url(network.own.ip());
    let known = others.iter().zip(lists).filter_map(|(endpoint, members)| {
        Some((endpoint, members?.into_iter().find(|it| it.name == config.name)?))
    });
    let known: Vec<_> = known.collect();
    match known.first() {
        Some((endpoint, member)) if known.iter().all(|(_, it)| !it.peer_urls.contains(&url)) => {
            Err(Failure::error(format!(
                "the cluster knows this server at {}, and would not reach it at {url}\n  \
                 try: its old address; or, if no copy of it runs there, trimaran --endpoints {endpoint} member update {:x} \
                 --peer-urls {url}",
                member.peer_urls.join(","),
                member.id,
            )))
        }
        _ => Ok(()),
    }
}

/// A cluster with ACLs lets only the owner of a member change its members.
fn join_at(endpoint: &str, network: &Network, config: &mut ServerConfig) -> Result<(), Failure> {
    join::prepare(Some(endpoint), None, config).map_err(|why| {
        Failure::error(format!(
            "{}\n  try: if the cluster has ACLs, run this as root at {endpoint}, and start this server again: \
             trimaran --endpoints {endpoint} member add {} --peer-urls {}",
            why.words().trim_start_matches("Error: "),
            config.name,
            network.peer_url(network.own.ip()),
        ))
    })
}

/// Debian gives the name of the host itself a loopback address.
fn as_others_see(found: SocketAddr, own: SocketAddr) -> SocketAddr {
    match found.ip().is_loopback() && !own.ip().is_loopback() {
        true => SocketAddr::new(own.ip(), found.port()),
        false => found,
    }
}

impl Listed {
    /// Of a name with addresses of both families, only those of this server's family count.
    fn resolve(network: &Network) -> Self {
        let mut listed = Self::default();
        for address in &network.join {
            if let Ok(server) = address.parse() {
                listed.servers.insert(server);
                continue;
            }
            let found = address.to_socket_addrs().into_iter().flatten();
            let found = found.filter(|it| it.is_ipv4() == network.own.is_ipv4());
            let found: Vec<SocketAddr> = found.map(|it| as_others_see(it, network.own)).collect();
            listed.has_names = true;
            listed.unresolved = listed.unresolved.or(found.is_empty().then(|| address.clone()));
            listed.servers.extend(found);
        }
        listed
    }

    /// The addresses at which to look for a cluster.
    fn others(&self, own: SocketAddr) -> Vec<String> {
        let others = self.servers.iter().filter(|it| **it != own).take(PROBES_MAX);
        others.map(SocketAddr::to_string).collect()
    }

    /// The one server that this one names, or itself if it names none, unless that is enough for a cluster.
    fn hub(&self, own: SocketAddr, expected: Option<usize>) -> Option<SocketAddr> {
        let needs_one = self.servers.len() <= 1 && self.unresolved.is_none();
        let is_possible = expected.is_some_and(|it| (3..=VOTERS_MAX).contains(&it));
        (needs_one && is_possible).then(|| self.servers.first().copied().unwrap_or(own))
    }

    fn plan(&self, own: SocketAddr, expected: Option<usize>) -> Plan {
        let mut all = self.servers.clone();
        all.insert(own);
        let count = all.len();
        let Some(expected) = expected else {
            return match count == 1 && !self.has_names {
                true => Plan::Refuse(
                    "a new server needs a cluster\n  try: -retry-join HOST to join one, or -bootstrap-expect N to start one"
                        .into(),
                ),
                false => Plan::Wait("without bootstrap_expect a server only joins".into()),
            };
        };
        if let Some(name) = &self.unresolved {
            return Plan::Wait(format!("{name} has no address"));
        }
        if self.servers.len() == expected && count > expected {
            return Plan::Wait(format!(
                "this server's address, {own}, is not among the {expected} that start the cluster"
            ));
        }
        if count < expected && self.has_names && expected <= VOTERS_MAX {
            return Plan::Wait(format!("{count} of {expected} servers are known"));
        }
        if count != expected || expected > VOTERS_MAX {
            return Plan::Refuse(format!(
                "no cluster runs at the join addresses, and with this server they name {count}, not the {expected} that \
                 are to start one\n  \
                 try: on each of up to {VOTERS_MAX} first servers, list all of them in retry_join and set bootstrap_expect \
                 to their number; or {ONE_BY_ONE}"
            ));
        }
        // The peer port of another server is taken to be this one's.
        if BTreeSet::from_iter(all.iter().map(SocketAddr::ip)).len() < count {
            return Plan::Refuse(format!(
                "servers that start a cluster together need an IP address each, and the same ports.server\n  try: {ONE_BY_ONE}"
            ));
        }
        Plan::Bootstrap(all)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(host: u8) -> SocketAddr {
        SocketAddr::from(([10, 0, 0, host], 8301))
    }

    fn listed(hosts: &[u8], has_names: bool) -> Listed {
        Listed { servers: hosts.iter().copied().map(at).collect(), has_names, unresolved: None }
    }

    #[test]
    fn servers_get_the_same_members_whether_or_not_they_list_themselves() {
        let all = Plan::Bootstrap([1, 2, 3].map(at).into());
        assert_eq!(listed(&[1, 2, 3], true).plan(at(1), Some(3)), all);
        assert_eq!(listed(&[1, 3], false).plan(at(2), Some(3)), all);
        assert_eq!(listed(&[], false).plan(at(1), Some(1)), Plan::Bootstrap([at(1)].into()));
    }

    #[test]
    fn a_server_that_names_at_most_one_uses_it_as_the_hub() {
        assert_eq!(listed(&[1], true).hub(at(2), Some(3)), Some(at(1)));
        assert_eq!(listed(&[], false).hub(at(2), Some(5)), Some(at(2)));
        for (hosts, expected) in [(&[1, 3][..], Some(3)), (&[1], Some(2)), (&[1], None)] {
            assert_eq!(listed(hosts, false).hub(at(2), expected), None);
        }
    }

    #[test]
    fn a_name_with_a_loopback_address_is_the_server_itself() {
        let local = |host: u8| SocketAddr::from(([127, 0, 1, host], 8301));
        assert_eq!(as_others_see(local(1), at(1)), at(1));
        assert_eq!(as_others_see(at(2), at(1)), at(2));
        assert_eq!(as_others_see(local(2), local(1)), local(2));
    }

    #[test]
    fn a_server_waits_for_what_may_still_come() {
        let unresolved = Listed { unresolved: Some("d:8301".into()), ..listed(&[1, 2, 3], true) };
        for plan in [
            listed(&[1, 2], true).plan(at(1), Some(3)),
            listed(&[1, 2, 3], false).plan(at(4), Some(3)),
            listed(&[1], false).plan(at(2), Some(1)),
            listed(&[1], false).plan(at(2), None),
            unresolved.plan(at(1), Some(3)),
        ] {
            assert!(matches!(plan, Plan::Wait(_)), "{plan:?}");
        }
    }

    #[test]
    fn a_list_that_could_give_two_clusters_or_none_is_refused() {
        let one_host =
            Listed { servers: [SocketAddr::new(at(1).ip(), 9301)].into(), ..Listed::default() };
        for plan in [
            listed(&[1, 2, 3], false).plan(at(1), Some(1)),
            listed(&[1, 2, 3, 4, 5, 6], true).plan(at(1), Some(3)),
            listed(&[1, 3], false).plan(at(2), Some(5)),
            listed(&[1], false).plan(at(1), None),
            one_host.plan(at(1), Some(2)),
        ] {
            assert!(matches!(plan, Plan::Refuse(_)), "{plan:?}");
        }
    }
}
