//! Formats member lists, endpoint status, hashes, health and alarms.

use super::fields::quoted;
use super::{fields, go, json};
use crate::print::format::{Format, Lines, Printer};
use crate::print::object::{Json, Object};
use crate::print::table::Table;
use client::wire::{
    AlarmResponse, HashKvResponse, Member, MemberListResponse, ResponseHeader, StatusResponse,
};
use diagnosis::text::size::size;
use prost::Message;
use std::time::Duration;

/// The status of one endpoint.
pub(crate) struct EndpointStatus {
    pub(crate) endpoint: String,
    pub(crate) response: StatusResponse,
    /// The consensus protocol, if requested. etcdctl has no such field.
    pub(crate) protocol: Option<String>,
}

/// The hash of one endpoint's key history.
pub(crate) struct EndpointHash {
    pub(crate) endpoint: String,
    pub(crate) response: HashKvResponse,
}

/// The result of one endpoint's health check.
pub(crate) struct EndpointHealth {
    pub(crate) endpoint: String,
    pub(crate) took: Duration,
    /// The reason that the endpoint is unhealthy, or `None` if it is healthy.
    pub(crate) error: Option<String>,
}

const MEMBER_TITLES: [&str; 6] =
    ["ID", "Status", "Name", "Peer Addrs", "Client Addrs", "Is Learner"];

pub(crate) fn members(format: Format, hex: bool, response: &MemberListResponse) -> Vec<u8> {
    match format {
        Format::Table | Format::Lines(Lines::Simple) => {
            Table::new(MEMBER_TITLES, response.members.iter().map(member_row))
                .print_as_etcdctl(format)
        }
        Format::Lines(Lines::Json) => {
            let members = Json::list(response.members.iter().map(|it| member_json(it, hex)));
            header_json(response.header.as_ref(), hex).omit_empty("members", members).line()
        }
        Format::Lines(Lines::Fields) => {
            let mut out = fields::header(response.header.as_ref(), hex);
            response.members.iter().for_each(|member| member_fields(&mut out, member, hex));
            out.into_bytes()
        }
        Format::Lines(Lines::Protobuf) => response.encode_to_vec(),
    }
}

