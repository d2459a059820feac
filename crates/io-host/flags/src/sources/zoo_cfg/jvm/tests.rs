//! Properties in variables and in scripts, and the command lines of the links.

use super::link::{MAIN_CLASS, ZooKeeperLink, is_java_line, with_jvm_options};
use super::*;
use crate::env::FixedEnv;
use crate::sources::zoo_cfg::{GivenFlags, ZooCfg, read};
use std::ffi::OsString;
use std::fs;

const LOGIN: &str = "-Dzookeeper.sessionRequireClientSASLAuth=true";

/// Reads a `zoo.cfg` with these variables, and with these files beside it.
fn started(program: Program, variables: &[(&str, &str)], files: &[(&str, &str)]) -> ZooCfg {
    let name = format!("trimaran-jvm-{}-{:?}", std::process::id(), std::thread::current().id());
    let dir = std::env::temp_dir().join(name);
    fs::create_dir_all(&dir).unwrap();
    fs::write(dir.join("zoo.cfg"), b"# \xe9\ndataDir=/no/zk\nclientPort=1").unwrap();
    for (name, text) in files {
        fs::write(dir.join(name), text).unwrap();
    }
    let launch = Launch { program, args: &JvmArgs::default(), environment: &FixedEnv(variables) };
    let cfg = read(&dir.join("zoo.cfg"), &GivenFlags::default(), &launch);
    fs::remove_dir_all(dir).unwrap();
    cfg.unwrap()
}

fn words(line: &str) -> Vec<OsString> {
    line.split(' ').map(Into::into).collect()
}

/// They were dropped, and anonymous clients could write.
#[test]
fn the_variables_of_all_start_scripts_are_read() {
    let options = format!("-Xmx1g {LOGIN} -Dreadonlymode.enabled=true -Dzookeeper.server.realm=A");
    let names = "KAFKA_OPTS EXTRA_ARGS JAVA_OPTS JAVA_TOOL_OPTIONS _JAVA_OPTIONS PULSAR_EXTRA_OPTS";
    for name in names.split(' ') {
        let cfg = started(Program::Trimaran, &[(name, &options)], &[("environment", "JAVA_OPTS=")]);
        assert_eq!(cfg.values["zookeeper-require-auth"], "sasl", "{name}");
        assert_eq!(cfg.values["zookeeper-read-only-mode"], "true", "{name}");
        assert_eq!(cfg.notices.warnings, [], "{name}");
    }
}

#[test]
fn a_property_in_another_variable_is_reported_and_not_used() {
    let variables = [("KAFKA_OPTS", "-Dzookeeper.skipACL=yes"), ("MY_FLAGS", LOGIN)];
    let cfg = started(Program::ZkServer, &variables, &[]);
    assert_eq!(cfg.values["zookeeper-skip-acl"], "false");
    assert_eq!(cfg.notices.warnings[0].setting, "skipACL in KAFKA_OPTS");
    assert_eq!(cfg.notices.refusals[0].setting, "sessionRequireClientSASLAuth in MY_FLAGS");
}

#[test]
fn assignments_are_followed_as_a_shell_would() {
    for script in [
        "JAVA_OPTS=\"-Xmx1g \\\n -verbose:gc\n -Djute.maxbuffer=7\" # it's -Djute.maxbuffer=1",
        "N=7; X=-Djute.maxbuffer=${N}\nexport JVMFLAGS=\"$JVMFLAGS $X\"",
        "JVMFLAGS=${JVMFLAGS:-\" -Djute.maxbuffer=7\"}\nJVMFLAGS+=' -Xloggc:'$(date +%s).log",
        "if [ -z \"$A\" ]; then JVMFLAGS=-Da=b; fi\nf() { true; }\nJVMFLAGS=-Djute.maxbuffer=7",
        "CLIENT_JVMFLAGS=-Djute.maxbuffer=1\n. \"$ZOOCFGDIR/more\"",
        "f() { return; }; true || exit 1; JVMFLAGS=-Djute.maxbuffer=7",
        "JVMFLAGS=-Djute.maxbuffer=7; true && JVMFLAGS=\"$JVMFLAGS -Xmx1g\"",
        ". $ZOOCFGDIR/more 2>/dev/null",
        "JVMFLAGS=-Djute.maxbuffer=7\n: <<'OFF'\nJVMFLAGS=-Xmx1g\nOFF",
        "cat<<- END >f\n\tit's text\n\tEND\ncat <<<a <f\nJVMFLAGS=-Djute.maxbuffer=7",
        "JVMFLAGS=-Djute.maxbuffer=7; JVMFLAGS=\"${JVMFLAGS:+$JVMFLAGS }-Xmx1g\"",
        "JVMFLAGS=-Djute.maxbuffer=7${UNSET:+1}",
        "true && CLIENT_JVMFLAGS=-Djute.maxbuffer=1\nJVMFLAGS=-Djute.maxbuffer=7",
    ] {
        let more = "source $ZOOCFGDIR/more\nSERVER_JVMFLAGS='-Djute.maxbuffer=7'";
        let cfg = started(Program::ZkServer, &[], &[("environment", script), ("more", more)]);
        assert_eq!(cfg.values["zookeeper-max-buffer-bytes"], "7", "{script}");
        assert!(cfg.notices.warnings.is_empty() && cfg.notices.refusals.is_empty(), "{script}");
    }
}

