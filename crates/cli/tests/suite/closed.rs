//! Tests that enabling access control for the ZooKeeper or Consul API also closes the rest of the
//! cluster to anonymous callers.

use crate::consul::CONSUL;
use crate::harness::consul::call;
use crate::harness::{
    Output, Running, TIMEOUT, command, directory, output, ports, run, text, wait_until,
};
use crate::tls::logged;
use std::fs;
use std::path::PathBuf;

/// A single-node cluster that keeps its data and ports across restarts.
pub(crate) struct Machine {
    pub(crate) home: PathBuf,
    pub(crate) url: String,
    pub(crate) peer_port: u16,
}

impl Machine {
    pub(crate) fn new(name: &str) -> Self {
        let [client, peer_port] = ports();
        let home = directory(name);
        fs::create_dir_all(&home).expect("a directory");
        Self { home, url: format!("http://127.0.0.1:{client}"), peer_port }
    }

    pub(crate) fn spawn(&self, flags: &[&str]) -> Running {
        let mut program = command();
        program.args(["server", "--data-dir", text(&self.home.join("data"))]);
        program.args(["--listen-client-urls", &self.url]);
        program.arg(format!("--listen-peer-urls=http://127.0.0.1:{}", self.peer_port)).args(flags);
        program.stderr(fs::File::create(self.home.join("log")).expect("a log"));
        Running::start(program)
    }

    pub(crate) fn start(&self, flags: &[&str]) -> Running {
        let node = self.spawn(flags);
        wait_until("the node is ready", || self.as_stranger("status --wait").code == Some(0));
        node
    }

    pub(crate) fn as_stranger(&self, line: &str) -> Output {
        let mut program = command();
        program
            .env("TRIMARAN_SOCKET", "off")
            .current_dir(&self.home)
            .args(["--endpoints", &self.url]);
        output(program, &Vec::from_iter(line.split(' ')))
    }

    pub(crate) fn as_administrator(&self, line: &str) -> Output {
        let socket = data_dir::admin_socket(&self.home.join("data"));
        let mut program = command();
        program.current_dir(&self.home).arg(format!("--endpoints=unix://{}", text(&socket)));
        output(program, &Vec::from_iter(line.split(' ')))
    }

    pub(crate) fn enable_users(&self) {
        for line in ["ctl user add root:pw", "ctl user grant-role root root", "auth enable"] {
            self.as_administrator(line).ok();
        }
    }

    fn bootstrap_as_administrator(&self) {
        let mut curl = std::process::Command::new("curl");
        curl.arg("--unix-socket").arg(data_dir::admin_socket(&self.home.join("data")));
        let token = output(curl, &["-XPUT", "http://localhost/v1/acl/bootstrap"]).ok();
        assert!(token.contains("SecretID"), "{token}");
    }

    /// Backs up the node and replaces its data with the restored backup. Returns the notes printed
    /// by the restore.
    fn restore_without_users(&self, node: Running) -> String {
        self.as_administrator("snapshot save backup").ok();
        drop(node);
        fs::remove_dir_all(self.home.join("data")).expect("remove directory");
        let peer = format!("--initial-advertise-peer-urls=http://127.0.0.1:{}", self.peer_port);
        let restore = self.as_stranger(&format!(
            "recover cluster --bump-revision=0 backup --data-dir=data --without-users {peer}"
        ));
        assert_eq!(restore.code, Some(0), "{restore:?}");
        restore.err
    }

    #[track_caller]
    pub(crate) fn assert_rejects(&self, line: &str) {
        let rejection = self.as_stranger(line);
        assert!(
            rejection.code != Some(0) && rejection.err.contains("is closed"),
            "{line}: {rejection:?}"
        );
    }
}

/// Regression test: a caller without a token could fill the `default` keyspace, which blocked
/// writes from Consul and ZooKeeper clients.
#[test]
fn default_deny_acls_block_anonymous_writes_through_the_etcd_api() {
    let machine = Machine::new("closed-deny");
    let [port] = ports();
    let listen = format!("--listen-consul-urls=http://127.0.0.1:{port}");
    let _node = machine.start(&[&listen, "--consul-acl-default-policy=deny"]);
    let put = |path: &str| call(port, &format!("PUT /v1/{path}"), "", TIMEOUT).expect("a response");
    let token = put("acl/bootstrap").json();
    for line in ["put filler value", "ctl lease grant 60", "keyspace create zookeeper"] {
        machine.assert_rejects(line);
    }
    let secret = token["SecretID"].as_str().expect("a secret");
    assert_eq!(put(&format!("kv/key?token={secret}")).status, 200);
}

