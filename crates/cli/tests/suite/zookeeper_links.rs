//! The program in the place of ZooKeeper's start scripts, and of Java.

use crate::harness::zookeeper::word;
use crate::harness::{Output, Running, command, directory, output, port, run, text, wait_until};
use std::fs;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;

const ISRO: &str = "-Dzookeeper.4lw.commands.whitelist=isro";

/// The directories of an unpacked ZooKeeper.
struct Installation {
    home: PathBuf,
    file: PathBuf,
    port: u16,
}

impl Installation {
    fn new(name: &str) -> Self {
        let home = directory(name);
        for dir in ["bin", "conf"] {
            fs::create_dir_all(home.join(dir)).expect("a directory");
        }
        let site = Self { file: home.join("conf/zoo.cfg"), home, port: port() };
        site.configure("clientPort", "");
        site
    }

    fn configure(&self, port_key: &str, more: &str) {
        let home = text(&self.home);
        let port = self.port;
        let lines =
            format!("dataDir={home}/data\n{port_key}={port}\n{port_key}Address=127.0.0.1\n{more}");
        fs::write(&self.file, lines).expect("a file");
    }

    fn link(&self, name: &str) -> Command {
        let mut link = command();
        link.arg0(self.home.join("bin").join(name)).env("TRIMARAN_SEGMENT_BYTES", "65536");
        link
    }

    fn zk_server(&self, verb: &str) -> Output {
        output(self.link("zkServer.sh"), &[verb])
    }

    fn wait_until_it_serves(&self) {
        wait_until("the probe passes", || self.zk_server("status").code == Some(0));
    }
}

impl Drop for Installation {
    fn drop(&mut self) {
        self.zk_server("stop");
    }
}

#[test]
fn each_start_command_passes_its_properties_on() {
    let site = Installation::new("links-properties");
    let file = text(&site.file);
    let mut apache = site.link("zkServer.sh");
    apache.arg("start-foreground").env("SERVER_JVMFLAGS", ISRO);
    let mut kafka = site.link("zookeeper-server-start");
    kafka.arg(file).env("KAFKA_OPTS", ISRO);
    let mut own = site.link("trimaran");
    own.args(["server", "-Xmx1g", ISRO, "-Da=b", "--zookeeper-config", file]);
    let mut java = site.link("java");
    java.args(["-cp", "a.jar", ISRO, "-ea", "--add-opens", "a/b=ALL-UNNAMED"]);
    java.args(["org.apache.zookeeper.server.quorum.QuorumPeerMain", file]);
    for start in [apache, kafka, own, java] {
        let _node = Running::start(start);
        wait_until("it answers", || word(site.port, "isro").is_ok_and(|it| it == "rw"));
    }
    assert!(run(&["server", ISRO]).err.contains("need --zookeeper-config"));
}

#[test]
fn a_node_in_the_background_is_started_probed_and_stopped() {
    let site = Installation::new("links-background");
    assert_eq!(site.zk_server("start").ok(), "Starting zookeeper ... STARTED\n");
    assert_eq!(site.zk_server("start").code, Some(1));
    site.wait_until_it_serves();
    assert!(site.zk_server("status").ok().ends_with("\nMode: standalone\n"));
    let version = site.zk_server("version").ok();
    let version = version.split_whitespace().nth(3).expect("a version");
    assert!(word(site.port, "srvr").expect("an answer").contains(&format!(": {version}-")));
    assert_eq!(site.zk_server("stop").ok(), "Stopping zookeeper ... STOPPED\n");
    let status = site.zk_server("status");
    assert_eq!(status.code, Some(1));
    assert!(status.out.ends_with("It is probably not running.\n"));
    assert_eq!(site.zk_server("print-cmd").code, Some(1));
}

#[test]
fn stop_spares_another_program_that_has_the_recorded_id() {
    let site = Installation::new("links-stale");
    let file = site.home.join("pid");
    fs::write(&file, std::process::id().to_string()).expect("a file");
    let mut link = site.link("zkServer.sh");
    link.env("ZOOPIDFILE", file);
    assert!(output(link, &["stop"]).ok().contains("no zookeeper to stop"));
}

