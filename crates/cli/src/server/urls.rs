//! Parses etcd's listen and advertise URLs.

use server::config::Listen;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

/// Where a URL leads, without its scheme.
pub(crate) fn address_of(url: &str) -> &str {
    url.split_once("://").map_or(url, |(_, address)| address).trim_end_matches('/')
}

/// Whether an address, with or without a scheme, is a loopback address.
pub(crate) fn is_loopback(address: &str) -> bool {
    let address = address_of(address);
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
    host == "localhost" || host.parse::<std::net::IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

/// The command that joins a new node through `endpoint`. A node on another machine must give its own address, so that
/// the members can reach it.
pub(crate) fn joining(endpoint: &str) -> String {
    let start = format!("trimaran server --name NAME --join {endpoint}");
    if endpoint.starts_with("https://") {
        return format!(
            "{start} --listen-client-urls https://ADDRESS:2379 --listen-peer-urls https://ADDRESS:2380, and \
             certificates as the other nodes have them; if the cluster has users, also --root-password-file with \
             the present password of root"
        );
    }
    match is_loopback(endpoint) {
        true => format!(
            "{start} --listen-client-urls http://127.0.0.1:12379 --listen-peer-urls \
             http://127.0.0.1:12380"
        ),
        false => format!(
            "{start} --insecure --listen-client-urls http://ADDRESS:2379,http://127.0.0.1:2379 \
             --listen-peer-urls http://ADDRESS:2380"
        ),
    }
}

/// `http://host:port` or `https://host:port`, one or more, separated by commas.
pub(super) fn parse(flag: &str, text: &str) -> Result<Vec<String>, String> {
    text.split(',').map(|url| check(flag, url.trim())).collect()
}

fn check(flag: &str, url: &str) -> Result<String, String> {
    let bad = |why| format!("--{flag}: {url:?} {why}, for example http://127.0.0.1:2379");
    match url.split_once("://") {
        Some(("http" | "https", rest)) if host_and_port(rest).is_some() => Ok(url.to_owned()),
        Some(("http" | "https", _)) => {
            Err(bad("has no host and port; write scheme, host and port"))
        }
        _ => Err(bad("is no URL; write scheme, host and port")),
    }
}

fn host_and_port(rest: &str) -> Option<(&str, u16)> {
    let (host, port) = rest.trim_end_matches('/').rsplit_once(':')?;
    let bare = !host.is_empty() && !host.contains('/');
    let port = port.parse().ok()?;
    bare.then_some((host, port))
}

/// Where to listen, at an address or at `localhost` for the loopback, and whether with TLS.
pub(super) fn listen(flag: &str, url: &str) -> Result<Listen, String> {
    let rest = address_of(url);
    let (host, port) = host_and_port(rest).ok_or_else(|| format!("--{flag}: {url:?}"))?;
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let ip: IpAddr = match host {
        "localhost" => Ipv4Addr::LOCALHOST.into(),
        other => other.parse().map_err(|_| {
            format!(
                "--{flag}: {url:?} names a host; to listen, write its address, for example \
                 http://0.0.0.0:{port} for all of them"
            )
        })?,
    };
    Ok(Listen { address: SocketAddr::new(ip, port), secure: url.starts_with("https://") })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_leads_every_machine_to_itself_is_known() {
        for url in ["http://localhost:1", "127.0.0.1:1", "http://127.9.9.9:1", "http://[::1]:1/"] {
            assert!(is_loopback(url), "{url}");
        }
        for url in
            ["http://10.0.0.1:1", "http://localhost.example:1", "1.127.0.0:1", "127.example:1"]
        {
            assert!(!is_loopback(url), "{url}");
        }
    }

    #[test]
    fn an_address_to_listen_on() {
        let all = |text: &str| {
            let urls = parse("listen-client-urls", text)?;
            urls.iter().map(|url| listen("listen-client-urls", url)).collect::<Result<Vec<_>, _>>()
        };
        let of = |text: &str| {
            let address = text.parse::<SocketAddr>().map_err(|_| String::new());
            address.map(Listen::from)
        };
        assert_eq!(all("http://localhost:2379"), of("127.0.0.1:2379").map(|one| vec![one]));
        assert_eq!(all("http://[::1]:1/"), of("[::1]:1").map(|one| vec![one]));
        assert_eq!(all("http://0.0.0.0:1,http://10.0.0.1:2").map(|all| all.len()), Ok(2));
        let secure = all("https://127.0.0.1:1").map(|all| all.iter().all(|listen| listen.secure));
        assert_eq!(secure, Ok(true));
        for (text, part) in [
            ("ftp://127.0.0.1:1", "is no URL"),
            ("127.0.0.1:1", "is no URL"),
            ("http://127.0.0.1", "no host and port"),
            ("http://example.org:1", "names a host"),
        ] {
            let output = all(text).err().unwrap_or_default();
            assert!(output.contains(part), "{text}: {output}");
        }
    }
}
