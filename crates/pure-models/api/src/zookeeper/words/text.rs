//! Formats the output of the four-letter words. Truncated lists end with a line that reports the
//! number of omitted items.

use super::clients::{ClientReport, LastResponse};
use super::report::{KeyspaceReport, Report, millis};
use crate::zookeeper::settings::Settings;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use base::Time;
use zookeeper::{SessionSummary, WatchReport};

/// The ZooKeeper version whose protocol is implemented. Clients parse three numbers from it.
/// Monitoring tools also expect a build time, which is a fixed placeholder to keep builds
/// reproducible.
const VERSION: &str =
    concat!("3.9.5-trimaran-", env!("CARGO_PKG_VERSION"), ", built on 1970-01-01 00:00 UTC");

/// Returns the output for a four-letter word. Statistics that the node does not measure are
/// omitted.
#[must_use]
pub fn respond_to_word(word: &str, settings: &Settings, report: &Report) -> String {
    let serving = report.keyspace.and_then(|it| match it.leads {
        Some(true) if it.is_only_member && settings.has_standalone_mode => Some(("standalone", it)),
        Some(true) => Some(("leader", it)),
        Some(false) if it.is_observer => Some(("observer", it)),
        Some(false) => Some(("follower", it)),
        None => settings.has_read_only_mode.then_some(("read-only", it)),
    });
    match (word, serving) {
        _ if !settings.responds(word) => {
            format!("{word} is not executed because it is not in the whitelist.\n")
        }
        ("ruok", _) => "imok".into(),
        ("isro", None) => "null".into(),
        ("isro", Some((_, it))) => if it.leads.is_some() { "rw" } else { "ro" }.into(),
        ("envi", _) => format!("Environment:\nzookeeper.version={VERSION}\n"),
        ("crst", _) => "Connection stats reset.\n".into(),
        ("srst", _) => "Server stats reset.\n".into(),
        (_, None) => "This ZooKeeper instance is not currently serving requests\n".into(),
        ("conf", _) => conf(settings, report.port),
        ("cons", _) => clients(report, true) + "\n",
        ("dirs", _) => {
            format!("datadir_size: {}\nlogdir_size: {}\n", report.disk_bytes.0, report.disk_bytes.1)
        }
        ("dump", Some((_, keyspace))) => dump(&report.sessions, &keyspace),
        ("wchs", _) => {
            let WatchReport { connections, paths, total, .. } = report.watches;
            format!("{connections} connections watching {paths} paths\nTotal watches:{total}\n")
        }
        ("wchc" | "wchp", _) => watches(&report.watches, word == "wchc"),
        ("mntr", Some((mode, _))) => mntr(report, mode),
        ("stat", Some((mode, keyspace))) => {
            srvr(report, mode, keyspace, &format!("Clients:\n{}\n", clients(report, false)))
        }
        (_, Some((mode, keyspace))) => srvr(report, mode, keyspace, ""),
    }
}

fn conf(settings: &Settings, port: u16) -> String {
    let [min, max] =
        [settings.session_timeout_min, settings.session_timeout_max].map(|it| it.as_millis());
    format!("clientPort={port}\nminSessionTimeout={min}\nmaxSessionTimeout={max}\n")
}

fn srvr(report: &Report, mode: &str, keyspace: KeyspaceReport, clients: &str) -> String {
    let Report { traffic, connections, outstanding, .. } = report;
    let [min, mean, max] = traffic.latencies();
    let KeyspaceReport { zxid, znodes, .. } = keyspace;
    format!(
        "Zookeeper version: {VERSION}\n{clients}Latency min/avg/max: {}/{}/{}\nReceived: {}\nSent: {}\n\
         Connections: {connections}\nOutstanding: {outstanding}\nZxid: {zxid:#x}\nMode: {mode}\nNode count: {znodes}\n",
        min.as_millis(),
        millis(mean),
        max.as_millis(),
        traffic.received,
        traffic.sent,
    )
}