#[test]
fn a_property_that_only_a_shell_could_compute_is_refused() {
    for script in [
        "if true; then\n JVMFLAGS=-Djute.maxbuffer=7\nfi",
        "[ -n \"$A\" ] &&\n JVMFLAGS=-Djute.maxbuffer=7",
        "case $A in a) JVMFLAGS=-Djute.maxbuffer=7;; esac",
        "N=1; true && N=7; JVMFLAGS=-Djute.maxbuffer=$N",
        "JVMFLAGS=-Djute.maxbuffer=$((3 + 4))",
        "JVMFLAGS=`echo -Djute.maxbuffer=7`",
        "if true; then return; fi; JVMFLAGS=-Djute.maxbuffer=7",
        "f() { true; }; true && return 0; JVMFLAGS=-Djute.maxbuffer=7",
        "exit; JVMFLAGS=-Djute.maxbuffer=7",
        "JVMFLAGS=-Djute.maxbuffer=7; true && JVMFLAGS=-Xmx1g",
        "JVMFLAGS=-Djute.maxbuffer=7; true && unset JVMFLAGS",
        "declare -x JVMFLAGS=-Djute.maxbuffer=7",
        ": <<OFF\nJVMFLAGS=\"-Djute.maxbuffer=7\"\nOFF",
        "JVMFLAGS='-Xmx1g -Djute.maxbuffer=7'; JVMFLAGS=${JVMFLAGS/1g/2g}",
        "A=$(cat f); JVMFLAGS=${A:+-Djute.maxbuffer=7}",
    ] {
        let cfg = started(Program::ZkServer, &[], &[("java.env", script)]);
        assert!(cfg.notices.check().is_err_and(|it| it.contains("jute.maxbuffer in")), "{script}");
    }
}

/// Each piece of syntax that the reader did not know could drop the login.
#[test]
fn a_property_that_a_script_names_and_the_result_lacks_is_refused() {
    for script in [
        "JVMFLAGS=LOGIN\n(\nJVMFLAGS=-Xmx1g\n)",
        "JVMFLAGS=LOGIN\n(\nJVMFLAGS=-Dzookeeper.sessionRequireClientSASLAuth=false\n)",
        "JVMFLAGS=LOGIN\nJVMFLAGS=-Xmx1g | cat",
        "A=$(cat f); JVMFLAGS=${A:-LOGIN}",
        "A=(LOGIN); JVMFLAGS=${A[*]}",
        "JVMFLAGS=LOGIN; CLIENT_JVMFLAGS=$JVMFLAGS; JVMFLAGS=${JVMFLAGS/a/b}",
    ] {
        let cfg = started(Program::ZkServer, &[], &[("java.env", &script.replace("LOGIN", LOGIN))]);
        assert!(cfg.notices.check().is_err_and(|it| it.contains("SASLAuth in")), "{script}");
    }
}

