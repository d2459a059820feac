//! Runs the transcripts in `tests/transcripts/startup`. A transcript consists of commands, each
//! followed by the nodes' reactions.
//!
//! Every node runs a real [`Startup`]. Requests and writes complete immediately, and a single
//! shared member list replaces the lanes and their metadata. The simulator tests startup together
//! with real lanes. Set `UPDATE_TRANSCRIPTS=1` to rewrite the expected output, and review the diff.
//!
//! | command | effect |
//! |---|---|
//! | `cluster MODE NAME…` | starts a cluster with these members on hosts 1, 2, … |
//! | `start NAME HOST MODE` | starts a process, using the disk of `NAME` if there is one |
//! | `stop NAME`, `wipe NAME` | stops the process; `wipe` also erases its disk |
//! | `copy NAME` | copies the node's disk to the machine `NAME-copy` |
//! | `silent NAME`, `close`, `add HOST` | changes the metadata |
//! | `run MILLISECONDS` | advances time |
//!
//! `MODE` is `new` or `existing`, as in `--initial-cluster-state`, or `consul`. In every mode, the
//! configuration lists hosts 1 to 3.

use crate::*;
use base::{ClusterId, Incarnation, Index, Lsn, NodeId, Time};
use core::time::Duration;
use metadata::bootstrap::{Bootstrap, MemberSpec};
use metadata::version::Version;
use node::event::{Class, Member, MemberChange, Peer};
use node::lane::boot::{Origin, ProtocolKind};
use node::peer::hello::Hello;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

const STEP: Duration = Duration::from_millis(100);

#[test]
fn startup_matches_the_recorded_transcripts() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../tests/transcripts/startup");
    let files = Vec::from_iter(fs::read_dir(folder).unwrap().map(|it| it.unwrap().path()));
    assert!(!files.is_empty());
    for file in files {
        let recorded = fs::read_to_string(&file).unwrap();
        let mut world = World::default();
        let mut actual = String::new();
        for line in recorded.lines().filter(|it| !it.starts_with("  ")) {
            if !line.is_empty() && !line.starts_with('#') {
                world.perform(line);
            }
            actual += &format!("{line}\n{}", core::mem::take(&mut world.output));
        }
        if std::env::var_os("UPDATE_TRANSCRIPTS").is_some() {
            fs::write(&file, actual).unwrap();
        } else {
            assert!(
                actual == recorded,
                "{} does not match the actual output:\n{actual}",
                file.display()
            );
        }
    }
}

struct Process {
    startup: Startup,
    url: String,
    /// The data directory that the lane is running on.
    lane: Option<Origin>,
}

#[derive(Default)]
struct World {
    elapsed: Duration,
    processes: BTreeMap<String, Process>,
    disks: BTreeMap<String, FoundDirectory>,
    /// The member list, which stands in for the metadata. Empty until a cluster is running.
    members: Vec<Member>,
    /// The incarnations that are allowed to vote.
    voters: Vec<Incarnation>,
    is_closed: bool,
    last_number: u64,
    output: String,
    /// The lines printed since the last command. Nodes retry their actions, so duplicates are
    /// suppressed.
    printed: BTreeSet<String>,
}

fn url(host: impl core::fmt::Display) -> String {
    format!("http://10.0.0.{host}:1")
}

fn initial_members() -> Vec<MemberSpec> {
    (1..=3).map(|it| MemberSpec { name: format!("n{it}"), peer_urls: vec![url(it)] }).collect()
}

fn bootstrap(members: &[MemberSpec]) -> Bootstrap {
    Bootstrap::new(DEFAULT_TOKEN, ProtocolKind::default(), members).unwrap()
}

fn config(name: &str, host: &str, mode: &str) -> StartConfig {
    let (permission, listed) = match mode {
        "new" => (BootstrapMode::Listed, initial_members()),
        "existing" => (BootstrapMode::Never, initial_members()),
        "consul" => (BootstrapMode::Expected(3), Vec::new()),
        _ => panic!("unknown mode {mode}"),
    };
    StartConfig {
        name: name.trim_end_matches("-copy").into(),
        peer_urls: vec![url(host)],
        initial_members: listed.clone(),
        token: DEFAULT_TOKEN.into(),
        policy: StartPolicy {
            has_seeds: listed.is_empty(),
            listed,
            permission,
            listens_first: true,
            is_advertised: true,
            ..StartPolicy::default()
        },
        endpoint: "ENDPOINT".into(),
        data_dir: "DIR".into(),
        ..StartConfig::default()
    }
}