fn member_row(member: &Member) -> [String; 6] {
    // A member has no name until it starts for the first time.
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

pub(in crate::print) fn header_json(header: Option<&ResponseHeader>, hex: bool) -> Object {
    Object::default().with("header", json::header_with_ids(header, hex))
}

pub(in crate::print) fn member_json(member: &Member, hex: bool) -> Object {
    Object::default()
        .omit_empty("ID", json::id(member.id, hex))
        .omit_empty("name", &member.name)
        .omit_empty("peerURLs", Json::list(&member.peer_urls))
        .omit_empty("clientURLs", Json::list(&member.client_urls))
        .omit_empty("isLearner", member.is_learner)
}

fn member_fields(out: &mut String, member: &Member, hex: bool) {
    fields::field(out, "ID", fields::id(member.id, hex));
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

const STATUS_TITLES: [&str; 17] = [
    "endpoint",
    "ID",
    "version",
    "storage version",
    "db size",
    "in use",
    "percentage not in use",
    "quota",
    "is leader",
    "is learner",
    "raft term",
    "raft index",
    "raft applied index",
    "errors",
    "downgrade target version",
    "downgrade enabled",
    "protocol",
];

pub(crate) fn statuses(format: Format, hex: bool, all: &[EndpointStatus]) -> Vec<u8> {
    match format {
        Format::Lines(Lines::Json) => list_or_null(all.iter().map(status_json).collect()),
        Format::Lines(Lines::Fields) => {
            all.iter().map(|it| status_fields(it, hex)).collect::<String>().into_bytes()
        }
        _ => {
            let mut table = Table::new(STATUS_TITLES, all.iter().map(status_row));
            if all.iter().all(|it| it.protocol.is_none()) {
                table.drop_last_column();
            }
            table.print_as_etcdctl(format)
        }
    }
}

fn status_row(status: &EndpointStatus) -> [String; 17] {
    let response = &status.response;
    let id = response.header.as_ref().map_or(0, |header| header.member_id);
    let bytes = |bytes: i64| size(u64::try_from(bytes).unwrap_or_default());
    let in_use = response.db_size_in_use.saturating_mul(100).checked_div(response.db_size);
    let downgrade = response.downgrade_info.clone().unwrap_or_default();
    [
        status.endpoint.clone(),
        format!("{id:x}"),
        response.version.clone(),
        response.storage_version.clone(),
        bytes(response.db_size),
        bytes(response.db_size_in_use),
        format!("{}%", in_use.map_or(0, |percent| 100_i64.saturating_sub(percent))),
        bytes(response.db_size_quota),
        (response.leader == id).to_string(),
        response.is_learner.to_string(),
        response.raft_term.to_string(),
        response.raft_index.to_string(),
        response.raft_applied_index.to_string(),
        response.errors.join(", "),
        downgrade.target_version,
        downgrade.enabled.to_string(),
        status.protocol.clone().unwrap_or_default(),
    ]
}

fn status_json(status: &EndpointStatus) -> Object {
    let response = &status.response;
    let downgrade = response.downgrade_info.as_ref().map(|it| {
        Object::default()
            .omit_empty("enabled", it.enabled)
            .omit_empty("targetVersion", &it.target_version)
    });
    let inner = json::with_header(response.header.as_ref())
        .omit_empty("version", &response.version)
        .omit_empty("dbSize", response.db_size)
        .omit_empty("leader", response.leader)
        .omit_empty("raftIndex", response.raft_index)
        .omit_empty("raftTerm", response.raft_term)
        .omit_empty("raftAppliedIndex", response.raft_applied_index)
        .omit_empty("errors", Json::list(&response.errors))
        .omit_empty("dbSizeInUse", response.db_size_in_use)
        .omit_empty("isLearner", response.is_learner)
        .omit_empty("storageVersion", &response.storage_version)
        .omit_empty("dbSizeQuota", response.db_size_quota)
        .omit_empty("downgradeInfo", downgrade);
    let object = Object::default().with("Endpoint", &status.endpoint).with("Status", inner);
    object.omit_empty("Protocol", status.protocol.as_ref())
}

fn status_fields(status: &EndpointStatus, hex: bool) -> String {
    let response = &status.response;
    let downgrade = response.downgrade_info.clone().unwrap_or_default();
    let mut out = fields::header(response.header.as_ref(), hex);
    fields::field(&mut out, "Version", quoted(&response.version));
    fields::field(&mut out, "StorageVersion", quoted(&response.storage_version));
    fields::field(&mut out, "DBSize", response.db_size);
    fields::field(&mut out, "DBSizeInUse", response.db_size_in_use);
    fields::field(&mut out, "DBSizeQuota", response.db_size_quota);
    fields::field(&mut out, "Leader", response.leader);
    fields::field(&mut out, "IsLearner", response.is_learner);
    fields::field(&mut out, "RaftIndex", response.raft_index);
    fields::field(&mut out, "RaftAppliedIndex", response.raft_applied_index);
    fields::field(&mut out, "Errors", format!("[{}]", response.errors.join(" ")));
    fields::field(&mut out, "Endpoint", quoted(&status.endpoint));
    fields::field(&mut out, "DowngradeTargetVersion", quoted(&downgrade.target_version));
    fields::field(&mut out, "DowngradeEnabled", downgrade.enabled);
    if let Some(protocol) = &status.protocol {
        fields::field(&mut out, "Protocol", quoted(protocol));
    }
    out.push('\n');
    out
}

pub(crate) fn hashes(format: Format, hex: bool, all: &[EndpointHash]) -> Vec<u8> {
    let row = |hash: &EndpointHash| {
        let EndpointHash { endpoint, response } = hash;
        [endpoint.clone(), response.hash.to_string(), response.hash_revision.to_string()]
    };
    match format {
        Format::Lines(Lines::Json) => list_or_null(all.iter().map(hash_json).collect()),
        Format::Lines(Lines::Fields) => {
            all.iter().map(|it| hash_fields(it, hex)).collect::<String>().into_bytes()
        }
        _ => Table::new(["endpoint", "hash", "hash revision"], all.iter().map(row))
            .print_as_etcdctl(format),
    }
}

fn hash_json(hash: &EndpointHash) -> Object {
    let inner = json::with_header(hash.response.header.as_ref())
        .omit_empty("hash", hash.response.hash)
        .omit_empty("compact_revision", hash.response.compact_revision)
        .omit_empty("hash_revision", hash.response.hash_revision);
    Object::default().with("Endpoint", &hash.endpoint).with("HashKV", inner)
}

fn hash_fields(hash: &EndpointHash, hex: bool) -> String {
    let mut out = fields::header(hash.response.header.as_ref(), hex);
    fields::field(&mut out, "Endpoint", quoted(&hash.endpoint));
    fields::field(&mut out, "Hash", hash.response.hash);
    fields::field(&mut out, "HashRevision", hash.response.hash_revision);
    out.push('\n');
    out
}

/// Formats a JSON list. Go encodes a nil slice as `null`, so an empty list does the same.
fn list_or_null(objects: Vec<Object>) -> Vec<u8> {
    Json::from((!objects.is_empty()).then(|| Json::list(objects))).line()
}

const HEALTH_TITLES: [&str; 4] = ["endpoint", "health", "took", "error"];

/// Formats the health check results. The `simple` format only lists healthy endpoints, and the
/// caller prints the others to stderr.
pub(crate) fn health(format: Format, all: &[EndpointHealth]) -> Vec<u8> {
    match format {
        Format::Table => Table::new(HEALTH_TITLES, all.iter().map(health_row)).print(format),
        Format::Lines(Lines::Simple | Lines::Protobuf) => {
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
    fields::field(&mut out, "Endpoint", quoted(&endpoint));
    fields::field(&mut out, "Health", well);
    fields::field(&mut out, "Took", took);
    fields::field(&mut out, "Error", error);
    out.push('\n');
    out
}

pub(crate) fn alarms(printer: Printer, response: &AlarmResponse) -> Vec<u8> {
    match printer.format {
        Lines::Protobuf => response.encode_to_vec(),
        Lines::Simple => {
            let line = |alarm: &client::wire::AlarmMember| {
                format!("memberID:{} alarm:{}\n", alarm.member_id, alarm.alarm().as_str_name())
            };
            response.alarms.iter().map(line).collect::<String>().into_bytes()
        }
        Lines::Json => {
            let alarms = Json::list(response.alarms.iter().map(alarm_json));
            json::with_header(response.header.as_ref()).omit_empty("alarms", alarms).line()
        }
        Lines::Fields => {
            let mut out = fields::header(response.header.as_ref(), printer.hex);
            for alarm in &response.alarms {
                fields::field(&mut out, "MemberID", fields::id(alarm.member_id, printer.hex));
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoint_status_prints_the_protocol_last_and_only_if_requested() {
        let printed = |format, protocol: Option<&str>| {
            let endpoint = "h:1".into();
            let response = StatusResponse::default();
            let one = [EndpointStatus { endpoint, response, protocol: protocol.map(String::from) }];
            String::from_utf8_lossy(&statuses(format, false, &one)).into_owned()
        };
        for (format, part) in [
            (Format::Lines(Lines::Simple), ", zab\n"),
            (Format::Table, "│ PROTOCOL │\n"),
            (Format::Lines(Lines::Fields), "\"Protocol\" : \"zab\"\n"),
            (Format::Lines(Lines::Json), r#"},"Protocol":"zab"}]"#),
        ] {
            assert!(printed(format, Some("zab")).contains(part), "{part}");
            let without = printed(format, None).to_lowercase();
            assert!(!without.contains("protocol") && !without.contains("zab"), "{without}");
        }
    }

    #[test]
    fn status_errors_match_etcdctl_output() {
        let errors = vec!["etcdserver: no leader".into(), "memberID:5 alarm:NOSPACE".into()];
        let response = StatusResponse { errors, ..StatusResponse::default() };
        let one = [EndpointStatus { endpoint: "h:1".into(), response, protocol: None }];
        let printed = |format| String::from_utf8_lossy(&statuses(format, false, &one)).into_owned();
        let together = "etcdserver: no leader, memberID:5 alarm:NOSPACE";
        for (format, part) in [
            (Format::Lines(Lines::Simple), format!(", 0, 0, 0, {together}, , false\n")),
            (Format::Table, format!("│ {together} │")),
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
