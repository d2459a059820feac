//! Finds the local node among the initial members when they are listed by DNS name, either in
//! `--initial-cluster` or through `--discovery-srv`.
//!
//! A Kubernetes pod often advertises its IP address but is listed by its DNS name. The address
//! changes on every restart while the name stays the same, so the name is used as the member's peer
//! URL, as in etcd.
//!
//! SRV records (RFC 2782) do not include member names, so each member is listed as `HOST:PORT`
//! until it publishes its real name to the cluster.

use super::srv;
use config::{MemberSpec, ServerConfig};
use diagnosis::address::{address_of, is_loopback};
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, ToSocketAddrs};

const SERVICES: [(&str, &str); 2] = [("etcd-server-ssl", "https"), ("etcd-server", "http")];
const CLIENT_SERVICES: [(&str, &str); 2] = [("etcd-client-ssl", "https"), ("etcd-client", "http")];

/// Returns the name servers in `/etc/resolv.conf`, or localhost if there are none.
pub(super) fn name_servers() -> Vec<SocketAddr> {
    let text = std::fs::read_to_string("/etc/resolv.conf").unwrap_or_default();
    let address = |line: &str| {
        line.strip_prefix("nameserver")?.split_whitespace().next()?.parse::<IpAddr>().ok()
    };
    let mut all: Vec<IpAddr> = text.lines().filter_map(address).collect();
    all.extend(all.is_empty().then_some(IpAddr::from(Ipv4Addr::LOCALHOST)));
    all.into_iter().map(|ip| SocketAddr::new(ip, 53)).collect()
}

/// Builds the initial cluster from SRV records, and identifies this node's entry in it. `suffix` is
/// the value of `--discovery-srv-name`.
pub(super) fn resolve(
    config: &mut ServerConfig,
    domain: &str,
    suffix: Option<&str>,
    servers: &[SocketAddr],
) -> Result<(), String> {
    let suffix = suffix.map_or_else(String::new, |it| format!("-{it}"));
    let names = SERVICES.map(|(service, _)| format!("_{service}{suffix}._tcp.{domain}"));
    let mut members = BTreeMap::<String, Vec<String>>::new();
    for (name, (_, scheme)) in names.iter().zip(SERVICES) {
        for address in look_up(name, servers)? {
            members.entry(address.clone()).or_insert_with(|| vec![format!("{scheme}://{address}")]);
        }
    }
    if members.is_empty() {
        return Err(format!("--discovery-srv: no SRV records found for {}", names.join(" or ")));
    }
    let advertised = &config.initial_advertise_peer_urls;
    let own_addresses: Vec<SocketAddr> = advertised.iter().flat_map(|it| resolved(it)).collect();
    let is_own = |url: &String| {
        advertised.contains(url) || resolved(url).iter().any(|it| own_addresses.contains(it))
    };
    let own: Vec<&String> =
        members.iter().filter(|(_, urls)| urls.iter().any(is_own)).map(|(name, _)| name).collect();
    let [own] = own[..] else {
        let all: Vec<&str> = members.keys().map(String::as_str).collect();
        return Err(format!(
            "--discovery-srv: exactly one of the SRV targets ({}) must resolve to the same \
             address as --initial-advertise-peer-urls {}",
            all.join(", "),
            advertised.join(",")
        ));
    };
    config.listed_as = Some(own.clone());
    config.initial_cluster =
        members.into_iter().map(|(name, peer_urls)| MemberSpec { name, peer_urls }).collect();
    Ok(())
}

/// Checks that `--initial-cluster` lists this new node with the right name and advertised address.
pub(super) fn find_own_entry(config: &mut ServerConfig) -> Result<(), String> {
    let name = &config.name;
    let own = config.initial_cluster.iter().find(|it| it.name == *name);
    let Some(MemberSpec { peer_urls: listed, .. }) = own else {
        return Err(format!(
            "--initial-cluster has no member named {name:?}; add this member to the list, or \
             correct --name"
        ));
    };
    let advertised = &config.initial_advertise_peer_urls;
    let is_same_place = |listed: &str, advertised: &str| {
        if listed == advertised {
            return true;
        }
        if config.server_file.is_some() || scheme_and_port(listed) != scheme_and_port(advertised) {
            return false;
        }
        match &resolved(listed)[..] {
            // Kubernetes may publish a pod's name only after the pod has started.
            [] => may_be_name_of(listed, advertised),
            addresses => resolved(advertised).iter().any(|it| addresses.contains(it)),
        }
    };
    if !all_pair_up(listed, advertised, is_same_place) {
        return Err(format!(
            "--initial-cluster has {name}={} but --initial-advertise-peer-urls is {}; they must be \
             the same, or resolve to the same address",
            listed.join(","),
            advertised.join(","),
        ));
    }
    if are_names_of(listed, advertised) {
        config.initial_advertise_peer_urls = listed.clone();
    }
    Ok(())
}

/// Keeps the stored hostnames in the peer URLs when a member restarts with an advertised IP
/// address, provided that the configuration still lists the member by name. DNS is not queried,
/// because it may return the previous pod's address for a while.
pub(super) fn keep_host_names(config: &mut ServerConfig, listed: &[MemberSpec], uses_srv: bool) {
    let advertised = &config.initial_advertise_peer_urls;
    let is_listed_by_name = uses_srv
        || listed
            .iter()
            .any(|it| it.name == config.name && are_names_of(&it.peer_urls, advertised));
    if !is_listed_by_name {
        return;
    }
    // If the data directory is unreadable, the error is reported later during startup.
    let directory = data_dir::record::load(&config.data_dir, None).unwrap_or_default();
    if let Some(stored) = directory.peer_urls().filter(|it| are_names_of(it, advertised)) {
        config.initial_advertise_peer_urls = stored.to_vec();
    }
}