/// They caused only a warning, although they may require a login.
#[test]
fn options_from_a_file_or_a_command_are_refused() {
    let nested = format!("JVMFLAGS={}", "$(".repeat(100_000));
    for script in [
        "JVMFLAGS=@f",
        "JVMFLAGS=-XX:VMOptionsFile=f",
        "JVMFLAGS=\"-Xmx1g $(cat f)\"",
        "JVMFLAGS=`cat f`",
        "A=$(cat f); JVMFLAGS=$A",
        "if [ -r f ]; then JVMFLAGS=$(cat f); fi",
        "JVMFLAGS=-Xmx1g; if [ -r f ]; then JVMFLAGS=\"$JVMFLAGS $(cat f)\"; fi",
        "[ -r f ] && JVMFLAGS=\"-Xmx1g @f\"",
        "if [ -r f ]; then JVMFLAGS=@f; fi",
        "if [ -r f ]; then JVMFLAGS=$(cat f); else JVMFLAGS=; fi",
        "JVMFLAGS=-Xmx1g; for o in $(cat f); do JVMFLAGS=\"$JVMFLAGS $o\"; done",
        "JVMFLAGS=-Xmx1g; while IFS= read -r o; do JVMFLAGS+=\" $o\"; done < f",
        "while read; do JVMFLAGS=\"$JVMFLAGS $REPLY\"; done < f",
        "read JVMFLAGS < f",
        "mapfile -t A < f; JVMFLAGS=${A[*]}",
        "A=(-Xmx1g $(cat f)); JVMFLAGS=${A[*]}",
        "printf -v JVMFLAGS %s \"$(cat f)\"",
        "declare -x JVMFLAGS=$(cat f)",
        "export A JVMFLAGS=@f",
        "JVMFLAGS=$(cat f) 2>/dev/null",
        ": ${JVMFLAGS:=$(cat f)}",
        "A=$(cat f); JVMFLAGS=${A//x/y}",
        "A=$(cat f); JVMFLAGS=\"-Xmx1g${A:+ $A}\"",
        "A=$(cat f); B=A; JVMFLAGS=${!B}",
        "if true; then JVMFLAGS=; fi; JVMFLAGS=${JVMFLAGS:-$(cat f)}",
        "add() { JVMFLAGS=\"$JVMFLAGS $1\"; }; add \"$(cat f)\"",
        "set -- $(cat f); JVMFLAGS=\"-Xmx1g $*\"",
        "for p in $(cat f); do JVMFLAGS=\"$JVMFLAGS -D$p\"; done",
        "while IFS== read k v; do JVMFLAGS=\"$JVMFLAGS -Dzookeeper.$k=$v\"; done < f",
        "JVMFLAGS=-D$(cat f)",
        "A=$(size); JVMFLAGS=${A:+-Xmx$A}; JVMFLAGS=${JVMFLAGS:-@f}",
        "for o in $(cat f); do A=\"$A $o\"; done; JVMFLAGS=-Xmx1g$A",
        &nested,
    ] {
        let cfg = started(Program::ZkServer, &[], &[("java.env", script)]);
        assert!(cfg.notices.check().is_err_and(|it| it.contains("@FILE")), "{script}");
    }
    let script = "if [ -r f ]; then JVMFLAGS=$(cat f); fi";
    let cfg = started(Program::ZkServer, &[("JVMFLAGS", "")], &[("java.env", script)]);
    assert!(cfg.notices.check().is_err());
    for script in [
        "JVMFLAGS=-Xloggc:gc-$(date).log",
        "A=$(hostname); if true; then A=-$A; fi; JVMFLAGS=-Xloggc:gc$A.log",
        "if true; then A=$(size); fi; JVMFLAGS=-Xmx$A",
        "if true; then A=$(date); fi; echo $A @b",
        "if true; then A=-verbose:gc; else A=; fi; JVMFLAGS=\"-Xmx1g $A\"",
        "if true; then JVMFLAGS=\"$JVMFLAGS $UNSET\"; fi",
        "read SIZE < f; JVMFLAGS=-Xmx$SIZE; export JVMFLAGS; echo \"JVMFLAGS=$JVMFLAGS\"",
    ] {
        let cfg = started(Program::ZkServer, &[], &[("java.env", script)]);
        assert!(cfg.notices.check().is_ok(), "{script}");
    }
}

#[test]
fn options_that_are_lost_get_a_warning() {
    for option in [
        "-javaagent:a.jar=1",
        "-DskipACL=yes",
        "-Dzookeeper.dynamicConfigFile=f",
        "-Dlog4j.configuration=f",
    ] {
        let cfg = started(Program::ZkServer, &[], &[("java.env", &format!("JVMFLAGS={option}"))]);
        assert_eq!(cfg.notices.warnings.len(), 1, "{option}");
    }
}

