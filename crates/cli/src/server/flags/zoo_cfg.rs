//! Translates a `zoo.cfg` and its `myid` into the values of flags.

use server::config::ZOOKEEPER_WORDS;
use std::collections::BTreeMap;
use std::net::ToSocketAddrs;
use std::path::{Path, PathBuf};

const NO_KERBEROS: &str = "Kerberos is not supported";
const PEER_TLS: &str = "nodes authenticate and encrypt with --peer-cert-file, --peer-key-file and --peer-trusted-ca-file";
const USERS: &str = "require authentication with Trimaran's users (--root-password-file)";
const QUORUMS: &str = "quorums are set with --protocol paxos, --quorums and --votes";
const NO_OBSERVERS: &str = "observers are not supported; --voters limits how many members vote";

/// The prefixes of the keys that promise something, and why the node cannot keep the promise.
const REFUSED: [(&str, &str); 14] = [
    ("ssl.quorum.", PEER_TLS),
    ("sslQuorum", PEER_TLS),
    ("quorum.auth", PEER_TLS),
    ("ssl.", "TLS needs PEM files in --cert-file, --key-file and --trusted-ca-file"),
    ("client.portUnification", "a port serves either TLS or plain text; use secureClientPort"),
    ("group.", QUORUMS),
    ("weight.", QUORUMS),
    ("dynamicConfigFile", "copy its server.N lines into this file"),
    ("enforce.auth.", USERS),
    ("sessionRequireClientSASLAuth", USERS),
    ("requireClientAuthScheme", USERS),
    ("kerberos", NO_KERBEROS),
    ("oraclePath", QUORUMS),
    ("DigestAuthenticationProvider.digestAlg", "digest identities always use SHA-1"),
];

/// What a `zoo.cfg` means for this node.
#[derive(Debug, Default)]
pub(crate) struct ZooCfg {
    /// The values by the names of their flags.
    pub(crate) values: BTreeMap<&'static str, String>,
    /// The keys that have no effect.
    pub(crate) ignored: Vec<String>,
    /// A directory with ZooKeeper's snapshots or logs, if there is one.
    pub(crate) old_data: Option<PathBuf>,
    /// `dataDir` and `dataLogDir`.
    pub(crate) directories: Option<[PathBuf; 2]>,
}

/// The keys of the file that have not been translated yet.
type Keys = BTreeMap<String, String>;

/// The value of `server.N`.
struct Member {
    host: String,
    quorum_port: u16,
    /// `PORT` or `ADDRESS:PORT`.
    client: Option<String>,
}

/// `peer_scheme` is `http` or `https`.
pub(crate) fn read(path: &str, peer_scheme: &str) -> Result<ZooCfg, String> {
    let text = std::fs::read_to_string(path).map_err(|why| why.to_string());
    let myid = |dir: &Path| std::fs::read_to_string(dir.join("myid")).ok();
    text.and_then(|text| parse(&text, peer_scheme, myid))
        .map_err(|why| format!("--zookeeper-config {path}: {why}"))
}

fn parse(
    text: &str,
    peer_scheme: &str,
    myid: impl Fn(&Path) -> Option<String>,
) -> Result<ZooCfg, String> {
    let mut keys = keys(text);
    let refuse = |(key, value): (&String, &String)| {
        refusal(key, value).map(|why| format!("{key} is refused: {why}"))
    };
    let refusals: Vec<String> = keys.iter().filter_map(refuse).collect();
    if !refusals.is_empty() {
        return Err(refusals.join("\n  "));
    }
    let dir = PathBuf::from(keys.remove("dataDir").ok_or("dataDir is missing")?);
    let log_dir = keys.get("dataLogDir").map(PathBuf::from);
    let mut old = log_dir.iter().chain([&dir]).map(|it| it.join("version-2"));
    let old_data = old.find(|it| it.read_dir().is_ok_and(|mut files| files.next().is_some()));
    let members = members(&mut keys)?;
    let id: u64 = match myid(&dir) {
        None if members.len() <= 1 => members.keys().next().copied().unwrap_or(1),
        text => text.and_then(|it| it.trim().parse().ok()).ok_or_else(|| {
            format!("{} must hold the N of this node's server.N", dir.join("myid").display())
        })?,
    };
    let directories = Some([dir.clone(), log_dir.clone().unwrap_or_else(|| dir.clone())]);
    let mut cfg = ZooCfg { old_data, directories, ..ZooCfg::default() };
    cfg.values.insert("name", format!("zk{id}"));
    cfg.values.insert("data-dir", dir.join("trimaran").display().to_string());
    cfg.add_peers(&mut keys, &members, id, peer_scheme)?;
    cfg.add_listeners(&mut keys, members.get(&id).and_then(|it| it.client.as_deref()))?;
    cfg.add_timeouts(&mut keys)?;
    cfg.add_access(&mut keys);
    cfg.ignored.extend(keys.into_keys());
    Ok(cfg)
}

