//! The clusters of the matrix: their histories, and the ways into them.

use super::driver::{KEY, Keyspace};
use crate::harness::agent::Agent;
use crate::harness::proxy::proxy;
use crate::harness::{Cluster, Running, directory, run, text, wait_until};
use serde_json::Value;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::path::Path;

const ONLY_PASSING: &str = "dns_config { only_passing = true }";

/// How a cluster came to be.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum History {
    /// It was founded with one member.
    Alone,
    /// It was founded with two.
    Pair,
    /// It was founded with four members.
    Founded,
    /// It got its keyspaces as one member, and grew to nine.
    Grown,
    /// It got them as six members, and shrank to four.
    Shrunk,
    /// Its four members were restored from a backup, into encrypted directories.
    Restored,
}

/// What a client connects to. The first three say what the member is to the shard of [`KEY`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum WayIn {
    Leader,
    Follower,
    WithoutReplica,
    Proxy,
    Agent,
}

impl WayIn {
    pub(super) const ALL: [Self; 5] =
        [Self::Leader, Self::Follower, Self::WithoutReplica, Self::Proxy, Self::Agent];
}

/// The names of the members that hold a shard.
#[derive(Debug)]
pub(super) struct Placement {
    leader: String,
    pub(super) holders: Vec<String>,
}

/// A cluster that has all keyspaces, a proxy, and the agent of a host.
pub(super) struct Site {
    pub(super) history: History,
    /// The flags of `dev` with which the members run.
    flags: Vec<String>,
    _proxy: Running,
    proxy_port: u16,
    pub(super) agent: Agent,
    pub(super) cluster: Cluster,
}

impl Site {
    pub(super) fn new(name: &str, history: History) -> Self {
        let founders = match history {
            History::Founded | History::Restored => 4,
            History::Alone | History::Grown => 1,
            History::Pair => 2,
            History::Shrunk => 6,
        };
        let files = directory(&format!("{name}-files"));
        std::fs::create_dir_all(&files).unwrap();
        std::fs::write(files.join("dns.hcl"), ONLY_PASSING).unwrap();
        let flags = vec![format!("--with=consul-config-dir={}", text(&files))];
        let cluster = Cluster::up_with(name, founders, &[&flags[0]]);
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
            History::Alone | History::Pair | History::Founded => {}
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

    /// Starts the stopped cluster with further flags of `dev`.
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

    /// Runs a command at the first member.
    pub(super) fn cli(&self, words: &[&str]) -> String {
        let at = format!("127.0.0.1:{}", self.port("n1", "client"));
        run(&[&["--endpoints", &at, "--command-timeout=60s"], words].concat()).ok()
    }

    /// The rows that a command prints.
    fn table(&self, words: &[&str]) -> Vec<Value> {
        serde_json::from_str(&self.cli(&[words, &["-w=json"]].concat())).unwrap()
    }

    /// The members are `n1`, `n2` and so on, without a gap.
    pub(super) fn names(&self) -> Vec<String> {
        (1..=self.cluster.ports("peer").len()).map(|number| format!("n{number}")).collect()
    }

    /// A member's port of this kind: `client`, `peer`, `zookeeper`, `consul` or `dns`.
    pub(super) fn port(&self, name: &str, kind: &str) -> u16 {
        self.cluster.ports(kind)[name[1..].parse::<usize>().unwrap() - 1]
    }

    /// Where the shard of [`KEY`] is, once it has a leader and does not move.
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

    /// Gives a keyspace three replicas, and waits until no shard has a reason to move.
    pub(super) fn with_three_replicas(&self, keyspace: Keyspace) -> Placement {
        self.cli(&["keyspace", "set", keyspace.name(), "--replicas=3"]);
        wait_until("the shards are balanced", || {
            let plan = self.cli(&["shard", "plan"]);
            (plan.contains("nothing to move") || plan.contains("to copy: 0"))
                && self.placement(keyspace).holders.len() == 3
        });
        self.placement(keyspace)
    }

    /// The first member that is this way in, or why there is none.
    pub(super) fn member(&self, placement: &Placement, way: WayIn) -> Result<String, &'static str> {
        let Placement { leader, holders } = placement;
        let mut others = self.names().into_iter().filter(|it| it != leader);
        match way {
            WayIn::Leader => Ok(leader.clone()),
            WayIn::Follower => others.find(|it| holders.contains(it)).ok_or("it has one replica"),
            WayIn::WithoutReplica => {
                others.find(|it| !holders.contains(it)).ok_or("every member has a replica")
            }
            WayIn::Proxy => Err("the proxy does not speak this protocol"),
            WayIn::Agent => Err("the agent does not speak this protocol"),
        }
    }

    /// The port of each way into a keyspace. A cell that does not apply says why.
    pub(super) fn ways_in(&self, keyspace: Keyspace) -> Vec<(WayIn, u16)> {
        let placement = self.placement(keyspace);
        let cell = |way| {
            let port = match way {
                WayIn::Proxy if keyspace.api() == "client" => Ok(self.proxy_port),
                WayIn::Agent if keyspace == Keyspace::Consul => Ok(self.agent.http),
                _ => self.member(&placement, way).map(|it| self.port(&it, keyspace.api())),
            };
            let explain = |why: &&str| println!("{keyspace:?} {way:?} does not apply: {why}");
            Some((way, port.inspect_err(explain).ok()?))
        };
        WayIn::ALL.into_iter().filter_map(cell).collect()
    }
}
