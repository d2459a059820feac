//! Applies each security setting to clusters with different histories. The setting must either take
//! effect or prevent startup.
//!
//! A setting that works on a new cluster might be ignored by one that already has state. The table
//! also lists the histories for which startup must fail, so a node that always refuses to start
//! does not pass.

use crate::golden::copy;
use crate::harness::consul::call;
use crate::harness::zookeeper::Client;
use crate::harness::{
    Output, Running, TIMEOUT, command, directory, output, ports, send, text, wait_until,
};
use History::{Imported, New, Restored, Used, UsedByEtcdClients};
use rustix::process::Signal;
use std::fs;
use std::path::PathBuf;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum History {
    New,
    /// The cluster ran with `--open`. It has a role, a znode, and Consul ACLs with the default
    /// policy `allow`.
    Used,
    /// The cluster ran without users and has an etcd key.
    UsedByEtcdClients,
    /// The cluster was restored from a backup of [`Used`].
    Restored,
    /// The cluster was restored from an etcd snapshot with keys and users.
    Imported,
}

struct Setting {
    /// The flags that expose the resource that the setting protects.
    exposing: &'static str,
    protecting: &'static str,
    is_in_effect: fn(&Machine) -> bool,
    /// The histories for which startup fails, each with a substring of the expected error.
    rejections: &'static [(History, &'static str)],
}

const CANNOT_ENABLE: &str = "cannot enable authentication";
const LOCKS_OUT_ETCD: &[(History, &str)] = &[(UsedByEtcdClients, "would lock out the clients")];
const ZOOKEEPER: &str = "--listen-zookeeper-urls=tcp://127.0.0.1:ZOOKEEPER_PORT";
const CONSUL: &str = "--listen-consul-urls=http://127.0.0.1:CONSUL_PORT";
const TLS: &str =
    "--listen-client-urls=https://127.0.0.1:CLIENT_PORT --cert-file=n1.crt --key-file=n1.key";

const SETTINGS: &[Setting] = &[
    Setting {
        exposing: "",
        protecting: "--root-password-file=password",
        is_in_effect: |it| {
            it.as_stranger("get key").err.contains("user name is empty")
                && it.as_stranger("--user=root:wrong get key").err.contains("authentication failed")
        },
        rejections: &[(Used, CANNOT_ENABLE), (Restored, CANNOT_ENABLE)],
    },
    Setting {
        exposing: TLS,
        protecting: "--trusted-ca-file=ca.crt",
        is_in_effect: Machine::requires_client_certificates,
        rejections: &[],
    },
    Setting {
        exposing: "",
        protecting: ZOOKEEPER,
        is_in_effect: Machine::is_closed,
        rejections: LOCKS_OUT_ETCD,
    },
    Setting {
        exposing: ZOOKEEPER,
        protecting: "--zookeeper-require-auth=sasl --zookeeper-sasl-users=jaas",
        is_in_effect: |it| Client::connect(it.zookeeper, 0, None).get("/").is_err(),
        rejections: LOCKS_OUT_ETCD,
    },
    Setting {
        exposing: CONSUL,
        protecting: "--consul-acl-default-policy=deny",
        is_in_effect: |it| it.consul("PUT /v1/kv/key") == 403 && it.is_closed(),
        rejections: LOCKS_OUT_ETCD,
    },
    Setting {
        exposing: CONSUL,
        protecting: "--consul-config-dir=acls.hcl",
        is_in_effect: |it| {
            it.consul("PUT /v1/kv/key") == 403
                && it.consul("PUT /v1/acl/bootstrap") == 403
                && it.is_closed()
        },
        rejections: LOCKS_OUT_ETCD,
    },
    Setting {
        exposing: TLS,
        protecting: "--trusted-ca-file=ca.crt --listen-consul-urls=https://127.0.0.1:CONSUL_PORT \
                     --consul-config-dir=certificates.hcl --listen-peer-urls=https://127.0.0.1:PEER_PORT \
                     --initial-advertise-peer-urls=https://127.0.0.1:PEER_PORT \
                     --peer-cert-file=n1.crt --peer-key-file=n1.key --peer-trusted-ca-file=ca.crt",
        is_in_effect: |it| {
            it.requires_client_certificates()
                && it.over_tls("--cert=n1.crt --key=n1.key ctl role add intruder").code != Some(0)
        },
        rejections: LOCKS_OUT_ETCD,
    },
    Setting {
        exposing: "",
        protecting: "--encryption-key-file=master.key",
        is_in_effect: |it| {
            it.as_administrator("put key a-confidential-value").ok();
            // grep exits with 2 if the member deletes a file during the scan, which proves nothing.
            let mut code = None;
            crate::harness::wait_until("the data directory is scanned", || {
                let mut grep = std::process::Command::new("grep");
                grep.current_dir(&it.home);
                code = output(grep, &["-rq", "-Dskip", "a-confidential-value", "data"]).code;
                code != Some(2)
            });
            code == Some(1)
        },
        rejections: &[],
    },
    Setting {
        exposing: "",
        protecting: "--audit-log=data/audit",
        is_in_effect: |it| {
            it.as_administrator("ctl role add audited").ok();
            let log = it.home.join("data/audit");
            if log.exists() {
                crate::tls::logged(&log, "audited");
            }
            log.exists()
        },
        rejections: &[],
    },
];

