//! Tests the `java` wrapper with ZooKeeper's own startup script, and that starts which bypass the
//! wrapper are rejected.

use crate::harness::zookeeper::{Client, LOGIN_REQUIRED, word};
use crate::harness::{
    Output, Running, command, directory, output, port, program, run, text, wait_until,
};
use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;

const MAIN_CLASS: &str = "org.apache.zookeeper.server.quorum.QuorumPeerMain";
const ISRO: &str = "-Dzookeeper.4lw.commands.whitelist=isro";
const LOGIN: &str = "-Dzookeeper.sessionRequireClientSASLAuth=true";
const WRAPPER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../deploy/zookeeper/bin/java");
/// The startup script from Debian's `zookeeper` package.
const ZK_SERVER: &str = "/usr/share/zookeeper/bin/zkServer.sh";

/// An installation prefix with a ZooKeeper configuration. The binary and the wrapper are laid out
/// as in our packages.
struct Installation {
    home: PathBuf,
    file: PathBuf,
    port: u16,
}

impl Installation {
    fn new(name: &str) -> Self {
        let home = directory(name);
        for dir in ["bin", "conf", "lib/trimaran/bin"] {
            fs::create_dir_all(home.join(dir)).expect("a directory");
        }
        symlink(program(), home.join("bin/trimaran")).expect("a symlink");
        fs::copy(WRAPPER, home.join("lib/trimaran/bin/java")).expect("a copy");
        let site = Self { file: home.join("conf/zoo.cfg"), home, port: port() };
        site.configure("");
        site
    }

    fn configure(&self, more: &str) {
        let home = text(&self.home);
        let port = self.port;
        let lines =
            format!("dataDir={home}/data\nclientPort={port}\nclientPortAddress=127.0.0.1\n{more}");
        fs::write(&self.file, lines).expect("a file");
    }

    fn write(&self, path: &str, content: &str) {
        fs::write(self.home.join(path), content).expect("a file");
    }

    /// Returns a command that runs a script of this installation with the environment that a test
    /// node needs.
    fn script(&self, path: &str) -> Command {
        let mut script = Command::new("bash");
        script
            .arg(self.home.join(path))
            .env_clear()
            .env("PATH", std::env::var_os("PATH").expect("a PATH"));
        script.envs(command().get_envs().filter_map(|(name, value)| Some((name, value?))));
        script.env("HOME", &self.home).env("TRIMARAN_SEGMENT_BYTES", "65536");
        script
    }

    /// Starts the server through the wrapper.
    fn java(&self, options: &[&str]) -> Command {
        let mut java = self.script("lib/trimaran/bin/java");
        java.args(options).args([MAIN_CLASS, text(&self.file)]);
        java
    }

    /// Starts the server without a Java command line.
    fn server(&self) -> Command {
        let mut server = command();
        server.args(["server", "--zookeeper-config", text(&self.file)]);
        server
    }

    /// Installs the real `zkServer.sh`. Debian's `zkEnv.sh` has hardcoded paths, so it is replaced
    /// with our own.
    fn install_zk_server(&self) {
        fs::copy(ZK_SERVER, self.home.join("bin/zkServer.sh")).expect("Debian's package zookeeper");
        let environment = "ZOOCFGDIR=~/conf ZOOCFG=~/conf/zoo.cfg ZOO_LOG_DIR=~/logs JAVA=~/lib/trimaran/bin/java\n\
                           CLASSPATH=/usr/share/java/zookeeper.jar\n. ~/conf/java.env";
        self.write("bin/zkEnv.sh", environment);
        self.write("conf/java.env", "");
    }

    fn zk_server(&self, verb: &str) -> Output {
        output(self.script("bin/zkServer.sh"), &[verb])
    }

    fn assert_rejects_with_explanation(&self, start: Command, cause: &str) {
        let ended = output(start, &[]);
        assert_ne!(ended.code, Some(0));
        assert!(ended.err.contains(cause) && ended.err.contains("`java` wrapper"), "{ended:?}");
        assert!(!self.home.join("data").exists());
    }
}

/// Regression test: release 0.2 interpreted `java.env` itself, missed the authentication settings
/// in these files, and served anonymous clients.
#[test]
#[ignore = "needs zkServer.sh"]
fn auth_settings_computed_by_a_shell_are_enforced_or_prevent_startup() {
    for script in [
        format!(": ${{NEED:=true}}\nSERVER_JVMFLAGS={}", LOGIN.replace("true", "${NEED:-false}")),
        ". ~/secure.env".into(),
    ] {
        let site = Installation::new("wrapper-login");
        site.install_zk_server();
        site.write("secure.env", &format!("SERVER_JVMFLAGS={LOGIN}"));
        site.write("conf/java.env", &script);
        site.assert_rejects_with_explanation(site.server(), "java.env");

        let mut start = site.script("bin/zkServer.sh");
        start.arg("start-foreground");
        let _node = Running::start(start);
        assert_eq!(Client::connect(site.port, 0, None).set("/a", "x"), Err(LOGIN_REQUIRED));
    }
}

#[test]
#[ignore = "needs zkServer.sh"]
fn the_zookeeper_script_checks_starts_probes_and_stops_a_node() {
    struct StopOnDrop<'a>(&'a Installation);
    impl Drop for StopOnDrop<'_> {
        fn drop(&mut self) {
            self.0.zk_server("stop");
        }
    }

    let site = Installation::new("wrapper-background");
    site.install_zk_server();
    let mut dry_run = site.script("bin/zkServer.sh");
    dry_run.env("TRIMARAN_DOCTOR", "true");
    output(dry_run, &["start-foreground"]).ok();
    assert!(!site.home.join("data/trimaran").exists());

    let running = StopOnDrop(&site);
    assert_eq!(site.zk_server("start").ok(), "Starting zookeeper ... STARTED\n");
    // The probe is a Java program, so this also shows that the wrapper finds the real Java.
    wait_until("the probe passes", || site.zk_server("status").out.ends_with("Mode: standalone\n"));
    assert!(site.home.join("data/trimaran").exists());
    drop(running);
    wait_until("the node stops", || word(site.port, "srvr").is_err());
}