/// Regression test: any local user could back up and delete the ZooKeeper tree through the client
/// port.
#[test]
fn client_certificates_required_by_zoo_cfg_cannot_be_bypassed() {
    let machine = Machine::new("closed-zoo-cfg");
    let home = text(&machine.home);
    let [secure] = ports();
    let node = machine.start(&[]);
    machine.as_stranger("keyspace create zookeeper").ok();
    drop(node);

    run(&["certs", "--dir", home, "init"]).ok();
    run(&["certs", "--dir", home, "node", "n1", "127.0.0.1"]).ok();
    let store = ["n1.key", "n1.crt"].map(|it| fs::read(machine.home.join(it)).expect("a file"));
    fs::write(machine.home.join("store.pem"), store.concat()).expect("a file");
    fs::copy(machine.home.join("ca.crt"), machine.home.join("ca.pem")).expect("a file");
    let file = machine.home.join("zoo.cfg");
    let lines = format!(
        "dataDir={home}\nsecureClientPort={secure}\nssl.clientAuth=need\n\
         ssl.keyStore.location={home}/store.pem\nssl.trustStore.location={home}/ca.pem\n"
    );
    fs::write(&file, lines).expect("a file");
    let _node = machine.start(&["--zookeeper-config", text(&file)]);
    for line in ["snapshot save stolen", "keyspace remove zookeeper --yes", "ctl user add root:pw"]
    {
        machine.assert_rejects(line);
    }
    machine.as_administrator("keyspace remove zookeeper --yes").ok();
}

#[test]
#[ignore = "long"]
fn a_start_that_would_lock_out_etcd_clients_fails_and_both_suggested_fixes_work() {
    let machine = Machine::new("closed-start");
    let log = machine.home.join("log");
    let node = machine.start(&[]);
    machine.as_stranger("put key value").ok();
    drop(node);

    let zookeeper = "--listen-zookeeper-urls=tcp://127.0.0.1:0";
    assert_eq!(machine.spawn(&[zookeeper]).wait(), Some(1));
    logged(&log, "enable authentication first");

    let node = machine.start(&["--bcrypt-cost=4"]);
    machine.enable_users();
    drop(node);
    let node = machine.spawn(&[zookeeper]);
    logged(&log, "ready to serve");
    machine.as_administrator("auth disable").ok();
    machine.assert_rejects("put key value");
    machine.assert_rejects("ctl role add app");
    assert!(
        machine.as_stranger("auth status").ok().contains("authentication is disabled: closed\n")
    );
    assert!(
        machine.as_administrator("auth open").err.contains("with --open or TRIMARAN_OPEN=true")
    );
    drop(node);

    let _node = machine.start(&[zookeeper, "--open"]);
    logged(&log, "trimaran auth open");
    machine.assert_rejects("auth open");
    machine.as_administrator("auth open").ok();
    machine.as_stranger("ctl role add app").ok();
}

/// Ignoring the setting would silently lock out etcd clients.
#[test]
fn a_node_that_still_has_anonymous_etcd_refuses_to_start() {
    let machine = Machine::new("closed-anonymous-etcd");
    let mut with_variable = command();
    with_variable.env("TRIMARAN_ANONYMOUS_ETCD", "true");
    let mut with_consul = crate::as_etcd::called("consul", &machine.home);
    with_consul.env("TRIMARAN_ANONYMOUS_ETCD", "true");
    for (program, line) in [
        (command(), "doctor -- trimaran server --anonymous-etcd"),
        (with_variable, "server --data-dir=/dev/null/data"),
        (with_consul, "agent -server -bootstrap -bind=127.0.0.1 -data-dir=data"),
    ] {
        let Output { code, out, err } = output(program, &Vec::from_iter(line.split(' ')));
        let text = out + &err;
        assert!(code != Some(0) && text.contains("trimaran auth enable"), "{line}: {text}");
    }
    machine.start(&["--anonymous-etcd=false"]);
}