impl World {
    fn perform(&mut self, line: &str) {
        self.printed.clear();
        match Vec::from_iter(line.split_whitespace())[..] {
            ["cluster", mode, ref names @ ..] => self.start_cluster(mode, names),
            ["start", name, host, mode] => self.start(name, host, mode),
            ["stop", name] => drop(self.processes.remove(name)),
            ["wipe", name] => drop((self.processes.remove(name), self.disks.remove(name))),
            ["copy", name] => {
                drop(self.disks.insert(format!("{name}-copy"), self.disks[name].clone()))
            }
            ["silent", name] => {
                self.members.iter_mut().find(|it| it.name == name).unwrap().is_unresponsive = true;
            }
            ["close"] => self.is_closed = true,
            ["add", host] => self.add(vec![url(host)]),
            ["run", milliseconds] => self.run(Duration::from_millis(milliseconds.parse().unwrap())),
            _ => panic!("unknown command: {line}"),
        }
    }

    fn now(&self) -> Time {
        Time::ZERO + self.elapsed
    }

    fn number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    fn print(&mut self, name: &str, event: &str) {
        let line = format!("  {name} {}\n", event.replace("\n ", ";"));
        if self.printed.insert(line.clone()) {
            self.output += &line;
        }
    }

    fn add(&mut self, peer_urls: Vec<String>) {
        let id = NodeId(self.number());
        self.members.push(Member::new(id, String::new(), peer_urls));
        self.members.sort_by_key(|it| it.id);
    }

    fn start_cluster(&mut self, mode: &str, names: &[&str]) {
        let initial = bootstrap(&initial_members());
        self.members.clone_from(&initial.members);
        for (host, name) in (1..).zip(names) {
            let node = initial.named(name).unwrap().id;
            let origin = self.create_disk(name, initial.cluster(), node, &initial.members, false);
            self.voters.push(origin.incarnation);
            let member = self.members.iter_mut().find(|it| it.id == node).unwrap();
            member.client_urls = vec![url(host)];
            self.start(name, &host.to_string(), mode);
        }
        self.run(STEP * 2);
        self.output.clear();
    }

    fn create_disk(
        &mut self,
        name: &str,
        cluster: ClusterId,
        node: NodeId,
        members: &[Member],
        has_joined: bool,
    ) -> Origin {
        let peer = |it: &Member| Peer::new(it.id, it.name.clone(), it.peer_urls.clone());
        let origin = Origin {
            cluster,
            node,
            incarnation: Incarnation(self.number()),
            token: ClusterToken::Configured(DEFAULT_TOKEN.into()),
            members: members.iter().map(peer).collect(),
            has_joined,
        };
        self.disks.entry(name.into()).or_default().origin = Some(origin.clone());
        origin
    }

    fn start(&mut self, name: &str, host: &str, mode: &str) {
        let directory = self.disks.entry(name.into()).or_default().clone();
        let identity = ProcessIdentity { nonce: self.number(), wall_ms: self.last_number };
        let startup = Startup::new(config(name, host, mode), directory, identity, self.now());
        self.processes.insert(name.into(), Process { startup, url: url(host), lane: None });
    }

    fn view(&self, origin: &Origin) -> LaneView {
        let may_vote = self.voters.contains(&origin.incarnation);
        LaneView {
            applied: Index(may_vote.into()),
            members: if may_vote { self.members.clone() } else { Vec::new() },
            incarnations: BTreeMap::new(),
            links: BTreeMap::new(),
            removed: Vec::new(),
            gone: Vec::new(),
            is_closed: self.is_closed,
            identity: None,
            protocol: ProtocolKind::default(),
            version: Version::OLDEST,
            is_migrating: false,
            may_have_users: false,
            may_have_acls: self.is_closed,
            is_current: may_vote,
            may_vote,
            is_under_repair: false,
            durable: Lsn(0),
        }
    }

    fn run(&mut self, time: Duration) {
        let end = self.elapsed + time;
        while self.elapsed < end {
            for name in Vec::from_iter(self.processes.keys().cloned()) {
                let mut process = self.processes.remove(&name).unwrap();
                if self.step(&name, &mut process) {
                    self.processes.insert(name, process);
                }
            }
            self.elapsed += STEP;
        }
    }

