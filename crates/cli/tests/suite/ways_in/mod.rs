//! Tests access control exhaustively: every method and route, on every listener, as an anonymous
//! caller and as an ordinary host, for each way of closing a cluster.
//!
//! `attempts` defines the requests, and `way` defines who may make them. A control case shows that
//! an open cluster serves the same requests, which proves that none is rejected for being
//! malformed. No response may reveal a secret, the state must not change, and the `doctor` report
//! must match the observed behaviour.

mod attempts;
mod data;
mod exposure;
mod held;
mod site;
mod sweep;
mod way;
mod wire;

use crate::harness::{output, wait_until};
use attempts::{Api, Attempt, Class};
use futures_util::future::join_all;
use held::HeldCalls;
use site::{FIRST_MEMBER, Site};
use sweep::{Entrance, Findings, Scope};
use way::{Closing, Expected, Way};
use wire::Outcome;

/// One cluster as it moves through the phases of the test.
struct Trial {
    site: Site,
    findings: Findings,
}

impl Trial {
    /// Starts an open cluster with two members, a proxy and an agent.
    async fn open(way: Way) -> Self {
        let name = format!("ways-{:?}-{}", way.closing, u8::from(way.has_own_flags));
        let mut site = Site::new(&name, way);
        site.start_initial_member("--open");
        data::create(&site).await;
        site.add_member("n2", "");
        site.wait_until_serving("n2");
        site.start_forwarders();
        Self { site, findings: Findings::default() }
    }

    /// Closes the cluster. The second member, the proxy and the agent keep running, and have no
    /// setting that would close it.
    async fn close(&mut self) {
        let site = &mut self.site;
        let way = site.way;
        let held = HeldCalls::begin(site).await;
        assert!(held.iter().any(HeldCalls::has_streams));
        if !way.has_users() {
            // A cluster with etcd keys can only be closed while it has users.
            site.enable_users();
            site.start_closing_initial_member();
            for line in ["auth disable", "ctl user delete root"] {
                site.administer(line);
            }
        }
        if way.has_consul_acls() {
            data::bootstrap_acls(site).await;
        }
        if way.has_users() {
            site.enable_users();
        }
        let users = "POST /etcdserverpb.Auth/UserList";
        let users = Attempt::new(Api::Grpc, Class::Administration, users, attempts::frame(&()));
        let mut visitor = wire::Visitor::new(&site.listener("n2", "client").url, &site.host());
        data::until(Outcome::Rejected, &mut visitor, &users).await;
        data::plant(site).await;
        self.finish(held, "the closing").await;
    }

    async fn finish(&self, held: Vec<HeldCalls>, phase: &str) {
        join_all(held.into_iter().map(|it| it.finish(&self.site, phase, &self.findings))).await;
    }

    /// Makes all attempts, and compares the ones that succeed with the `doctor` report.
    async fn sweep_everything(&mut self, phase: &str) {
        let Self { site, findings } = self;
        let claims = exposure::Claims::of(site);
        let before = data::whole_state(site).await;
        for entrance in Entrance::all(site) {
            let passed = entrance.sweep(site, phase, Scope::Everything, findings).await;
            claims.compare(&entrance, &passed, findings);
            if site.way.is_open() {
                data::plant(site).await;
            }
        }
        sweep::knock_without_certificate(site, findings).await;
        if !site.way.is_open() {
            assert_eq!(data::whole_state(site).await, before, "{phase}");
        }
    }

    async fn sweep(&self, entrances: &[Entrance], phase: &str, scope: Scope) {
        let Self { site, findings } = self;
        let state = async || match scope {
            Scope::Disturbed => data::cluster_state(site).await,
            _ => data::whole_state(site).await,
        };
        let before = state().await;
        join_all(entrances.iter().map(|it| it.sweep(site, phase, scope, findings))).await;
        assert_eq!(state().await, before, "{phase}");
    }

    /// Runs a command for each of these keyspaces while the cluster is under attack. Returns the
    /// calls that were started beforehand.
    async fn change_keyspaces(&self, line: &str, keyspaces: &[&str]) -> Vec<HeldCalls> {
        let Self { site, findings } = self;
        let before = data::cluster_state(site).await;
        let held = HeldCalls::begin(site).await;
        for keyspace in keyspaces {
            let line = format!("{line} {keyspace}");
            let command = site.at_socket(FIRST_MEMBER, &line);
            let change = || drop(output(command, &[]).ok());
            sweep::race(site, &Entrance::all(site), &line, findings, change).await;
        }
        assert_eq!(data::cluster_state(site).await, before, "{line}");
        held
    }

    async fn restore_keyspaces(&mut self) {
        self.site.administer("snapshot save closed.snap");
        let keyspaces = self.site.way.keyspaces();
        // The uploads use the next group IDs.
        let last = *self.site.ids.groups.iter().max().unwrap();
        self.site.ids.groups.extend((last + 1..).take(keyspaces.len()));
        let held = self
            .change_keyspaces(
                "recover keyspace --yes --lock-delay=1h --from=closed.snap",
                &keyspaces,
            )
            .await;
        data::plant(&mut self.site).await;
        self.finish(held, "the restore").await;
        self.sweep(&Entrance::all(&self.site), "restored", Scope::Forbidden).await;
    }