/// Regression test: `snapshot save` omitted the metadata if the cluster had neither users nor
/// keyspaces.
#[test]
fn a_closed_cluster_without_keyspaces_stays_closed_after_a_restore() {
    let machine = Machine::new("closed-backup");
    let node = machine.start(&["--listen-zookeeper-urls=tcp://127.0.0.1:0"]);
    assert!(!machine.restore_without_users(node).contains("had users"));
    let _node = machine.start(&[]);
    machine.assert_rejects("put key value");
}

/// Regression test: the restored cluster served ZooKeeper and Consul data to anyone, without a
/// warning.
#[test]
fn restoring_a_closed_cluster_warns_about_lost_users() {
    let machine = Machine::new("closed-lost-users");
    let node = machine.start(&["--listen-zookeeper-urls=tcp://127.0.0.1:0", "--bcrypt-cost=4"]);
    machine.enable_users();
    assert!(machine.restore_without_users(node).contains("had users"));
}

/// Regression test: both backup and restore omitted the metadata if it only recorded that ACLs had
/// been bootstrapped.
#[test]
fn a_restore_without_keyspaces_allows_no_second_bootstrap() {
    let machine = Machine::new("closed-second-bootstrap");
    let [port] = ports();
    let flags = ["--open", &format!("--listen-consul-urls=http://127.0.0.1:{port}")];
    let bootstrap = || call(port, "PUT /v1/acl/bootstrap", "", TIMEOUT).expect("a response");
    let node = machine.start(&flags);
    assert_eq!(bootstrap().status, 200);
    drop(node);
    // A node that serves the Consul API would recreate the keyspace.
    let node = machine.start(&[]);
    machine.as_administrator("keyspace remove consul --yes").ok();
    machine.restore_without_users(node);
    let _node = machine.spawn(&flags);
    wait_until("status reports the lost ACLs", || {
        machine.as_stranger("status").out.contains("lost its ACLs")
    });
    assert_eq!(bootstrap().status, 403);
}

/// Regression test: any local user could read Consul keys and bootstrap ACLs through the client
/// port.
#[test]
fn a_plaintext_port_prevents_startup_if_consul_requires_client_certificates() {
    let machine = Machine::new("closed-consul-certificates");
    let home = text(&machine.home);
    run(&["certs", "--dir", home, "init"]).ok();
    run(&["certs", "--dir", home, "node", "n1", "127.0.0.1"]).ok();
    let [consul, client] = ports();
    let tls = format!(
        "--listen-consul-urls=https://127.0.0.1:{consul} --cert-file={home}/n1.crt --key-file={home}/n1.key \
         --trusted-ca-file={home}/ca.crt"
    );
    let with_gateway = format!(
        "{tls} --listen-client-urls=https://127.0.0.1:{client} --listen-client-http-urls={}",
        machine.url
    );
    for flags in [&tls, &with_gateway] {
        let mut node = machine.spawn(&Vec::from_iter(flags.split(' ')));
        logged(&machine.home.join("log"), "would serve the same API without one");
        assert_ne!(node.wait(), Some(0));
    }
    machine.start(&Vec::from_iter(tls.split(' ').chain(["--open"])));
}

/// Regression test: removing a server required a token, but there are no tokens when ACLs are
/// disabled.
#[test]
fn without_acls_a_consul_client_can_remove_a_server_from_a_closed_cluster() {
    let machine = Machine::new("closed-remove-peer");
    let [port] = ports();
    let listen = format!("--listen-consul-urls=http://127.0.0.1:{port}");
    let _node = machine.start(&[&listen, "--listen-zookeeper-urls=tcp://127.0.0.1:0"]);
    let second = Machine::new("closed-removed-peer");
    let address = format!("127.0.0.1:{}", second.peer_port);
    let add = format!("member add second --learner --peer-urls=http://{address}");
    machine.assert_rejects(&add);
    machine.as_administrator(&add).ok();
    let _second = second.spawn(&["--name=second", "--join", &machine.url]);
    logged(&second.home.join("log"), "ready to serve");
    let line = format!("DELETE /v1/operator/raft/peer?address={address}");
    assert_eq!(call(port, &line, "", TIMEOUT).expect("a response").status, 200);
    assert!(!machine.as_stranger("ctl member list").ok().contains(&address));
}

