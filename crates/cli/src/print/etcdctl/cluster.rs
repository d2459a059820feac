//! Formats member lists, endpoint status, hashes, health and alarms.

use super::{fields, go, json};
use crate::print::format::{Format, Lines};
use crate::print::object::{Json, Object};
use crate::print::table::table;
use client::wire::{AlarmResponse, HashKvResponse, Member, MemberListResponse, StatusResponse};
use diagnosis::size::size;
use std::time::Duration;

/// The status of one endpoint.
pub(crate) struct EndpointStatus {
    pub(crate) endpoint: String,
    pub(crate) response: StatusResponse,
    /// The consensus protocol, if requested. etcdctl has no such field.
    pub(crate) protocol: Option<String>,
}

/// The hash of one endpoint's history.
pub(crate) struct EndpointHash {
    pub(crate) endpoint: String,
    pub(crate) response: HashKvResponse,
}

/// The result of one endpoint's health check.
pub(crate) struct EndpointHealth {
    pub(crate) endpoint: String,
    pub(crate) took: Duration,
    /// Why it is unhealthy.
    pub(crate) error: Option<String>,
}

const MEMBER_TITLES: [&str; 6] =
    ["ID", "Status", "Name", "Peer Addrs", "Client Addrs", "Is Learner"];

pub(crate) fn members(format: Format, response: &MemberListResponse) -> Vec<u8> {
    let rows: Vec<[String; 6]> = response.members.iter().map(member_row).collect();
    match format {
        Format::Table => table(MEMBER_TITLES, &rows),
        Format::Lines(Lines::Simple) => comma_lines(&rows),
        Format::Lines(Lines::Json) => {
            let members = Json::list(response.members.iter().map(member_json));
            json::with_header(response.header.as_ref()).omit_empty("members", members).line()
        }
        Format::Lines(Lines::Fields) => {
            let mut out = fields::header(response.header.as_ref());
            response.members.iter().for_each(|member| member_fields(&mut out, member));
            out.into_bytes()
        }
    }
}

fn member_row(member: &Member) -> [String; 6] {
    // A member publishes its name at its first start.
    let status = if member.name.is_empty() { "unstarted" } else { "started" };
    [
        format!("{:x}", member.id),
        status.to_owned(),
        member.name.clone(),
        member.peer_urls.join(","),
        member.client_urls.join(","),
        member.is_learner.to_string(),
    ]
}

fn member_json(member: &Member) -> Object {
    Object::default()
        .omit_empty("ID", member.id)
        .omit_empty("name", &member.name)
        .omit_empty("peerURLs", Json::list(&member.peer_urls))
        .omit_empty("clientURLs", Json::list(&member.client_urls))
        .omit_empty("isLearner", member.is_learner)
}

fn member_fields(out: &mut String, member: &Member) {
    let quoted = |text: &str| fields::quoted(text.as_bytes());
    fields::field(out, "ID", member.id);
    fields::field(out, "Name", quoted(&member.name));
    for url in &member.peer_urls {
        fields::field(out, "PeerURL", quoted(url));
    }
    for url in &member.client_urls {
        fields::field(out, "ClientURL", quoted(url));
    }
    fields::field(out, "IsLearner", member.is_learner);
    out.push('\n');
}

pub(crate) fn statuses(format: Format, all: &[EndpointStatus]) -> Vec<u8> {
    const TITLES: [&str; 10] = [
        "endpoint",
        "ID",
        "version",
        "db size",
        "is leader",
        "is learner",
        "raft term",
        "raft index",
        "raft applied index",
        "errors",
    ];
    let rows: Vec<[String; 10]> = all.iter().map(status_row).collect();
    let protocols: Option<Vec<String>> = all.iter().map(|it| it.protocol.clone()).collect();
    let protocols = protocols.filter(|all| !all.is_empty());
    match (format, protocols) {
        (Format::Table, Some(protocols)) => {
            table(and_last(TITLES, "protocol"), &and_protocol(rows, protocols))
        }
        (Format::Table, None) => table(TITLES, &rows),
        (Format::Lines(Lines::Simple), Some(protocols)) => {
            comma_lines(&and_protocol(rows, protocols))
        }
        (Format::Lines(Lines::Simple), None) => comma_lines(&rows),
        (Format::Lines(Lines::Json), _) => Json::list(all.iter().map(status_json)).line(),
        (Format::Lines(Lines::Fields), _) => {
            all.iter().map(status_fields).collect::<String>().into_bytes()
        }
    }
}

fn and_protocol(rows: Vec<[String; 10]>, protocols: Vec<String>) -> Vec<[String; 11]> {
    rows.into_iter().zip(protocols).map(|(row, protocols)| and_last(row, protocols)).collect()
}