fn mntr(report: &Report, mode: &str) -> String {
    let state = match mode {
        "standalone" => "",
        "leader" => "zk_peer_state\tleading - broadcast\n",
        "follower" => "zk_peer_state\tfollowing - broadcast\n",
        "observer" => "zk_peer_state\tobserving - broadcast\n",
        _ => "zk_peer_state\tlooking - election\n",
    };
    let head = format!("zk_version\t{VERSION}\nzk_server_state\t{mode}\n{state}");
    report.figures().iter().fold(head, |text, it| text + &format!("zk_{}\t{}\n", it.name, it.value))
}

fn clients(report: &Report, has_sessions: bool) -> String {
    let line = |it: &ClientReport| {
        let ClientReport { from, outstanding, traffic, .. } = it;
        let received = traffic.received;
        let sent = traffic.sent;
        let session = session_of(it).filter(|_| has_sessions).unwrap_or_default();
        format!(" /{from}[1](queued={outstanding},recved={received},sent={sent}{session})\n")
    };
    let lines: String = report.clients.iter().map(line).collect();
    lines + &omitted(report.connections, report.clients.len(), "connections")
}

fn session_of(client: &ClientReport) -> Option<String> {
    let (id, timeout_ms) = client.session?;
    let opened_ms = client.opened_ms;
    let [min, mean, max] = client.traffic.latencies().map(|it| it.as_millis());
    let zxid = u64::MAX;
    let at = Time::ZERO;
    let latency = Default::default();
    let none = LastResponse { operation: "NA", xid: -1, zxid, at, latency };
    let LastResponse { operation, xid, zxid, at, latency } = client.last.unwrap_or(none);
    Some(format!(
        ",sid={id:#x},lop={operation},est={opened_ms},to={timeout_ms},lcxid={:#x},lzxid={zxid:#x},lresp={},llat={},\
         minlat={min},avglat={mean},maxlat={max}",
        i64::from(xid),
        at.since(Time::ZERO).as_millis(),
        latency.as_millis(),
    ))
}

fn dump(sessions: &[SessionSummary], keyspace: &KeyspaceReport) -> String {
    let mut text = format!("SessionTracker dump:\nGlobal Sessions({}):\n", keyspace.sessions);
    text.extend(sessions.iter().map(|it| format!("{:#x}\t{}ms\n", it.id, it.timeout_ms)));
    text += &omitted(keyspace.sessions, sessions.len(), "sessions");
    let owners: Vec<_> = sessions.iter().filter(|it| it.ephemerals > 0).collect();
    text += &format!("ephemeral nodes dump:\nSessions with Ephemerals ({}):\n", owners.len());
    for SessionSummary { id, ephemerals, paths, .. } in owners {
        text += &format!("{id:#x}:\n");
        text.extend(paths.iter().map(|path| format!("\t{}\n", printable(path))));
        text += &omitted(*ephemerals, paths.len(), "ephemeral nodes");
    }
    text
}

fn watches(report: &WatchReport, by_session: bool) -> String {
    let mut pairs: Vec<_> =
        report.listed.iter().map(|(path, id)| (printable(path), format!("{id:#x}"))).collect();
    if by_session {
        pairs = pairs.into_iter().map(|(path, id)| (id, path)).collect();
        pairs.sort();
    }
    let mut text = String::new();
    let mut last = None;
    for (heading, item) in &pairs {
        if last.replace(heading) != Some(heading) {
            text += &format!("{heading}\n");
        }
        text += &format!("\t{item}\n");
    }
    text + &omitted(report.total as u64, pairs.len(), "watches") + "\n"
}

/// Replaces control characters in a path. Clients can watch arbitrary bytes, and must not be able
/// to send escape sequences to an operator's terminal.
fn printable(path: &[u8]) -> String {
    String::from_utf8_lossy(path).replace(char::is_control, "?")
}

fn omitted(total: u64, shown: usize, what: &str) -> String {
    match total.saturating_sub(shown as u64) {
        0 => String::new(),
        count => format!("({count} {what} not shown)\n"),
    }
}