/// Regression test: once the users were gone, the cluster was open and an anonymous caller could
/// back up the Consul keyspace.
#[test]
#[ignore = "needs curl"]
fn acls_bootstrapped_under_authentication_keep_the_cluster_closed_after_it_is_disabled() {
    let machine = Machine::new("closed-by-users");
    let flags = [CONSUL, "--bcrypt-cost=4"];
    let steal = "--keyspace=consul snapshot save stolen";
    let node = machine.start(&flags);
    machine.enable_users();
    machine.bootstrap_as_administrator();
    machine.as_administrator("auth disable").ok();
    machine.assert_rejects(steal);
    machine.assert_rejects("put key value");

    machine.as_administrator("auth enable").ok();
    machine.restore_without_users(node);
    let _node = machine.start(&flags);
    machine.assert_rejects(steal);

    let other = Machine::new("closed-by-upload");
    let _other = other.start(&flags);
    other.enable_users();
    fs::copy(machine.home.join("backup"), other.home.join("backup")).expect("a copy");
    other.as_administrator("recover keyspace consul --from=backup --yes").ok();
    other.as_administrator("auth disable").ok();
    other.assert_rejects(steal);
}

#[test]
#[ignore = "needs curl"]
fn with_the_open_flag_an_acl_bootstrap_under_authentication_does_not_close_the_cluster() {
    let machine = Machine::new("closed-not-by-users");
    let _node = machine.start(&[CONSUL, "--bcrypt-cost=4", "--open"]);
    machine.enable_users();
    machine.bootstrap_as_administrator();
    machine.as_administrator("auth disable").ok();
    machine.as_stranger("ctl role add app").ok();
}

/// Regression test: the flag had no effect once a role existed, so the node served everyone and
/// accepted any password.
#[test]
fn a_root_password_that_cannot_enable_authentication_prevents_startup() {
    let machine = Machine::new("closed-root-password");
    let password = machine.home.join("password");
    fs::write(&password, "pw").expect("a file");
    let flags = ["--bcrypt-cost=4", "--root-password-file", text(&password)];
    let assert_start_fails = || {
        let mut node = machine.spawn(&flags);
        wait_until("the node exits", || {
            assert_ne!(
                machine.as_stranger("--dial-timeout=100ms --command-timeout=100ms get key").code,
                Some(0)
            );
            node.child.try_wait().expect("a status").is_some()
        });
        logged(&machine.home.join("log"), "--root-password-file cannot enable authentication");
    };
    let node = machine.start(&[]);
    machine.as_stranger("ctl role add app").ok();
    drop(node);
    assert_start_fails();

    let node = machine.start(&flags[..1]);
    machine.enable_users();
    drop(node);
    let node = machine.spawn(&flags);
    logged(&machine.home.join("log"), "ready to serve");
    assert!(machine.as_stranger("get key").err.contains("user name is empty"));
    machine.as_administrator("auth disable").ok();
    drop(node);
    assert_start_fails();
}

/// Regression test: the check only looked for keys, so clients that only take locks were locked
/// out.
#[test]
fn a_lease_without_keys_prevents_a_start_that_would_close_the_cluster() {
    let machine = Machine::new("closed-lease");
    let node = machine.start(&[]);
    machine.as_stranger("ctl lease grant 600").ok();
    drop(node);
    let mut node = machine.spawn(&["--listen-zookeeper-urls=tcp://127.0.0.1:0"]);
    logged(&machine.home.join("log"), "would lock out the clients");
    assert_eq!(node.wait(), Some(1));
}

/// Regression test: the command suggested by the error failed with "ACL support disabled".
#[test]
#[ignore = "needs curl"]
fn bootstrapping_acls_as_administrator_closes_a_restored_open_cluster() {
    let machine = Machine::new("closed-by-bootstrap");
    let node = machine.start(&[]);
    machine.as_stranger("keyspace create consul").ok();
    machine.restore_without_users(node);
    let _node = machine.start(&[CONSUL]);
    machine.bootstrap_as_administrator();
    machine.assert_rejects("ctl role add app");
}