    /// Performs a process's actions until there are none left. Returns false if the process has
    /// exited.
    fn step(&mut self, name: &str, process: &mut Process) -> bool {
        let now = self.now();
        if let Some(origin) = process.lane.as_ref().filter(|_| !process.startup.is_fenced()) {
            process.startup.on_view(now, self.view(origin));
        }
        loop {
            let actions = process.startup.poll(now);
            if actions.is_empty() {
                return true;
            }
            for action in actions {
                match action {
                    StartAction::End(end) => {
                        self.print(name, &format!("ends: {end:?}"));
                        return false;
                    }
                    StartAction::Boot(plan) => self.boot(name, process, plan),
                    StartAction::Store(record) => self.store(name, process, record),
                    StartAction::Query { url, question } => self.query(process, &url, &question),
                    StartAction::Resolve => {
                        let seed = |peer_url: String| Seed {
                            endpoint: (peer_url != process.url).then(|| peer_url.clone()),
                            peer_url,
                        };
                        let seeds = (1..=3).map(url).map(seed).collect();
                        process.startup.on_lookup(now, Lookup { seeds, ..Lookup::default() });
                    }
                    StartAction::List(at) => {
                        let outcome = self.list(&at);
                        process.startup.on_seed(now, at, outcome);
                    }
                    StartAction::Add(at) => {
                        self.print(name, "asks a client port to add it");
                        let outcome = if self.is_closed {
                            SeedOutcome::Denied("permission denied".into())
                        } else {
                            self.add(vec![process.url.clone()]);
                            self.list(&at)
                        };
                        process.startup.on_added(now, at, outcome);
                    }
                    StartAction::UpdateLane(status) => {
                        let what = match (
                            status.is_fenced,
                            status.knows_of_cluster,
                            status.is_listening,
                        ) {
                            (true, ..) => "is fenced",
                            (_, true, _) => "is unfenced, and must not bootstrap",
                            (.., true) => "is unfenced, and listens for an earlier cluster",
                            _ => "is unfenced",
                        };
                        self.print(name, what);
                    }
                    StartAction::Log(LogLevel::Warning, line) => {
                        self.print(name, &format!("warns: {line}"))
                    }
                    StartAction::Log(LogLevel::Info, _)
                    | StartAction::Redial
                    | StartAction::Relink => {}
                }
            }
        }
    }

    fn store(&mut self, name: &str, process: &mut Process, record: StartRecord) {
        let state = record.state.clone();
        let before = self.disks.get_mut(name).unwrap().record.replace(record);
        if before.is_none_or(|it| it.state != state) {
            let state = format!("{state:?}");
            self.print(name, &format!("stores {}", state.split('(').next().unwrap()));
        }
        process.startup.on_stored(true);
    }

    fn boot(&mut self, name: &str, process: &mut Process, plan: BootPlan) {
        let existing = self.disks[name].origin.clone();
        let mut as_initial_member = |members: &[MemberSpec], listed_as: &str| {
            let initial = bootstrap(members);
            let node = initial.named(listed_as).unwrap().id;
            self.print(name, &format!("boots as one of {} initial members", members.len()));
            self.create_disk(name, initial.cluster(), node, &initial.members, false)
        };
        let origin = match (plan, existing) {
            (BootPlan::AsConfigured, Some(origin)) => origin,
            (BootPlan::AsConfigured, None) => as_initial_member(&initial_members(), name),
            (BootPlan::Bootstrap { members, listed_as }, _) => {
                as_initial_member(&members, &listed_as)
            }
            (BootPlan::Join { joining, .. }, _) => {
                self.print(name, &format!("joins as {}", joining.me));
                self.create_disk(name, joining.cluster, joining.me, &joining.members, true)
            }
            (BootPlan::At(_), _) => panic!("no node advertises a wildcard"),
        };
        // A lane that has just booted is fenced and has no leader.
        let view = LaneView { is_current: false, ..self.view(&origin) };
        let has_data = view.may_vote;
        process.startup.on_lane(self.now(), origin.clone(), view, has_data);
        process.lane = Some(origin);
    }

    fn list(&self, endpoint: &str) -> SeedOutcome {
        let seed = self.processes.values().find(|it| it.url == endpoint);
        match seed.and_then(|it| it.lane.as_ref()) {
            Some(origin) if self.voters.contains(&origin.incarnation) => {
                SeedOutcome::Listed(ClusterListing {
                    cluster: origin.cluster,
                    identity: None,
                    protocol: ProtocolKind::default(),
                    version: Version::OLDEST,
                    members: self.members.clone(),
                })
            }
            Some(_) => {
                SeedOutcome::Unavailable { why: "no leader".into(), members: Some(Vec::new()) }
            }
            None => SeedOutcome::Unreachable("connection refused".into()),
        }
    }

    fn query(&mut self, caller: &mut Process, url: &String, question: &Question) {
        let now = self.now();
        let other = self.processes.values_mut().find(|it| it.url == *url);
        let Some(callee) = (if caller.url == *url { Some(&mut *caller) } else { other }) else {
            return caller.startup.on_outcome(now, url, now, &QueryOutcome::Vacant, &|_| true);
        };
        let (response, change) =
            callee.startup.respond(now, question, &|_| true, AclProof::Missing);
        let lane = callee.lane.as_ref();
        let hello = Hello {
            cluster: lane.map_or(ClusterId(0), |it| it.cluster),
            node: lane.map_or(NodeId(0), |it| it.node),
            incarnation: lane.map_or(Incarnation(0), |it| it.incarnation),
            to: NodeId(0),
            class: Class::Urgent,
            registered: None,
            introduces: true,
        };
        if let Some(change) = change {
            self.print("a member", &format!("proposes {change:?}"));
            if let MemberChange::Evict(node) = change {
                self.members.retain(|it| it.id != node);
            }
        }
        let outcome = QueryOutcome::Responded { hello, response: response.into() };
        caller.startup.on_outcome(now, url, now, &outcome, &|_| true);
    }
}
