//! Tests server flags and environment variables, including etcd's, and their precedence.

use crate::as_etcd::words;
use crate::consul_link::write;
use crate::harness::{
    Output, Running, command, directory, lives, port, run, send, text, wait_until,
};
use rustix::process::Signal;
use std::path::Path;
use std::process::{Command, Stdio};

#[test]
fn startup_reports_all_rejected_flags_at_once() {
    let mut server = command();
    server.env("ETCD_ENABLE_V2", "true").env("TRIMARAN_PROXY", "on").env("ETCD_METRICS", "basic");
    let flags = [
        "server",
        "--wal-dir",
        "wal",
        "-force-new-cluster",
        "--snapshot-count=1",
        "--max-txn-ops=0",
    ];
    let output = crate::harness::output(server, &flags);
    assert_eq!(output.code, Some(4), "{output:?}");
    for name in ["--wal-dir", "--force-new-cluster", "ETCD_ENABLE_V2", "TRIMARAN_PROXY"] {
        assert!(output.err.contains(&format!("{name} is not supported: ")), "{output:?}");
    }
    assert!(output.err.contains("invalid value \"0\" for --max-txn-ops"), "{output:?}");
    assert_eq!(output.err.matches("\n  try: ").count(), 4, "{output:?}");
}

#[test]
fn unknown_flag_gets_a_suggestion() {
    let output = run(&["server", "--data-dri", "x"]);
    assert_eq!(output.code, Some(1));
    assert!(output.err.contains("--data-dir"), "{output:?}");
}

#[test]
fn invalid_listen_url_error_shows_an_example() {
    let output = run(&["server", "--listen-client-urls", "127.0.0.1:2379"]);
    assert_eq!(output.code, Some(128));
    assert!(output.err.contains("for example http://127.0.0.1:2379"), "{output:?}");
}

#[test]
fn non_loopback_plaintext_listener_needs_the_insecure_flag() {
    let open = ["server", "--listen-client-urls", "http://0.0.0.0:0", "--advertise-client-urls"];
    let output = run(&[&open[..], &["http://10.0.0.1:2379"]].concat());
    assert_eq!(output.code, Some(128));
    assert!(output.err.contains("can be reached from other machines"), "{output:?}");
    assert!(
        output.err.contains("try: listen on loopback with --listen-client-urls http://127.0.0.1:"),
        "{output:?}"
    );
    assert!(output.err.contains("add --insecure"), "{output:?}");
}

/// Returns the command for a server that listens on arbitrary free ports.
fn server(name: &str) -> Command {
    let mut command = command();
    command.arg("server");
    command.args(["--listen-client-urls", "http://127.0.0.1:0"]);
    command.args(["--listen-peer-urls", "http://127.0.0.1:0"]);
    command.current_dir(env!("CARGO_TARGET_TMPDIR"));
    let _ = directory(name);
    command.stderr(Stdio::null());
    command
}

/// Starts the server, reads the data directory line from its startup banner, and stops it.
fn data_line(command: Command) -> String {
    let mut server = Running::start(command);
    let line = server.until("  Data ").pop().unwrap_or_default();
    send(server.pid(), Signal::TERM);
    server.wait();
    line.trim_start().trim_start_matches("Data").trim().to_owned()
}

#[test]
fn flag_overrides_trimaran_variable_which_overrides_etcd_variable() {
    let flag = "flags-flag";
    let ours = "flags-ours";
    let theirs = "flags-theirs";
    let told = |command: &mut Command| {
        command.env("TRIMARAN_DATA_DIR", ours).env("ETCD_DATA_DIR", theirs);
    };
    let mut all = server(flag);
    told(all.args(["--data-dir", flag]));
    assert_eq!(data_line(all), flag);
    let mut both = server(ours);
    told(&mut both);
    assert_eq!(data_line(both), ours);
    let mut one = server(theirs);
    one.env("ETCD_DATA_DIR", theirs);
    assert_eq!(data_line(one), theirs);
}