/// Parses Java properties. A key that is a system property in ZooKeeper may have the prefix `zookeeper.`.
fn keys(text: &str) -> Keys {
    let text = text.replace("\r\n", "\n");
    let lines = text.lines().map(str::trim).filter(|line| !line.starts_with(['#', '!']));
    let text = lines.collect::<Vec<_>>().join("\n").replace("\\\n", "");
    let entry = |line: &str| {
        let (key, value) = line.split_once(['=', ':', ' ', '\t'])?;
        let value = value.trim_start_matches(['=', ' ', '\t']).replace("\\:", ":");
        (!value.is_empty()).then(|| (key.trim_start_matches("zookeeper.").to_owned(), value))
    };
    text.lines().filter_map(entry).collect()
}

fn refusal(key: &str, value: &str) -> Option<&'static str> {
    let role = value.split(';').next().unwrap_or_default().to_lowercase();
    if role.ends_with(":observer") || (key == "peerType" && role == "observer") {
        return Some(NO_OBSERVERS);
    }
    if key.starts_with("authProvider.") && !value.starts_with("org.apache.zookeeper.server.auth.") {
        return Some("Java plugins cannot be loaded");
    }
    let found = REFUSED.into_iter().find(|(prefix, _)| key.starts_with(*prefix));
    found.map(|(_, why)| why).filter(|_| !value.eq_ignore_ascii_case("false"))
}

fn members(keys: &mut Keys) -> Result<BTreeMap<u64, Member>, String> {
    let mut members = BTreeMap::new();
    for (key, value) in keys.iter() {
        let Some(id) = key.strip_prefix("server.") else { continue };
        let (Ok(id), Some(member)) = (id.parse::<u64>(), member(value)) else {
            return Err(format!(
                "{key} is {value:?}; expected server.N=HOST:PORT:PORT[:participant][;[ADDRESS:]PORT], with one \
                 HOST that the other nodes can reach"
            ));
        };
        members.insert(id, member);
    }
    keys.retain(|key, _| !key.starts_with("server."));
    Ok(members)
}

fn member(value: &str) -> Option<Member> {
    let mut parts = value.split(';').map(str::trim);
    let (rest, election_port) = parts.next()?.trim_end_matches(":participant").rsplit_once(':')?;
    let (host, quorum_port) = rest.rsplit_once(':')?;
    let quorum_port = quorum_port.parse().ok()?;
    let client = parts.next().filter(|it| !it.is_empty()).map(str::to_owned);
    let is_valid = election_port.parse::<u16>().is_ok()
        && parts.next().is_none()
        && !host.contains('|')
        && !matches!(host, "" | "0.0.0.0" | "[::]");
    is_valid.then(|| Member { host: host.to_owned(), quorum_port, client })
}

/// The address to listen on. ZooKeeper accepts a host name there, and a listen URL does not.
fn socket(address: &str) -> Result<String, String> {
    let found = address.to_socket_addrs().map_err(|why| format!("{address}: {why}"))?;
    let first = found.min_by_key(std::net::SocketAddr::is_ipv6);
    first.map(|it| it.to_string()).ok_or_else(|| format!("{address} has no IP address"))
}

fn take_switch(keys: &mut Keys, key: &str) -> bool {
    keys.remove(key).is_some_and(|it| it.eq_ignore_ascii_case("true"))
}

impl ZooCfg {
    fn add_peers(
        &mut self,
        keys: &mut Keys,
        members: &BTreeMap<u64, Member>,
        id: u64,
        scheme: &str,
    ) -> Result<(), String> {
        if members.is_empty() {
            return Ok(());
        }
        let own =
            members.get(&id).ok_or_else(|| format!("myid is {id}, but server.{id} is missing"))?;
        let url = |it: &Member| format!("{scheme}://{}:{}", it.host, it.quorum_port);
        let all: Vec<String> = members.iter().map(|(n, it)| format!("zk{n}={}", url(it))).collect();
        let is_on_all = take_switch(keys, "quorumListenOnAllIPs");
        let host = if is_on_all { "0.0.0.0" } else { own.host.as_str() };
        let address = socket(&format!("{host}:{}", own.quorum_port))?;
        self.values.insert("initial-cluster", all.join(","));
        self.values.insert("initial-advertise-peer-urls", url(own));
        self.values.insert("listen-peer-urls", format!("{scheme}://{address}"));
        Ok(())
    }

    /// `own` is the client part of this node's `server.N`.
    fn add_listeners(&mut self, keys: &mut Keys, own: Option<&str>) -> Result<(), String> {
        let mut urls = Vec::new();
        for (scheme, key, own) in [("tcp", "clientPort", own), ("tls", "secureClientPort", None)] {
            let host = keys.remove(&format!("{key}Address")).unwrap_or_else(|| "0.0.0.0".into());
            let port = keys.remove(key);
            let Some(given) = own.or(port.as_deref()) else { continue };
            let address =
                if given.contains(':') { given.to_owned() } else { format!("{host}:{given}") };
            urls.push(format!("{scheme}://{}", socket(&address)?));
        }
        if urls.is_empty() {
            return Err("clientPort is missing".into());
        }
        self.values.insert("listen-zookeeper-urls", urls.join(","));
        Ok(())
    }

