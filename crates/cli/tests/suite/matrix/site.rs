//! The clusters of the matrix, with their histories and entry points.

use super::driver::{KEY, Keyspace};
use crate::harness::agent::Agent;
use crate::harness::proxy::proxy;
use crate::harness::{Cluster, Running, directory, run, text, wait_until};
use serde_json::Value;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::path::Path;

const ONLY_PASSING: &str = "dns_config { only_passing = true }";

/// The way in which a cluster reached its current state.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum History {
    /// Bootstrapped with one member.
    Alone,
    /// Bootstrapped with two members.
    Pair,
    /// Bootstrapped with four members.
    Bootstrapped,
    /// The keyspaces were created on one member, and the cluster then grew to nine.
    Grown,
    /// The keyspaces were created on six members, and the cluster then shrank to four.
    Shrunk,
    /// Four members, restored from a backup into encrypted directories.
    Restored,
}

/// The entry point that a client connects to. The first three variants describe the member's role
/// in the shard of [`KEY`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum EntryPoint {
    Leader,
    Follower,
    WithoutReplica,
    Proxy,
    Agent,
}

impl EntryPoint {
    pub(super) const ALL: [Self; 5] =
        [Self::Leader, Self::Follower, Self::WithoutReplica, Self::Proxy, Self::Agent];
}

/// The names of the members that hold a shard.
#[derive(Debug)]
pub(super) struct Placement {
    leader: String,
    pub(super) holders: Vec<String>,
}

/// A cluster with all keyspaces, a proxy, and an agent.
pub(super) struct Site {
    pub(super) history: History,
    /// The `dev` flags that the members run with.
    flags: Vec<String>,
    _proxy: Running,
    proxy_port: u16,
    pub(super) agent: Agent,
    pub(super) cluster: Cluster,
}

