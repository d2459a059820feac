//! Parses and formats the `server.N` lines used in `zoo.cfg`, `reconfig` and `/zookeeper/config`
//! (see the ZooKeeper guide "Dynamic Reconfiguration").

use super::wire::Input;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use base::limits::MEMBERS_MAX;
use bytes::Bytes;
use core::time::Duration;
use model::servers::{Leaving, Reconfiguration, Server, ServerList};
use zookeeper::Code;

/// How long a `reconfig` waits for all groups to apply the change. After that the connection is
/// closed, which tells the client that the outcome is unknown.
pub const RECONFIG_WAIT_MAX: Duration = Duration::from_secs(120);

/// Parses a `server.N` value of the form `HOST:PORT:PORT[:ROLE][;[ADDRESS:]PORT]`. `scheme` is used
/// for the peer URL.
#[must_use]
pub fn parse_server(number: &str, value: &str, scheme: &str) -> Option<Server> {
    let number = number.trim().parse::<i64>().ok()?.try_into().ok()?;
    let (own, client) = value.trim().split_once(';').unwrap_or((value.trim(), ""));
    let (ports, is_observer) = match own.rsplit_once(':')? {
        (ports, role) if role.eq_ignore_ascii_case("observer") => (ports, true),
        (ports, role) if role.eq_ignore_ascii_case("participant") => (ports, false),
        _ => (own, false),
    };
    let (address, election_port) = ports.rsplit_once(':')?;
    let mut details = election_port.parse::<u16>().ok()?.to_string();
    match client.trim() {
        "" => {}
        port if port.parse::<u16>().is_ok() => details += &format!(";0.0.0.0:{port}"),
        client => details += &format!(";{}", checked_address(client)?),
    }
    let peer_url = format!("{scheme}://{}", checked_address(address)?);
    Some(Server { number, peer_url, is_observer, details }).filter(Server::fits)
}

/// Validates a `HOST:PORT` address, where the host is a name, an IPv4 address, or an IPv6 address
/// in brackets.
fn checked_address(address: &str) -> Option<&str> {
    let (host, port) = address.rsplit_once(':')?;
    let is_name =
        !host.is_empty() && host.chars().all(|it| it.is_ascii_alphanumeric() || "-._".contains(it));
    let is_valid =
        is_name && port.parse::<u16>().is_ok() || address.parse::<core::net::SocketAddr>().is_ok();
    is_valid.then_some(address)
}

/// Returns the client `ADDRESS:PORT` from a server's line, if it has one.
#[must_use]
pub fn client_address(server: &Server) -> Option<&str> {
    server.details.split_once(';').map(|(_, address)| address)
}

/// Returns the line that a starting server wants to have in the server list, by merging the listed
/// line with the one in its own configuration file. The file determines the client address, and
/// also the observer role if `reconfig` is disabled.
#[must_use]
pub fn wanted_line(listed: &Server, own: &Server, has_reconfig: bool) -> Server {
    let mut wanted = listed.clone();
    if !has_reconfig {
        wanted.is_observer = own.is_observer;
    }
    // Ignore wildcards. A server's own file often has one where the other servers' files have its
    // real address.
    let is_wildcard = |it: &str| it.starts_with("0.0.0.0:") || it.starts_with("[::]:");
    if let Some(address) = client_address(own).filter(|it| !is_wildcard(it))
        && let Some((election_port, _)) = listed.details.split_once(';')
    {
        wanted.details = format!("{election_port};{address}");
    }
    wanted
}

/// Formats the contents of `/zookeeper/config`. Client addresses are only included if they were
/// explicitly configured, because Curator uses them in place of the addresses that it was given.
#[must_use]
pub fn config_text(list: &ServerList) -> String {
    list.servers.iter().map(server_line).chain([format!("version={:x}", list.version)]).collect()
}