#[test]
fn a_start_in_the_background_and_its_dry_run_report_a_refusal() {
    let site = Installation::new("links-refused");
    site.configure("clientPort", "authProvider.1=a.Plugin");
    let line = ["doctor", "--", "zookeeper-server-start.sh", "-daemon", text(&site.file)];
    for ended in [output(site.link(line[2]), &line[3..]), run(&line)] {
        assert_ne!(ended.code, Some(0));
        assert!((ended.out + &ended.err).contains("authProvider.1 is refused"));
    }
}

#[test]
fn the_probe_fails_without_a_quorum() {
    let site = Installation::new("links-no-quorum");
    let lines = format!("server.1=127.0.0.1:{}:1\nserver.2=127.0.0.1:{}:2", port(), port());
    site.configure("clientPort", &lines);
    fs::create_dir(site.home.join("data")).expect("a directory");
    fs::write(site.home.join("data/myid"), "1").expect("a file");
    site.zk_server("start").ok();
    assert_eq!(site.zk_server("status").code, Some(1));
}

#[test]
fn the_probe_reaches_a_node_that_has_only_a_secure_port() {
    let site = Installation::new("links-secure");
    site.configure("secureClientPort", "ssl.clientAuth=none");
    let call = |verb| output(site.link("zkServer.sh"), &[verb, "--auto-tls"]);
    call("start").ok();
    wait_until("the probe passes", || call("status").code == Some(0));
}

#[test]
fn the_environment_of_debian_names_the_configuration() {
    let site = Installation::new("links-debian");
    let script = site.home.join("conf/environment");
    fs::write(&script, "ZOOCFG=/no/other.cfg").expect("a file");
    std::os::unix::fs::symlink(script, site.home.join("bin/zkEnv.sh")).expect("a link");
    assert!(site.zk_server("status").err.contains("/no/other.cfg"));
}

#[test]
fn an_exposed_port_is_refused_with_remedies_that_need_no_flags() {
    let site = Installation::new("links-exposed");
    site.configure("clientPort", "clientPortAddress=0.0.0.0");
    assert!(site.zk_server("start-foreground").err.contains("clientPortAddress=127.0.0.1"));
}

/// The probes of Kubernetes' tutorial failed.
#[test]
fn the_probes_of_3_4_are_answered_unless_a_list_closes_them() {
    let site = Installation::new("links-words");
    let answered = |options: &str| {
        let mut link = site.link("zkServer.sh");
        link.arg("start-foreground").env("JVMFLAGS", options);
        let _node = Running::start(link);
        wait_until("it answers", || word(site.port, "srvr").is_ok());
        let mut words = vec!["ruok", "isro", "mntr", "conf", "cons", "dump", "envi"];
        words.retain(|it| !word(site.port, it).expect("an answer").contains("whitelist"));
        words.join(" ")
    };
    assert_eq!(answered(""), "ruok");
    fs::write(site.home.join("zookeeper-3.4.10.jar"), "").expect("a file");
    assert_eq!(answered(""), "ruok isro mntr");
    assert_eq!(answered(ISRO), "isro");
    site.configure("clientPort", "4lw.commands.whitelist=");
    assert_eq!(answered(""), "");
}

#[test]
fn the_log_file_says_why_the_node_has_failed() {
    let site = Installation::new("links-fatal");
    let _taken = std::net::TcpListener::bind(("127.0.0.1", site.port)).expect("a free port");
    let mut link = site.link("zkServer.sh");
    link.env("ZOO_LOG_DIR", &site.home).env("ZOO_LOG4J_PROP", "INFO,ROLLINGFILE");
    assert_ne!(output(link, &["start-foreground"]).code, Some(0));
    let log = fs::read_to_string(site.home.join("zookeeper.log")).expect("a log");
    assert!(log.contains("the node has failed"), "{log}");
}

#[test]
fn the_log_file_says_why_the_start_was_refused() {
    let site = Installation::new("links-logged-refusal");
    for key in ["clientPortAddress", "authProvider.1", "sslQuorum"] {
        site.configure("clientPort", &format!("{key}=0.0.0.0"));
        let mut link = site.link("zkServer.sh");
        let dir = site.home.join(key);
        link.env("ZOO_LOG_DIR", &dir).env("ZOO_LOG4J_PROP", "INFO,ROLLINGFILE");
        assert_ne!(output(link, &["start-foreground"]).code, Some(0));
        let log = fs::read_to_string(dir.join("zookeeper.log")).expect("a log");
        assert!(log.contains(key), "{log}");
    }
}