fn and_last<T>([a, b, c, d, e, f, g, h, i, j]: [T; 10], last: T) -> [T; 11] {
    [a, b, c, d, e, f, g, h, i, j, last]
}

fn status_row(status: &EndpointStatus) -> [String; 10] {
    let response = &status.response;
    let id = response.header.as_ref().map_or(0, |header| header.member_id);
    [
        status.endpoint.clone(),
        format!("{id:x}"),
        response.version.clone(),
        size(u64::try_from(response.db_size).unwrap_or_default()),
        (response.leader == id).to_string(),
        response.is_learner.to_string(),
        response.raft_term.to_string(),
        response.raft_index.to_string(),
        response.raft_applied_index.to_string(),
        response.errors.join(", "),
    ]
}

fn status_json(status: &EndpointStatus) -> Object {
    let response = &status.response;
    let inner = json::with_header(response.header.as_ref())
        .omit_empty("version", &response.version)
        .omit_empty("dbSize", response.db_size)
        .omit_empty("leader", response.leader)
        .omit_empty("raftIndex", response.raft_index)
        .omit_empty("raftTerm", response.raft_term)
        .omit_empty("raftAppliedIndex", response.raft_applied_index)
        .omit_empty("errors", Json::list(&response.errors))
        .omit_empty("dbSizeInUse", response.db_size_in_use)
        .omit_empty("isLearner", response.is_learner);
    let object = Object::default().with("Endpoint", &status.endpoint).with("Status", inner);
    object.omit_empty("Protocol", status.protocol.as_ref())
}

fn status_fields(status: &EndpointStatus) -> String {
    let response = &status.response;
    let mut out = fields::header(response.header.as_ref());
    fields::field(&mut out, "Version", fields::quoted(response.version.as_bytes()));
    fields::field(&mut out, "DBSize", response.db_size);
    fields::field(&mut out, "Leader", response.leader);
    fields::field(&mut out, "IsLearner", response.is_learner);
    fields::field(&mut out, "RaftIndex", response.raft_index);
    fields::field(&mut out, "RaftTerm", response.raft_term);
    fields::field(&mut out, "RaftAppliedIndex", response.raft_applied_index);
    fields::field(&mut out, "Errors", format!("[{}]", response.errors.join(" ")));
    fields::field(&mut out, "Endpoint", fields::quoted(status.endpoint.as_bytes()));
    if let Some(protocol) = &status.protocol {
        fields::field(&mut out, "Protocol", fields::quoted(protocol.as_bytes()));
    }
    out.push('\n');
    out
}

pub(crate) fn hashes(format: Format, all: &[EndpointHash]) -> Vec<u8> {
    let row = |hash: &EndpointHash| [hash.endpoint.clone(), hash.response.hash.to_string()];
    let rows: Vec<[String; 2]> = all.iter().map(row).collect();
    match format {
        Format::Table => table(["endpoint", "hash"], &rows),
        Format::Lines(Lines::Simple) => comma_lines(&rows),
        Format::Lines(Lines::Json) => Json::list(all.iter().map(hash_json)).line(),
        Format::Lines(Lines::Fields) => {
            all.iter().map(hash_fields).collect::<String>().into_bytes()
        }
    }
}

fn hash_json(hash: &EndpointHash) -> Object {
    let inner = json::with_header(hash.response.header.as_ref())
        .omit_empty("hash", hash.response.hash)
        .omit_empty("compact_revision", hash.response.compact_revision);
    Object::default().with("Endpoint", &hash.endpoint).with("HashKV", inner)
}

fn hash_fields(hash: &EndpointHash) -> String {
    let mut out = fields::header(hash.response.header.as_ref());
    fields::field(&mut out, "Endpoint", fields::quoted(hash.endpoint.as_bytes()));
    fields::field(&mut out, "Hash", hash.response.hash);
    out.push('\n');
    out
}

/// The `simple` format lists only healthy endpoints; the others go to stderr.
pub(crate) fn health(format: Format, all: &[EndpointHealth]) -> Vec<u8> {
    let rows: Vec<[String; 4]> = all.iter().map(health_row).collect();
    match format {
        Format::Table => table(["endpoint", "health", "took", "error"], &rows),
        Format::Lines(Lines::Simple) => {
            let well = all.iter().filter(|health| health.error.is_none());
            let line = |health: &EndpointHealth| {
                let endpoint = &health.endpoint;
                let took = go::duration(health.took);
                format!("{endpoint} is healthy: successfully committed proposal: took = {took}\n")
            };
            well.map(line).collect::<String>().into_bytes()
        }
        Format::Lines(Lines::Json) => Json::list(all.iter().map(health_json)).line(),
        Format::Lines(Lines::Fields) => {
            all.iter().map(health_fields).collect::<String>().into_bytes()
        }
    }
}