#[test]
fn the_root_logger_selects_the_level_and_the_file() {
    let script = "ZOO_LOG_DIR=$ZOOCFGDIR/new\nZOO_LOG4J_PROP=WARN,ROLLINGFILE";
    let cfg = started(Program::ZkServer, &[], &[("environment", script)]);
    assert_eq!(cfg.values["log-level"], "warn");
    assert!(cfg.values["log-outputs"].ends_with("/zookeeper.log"));
    let cfg =
        started(Program::ZkServer, &[], &[("environment", &script.replace('$', "/dev/null/"))]);
    assert_eq!(cfg.notices.warnings[0].setting, "root.logger");
}

#[test]
fn the_configuration_is_found_as_by_the_script() {
    let environment = FixedEnv(&[("ZOOCFGDIR", "/no/a"), ("ZOOCFG", "b.cfg")]);
    for (line, file) in [
        ("status", "/no/a/b.cfg"),
        ("--config /no/c start-foreground --insecure", "/no/c/b.cfg"),
        ("start d.cfg", "/no/a/d.cfg"),
        ("stop conf/d.cfg", "conf/d.cfg"),
    ] {
        let words = words(line);
        let link = ZooKeeperLink::parse("zkServer.sh".as_ref(), &words, &environment).unwrap();
        assert_eq!(link.file, Path::new(file));
    }
}

#[test]
fn only_a_line_for_java_is_changed() {
    assert!(is_java_line(&words(&format!("-cp a {MAIN_CLASS} f"))));
    assert!(!is_java_line(&words(&format!("--endpoints=a put {MAIN_CLASS} f"))));
    for option in ["-agentlib:jdwp=a", "-javaagent:a.jar=1"] {
        let line = words(&format!("{option} {} f", link::STANDALONE_CLASS));
        assert!(is_java_line(&line));
        assert!(with_jvm_options(&line).ends_with(&words("--zookeeper-config f")));
    }
    let of_etcd = words("-name a --advertise-client-urls b");
    assert_eq!(with_jvm_options(&of_etcd), of_etcd);
}

/// It caused only a warning, although it may require a login.
#[test]
fn computed_code_is_refused() {
    for script in [
        "for f in /a/*; do . $f; done",
        "export $(cat f)",
        "$(print-exports)",
        "if export $(cat f); then :; fi",
        "export A=1 $(cat f)",
        "eval \"$(cat f)\"",
        "eval JVMFLAGS=\\$$NAME",
        "if [ -r f ]; then source <(decrypt f); fi",
        "decrypt f | . /dev/stdin",
    ] {
        let cfg = started(Program::ZkServer, &[], &[("java.env", script)]);
        assert!(cfg.notices.check().is_err_and(|it| it.contains("computed code")), "{script}");
    }
}

#[test]
fn an_included_script_that_is_absent_gets_a_warning() {
    let cfg = started(Program::ZkServer, &[], &[("java.env", ". /no/such/script")]);
    assert_eq!(cfg.notices.warnings.len(), 1);
    assert!(cfg.notices.refusals.is_empty());
}

#[test]
fn our_own_variable_in_a_script_gets_a_warning() {
    let cfg = started(Program::ZkServer, &[], &[("java.env", "export TRIMARAN_AUDIT_LOG=a")]);
    assert_eq!(cfg.notices.warnings[0].setting, "TRIMARAN_AUDIT_LOG");
}

#[test]
fn the_logging_configuration_of_druid_gets_a_warning() {
    let cfg = started(Program::ZkServer, &[], &[("log4j2.xml", "")]);
    assert_eq!(cfg.notices.warnings[0].setting, "log4j2.xml");
}

/// ZooKeeper's own `zkEnv.sh` has such a condition.
#[test]
fn a_computed_condition_is_no_included_code() {
    let script = "is_old=$(probe)\nif $is_old; then LIBS=a; fi";
    let cfg = started(Program::ZkServer, &[], &[("java.env", script)]);
    assert!(cfg.notices.warnings.is_empty() && cfg.notices.refusals.is_empty());
}