/// Formats a server's line for `/zookeeper/config`, including the trailing newline.
#[must_use]
pub fn server_line(server: &Server) -> String {
    let role = if server.is_observer { "observer" } else { "participant" };
    let election_port = server.details.split(';').next().filter(|it| !it.is_empty());
    let client = client_address(server).map(|it| format!(";{it}")).unwrap_or_default();
    let Server { number, .. } = server;
    format!(
        "server.{number}={}:{}:{role}{client}\n",
        server.address(),
        election_port.unwrap_or("0")
    )
}

/// Decodes the body of a `reconfig` request.
pub(super) fn decode(input: &mut Input, scheme: &str) -> Result<Reconfiguration, Code> {
    let joining = input.string()?;
    let leaving = input.string()?;
    let all = input.buffer()?;
    let version = Some(input.long()?).filter(|it| *it != -1).map(i64::cast_unsigned);
    let server = |line: &str| {
        let (key, value) = line.split_once('=')?;
        parse_server(key.strip_prefix("server.").unwrap_or(key), value, scheme)
    };
    let change = || {
        if let Some(all) = &all {
            let lines = items(all)?.into_iter().filter(|it| !it.starts_with("version="));
            let joining = lines.map(server).collect::<Option<_>>()?;
            return Some(Reconfiguration { version, joining, leaving: Leaving::All });
        }
        let with_client = |line| server(line).filter(|it| client_address(it).is_some());
        let joining = items(&joining)?.into_iter().map(with_client).collect::<Option<_>>()?;
        let numbers = items(&leaving)?.into_iter().map(|it| it.parse().ok());
        let leaving = Leaving::These(numbers.collect::<Option<_>>()?);
        Some(Reconfiguration { version, joining, leaving })
    };
    change().ok_or(Code::BadArguments)
}

/// Splits a list at commas and newlines. Returns `None` if it is not valid UTF-8, or has more items
/// than a cluster can have members.
fn items(list: &Bytes) -> Option<Vec<&str>> {
    let all = str::from_utf8(list).ok()?.split([',', '\n']).map(str::trim);
    let items: Vec<&str> = all.filter(|it| !it.is_empty()).take(MEMBERS_MAX + 1).collect();
    (items.len() <= MEMBERS_MAX).then_some(items)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn server_lines_match_the_zookeeper_format() {
        let lines =
            ["a:2888:3888", "[::1]:1:2:Observer;2181", "10.0.0.1:1:2:participant; b_c.d:3 "];
        let servers = ["7", "10", "255"].into_iter().zip(lines);
        let servers = servers.map(|(number, line)| parse_server(number, line, "http").unwrap());
        let list = ServerList { version: 26, servers: servers.collect(), ..ServerList::default() };
        assert_eq!(
            config_text(&list),
            "server.7=a:2888:3888:participant\nserver.10=[::1]:1:2:observer;0.0.0.0:2181\n\
             server.255=10.0.0.1:1:2:participant;b_c.d:3\nversion=1a"
        );
    }

    #[test]
    fn a_server_takes_its_client_address_from_its_own_file() {
        let line = |text| parse_server("1", text, "http").unwrap();
        let wanted = |own, has_reconfig| wanted_line(&line("a:1:2;a:3"), &line(own), has_reconfig);
        assert_eq!(wanted("b:1:2:observer;b:3", true), line("a:1:2;b:3"));
        assert_eq!(wanted("0.0.0.0:1:2:observer;3", false), line("a:1:2:observer;a:3"));
    }

    #[test]
    fn malformed_lines_are_rejected() {
        let long = format!("{}:1:2", "a".repeat(600));
        for line in [
            "",
            "a",
            "a:1",
            ":1:2",
            "a:1:2:voter",
            "a:1:70000",
            "a:1:2|b:1:2",
            "a/b:1:2",
            "a:1:2;x",
            "a:1:2;1;2",
            &long,
        ] {
            assert_eq!(parse_server("1", line, "http"), None, "{line}");
        }
        assert_eq!(parse_server("-1", "a:1:2", "http"), None);
    }
}
