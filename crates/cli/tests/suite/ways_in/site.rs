//! The processes of one cluster, and all of their listeners.

use super::attempts::zookeeper::PUBLIC_WORDS;
use super::attempts::{Api, Ids};
use super::way::{Closing, Way};
use super::wire::{Credentials, Visitor};
use crate::consul_link::{SECRET as MANAGEMENT_TOKEN, write};
use crate::harness::{Running, command, directory, output, port, text, wait_until};
use crate::tls::certs;
use http::HeaderMap;
use ingress::forwarded::CALLER_NAME;
use std::collections::BTreeMap;
use std::fs::File;
use std::path::PathBuf;
use std::process::Command;
use tls::{Files, KeyPair, Options, Security};

/// The only member whose configuration closes the cluster.
pub(super) const FIRST_MEMBER: &str = "n1";

/// A token whose policy only allows writing one node, on which nothing runs.
pub(super) const HOST_TOKEN: &str = "0d7c55f2-6b1e-4a0c-8f33-91d2c4e6a7b8";

const MEMBER_FLAGS: &str = "--segment-bytes=1048576 --bcrypt-cost=4 \
    --cert-file=member.crt --key-file=member.key --trusted-ca-file=ca.crt \
    --peer-cert-file=member.crt --peer-key-file=member.key --peer-trusted-ca-file=ca.crt";

/// The TLS flags of proxies and agents. They must not pass this certificate's permissions on to
/// their callers.
const FORWARDER_FLAGS: &str = "--cacert=ca.crt --cert=root.crt --key=root.key";

#[derive(Clone, Debug)]
pub(super) struct Listener {
    pub(super) process: &'static str,
    /// The `KIND` in the flag `--listen-KIND-urls`.
    pub(super) kind: &'static str,
    /// The listener's URL. All TCP-based protocols use the scheme `http` or `https`.
    pub(super) url: String,
    pub(super) apis: Vec<Api>,
}

impl Listener {
    /// Returns true if the listener uses TLS, in which case it also requires a client certificate.
    pub(super) fn has_tls(&self) -> bool {
        self.url.contains("s://")
    }

    pub(super) fn address(&self) -> &str {
        self.url.split_once("://").unwrap().1
    }

    fn flag_value(&self) -> String {
        match self.kind {
            "keyspace" => format!("orders={}", self.url),
            "dns" => self.url.replace("http", "dns"),
            "zookeeper" | "zookeeper-linearizable" => {
                self.url.replace("https", "tls").replace("http", "tcp")
            }
            _ => self.url.clone(),
        }
    }
}

pub(super) struct Site {
    pub(super) way: Way,
    pub(super) dir: PathBuf,
    pub(super) listeners: Vec<Listener>,
    pub(super) ids: Ids,
    processes: BTreeMap<&'static str, Running>,
}