    fn add_timeouts(&mut self, keys: &mut Keys) -> Result<(), String> {
        // -1 selects the default.
        let mut take = |key: &str| {
            let text = keys.remove(key).filter(|it| it != "-1");
            let number = text.map(|it| it.parse::<u32>().map(u64::from)).transpose();
            number.map_err(|_| format!("{key} must be a number of milliseconds"))
        };
        let tick = take("tickTime")?;
        for (key, flag, ticks) in [
            ("minSessionTimeout", "zookeeper-min-session-timeout", 2_u64),
            ("maxSessionTimeout", "zookeeper-max-session-timeout", 20),
        ] {
            let timeout = take(key)?.or(tick.map(|it| it * ticks));
            self.values.extend(timeout.map(|it| (flag, it.to_string())));
        }
        Ok(())
    }

    fn add_access(&mut self, keys: &mut Keys) {
        let is_read_only = take_switch(keys, "readonlymode.enabled");
        self.values.insert("zookeeper-read-only-mode", is_read_only.to_string());
        let listed = keys.remove("4lw.commands.whitelist").unwrap_or_default();
        let listed: Vec<&str> = listed.split(',').map(str::trim).collect();
        // ZooKeeper always answers `srvr`, and clients in read-only mode need `isro`.
        let is_answered = |word: &&str| {
            listed.contains(word)
                || listed.contains(&"*")
                || *word == "srvr"
                || (*word == "isro" && is_read_only)
        };
        let words: Vec<&str> = ZOOKEEPER_WORDS.into_iter().filter(is_answered).collect();
        self.values.insert("zookeeper-words", words.join(","));
        for (key, flag) in [
            ("DigestAuthenticationProvider.superDigest", "zookeeper-super-digest"),
            ("superUser", "zookeeper-super-users"),
        ] {
            self.values.extend(keys.remove(key).map(|value| (flag, value)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(lines: &str, myid: Option<&str>) -> Result<ZooCfg, String> {
        parse(&format!("dataDir=/no/zk\n{lines}"), "http", |_| myid.map(str::to_owned))
    }

    #[test]
    fn ensemble_config_is_translated_into_server_flags() {
        let text = "# a comment\ntickTime = 500\nmaxSessionTimeout=7000\ninitLimit=5\nsslQuorum=false\n\
                    4lw.commands.whitelist=ruok, \\\n  dump, mntr\nserver.1=a:2888:3888\n\
                    server.2=10.0.0.2:2889:3889:participant;127.0.0.1:2182\n";
        let cfg = parsed(text, Some("2\n")).unwrap();
        for (flag, value) in [
            ("name", "zk2"),
            ("data-dir", "/no/zk/trimaran"),
            ("initial-cluster", "zk1=http://a:2888,zk2=http://10.0.0.2:2889"),
            ("listen-peer-urls", "http://10.0.0.2:2889"),
            ("listen-zookeeper-urls", "tcp://127.0.0.1:2182"),
            ("zookeeper-min-session-timeout", "1000"),
            ("zookeeper-max-session-timeout", "7000"),
            ("zookeeper-words", "dump,mntr,ruok,srvr"),
        ] {
            assert_eq!(cfg.values[flag], value);
        }
        assert_eq!(cfg.ignored, ["initLimit", "sslQuorum"]);
    }

    #[test]
    fn a_file_without_servers_is_one_node() {
        let cfg = parsed("clientPort=2181\nsecureClientPort=2281", None).unwrap();
        assert_eq!(cfg.values["name"], "zk1");
        assert_eq!(cfg.values["listen-zookeeper-urls"], "tcp://0.0.0.0:2181,tls://0.0.0.0:2281");
        assert!(!cfg.values.contains_key("initial-cluster"));
    }

    #[test]
    fn all_refused_keys_are_named_at_once() {
        let text = "sslQuorum=true\nweight.1=2\nserver.3=c:1:2:observer;3";
        let error = parsed(text, None).unwrap_err();
        for key in ["sslQuorum", "weight.1", "server.3"] {
            assert!(error.contains(&format!("{key} is refused")), "{error}");
        }
    }

    #[test]
    fn myid_must_exist_and_match_a_server_entry() {
        let text = "clientPort=1\nserver.1=a:1:2\nserver.2=b:1:2";
        assert!(parsed(text, None).unwrap_err().contains("myid must hold"));
        assert!(parsed(text, Some("3")).unwrap_err().contains("server.3 is missing"));
    }
}
