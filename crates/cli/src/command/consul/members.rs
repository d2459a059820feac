//! Fetches the servers and agents from `/v1/agent/members`, and formats them for `consul members`.

use super::api::Api;
use crate::failure::Failure;
use crate::output::note;
use crate::print;
use clap::{ArgAction, Args};
use regex_automata::hybrid::regex::Regex;
use serde::Deserialize;
use serde::de::IgnoredAny;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::timeout;

/// The `Status` value of a live member.
const ALIVE: u8 = 1;
/// Status names, indexed by status number.
const STATUSES: [&str; 5] = ["none", "alive", "leaving", "left", "failed"];

/// How long `consul members` waits for the list before checking whether the agent can reach any
/// servers. It is short because health checks only allow the command a few seconds.
const TIMEOUT: Duration = Duration::from_millis(700);

/// Flags of `consul members`.
#[derive(Args, Debug)]
pub(super) struct MembersArgs {
    #[arg(long, action = ArgAction::Set, num_args = 0..=1, default_value = "false", default_missing_value = "true", value_parser = flags::value::switch)]
    detailed: bool,
    #[arg(long, action = ArgAction::Set, num_args = 0..=1, default_value = "false", default_missing_value = "true", value_parser = flags::value::switch)]
    wan: bool,
    #[arg(long, default_value = "")]
    status: String,
    #[arg(long = "segment", value_parser = ["", "_all"])]
    _segment: Option<String>,
    #[arg(long = "partition", value_parser = ["", "default"])]
    _partition: Option<String>,
}

/// The response of `/v1/agent/self`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct OwnAgent {
    member: Member,
}

/// A server or an agent in the member list.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Member {
    pub(super) name: String,
    #[serde(rename = "Addr")]
    pub(super) address: String,
    port: u16,
    status: u8,
    tags: Tags,
}

/// An agent's state, as seen by the servers.
#[derive(Deserialize, Clone, Copy, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub(super) enum AgentState {
    Alive,
    /// The agent is unresponsive, but is still treated as alive because most other agents are
    /// unresponsive too.
    Spared,
    #[serde(rename = "silent")]
    Unresponsive,
    Failed,
    Left,
}

#[derive(Deserialize)]
struct Tags {
    role: String,
    agent: Option<AgentState>,
    #[serde(flatten)]
    others: BTreeMap<String, String>,
}

impl Member {
    /// Returns the agent's state, or `None` for a server that does not run an agent.
    pub(super) const fn agent(&self) -> Option<AgentState> {
        self.tags.agent
    }

    pub(super) fn is_server(&self) -> bool {
        self.tags.role == "consul"
    }

    /// Returns true if this is a server that the other servers cannot reach.
    pub(super) fn is_dead_server(&self) -> bool {
        self.is_server() && self.status != ALIVE
    }

    fn status_name(&self) -> &'static str {
        STATUSES.get(usize::from(self.status)).unwrap_or(&"none")
    }

    fn row(&self, args: &MembersArgs) -> Vec<String> {
        let Self { name, address, port, tags, .. } = self;
        let tag = |name| tags.others.get(name).map_or("", String::as_str);
        let mut row = vec![
            if args.wan { format!("{name}.{}", tag("dc")) } else { name.clone() },
            if address.contains(':') {
                format!("[{address}]:{port}")
            } else {
                format!("{address}:{port}")
            },
            self.status_name().into(),
        ];
        if args.detailed {
            let mut pairs =
                Vec::from_iter(tags.others.iter().map(|(key, it)| format!("{key}={it}")));
            pairs.push(format!("role={}", tags.role));
            pairs.sort();
            row.push(pairs.join(","));
        } else {
            let kind = if self.is_server() { "server" } else { "client" };
            let version = tag("build").split(':').next().unwrap_or_default();
            let segment = if self.is_server() { "<all>" } else { "<default>" };
            row.extend(
                [kind, version, tag("vsn"), tag("dc"), "default", segment].map(String::from),
            );
        }
        row
    }
}

/// Lists the members whose nodes the caller has permission to read.
pub(super) async fn list(api: &mut Api<'_>) -> Result<Vec<Member>, Failure> {
    api.get("/v1/agent/members").await
}

/// Formats the output of `consul members`. Returns an empty string if no member matches.
pub(super) async fn table(api: &mut Api<'_>, args: &MembersArgs) -> Result<String, Failure> {
    let status = Regex::new(&args.status).map_err(|_| {
        Failure::error("-status is not a valid regular expression\n  try: -status 'failed|left'")
    })?;
    let mut cache = status.create_cache();
    let mut members = known_to_agent(api).await?;
    members.retain(|it| {
        status.is_match(&mut cache, it.status_name()) && (it.is_server() || !args.wan)
    });
    if members.is_empty() {
        return Ok(String::new());
    }
    members.sort_by_cached_key(|it| (!it.is_server(), it.name.clone()));
    let mut titles = vec!["Node", "Address", "Status"];
    if args.detailed {
        titles.push("Tags");
    } else {
        titles.extend(["Type", "Build", "Protocol", "DC", "Partition", "Segment"]);
    }
    Ok(print::as_consul(titles, members.iter().map(|it| it.row(args)).collect()))
}

/// Lists the members, falling back to just the local agent if it cannot reach a quorum of servers.
///
/// In Consul, this command works without any servers. Health checks rely on that, and would
/// otherwise restart every agent during an outage.
async fn known_to_agent(api: &mut Api<'_>) -> Result<Vec<Member>, Failure> {
    if let Ok(Ok(members)) = timeout(TIMEOUT, list(api)).await {
        return Ok(members);
    }
    if api.get::<IgnoredAny>("/health").await.is_ok() {
        return list(api).await;
    }
    let own: OwnAgent = api.get("/v1/agent/self").await?;
    note!("this agent cannot reach a quorum of servers, so only the agent itself is listed");
    Ok(vec![own.member])
}