/// Returns true if the two URL lists are equal, except that `names` may use hostnames where
/// `advertised` uses IP addresses.
fn are_names_of(names: &[String], advertised: &[String]) -> bool {
    all_pair_up(names, advertised, |name, url| name == url || may_be_name_of(name, url))
}

fn may_be_name_of(name: &str, advertised: &str) -> bool {
    let ip = |url| address_of(url).parse::<SocketAddr>().ok().map(|it| it.ip());
    ip(name).is_none()
        && ip(advertised).is_some_and(|it| !it.is_unspecified())
        && scheme_and_port(name) == scheme_and_port(advertised)
        // A member that was listed as `localhost` but now advertises a routable address has moved.
        && (is_loopback(advertised) || !is_loopback(name))
}

/// Returns true if every URL in each list has a match in the other list.
fn all_pair_up(left: &[String], right: &[String], matches: impl Fn(&str, &str) -> bool) -> bool {
    left.iter().all(|one| right.iter().any(|other| matches(one, other)))
        && right.iter().all(|other| left.iter().any(|one| matches(one, other)))
}

fn scheme_and_port(url: &str) -> (Option<&str>, Option<&str>) {
    (url.split("://").next(), url.rsplit(':').next())
}

fn resolved(url: &str) -> Vec<SocketAddr> {
    address_of(url).to_socket_addrs().into_iter().flatten().collect()
}

/// Looks up the client URLs in a domain's SRV records. `suffix` is the value of
/// `--discovery-srv-name`.
pub fn client_urls(domain: &str, suffix: Option<&str>) -> Result<Vec<String>, String> {
    client_urls_at(domain, suffix, &name_servers())
}

fn client_urls_at(
    domain: &str,
    suffix: Option<&str>,
    servers: &[SocketAddr],
) -> Result<Vec<String>, String> {
    let suffix = suffix.map_or_else(String::new, |it| format!("-{it}"));
    let mut urls = Vec::new();
    let mut failure =
        format!("--discovery-srv: no SRV records found for etcd-client{suffix} in {domain}");
    for (service, scheme) in CLIENT_SERVICES {
        // A client only needs to find some of the members, so one failed lookup is not fatal.
        match look_up(&format!("_{service}{suffix}._tcp.{domain}"), servers) {
            Ok(targets) => urls.extend(targets.iter().map(|it| format!("{scheme}://{it}"))),
            Err(why) => failure = why,
        }
    }
    if urls.is_empty() { Err(failure) } else { Ok(urls) }
}

/// Returns each SRV target as `HOST:PORT`. It is an error if no name server responds, because a
/// node with a partial member list would bootstrap a separate cluster.
fn look_up(name: &str, servers: &[SocketAddr]) -> Result<Vec<String>, String> {
    let mut failures = Vec::new();
    for server in servers {
        match srv::query(*server, name) {
            Ok(targets) => return Ok(targets),
            Err(why) => failures.push(format!("{server}: {why}")),
        }
    }
    Err(format!("--discovery-srv: cannot look up {name} ({})", failures.join("; ")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::UdpSocket;

    /// Starts a fake name server that handles two queries. The query for the TLS service gets the
    /// given response code, and the other query gets three ports on `localhost`.
    fn name_server(code_for_tls: u8) -> SocketAddr {
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        let address = socket.local_addr().unwrap();
        std::thread::spawn(move || {
            for (code, ports) in [(code_for_tls, &[][..]), (0, &[3, 1, 2])] {
                let mut query = [0; 512];
                let (_, client) = socket.recv_from(&mut query).unwrap();
                let name_end = 12 + query[12..].iter().position(|it| *it == 0).unwrap();
                let mut response = query[..name_end + 5].to_vec();
                response[2..12].copy_from_slice(&[
                    0x81,
                    0x80 | code,
                    0,
                    1,
                    0,
                    ports.len() as u8,
                    0,
                    0,
                    0,
                    0,
                ]);
                for port in ports {
                    response
                        .extend([0xc0, 12, 0, 33, 0, 1, 0, 0, 0, 60, 0, 17, 0, 0, 0, 0, 0, *port]);
                    response.extend(b"\x09localhost\0");
                }
                socket.send_to(&response, client).unwrap();
            }
        });
        address
    }

    #[test]
    fn client_discovery_tolerates_a_failed_lookup() {
        let urls = client_urls_at("example.org", None, &[name_server(2)]).unwrap();
        assert_eq!(urls, ["http://localhost:3", "http://localhost:1", "http://localhost:2"]);
    }

    #[test]
    fn srv_discovery_identifies_the_local_node_by_its_peer_address() {
        const NO_SUCH_NAME: u8 = 3;
        const SERVER_FAILURE: u8 = 2;
        let discover = |own: &str, code| {
            let mut config = ServerConfig::new("n", "");
            config.initial_advertise_peer_urls = vec![own.into()];
            resolve(&mut config, "example.org", None, &[name_server(code)]).map(|()| config)
        };
        let config = discover("http://127.0.0.1:2", NO_SUCH_NAME).unwrap();
        assert_eq!(config.listed_as.as_deref(), Some("localhost:2"));
        let urls: Vec<&str> =
            config.initial_cluster.iter().map(|it| it.peer_urls[0].as_str()).collect();
        assert_eq!(urls, ["http://localhost:1", "http://localhost:2", "http://localhost:3"]);
        assert!(
            discover("http://127.0.0.1:4", NO_SUCH_NAME).unwrap_err().contains("exactly one of")
        );
        assert!(
            discover("http://127.0.0.1:2", SERVER_FAILURE).unwrap_err().contains("cannot look up")
        );
    }
}