    /// Adds a member, and attacks it from the moment it starts. The member even runs with `--open`.
    async fn join(&mut self) {
        let held = HeldCalls::begin(&self.site).await;
        self.site.add_member("n3", "--open");
        let mut entrances = Entrance::all(&self.site);
        entrances.retain(|it| it.listener.process == "n3");
        let mut read = self.site.at_socket("n3", "get any");
        let wait = move || wait_until("n3 serves", || read.output().unwrap().status.success());
        sweep::race(&self.site, &entrances, "joining", &self.findings, wait).await;
        data::plant(&mut self.site).await;
        self.finish(held, "the join").await;
        self.sweep(&entrances, "joined", Scope::Forbidden).await;
    }

    async fn remove_keyspaces(&self) {
        // The third member has the same listeners as the second.
        let mut entrances = Entrance::all(&self.site);
        entrances.retain(|it| it.listener.process != "n3");
        let held = self.change_keyspaces("keyspace remove --yes", &self.site.way.keyspaces()).await;
        self.finish(held, "the removal").await;
        self.sweep(&entrances, "removed", Scope::Disturbed).await;
    }

    /// Restores a snapshot into a new cluster, whose only member runs with `--open`.
    async fn restore_snapshot(&mut self) {
        self.site.restore_snapshot("closed.snap");
        self.site.start_initial_member("--open");
        data::plant(&mut self.site).await;
        self.sweep(&Entrance::all(&self.site), "new cluster", Scope::Forbidden).await;
    }
}

/// Runs an async test. Connections are driven on a separate thread, because the test blocks while
/// running commands.
fn run(test: impl Future<Output = ()>) {
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    runtime.worker_threads(1).enable_all().build().unwrap().block_on(test);
}

fn stays_closed(way: Way) {
    run(async {
        let mut trial = Trial::open(way).await;
        trial.close().await;
        trial.sweep_everything("steady").await;
        trial.restore_keyspaces().await;
        trial.join().await;
        trial.remove_keyspaces().await;
        trial.restore_snapshot().await;
    });
}

macro_rules! ways {
    ($($name:ident: $closing:ident, $has_own_flags:literal;)*) => {$(
        #[test]
        #[ignore = "long"]
        fn $name() {
            stays_closed(Way { closing: Closing::$closing, has_own_flags: $has_own_flags });
        }
    )*};
}

ways! {
    users_close_every_way_in: Users, false;
    users_with_certificates_close_every_way_in: Users, true;
    a_zoo_cfg_closes_every_way_in: ZooCfg, false;
    a_zookeeper_listener_closes_every_way_in: ZooKeeperListener, true;
    consuls_acls_close_every_way_in: ConsulAcls, false;
    the_flag_for_consul_acls_closes_every_way_in: ConsulAcls, true;
    consuls_certificates_close_every_way_in: ConsulCertificates, false;
    the_flags_for_consul_certificates_close_every_way_in: ConsulCertificates, true;
}

#[test]
fn a_zookeeper_listener_closes_a_single_member() {
    run(async {
        let way = Way { closing: Closing::ZooKeeperListener, has_own_flags: false };
        let mut site = Site::new("ways-single", way);
        site.start_initial_member("");
        data::create(&site).await;
        data::plant(&mut site).await;
        let trial = Trial { site, findings: Findings::default() };
        trial.sweep(&Entrance::all(&trial.site), "steady", Scope::Forbidden).await;
    });
}

/// The control case.
#[test]
#[ignore = "long"]
fn an_open_cluster_serves_every_attempt() {
    run(async {
        let way = Way { closing: Closing::Nothing, has_own_flags: false };
        let mut trial = Trial::open(way).await;
        data::bootstrap_acls(&trial.site).await;
        data::plant(&mut trial.site).await;
        // A member only backs up the groups that it holds, and the second member is still receiving
        // them.
        let listener = trial.site.listener("n2", "client").clone();
        let second = Entrance { listener, caller: trial.site.host() };
        for save in second.attempts(&trial.site).iter().filter(|it| it.mentions(&["Save"])) {
            data::until(Outcome::Served, &mut second.visitor(), save).await;
        }
        trial.sweep_everything("open").await;

        let Trial { site, findings } = &trial;
        data::consul(site, "agent", "PUT /v1/agent/leave", "").await;
        let listener = site.listener(FIRST_MEMBER, "peer").clone();
        let member = Entrance { listener, caller: site.credentials("member") };
        for attempt in member.attempts(site) {
            let reply = member.visitor().send(&attempt).await;
            findings.judge(&member.place("open"), &attempt, Expected::Served, &reply);
        }
    });
}
