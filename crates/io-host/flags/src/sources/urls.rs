//! Parses etcd-style listen and advertise URLs.

use config::{Address, KeyspaceId, Listen};
use diagnosis::address::address_of;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

/// Parses a comma-separated list of URLs of the form `http://host:port`, `https://host:port`,
/// `unix://path` or `unixs://path`.
pub(crate) fn parse(flag: &str, text: &str) -> Result<Vec<String>, String> {
    text.split(',').map(|url| check(flag, url.trim())).collect()
}

fn check(flag: &str, url: &str) -> Result<String, String> {
    let bad = |why| format!("--{flag}: {url:?} {why}, for example http://127.0.0.1:2379");
    match url.split_once("://") {
        _ if tls::unix::path_of(url).is_some() => Ok(url.to_owned()),
        Some(("http" | "https", rest)) if host_and_port(rest).is_some() => Ok(url.to_owned()),
        Some(("http" | "https", _)) => {
            Err(bad("is missing a host or port; expected SCHEME://HOST:PORT"))
        }
        _ => Err(bad("is not a URL; expected SCHEME://HOST:PORT")),
    }
}

fn host_and_port(rest: &str) -> Option<(&str, u16)> {
    let (host, port) = rest.trim_end_matches('/').rsplit_once(':')?;
    let bare = !host.is_empty() && !host.contains('/');
    let port = port.parse().ok()?;
    bare.then_some((host, port))
}

/// Parses a listen URL, whose host must be an IP address or `localhost`.
pub(crate) fn listen(flag: &str, url: &str) -> Result<Listen, String> {
    if let Some(path) = tls::unix::path_of(url) {
        let address = Address::Unix(path.into());
        return Ok(Listen {
            address,
            secure: url.starts_with("unixs://"),
            keyspace: KeyspaceId::DEFAULT,
        });
    }
    let rest = address_of(url);
    let (host, port) = host_and_port(rest).ok_or_else(|| format!("--{flag}: {url:?}"))?;
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let ip: IpAddr = match host {
        "localhost" => Ipv4Addr::LOCALHOST.into(),
        other => other.parse().map_err(|_| {
            format!(
                "--{flag}: {url:?} contains a hostname; a listen URL requires an IP address, \
                 for example http://0.0.0.0:{port} for all interfaces"
            )
        })?,
    };
    Ok(Listen { secure: url.starts_with("https://"), ..SocketAddr::new(ip, port).into() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listen_urls_are_parsed_into_socket_addresses() {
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
            ("ftp://127.0.0.1:1", "is not a URL"),
            ("127.0.0.1:1", "is not a URL"),
            ("http://127.0.0.1", "missing a host or port"),
            ("http://example.org:1", "contains a hostname"),
        ] {
            let output = all(text).err().unwrap_or_default();
            assert!(output.contains(part), "{text}: {output}");
        }
    }
}
