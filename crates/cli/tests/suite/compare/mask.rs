//! Masks the output that differs between any two clusters.
//!
//! IDs, addresses and terms are always masked. Sizes, hashes and times are masked if the example
//! has the corresponding mark. Each value is replaced in place, so that the rest of its line is
//! still compared.

use super::peer::Server;
use super::script::Example;

/// The placeholders for lease IDs in scripts.
const LEASES: [&str; 9] =
    ["LEASE1", "LEASE2", "LEASE3", "LEASE4", "LEASE5", "LEASE6", "LEASE7", "LEASE8", "LEASE9"];

pub(crate) struct Mask {
    /// Pairs of a cluster-specific string and its placeholder.
    names: Vec<(String, String)>,
    leases: Vec<i64>,
}

impl Mask {
    pub(crate) fn new(server: &Server) -> Self {
        let mut names = vec![
            (server.cluster_id.to_string(), "CLUSTER".to_owned()),
            (format!("{:x}", server.cluster_id), "XCLUSTER".to_owned()),
            (format!("cluster {:>16x}", server.cluster_id), "cluster XCLUSTER".to_owned()),
        ];
        for (at, node) in server.nodes.iter().enumerate() {
            let peer = node.member.peer_urls.concat();
            let plain = [
                (format!("{:x}", node.member.id), "XMEMBER"),
                (node.member.id.to_string(), "MEMBER"),
                (node.endpoint.clone(), "CLIENT"),
                (node.endpoint.replace("127.0.0.1", ""), "PORT"),
                (peer, "PEER"),
                (format!(", {}, ", node.member.name), "NAME"),
                (format!("\"{}\"", node.member.name), "NAME"),
                (format!(" {} ", node.member.name), "NAME"),
            ];
            names.extend(plain.map(|(text, name)| (text, format!("{name}{at}"))));
        }
        // Replace longer strings first, because one ID may be a substring of another.
        names.sort_by_key(|(text, _)| std::cmp::Reverse(text.len()));
        Self { names, leases: Vec::new() }
    }

    /// Records the ID of a lease that was just granted.
    pub(crate) fn learn(&mut self, output: &[String]) {
        let Some(line) = output.first().filter(|line| line.contains(" granted with TTL(")) else {
            return;
        };
        let id = line.split(' ').nth(1).and_then(|id| i64::from_str_radix(id, 16).ok());
        let id = id.expect("the id of a lease");
        if !self.leases.contains(&id) {
            self.leases.push(id);
        }
    }

    /// Assigns placeholders to the server's IDs that do not have one yet. The most recently added
    /// member is `NEW`.
    pub(crate) fn learn_from(&mut self, server: &Server) {
        let (members, mut leases) = server.ids();
        leases.retain(|id| !self.leases.contains(id));
        self.leases.extend(leases);
        for id in members.into_iter().filter(|id| server.nodes.iter().all(|it| it.member.id != *id))
        {
            let names = [
                (format!("Member {id:>16x}"), "Member XNEW"),
                (id.to_string(), "NEW"),
                (format!("{id:x}"), "XNEW"),
            ];
            self.names.splice(..0, names.map(|(text, name)| (text, name.to_owned())));
        }
    }

    /// Replaces the placeholders in a script argument with this cluster's values.
    pub(crate) fn undo(&self, word: &str) -> String {
        let mut word = word.to_owned();
        for (id, name) in self.leases.iter().zip(LEASES) {
            word = word.replace(name, &format!("{id:016x}"));
        }
        let is_used =
            |name: &str| ["XMEMBER", "XNEW", "PORT"].iter().any(|it| name.starts_with(it));
        for (text, name) in self.names.iter().filter(|(_, name)| is_used(name)) {
            word = word.replace(name, text);
        }
        word
    }

    pub(crate) fn apply(&self, example: &Example, text: &str) -> String {
        let mut text = text.to_owned();
        for (id, name) in self.leases.iter().zip(LEASES) {
            let hex = format!("X{name}");
            text = text.replace(&format!("{id:016x}"), &hex).replace(&format!("{id:x}"), &hex);
            text = text.replace(&id.to_string(), name);
        }
        for (own, name) in &self.names {
            text = text.replace(own, name);
        }
        for head in ["\"raft_term\":", "\"RaftTerm\" : "] {
            text = number_after(&text, head);
        }
        for (mark, heads) in MARKS {
            if example.marked(mark) {
                text = heads.iter().fold(text, |text, head| number_after(&text, head));
            }
        }
        if example.marked("columns") {
            text = columns(&text);
        }
        if example.marked("took") {
            text = took(&text);
        }
        if example.marked("dump") {
            // Strip the Go value dump, which contains memory addresses.
            text.truncate(text.find(" (").unwrap_or(text.len()));
        }
        if example.marked("members") {
            text = member_per_line(&text);
        }
        if example.marked("sorted") || example.marked("members") {
            let mut lines: Vec<&str> = text.lines().collect();
            lines.sort_unstable();
            text = lines.join("\n");
        }
        text
    }
}