fn health_row(health: &EndpointHealth) -> [String; 4] {
    let well = health.error.is_none().to_string();
    let error = health.error.clone().unwrap_or_default();
    [health.endpoint.clone(), well, go::duration(health.took), error]
}

fn health_json(health: &EndpointHealth) -> Object {
    Object::default()
        .with("endpoint", &health.endpoint)
        .with("health", health.error.is_none())
        .with("took", go::duration(health.took))
        .omit_empty("error", health.error.as_ref())
}

fn health_fields(health: &EndpointHealth) -> String {
    let [endpoint, well, took, error] = health_row(health);
    let mut out = String::new();
    fields::field(&mut out, "Endpoint", fields::quoted(endpoint.as_bytes()));
    fields::field(&mut out, "Health", well);
    fields::field(&mut out, "Took", took);
    fields::field(&mut out, "Error", error);
    out.push('\n');
    out
}

pub(crate) fn alarms(format: Lines, response: &AlarmResponse) -> Vec<u8> {
    match format {
        // Go's text format of a message ends with a space.
        Lines::Simple => {
            let line = |alarm: &client::wire::AlarmMember| {
                format!("memberID:{} alarm:{} \n", alarm.member_id, alarm.alarm().as_str_name())
            };
            response.alarms.iter().map(line).collect::<String>().into_bytes()
        }
        Lines::Json => {
            let alarms = Json::list(response.alarms.iter().map(alarm_json));
            json::with_header(response.header.as_ref()).omit_empty("alarms", alarms).line()
        }
        Lines::Fields => {
            let mut out = fields::header(response.header.as_ref());
            for alarm in &response.alarms {
                fields::field(&mut out, "MemberID", alarm.member_id);
                fields::field(&mut out, "AlarmType", alarm.alarm().as_str_name());
                out.push('\n');
            }
            out.into_bytes()
        }
    }
}

fn alarm_json(alarm: &client::wire::AlarmMember) -> Object {
    Object::default().omit_empty("memberID", alarm.member_id).omit_empty("alarm", alarm.alarm)
}

fn comma_lines<const N: usize>(rows: &[[String; N]]) -> Vec<u8> {
    let line = |row: &[String; N]| format!("{}\n", row.join(", "));
    rows.iter().map(line).collect::<String>().into_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoint_status_prints_the_protocol_last_and_only_if_requested() {
        let printed = |format, protocol: Option<&str>| {
            let endpoint = "h:1".into();
            let response = StatusResponse::default();
            let one = [EndpointStatus { endpoint, response, protocol: protocol.map(String::from) }];
            String::from_utf8_lossy(&statuses(format, &one)).into_owned()
        };
        for (format, part) in [
            (Format::Lines(Lines::Simple), ", zab\n"),
            (Format::Table, "| PROTOCOL |\n"),
            (Format::Lines(Lines::Fields), "\"Protocol\" : \"zab\"\n"),
            (Format::Lines(Lines::Json), r#"},"Protocol":"zab"}]"#),
        ] {
            assert!(printed(format, Some("zab")).contains(part), "{part}");
            let without = printed(format, None).to_lowercase();
            assert!(!without.contains("protocol") && !without.contains("zab"), "{without}");
        }
    }

    #[test]
    fn the_errors_of_a_status_are_printed_as_etcdctl_prints_them() {
        let errors = vec!["etcdserver: no leader".into(), "memberID:5 alarm:NOSPACE".into()];
        let response = StatusResponse { errors, ..StatusResponse::default() };
        let one = [EndpointStatus { endpoint: "h:1".into(), response, protocol: None }];
        let printed = |format| String::from_utf8_lossy(&statuses(format, &one)).into_owned();
        let together = "etcdserver: no leader, memberID:5 alarm:NOSPACE";
        for (format, part) in [
            (Format::Lines(Lines::Simple), format!(", 0, 0, 0, {together}\n")),
            (Format::Table, format!("| {together} |\n")),
            (
                Format::Lines(Lines::Fields),
                "\"Errors\" : [etcdserver: no leader memberID:5 alarm:NOSPACE]\n".into(),
            ),
            (
                Format::Lines(Lines::Json),
                r#""errors":["etcdserver: no leader","memberID:5 alarm:NOSPACE"]"#.into(),
            ),
        ] {
            let text = printed(format);
            assert!(text.contains(&part), "{part} in {text}");
        }
    }
}