impl Site {
    pub(super) fn new(name: &str, history: History) -> Self {
        let initial_members = match history {
            History::Bootstrapped | History::Restored => 4,
            History::Alone | History::Grown => 1,
            History::Pair => 2,
            History::Shrunk => 6,
        };
        let files = directory(&format!("{name}-files"));
        std::fs::create_dir_all(&files).unwrap();
        std::fs::write(files.join("dns.hcl"), ONLY_PASSING).unwrap();
        let flags = vec![format!("--with=consul-config-dir={}", text(&files))];
        let cluster = Cluster::up_with(name, initial_members, &[&flags[0]]);
        let first = cluster.node("n1").endpoint;
        let (_proxy, url) = proxy(&[format!("--endpoints={first}")]);
        let proxy_port = url.rsplit(':').next().unwrap().parse().unwrap();
        let agent = Agent::new(name, &first);
        agent.write("conf/dns.hcl", ONLY_PASSING);
        let mut site = Self { history, flags, _proxy, proxy_port, agent, cluster };
        site.cli(&["keyspace", "create", "one"]);
        site.cli(&["keyspace", "create", "many", "--shards=3", "--partition=/"]);
        for keyspace in Keyspace::ALL {
            keyspace.connect(site.port("n1", keyspace.api())).write(KEY, "first");
        }
        site.agent.start();
        site.agent.wait_until_heard();
        site.agent.put("agent/service/register", r#"{"Name":"old"}"#);
        let backup = site.cluster.dir.with_extension("snap");
        if history == History::Restored {
            wait_until("the catalog has the service", || site.agent.count_instances("old") == 1);
            site.cli(&["snapshot", "save", text(&backup)]);
        }
        site.agent.put("agent/service/deregister/old", "");
        site.agent.put("agent/service/register", r#"{"Name":"new"}"#);
        let dev = |words: &[&str]| drop(site.cluster.dev(words).ok());
        match history {
            History::Alone | History::Pair | History::Bootstrapped => {}
            History::Grown => (1..9).for_each(|_| dev(&["join"])),
            History::Shrunk => ["n6", "n5"].into_iter().for_each(|it| dev(&["leave", it])),
            History::Restored => site.restore(&backup),
        }
        site
    }

    fn restore(&mut self, backup: &Path) {
        let peer = |name: &str| format!("http://127.0.0.1:{}", self.port(name, "peer"));
        let names = self.names();
        let members: Vec<_> = names.iter().map(|it| format!("{it}={}", peer(it))).collect();
        let protocol = std::env::var("TRIMARAN_SOAK_PROTOCOL").unwrap_or("raft".into());
        self.cluster.dev(&["stop"]).ok();
        let key = self.agent.path("master.key");
        run(&["encryption", "keygen", text(&key)]).ok();
        let key = format!("encryption-key-file={}", key.display());
        for name in &names {
            let data = self.cluster.dir.join(name);
            std::fs::remove_dir_all(&data).unwrap();
            let flags = [
                format!("--name={name}"),
                format!("--data-dir={}", data.display()),
                format!("--initial-cluster={}", members.join(",")),
                format!("--initial-advertise-peer-urls={}", peer(name)),
                format!("--protocol={protocol}"),
                format!("--{key}"),
            ];
            let restore = [
                "recover",
                "cluster",
                "--bump-revision=0",
                text(backup),
                "--initial-cluster-token=dev",
            ];
            run(&[&restore[..], &flags.each_ref().map(String::as_str)].concat()).ok();
        }
        self.flags.push(format!("--with={key}"));
        self.start_with(&[]);
    }

    /// Starts the stopped cluster with extra `dev` flags.
    pub(super) fn start_with(&self, more: &[&str]) {
        let flags = Vec::from_iter(self.flags.iter().map(String::as_str));
        self.cluster.dev(&[&["-d", "--direct"], &flags[..], more].concat()).ok();
    }

    /// Runs `check` while the quota of a keyspace is used up.
    pub(super) fn while_full(&self, keyspace: Keyspace, check: impl FnOnce()) {
        self.cli(&["keyspace", "set", keyspace.name(), "--quota=3", "--yes"]);
        let checked = catch_unwind(AssertUnwindSafe(check));
        self.cli(&["keyspace", "set", keyspace.name(), "--quota=0"]);
        self.cli(&["--keyspace", keyspace.name(), "ctl", "alarm", "disarm"]);
        checked.unwrap_or_else(|panic| resume_unwind(panic));
    }

    /// Runs a command against the first member.
    pub(super) fn cli(&self, words: &[&str]) -> String {
        let at = format!("127.0.0.1:{}", self.port("n1", "client"));
        run(&[&["--endpoints", &at, "--command-timeout=60s"], words].concat()).ok()
    }

    /// Runs a command and returns the rows of its output.
    fn table(&self, words: &[&str]) -> Vec<Value> {
        serde_json::from_str(&self.cli(&[words, &["-w=json"]].concat())).unwrap()
    }

    /// Returns the member names, which are `n1`, `n2` and so on without gaps.
    pub(super) fn names(&self) -> Vec<String> {
        (1..=self.cluster.ports("peer").len()).map(|number| format!("n{number}")).collect()
    }

    /// Returns a member's port of this kind: `client`, `peer`, `zookeeper`, `consul` or `dns`.
    pub(super) fn port(&self, name: &str, kind: &str) -> u16 {
        self.cluster.ports(kind)[name[1..].parse::<usize>().unwrap() - 1]
    }

    /// Waits until the shard of [`KEY`] has a leader and is not moving, and returns its placement.
    pub(super) fn placement(&self, keyspace: Keyspace) -> Placement {
        let text = |it: &Value| it.as_str().unwrap().to_owned();
        if keyspace == Keyspace::Default {
            let listed: Value =
                serde_json::from_str(&self.cli(&["member", "list", "-w=json"])).unwrap();
            let voters =
                listed["members"].as_array().unwrap().iter().filter(|it| it["role"] == "voter");
            let holders = voters.map(|it| text(&it["name"])).collect();
            return Placement { leader: self.cluster.leader().name, holders };
        }
        let mut found = None;
        wait_until("the shard has a leader and does not move", || {
            let shards = self.table(&["shard", "list", keyspace.name()]);
            // The other shards have no keys.
            let shard = shards.iter().max_by_key(|it| it["keys"] != "0").unwrap();
            let holders = text(&shard["members"]).split(' ').map(String::from).collect();
            let found = found.insert(Placement { leader: text(&shard["leader"]), holders });
            found.leader != "-" && !found.holders.contains(&"(moving)".to_owned())
        });
        found.unwrap()
    }

    /// Sets a keyspace to three replicas, and waits until its shards are balanced.
    pub(super) fn with_three_replicas(&self, keyspace: Keyspace) -> Placement {
        self.cli(&["keyspace", "set", keyspace.name(), "--replicas=3"]);
        wait_until("the shards are balanced", || {
            let plan = self.cli(&["shard", "plan"]);
            (plan.contains("nothing to move") || plan.contains("to copy: 0"))
                && self.placement(keyspace).holders.len() == 3
        });
        self.placement(keyspace)
    }

    /// Returns the first member that can act as this entry point, or the reason why there is none.
    pub(super) fn member(
        &self,
        placement: &Placement,
        way: EntryPoint,
    ) -> Result<String, &'static str> {
        let Placement { leader, holders } = placement;
        let mut others = self.names().into_iter().filter(|it| it != leader);
        match way {
            EntryPoint::Leader => Ok(leader.clone()),
            EntryPoint::Follower => {
                others.find(|it| holders.contains(it)).ok_or("the shard has only one replica")
            }
            EntryPoint::WithoutReplica => {
                others.find(|it| !holders.contains(it)).ok_or("every member has a replica")
            }
            EntryPoint::Proxy => Err("the proxy does not speak this protocol"),
            EntryPoint::Agent => Err("the agent does not speak this protocol"),
        }
    }

    /// Returns the port of each entry point for a keyspace. For an entry point that does not apply,
    /// prints the reason.
    pub(super) fn ways_in(&self, keyspace: Keyspace) -> Vec<(EntryPoint, u16)> {
        let placement = self.placement(keyspace);
        let cell = |way| {
            let port = match way {
                EntryPoint::Proxy if keyspace.api() == "client" => Ok(self.proxy_port),
                EntryPoint::Agent if keyspace == Keyspace::Consul => Ok(self.agent.http),
                _ => self.member(&placement, way).map(|it| self.port(&it, keyspace.api())),
            };
            let explain = |why: &&str| println!("{keyspace:?} {way:?} does not apply: {why}");
            Some((way, port.inspect_err(explain).ok()?))
        };
        EntryPoint::ALL.into_iter().filter_map(cell).collect()
    }
}