/// For each mark, the prefixes of the numbers that it masks.
const MARKS: &[(&str, &[&str])] = &[
    ("hash", &["\"hash\":", "\"Hash\" : ", "CLIENT0, ", "CLIENT1, ", "CLIENT2, "]),
    (
        "sizes",
        &[
            "\"dbSize\":",
            "\"dbSizeInUse\":",
            "\"raftIndex\":",
            "\"raftTerm\":",
            "\"raftAppliedIndex\":",
            "\"DBSize\" : ",
            "\"DBSizeInUse\" : ",
            "\"RaftIndex\" : ",
            "\"RaftAppliedIndex\" : ",
            "\"version\":\"3.",
            "\"Version\" : \"3.",
        ],
    ),
    ("granted", &["\"ID\" : "]),
    ("left", &["remaining(", "\"ttl\":", "\"TTL\" : "]),
    ("perf", &["Throughput is ", "took ", "Stddev is ", "Compacted with revision "]),
];

/// Splits the member lists in JSON and in `ETCD_INITIAL_CLUSTER` into one line per member. Members
/// are sorted by ID, so their order differs between clusters.
fn member_per_line(text: &str) -> String {
    let line = |line: &str| match line.starts_with("ETCD_INITIAL_CLUSTER=") {
        true => line.replace([',', '"'], "\n"),
        false => line.replace("[{", "[\n{").replace("},{", "}\n{").replace("}]", "}\n]"),
    };
    text.lines().map(line).collect::<Vec<_>>().join("\n")
}

/// Replaces each decimal number that follows `head` with `#`.
fn number_after(text: &str, head: &str) -> String {
    let mut parts = text.split(head);
    let mut out = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let rest = part.trim_start_matches(|sign: char| sign.is_ascii_digit() || sign == '.');
        out.push_str(head);
        out.push_str(if rest.len() == part.len() { "" } else { "#" });
        out.push_str(rest);
    }
    out
}

/// Masks the version, size, term and indexes in a line or table row of `endpoint status`, along
/// with the column widths.
fn columns(text: &str) -> String {
    let line = |line: &str| {
        if line.starts_with('+') {
            return "+-".repeat(line.matches('+').count() - 1) + "+";
        }
        if line.contains('─') {
            return line.replace('─', "");
        }
        let sign = ["|", "│"].into_iter().find(|it| line.starts_with(it)).unwrap_or(",");
        let cells = line.split(sign).map(|cell| {
            let cell = cell.trim();
            let varies = cell.starts_with(|sign: char| sign.is_ascii_digit());
            if varies { "#" } else { cell }
        });
        cells.collect::<Vec<_>>().join(sign)
    };
    text.lines().map(line).collect::<Vec<_>>().join("\n")
}

/// Masks the Go-formatted durations that follow known words.
fn took(text: &str) -> String {
    ["took = ", ". took ", "\"took\":\"", "\"Took\" : \"", "\"Took\" : "].iter().fold(
        text.to_owned(),
        |text, head| {
            let mut parts = text.split(head);
            let mut out = parts.next().unwrap_or_default().to_owned();
            for part in parts {
                let end = part.find('s').map_or(0, |at| at + 1);
                let is_time = part.starts_with(|sign: char| sign.is_ascii_digit());
                let rest = if is_time { &part[end..] } else { part };
                out.push_str(&format!("{head}{}{rest}", if is_time { "TIME" } else { "" }));
            }
            out
        },
    )
}

#[test]
fn masks_replace_only_the_values_that_vary() {
    assert_eq!(number_after("{\"hash\":12,\"x\":3}", "\"hash\":"), "{\"hash\":#,\"x\":3}");
    assert_eq!(number_after("Stddev is 0.001s", "Stddev is "), "Stddev is #s");
    assert_eq!(columns("a, 1, true, 20 kB\n+--+--+\n|  a | 1 |"), "a,#,true,#\n+-+-+\n|a|#|");
    assert_eq!(took("is healthy: took = 1.2ms"), "is healthy: took = TIME");
    assert_eq!(took("[{\"took\":\"1.2µs\"}]"), "[{\"took\":\"TIME\"}]");
}