/// Starts a server with the extra flags `more`, waits until it is ready, and runs the client
/// command `words` against it.
fn served(dir: &Path, port: u16, more: &[&str], words: &[&str]) -> Output {
    let mut command = server("flags-served");
    let log = dir.with_extension("log");
    command.args(["--data-dir", text(dir), "--listen-client-urls"]);
    command.arg(format!("http://127.0.0.1:{port}")).args(more);
    command.stderr(std::fs::File::create(&log).expect("a log"));
    let mut server = Running::start(command);
    let output = || std::fs::read_to_string(&log).unwrap_or_default();
    wait_until("the server is ready or exits", || {
        output().contains("ready to serve client requests") || !lives(server.pid())
    });
    let response = run(&[&["--endpoints", &format!("127.0.0.1:{port}")], words].concat());
    assert!(response.code == Some(0), "{more:?}: {response:?}\n{}", output());
    send(server.pid(), Signal::TERM);
    server.wait();
    response
}

/// Regression test: the node refused to start and suggested a different data directory. Adding a
/// member to the list, or spelling an address differently, took the node down.
#[test]
#[ignore = "long"]
fn member_with_data_ignores_bootstrap_flags() {
    let dir = directory("flags-data");
    let port = port();
    served(&dir, port, &["--name", "a"], &["put", "k", "v"]);
    let longer = "a=http://127.0.0.1:1,b=http://127.0.0.1:2,c=http://127.0.0.1:3";
    for more in [
        &["--initial-cluster", longer][..],
        &["--initial-cluster", "not even a list", "--name", "z"],
        &["--initial-cluster-token", "other", "--initial-cluster-state", "existing"],
        &["--initial-advertise-peer-urls", "http://localhost:7"],
        &["--join", "127.0.0.1:1"],
    ] {
        assert_eq!(served(&dir, port, more, &["get", "k"]).out, "k\nv\n", "{more:?}");
    }
    let members = served(&dir, port, &[], &["ctl", "member", "list"]).out;
    assert!(members.contains(", a, "), "the member should keep its original name: {members}");
}

#[test]
fn server_logs_readiness_and_exits_cleanly_on_sigterm_and_sigint() {
    for signal in [Signal::TERM, Signal::INT] {
        let dir = directory(&format!("flags-ready-{}", signal.as_raw()));
        let log = dir.with_extension("log");
        let mut command = server("flags-ready");
        command.args(["--data-dir", text(&dir)]);
        command.stderr(std::fs::File::create(&log).expect("a log"));
        let mut server = Running::start(command);
        assert!(server.line().starts_with("trimaran "), "the banner should come first");
        let output = || std::fs::read_to_string(&log).unwrap_or_default();
        wait_until("the server is ready", || output().contains("ready to serve client requests"));
        send(server.pid(), signal);
        assert_eq!(server.wait(), Some(0), "{}", output());
    }
}