#[test]
fn the_wrapper_passes_everything_else_to_the_real_java() {
    let site = Installation::new("wrapper-other");
    let real = site.home.join("bin/java");
    fs::write(&real, "#!/bin/sh\nprintf '[%s]' \"$@\"").expect("a file");
    fs::set_permissions(&real, fs::Permissions::from_mode(0o755)).expect("a mode");
    let home = text(&site.home);
    let other_copy = WRAPPER.trim_end_matches("/java");
    for arguments in
        [&["-version"][..], &["-Da=b c", "org.apache.zookeeper.ZooKeeperMain", "get", MAIN_CLASS]]
    {
        let mut java = site.script("lib/trimaran/bin/java");
        java.env("PATH", format!("{home}/lib/trimaran/bin:{other_copy}:{home}/bin:/usr/bin:/bin"));
        assert_eq!(output(java, arguments).ok(), format!("[{}]", arguments.join("][")));
    }
}

#[test]
fn a_symlink_in_place_of_a_start_script_is_rejected() {
    let site = Installation::new("wrapper-symlinks");
    for (name, argument) in [
        ("zkServer.sh", "start-foreground"),
        ("zkServer", "start-foreground"),
        ("zookeeper-server-start.sh", text(&site.file)),
        ("zookeeper-server-start", text(&site.file)),
    ] {
        let mut start = command();
        start.arg0(site.home.join("bin").join(name)).arg(argument);
        site.assert_rejects_with_explanation(start, "restore the original");
    }
}

#[test]
fn start_script_inputs_are_rejected_without_a_java_command_line() {
    let site = Installation::new("wrapper-bypassed");
    let mut with_variable = site.server();
    with_variable.env("KAFKA_OPTS", LOGIN);
    site.assert_rejects_with_explanation(with_variable, "KAFKA_OPTS");

    site.write("zookeeper-env.sh", "");
    let mut with_directory = site.server();
    with_directory.env("ZOOCFGDIR", &site.home);
    site.assert_rejects_with_explanation(with_directory, "zookeeper-env.sh");
}

#[test]
fn each_start_command_forwards_its_properties() {
    let site = Installation::new("wrapper-properties");
    let wrapper = site.java(&["-cp", "a.jar", ISRO, "-ea", "--add-opens", "a/b=ALL-UNNAMED"]);
    let mut direct = command();
    direct.args([ISRO, MAIN_CLASS, text(&site.file)]);
    let mut server = site.server();
    server.args(["-Xmx1g", ISRO, "-Da=b"]);
    for start in [wrapper, direct, server] {
        let _node = Running::start(start);
        wait_until("the server responds", || word(site.port, "isro").is_ok_and(|it| it == "rw"));
    }
    assert!(run(&["server", ISRO]).err.contains("require --zookeeper-config"));
}

#[test]
fn an_exposed_port_is_rejected_with_hints_that_need_no_flags() {
    let site = Installation::new("wrapper-exposed");
    site.configure("clientPortAddress=0.0.0.0");
    assert!(output(site.java(&[]), &[]).err.contains("clientPortAddress=127.0.0.1"));
}

/// Regression test: the probes from the Kubernetes ZooKeeper tutorial failed.
#[test]
fn zookeeper_3_4_probes_work_unless_a_whitelist_disables_them() {
    let site = Installation::new("wrapper-words");
    let responded = |options: &[&str]| {
        let _node = Running::start(site.java(options));
        wait_until("the server responds", || word(site.port, "srvr").is_ok());
        let mut words = vec!["ruok", "isro", "mntr", "conf", "cons", "dump", "envi"];
        words.retain(|it| !word(site.port, it).expect("a response").contains("whitelist"));
        words.join(" ")
    };
    let jar = "bin/../zookeeper-3.4.10.jar:conf";
    assert_eq!(responded(&[]), "ruok");
    assert_eq!(responded(&["-cp", jar]), "ruok isro mntr");
    assert_eq!(responded(&["-cp", jar, ISRO]), "isro");
    site.configure("4lw.commands.whitelist=");
    assert_eq!(responded(&["-cp", jar]), "");
}

/// Runs a start that must fail, and returns its log file.
fn log_of_failed_start(site: &Installation, name: &str) -> String {
    let dir = site.home.join(name);
    let option = format!("-Dzookeeper.log.dir={}", text(&dir));
    let start = site.java(&[&option, "-Dzookeeper.root.logger=INFO,ROLLINGFILE"]);
    assert_ne!(output(start, &[]).code, Some(0));
    fs::read_to_string(dir.join("zookeeper.log")).expect("a log")
}

#[test]
fn the_log_file_explains_why_the_node_failed() {
    let site = Installation::new("wrapper-fatal");
    let _taken = std::net::TcpListener::bind(("127.0.0.1", site.port)).expect("a free port");
    let log = log_of_failed_start(&site, "logs");
    assert!(log.contains("the server failed"), "{log}");
}

#[test]
fn the_log_file_explains_why_the_node_refused_to_start() {
    let site = Installation::new("wrapper-logged-refusal");
    for key in ["clientPortAddress", "authProvider.1", "sslQuorum"] {
        site.configure(&format!("{key}=0.0.0.0"));
        let log = log_of_failed_start(&site, key);
        assert!(log.contains(key), "{log}");
    }
}