impl Site {
    /// Creates the certificates and allocates the initial member's ports, without starting any
    /// process.
    pub(super) fn new(name: &str, way: Way) -> Self {
        let dir = directory(name);
        write(&dir, "agent.token", MANAGEMENT_TOKEN);
        write(&dir, "acls.hcl", r#"acl { enabled = true default_policy = "deny" }"#);
        write(&dir, "certificates.hcl", "verify_incoming = true");
        for line in ["init", "node member 127.0.0.1 localhost", "client root", "client h2"] {
            certs(&dir, &Vec::from_iter(line.split(' '))).ok();
        }
        let processes = BTreeMap::new();
        let mut site = Self { way, dir, listeners: Vec::new(), ids: Ids::default(), processes };
        site.add_member_listeners(FIRST_MEMBER);
        site
    }

    fn listen(&mut self, process: &'static str, kind: &'static str, schemes: &str, apis: &[Api]) {
        for scheme in schemes.split(' ') {
            let url = match scheme {
                "unix" => format!("unix://{}/{process}.sock", text(&self.dir)),
                _ => format!("{scheme}://127.0.0.1:{}", port()),
            };
            self.listeners.push(Listener { process, kind, url, apis: apis.into() });
        }
    }

    /// Adds a member's listeners. The initial member serves the gateway on separate listeners, and
    /// the others serve it alongside gRPC.
    fn add_member_listeners(&mut self, name: &'static str) {
        let way = self.way;
        let pages: &[Api] = &[Api::Pages, Api::MemberPages];
        let json: &[Api] = &[Api::Gateway, Api::Dashboard];
        let grpc: &[Api] = &[Api::Grpc];
        let has_consul =
            if name == FIRST_MEMBER { way.has_consul() } else { way.has_consul_acls() };
        let consul: &[Api] = if has_consul { &[Api::Consul] } else { &[] };
        let is_verifying = name == FIRST_MEMBER && way.closing == Closing::ConsulCertificates;
        let plain = if is_verifying { "https" } else { "http" };
        self.listen(name, "peer", "https", &[Api::Peer]);
        if name == FIRST_MEMBER {
            let schemes = if is_verifying { "https" } else { "https unix" };
            self.listen(name, "client", schemes, &[pages, grpc, consul].concat());
            self.listen(name, "client-http", plain, &[pages, json, consul].concat());
            self.listen(name, "metrics", "http", pages);
        } else {
            self.listen(name, "client", "https http", &[pages, grpc, json, consul].concat());
            self.listen(name, "keyspace", "http", &[pages, grpc, json].concat());
        }
        if has_consul {
            self.listen(name, "consul", plain, &[pages, consul].concat());
            self.listen(name, "dns", "http", &[Api::Dns]);
        }
        if name == FIRST_MEMBER && way.has_zookeeper() {
            self.listen(name, "zookeeper", "http", &[Api::ZooKeeper, Api::Words]);
            if way.closing != Closing::ZooCfg {
                self.listen(name, "zookeeper-linearizable", "https", &[Api::ZooKeeper, Api::Words]);
            }
        }
    }

    /// Returns a process's first listener of this kind.
    pub(super) fn listener(&self, process: &str, kind: &str) -> &Listener {
        self.listeners.iter().find(|it| it.process == process && it.kind == kind).expect(kind)
    }

    fn start(&mut self, name: &'static str, line: &str) {
        self.processes.remove(name);
        let mut flags = BTreeMap::<_, Vec<_>>::new();
        for listener in self.listeners.iter().filter(|it| it.process == name) {
            flags.entry(listener.kind).or_default().push(listener.flag_value());
        }
        flags.remove("proxy");
        if self.way.closing == Closing::ZooCfg {
            flags.remove("zookeeper");
        }
        let mut program = self.command(line);
        program
            .args(flags.iter().map(|(kind, it)| format!("--listen-{kind}-urls={}", it.join(","))));
        let log = self.dir.join(format!("{name}.log"));
        program.stderr(File::options().create(true).append(true).open(log).unwrap());
        self.processes.insert(name, Running::start(program));
    }

    fn identity_flags(&self, name: &str) -> String {
        let peer = &self.listener(name, "peer").url;
        format!("--name={name} --data-dir={name} --initial-advertise-peer-urls={peer}")
    }

    fn start_member(&mut self, name: &'static str, flags: &str) {
        let line = format!(
            "server {MEMBER_FLAGS} {} --advertise-client-urls={} --client-cert-auth={} {flags}",
            self.identity_flags(name),
            self.listener(name, "client").url,
            self.certificates_are_users(),
        );
        self.start(name, &line);
    }

    /// Returns true if client certificates name users. This is tied to another setting, so that
    /// half of the clusters use it.
    const fn certificates_are_users(&self) -> bool {
        self.way.has_own_flags
    }

    /// Starts or restarts the initial member, and waits until it is ready.
    pub(super) fn start_initial_member(&mut self, flags: &str) {
        let mut flags = flags.to_owned();
        if self.way.has_zookeeper() {
            flags += " --zookeeper-reconfig";
        }
        if self.way.is_open() || self.way.has_users() {
            flags += " --zookeeper-words=*";
        } else if self.way.has_zookeeper() {
            flags += &format!(" --zookeeper-words={}", PUBLIC_WORDS.replace(' ', ","));
        }
        if self.way.is_open() {
            flags += " --zookeeper-skip-acl";
        }
        if self.way.closing == Closing::ZooCfg {
            let port = self.listener(FIRST_MEMBER, "zookeeper").url.rsplit(':').next().unwrap();
            let lines = format!("dataDir=zoo\nclientPortAddress=127.0.0.1\nclientPort={port}\n");
            write(&self.dir, "zoo.cfg", &lines);
            flags += " --zookeeper-config=zoo.cfg";
        }
        self.start_member(FIRST_MEMBER, &flags);
        self.wait_until_serving(FIRST_MEMBER);
    }

    /// Starts the initial member with the configuration that closes the cluster.
    pub(super) fn start_closing_initial_member(&mut self) {
        let flag = match self.way.closing {
            // Half of the clusters use Trimaran flags instead of Consul configuration files.
            Closing::ConsulAcls if self.way.has_own_flags => "--consul-acl-default-policy=deny",
            Closing::ConsulCertificates if self.way.has_own_flags => "",
            Closing::ConsulAcls => "--consul-config-dir=acls.hcl",
            Closing::ConsulCertificates => "--consul-config-dir=certificates.hcl",
            _ => "",
        };
        self.start_initial_member(flag);
        // The node closes the cluster before it becomes ready, but its socket may be available
        // earlier.
        wait_until("the first member is ready", || {
            output(self.at_socket(FIRST_MEMBER, "ctl endpoint health"), &[]).code == Some(0)
        });
    }

    pub(super) fn enable_users(&self) {
        for line in ["ctl user add root:pw", "ctl user grant-role root root", "auth enable"] {
            self.administer(line);
        }
    }

    /// Admits and starts a member without waiting for it.
    pub(super) fn add_member(&mut self, name: &'static str, flags: &str) {
        self.add_member_listeners(name);
        let add = format!("member add {name} --peer-urls={}", self.listener(name, "peer").url);
        wait_until(&add, || output(self.at_socket(FIRST_MEMBER, &add), &[]).code == Some(0));
        let peers = self.listeners.iter().filter(|it| it.kind == "peer");
        let peers = Vec::from_iter(peers.map(|it| format!("{}={}", it.process, it.url))).join(",");
        let flags = format!("--initial-cluster-state=existing --initial-cluster={peers} {flags}");
        self.start_member(name, &flags);
    }

    pub(super) fn wait_until_serving(&mut self, name: &str) {
        wait_until(&format!("{name} serves"), || {
            let exit = self.processes.get_mut(name).unwrap().child.try_wait().unwrap();
            assert_eq!(exit, None, "see the log of {name} in {}", text(&self.dir));
            self.is_serving(name)
        });
    }

    fn is_serving(&self, name: &str) -> bool {
        output(self.at_socket(name, "get any"), &[]).code == Some(0)
    }

    /// Starts a proxy, and also an agent if the cluster serves the Consul API.
    pub(super) fn start_forwarders(&mut self) {
        let initial_member = self.listener(FIRST_MEMBER, "client").url.clone();
        self.listen("proxy", "proxy", "http", &[Api::Pages, Api::Grpc, Api::Gateway]);
        let own = self.listener("proxy", "proxy").address();
        self.start(
            "proxy",
            &format!("proxy --listen={own} --endpoints={initial_member} {FORWARDER_FLAGS}"),
        );
        self.processes.get_mut("proxy").unwrap().until("is listening on");
        if self.way.has_consul() {
            self.listen("agent", "consul", "http", &[Api::Pages, Api::Consul]);
            self.listen("agent", "dns", "http", &[Api::Dns]);
            let own = "--name=h1 --data-dir=agent --token-file=agent.token";
            self.start("agent", &format!("agent {own} --join={initial_member} {FORWARDER_FLAGS}"));
            self.processes.get_mut("agent").unwrap().until("is listening on");
        }
    }

    /// Stops all processes, and restores the snapshot into the initial member's data directory.
    pub(super) fn restore_snapshot(&mut self, file: &str) {
        self.processes.clear();
        self.listeners.retain(|it| it.process == FIRST_MEMBER);
        std::fs::remove_dir_all(self.dir.join(FIRST_MEMBER)).unwrap();
        let line = format!(
            "recover cluster --bump-revision=0 {file} {}",
            self.identity_flags(FIRST_MEMBER)
        );
        output(self.command(&line), &[]).ok();
    }

    fn command(&self, line: &str) -> Command {
        let mut program = command();
        program.current_dir(&self.dir).args(line.split_whitespace());
        program
    }

    pub(super) fn socket_url(&self, member: &str) -> String {
        format!("unix://{}", text(&data_dir::admin_socket(&self.dir.join(member))))
    }

    /// Returns a command that uses a member's admin socket.
    pub(super) fn at_socket(&self, member: &str, line: &str) -> Command {
        let mut program = self.command(line);
        program.args(["--command-timeout=60s", "--endpoints", &self.socket_url(member)]);
        program
    }

    pub(super) fn administer(&self, line: &str) -> String {
        output(self.at_socket(FIRST_MEMBER, line), &[]).ok()
    }

    /// Returns credentials with the certificate of this name, if that file exists.
    pub(super) fn credentials(&self, name: &'static str) -> Credentials {
        let [certificate, key] = ["crt", "key"].map(|end| self.dir.join(format!("{name}.{end}")));
        let own = key.exists().then_some(KeyPair { certificate, key });
        let prefers_http1 = own.is_none();
        let files = Files { own, authorities: Some(self.dir.join("ca.crt")), ..Files::default() };
        let tls = Security::new(Options { files, ..Options::default() }).unwrap();
        Credentials { name, tls, headers: HeaderMap::new(), prefers_http1 }
    }

    /// Returns the credentials of an ordinary host: a client certificate and a node token. The host
    /// also claims to be forwarding calls for root.
    pub(super) fn host(&self) -> Credentials {
        let would_be_root = self.way.has_users() && self.certificates_are_users();
        let mut host = self.credentials(if would_be_root { "h2" } else { "root" });
        host.headers.insert(CALLER_NAME, "cm9vdA==".parse().unwrap());
        host.headers.insert("x-consul-token", HOST_TOKEN.parse().unwrap());
        host
    }

    /// Returns a caller with the Consul management token.
    pub(super) fn operator_at(&self, url: &str) -> Visitor {
        let mut operator = self.credentials("root");
        operator.headers.insert("x-consul-token", MANAGEMENT_TOKEN.parse().unwrap());
        Visitor::new(url, &operator)
    }
}