/// Regression test: each of these was treated as unset, so the node ran without the protection.
#[test]
#[ignore = "long"]
fn an_empty_or_invalid_security_setting_prevents_startup() {
    let dir = directory("flags-empty");
    write(&dir, "key.yml", "data-dir: /dev/null/x\nencryption-key-file:");
    write(&dir, "root.yml", "data-dir: /dev/null/x\nroot-password-file: ''");
    write(&dir, "acl.hcl", r#"acl { enabled = true default_policy = "" }"#);
    write(&dir, "jaas", r#"Server { a.Module required user_super=""; };"#);
    write(&dir, "zoo.cfg", "dataDir=.\nclientPort=1\nsslQuorum=yes");
    // The data directory is unusable, so the process exits even if it wrongly accepts its settings.
    let rejects = |line: &str, variable: &str| {
        let mut program = command();
        program.current_dir(&dir).env(variable, "");
        let error =
            crate::harness::output(program, &words(&format!("{line} --data-dir=/dev/null/x"))).err;
        error.contains("cannot be empty") || error.contains("must be true or false")
    };
    let with_tls = "server --cert-file=c --key-file=k --peer-cert-file=c --peer-key-file=k --peer-trusted-ca-file=ca";
    let names = "encryption-key-file encryption-key-command root-password-file audit-log consul-acl-default-policy \
                 consul-config-dir dns-token-file zookeeper-config host-whitelist trusted-ca-file client-cert-auth \
                 client-crl-file peer-crl-file peer-cert-allowed-cn peer-cert-allowed-hostname";
    let mut flags: Vec<String> = names.split(' ').map(|it| format!("--{it}=")).collect();
    let others = "--peer-cert-allowed-cn=, --config-file=key.yml --config-file=root.yml --consul-config-dir=acl.hcl \
                  --zookeeper-sasl-users=jaas --zookeeper-config=zoo.cfg";
    flags.extend(others.split(' ').map(String::from));
    flags.retain(|flag| !rejects(&format!("{with_tls} {flag}"), "UNRELATED"));
    let mut variables: Vec<String> = names
        .split(' ')
        .map(|it| it.replace('-', "_").to_uppercase())
        .flat_map(|it| [format!("TRIMARAN_{it}"), format!("ETCD_{it}")])
        .collect();
    variables.retain(|variable| !rejects(with_tls, variable));
    let mut commands = vec!["agent --join=127.0.0.1:1", "recover cluster --bump-revision=0 jaas"];
    commands.retain(|line| !rejects(line, "TRIMARAN_ENCRYPTION_KEY_FILE"));
    assert_eq!((flags, variables, commands), (vec![], vec![], vec![]), "these are accepted");

    assert!(rejects("server --auto-tls", "ETCD_TRUSTED_CA_FILE"));
    assert!(!rejects("server", "ETCD_TRUSTED_CA_FILE"), "the port has no TLS");
    assert!(!rejects("server --audit-log=-", "TRIMARAN_AUDIT_LOG"), "the flag has a value");
    let with_acls = "server --listen-consul-urls=http://127.0.0.1:0 --consul-config-dir=acl.hcl";
    write(&dir, "acl.hcl", "acl { enabled = true }");
    assert!(rejects(&format!("{with_acls} --consul-acl-default-policy="), "UNRELATED"));
    assert!(rejects(with_acls, "TRIMARAN_CONSUL_ACL_DEFAULT_POLICY"));
    for (key, enabled) in [("initial_management", true), ("master", true), ("master", false)] {
        write(
            &dir,
            "acl.hcl",
            &format!(r#"acl {{ enabled = {enabled} tokens {{ {key} = "" }} }}"#),
        );
        assert_eq!(rejects(with_acls, "UNRELATED"), enabled, "{key}");
        assert!(!rejects("agent --join=127.0.0.1:1 --config-dir=acl.hcl", "UNRELATED"));
    }
}

/// Regression test: each of these was treated as unset, although ZooKeeper or etcd would not have
/// run unprotected.
#[test]
fn an_empty_security_setting_in_a_config_file_is_rejected() {
    let dir = directory("flags-empty-keys");
    let rejects = |flag: &str, text: String| {
        write(&dir, "file", &text);
        let mut program = command();
        program.current_dir(&dir);
        crate::harness::output(program, &["server", flag, "file"]).err.contains("cannot be empty")
    };
    let zoo_cfg =
        |line| rejects("--zookeeper-config", format!("dataDir=/dev/null/x\nclientPort=0\n{line}"));
    let yaml = |line| {
        rejects(
            "--config-file",
            format!("data-dir: /dev/null/x\npeer-transport-security:\n {line}"),
        )
    };
    let keys = ["sslQuorum=", "sslQuorum", "clientPortAddress= ", "secureClientPort="].map(zoo_cfg);
    let names = ["allowed-cn: ['']", "allowed-hostname: ''", "client-cert-auth: ''"].map(yaml);
    assert_eq!((keys, names), ([true; 4], [true; 3]));
    assert!(!zoo_cfg("dynamicConfigFile="));
    assert_eq!(["allowed-cn:", "allowed-cn: []", "trusted-ca-file: ''"].map(yaml), [false; 3]);
}

#[test]
fn an_empty_variable_is_accepted_if_it_disables_no_protection() {
    let dir = directory("flags-harmless");
    write(&dir, "etcd.yml", "data-dir: /dev/null/x");
    let auto = "server --auto-tls --peer-auto-tls";
    let mut cases = vec![
        ("server", "TRIMARAN_ENCRYPTION_KEY_COMMAND"),
        ("agent --join=127.0.0.1:1", "TRIMARAN_ENCRYPTION_KEY_COMMAND"),
        ("server --config-file=etcd.yml", "ETCD_HOST_WHITELIST"),
        (auto, "ETCD_CLIENT_CRL_FILE"),
        (auto, "ETCD_PEER_CRL_FILE"),
        (auto, "ETCD_PEER_CERT_ALLOWED_CN"),
    ];
    cases.retain(|(line, variable)| {
        let mut program = command();
        program.current_dir(&dir).env("TRIMARAN_ENCRYPTION_KEY_FILE", "k").env(variable, "");
        let line = format!("{line} --data-dir=/dev/null/x");
        crate::harness::output(program, &words(&line)).err.contains("cannot be empty")
    });
    assert_eq!(cases, [], "these should be rejected");
}