/// The files and ports of a single node. Each run gets a fresh copy of a history in `data`.
struct Machine {
    home: PathBuf,
    client: u16,
    peer: u16,
    zookeeper: u16,
    consul: u16,
}

impl Machine {
    fn new() -> Self {
        let [client, peer, zookeeper, consul] = ports();
        let home = directory("protective-settings");
        fs::create_dir_all(&home).unwrap();
        let acls = r#"acl { enabled = true, default_policy = "deny",
            tokens { initial_management = "6f1c0f0e-7d55-4c0b-9a52-0c6f3f5b8a11" } }"#;
        for (name, content) in [
            ("password", "secret"),
            ("jaas", "Server { a.Module required user_ann=pw; };"),
            ("acls.hcl", acls),
            ("certificates.hcl", "verify_incoming = true"),
        ] {
            fs::write(home.join(name), content).unwrap();
        }
        let machine = Self { home, client, peer, zookeeper, consul };
        for line in [
            "certs --dir=. init",
            "certs --dir=. node n1 127.0.0.1",
            "encryption keygen master.key",
        ] {
            machine.run(line).ok();
        }
        machine
    }

    fn command(&self, line: &str) -> std::process::Command {
        let line = line
            .replace("CLIENT_PORT", &self.client.to_string())
            .replace("PEER_PORT", &self.peer.to_string())
            .replace("ZOOKEEPER_PORT", &self.zookeeper.to_string())
            .replace("CONSUL_PORT", &self.consul.to_string());
        let mut program = command();
        program.current_dir(&self.home).env("TRIMARAN_SOCKET", "off").args(line.split_whitespace());
        program
    }

    fn run(&self, line: &str) -> Output {
        output(self.command(line), &[])
    }

    fn as_stranger(&self, line: &str) -> Output {
        self.run(&format!("--endpoints=127.0.0.1:CLIENT_PORT --command-timeout=60s {line}"))
    }

    fn over_tls(&self, line: &str) -> Output {
        self.run(&format!("--endpoints=https://127.0.0.1:CLIENT_PORT --cacert=ca.crt {line}"))
    }

    fn as_administrator(&self, line: &str) -> Output {
        let socket = data_dir::admin_socket(&self.home.join("data"));
        let mut program = self.command(&format!("--command-timeout=60s {line}"));
        program.arg(format!("--endpoints=unix://{}", text(&socket)));
        output(program, &[])
    }

    /// Waits until the keyspace is available, and returns the status of an anonymous request.
    fn consul(&self, line: &str) -> u16 {
        let mut status = 0;
        wait_until("the Consul API responds", || {
            status = call(self.consul, line, "", TIMEOUT).unwrap().status;
            status < 500
        });
        status
    }

    fn is_closed(&self) -> bool {
        ["get key", "ctl role add intruder", "snapshot save stolen"].into_iter().all(|line| {
            let error = self.as_stranger(line).err;
            error.contains("is closed") || error.contains("user name is empty")
        })
    }

    fn requires_client_certificates(&self) -> bool {
        self.over_tls("--cert=n1.crt --key=n1.key --command-timeout=60s auth status").ok();
        self.over_tls("auth status").code != Some(0)
    }

    /// Starts a node on a copy of a history. Returns its log if it exits instead of becoming ready.
    fn start(&self, history: History, flags: &str) -> Result<Running, String> {
        let data = self.home.join("data");
        if data.exists() {
            fs::remove_dir_all(&data).unwrap();
        }
        if history != New {
            copy(&self.home.join(format!("{history:?}")), &data);
        }
        let mut server = self.command(&format!(
            "server --data-dir=data --segment-bytes=65536 --checkpoint-bytes=65536 --bcrypt-cost=4 \
             --listen-client-urls=http://127.0.0.1:CLIENT_PORT --listen-peer-urls=http://127.0.0.1:PEER_PORT {flags}"
        ));
        let path = self.home.join("log");
        server.stderr(fs::File::create(&path).unwrap());
        let mut node = Running::start(server);
        let log = || fs::read_to_string(&path).unwrap();
        wait_until("the node is ready or has exited", || {
            node.child.try_wait().unwrap().is_some() || log().contains("ready to serve")
        });
        if !log().contains("ready to serve") {
            return Err(log());
        }
        // In a cluster with users, only root can create an API's keyspace. The node may have
        // created it already.
        for api in ["zookeeper", "consul"] {
            if history == Imported && flags.contains(&format!("--listen-{api}-urls")) {
                self.as_administrator(&format!("keyspace create {api}"));
            }
        }
        Ok(node)
    }

    fn keep_as(&self, history: History, mut node: Running) {
        send(node.pid(), Signal::TERM);
        assert_eq!(node.wait(), Some(0));
        fs::rename(self.home.join("data"), self.home.join(format!("{history:?}"))).unwrap();
    }

    fn make_histories(&self) {
        let node = self.start(New, "").unwrap();
        self.as_stranger("put key value").ok();
        self.keep_as(UsedByEtcdClients, node);

        let flags = format!("--open {ZOOKEEPER} {CONSUL} --consul-acl-default-policy=allow");
        let node = self.start(New, &flags).unwrap();
        self.as_stranger("ctl role add app").ok();
        Client::connect(self.zookeeper, 0, None).create("/znode", "value", 0).unwrap();
        assert_eq!(self.consul("PUT /v1/acl/bootstrap"), 200);
        assert_eq!(self.consul("PUT /v1/kv/key"), 200);
        self.as_administrator("snapshot save backup").ok();
        self.keep_as(Used, node);

        let peer = "--initial-advertise-peer-urls=http://127.0.0.1:PEER_PORT";
        self.run(&format!(
            "recover cluster --bump-revision=0 backup --data-dir={Restored:?} {peer}"
        ))
        .ok();
        fs::write(self.home.join("etcd.db"), crate::import::SNAPSHOT).unwrap();
        self.run(&format!("snapshot import etcd.db --data-dir={Imported:?} {peer}")).ok();
    }
}

#[test]
#[ignore = "long"]
fn a_security_setting_takes_effect_or_prevents_startup() {
    let machine = Machine::new();
    machine.make_histories();
    let mut failures = Vec::new();
    for Setting { exposing, protecting, is_in_effect, rejections } in SETTINGS {
        let control = machine.start(New, exposing).unwrap();
        assert!(!is_in_effect(&machine), "the check of {protecting} passes without the setting");
        drop(control);
        for history in [New, Used, UsedByEtcdClients, Restored, Imported] {
            let rejection = rejections.iter().find(|it| it.0 == history).map(|it| it.1);
            let failure = match machine.start(history, &format!("{exposing} {protecting}")) {
                Ok(_node) if !is_in_effect(&machine) => "it has no effect".to_owned(),
                Ok(_) if rejection.is_some() => "the node has started".to_owned(),
                Err(log) if !rejection.is_some_and(|it| log.contains(it)) => log,
                Ok(_) | Err(_) => continue,
            };
            failures.push(format!("{history:?} with {protecting}: {failure}"));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
