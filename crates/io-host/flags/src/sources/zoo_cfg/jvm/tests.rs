//! Tests where system properties are read from, and when a node refuses to start without
//! ZooKeeper's scripts.

use super::command_line::{MAIN_CLASS, STANDALONE_CLASS, is_java_line, with_jvm_options};
use super::*;
use crate::env::FixedEnv;
use crate::sources::zoo_cfg::{GivenFlags, ZooCfg, read};
use std::ffi::OsString;
use std::fs;

const LOGIN: &str = "-Dzookeeper.sessionRequireClientSASLAuth=true";

/// Reads a `zoo.cfg` with the given Java options and environment variables. `files` are created in
/// the same directory, and each contains a property that requires authentication.
fn started(options: &[&str], variables: &[(&str, &str)], files: &[&str]) -> ZooCfg {
    started_with(options, variables, files, format!("SERVER_JVMFLAGS={LOGIN}").as_bytes())
}

fn started_with(
    options: &[&str],
    variables: &[(&str, &str)],
    files: &[&str],
    content: &[u8],
) -> ZooCfg {
    let name = format!("trimaran-jvm-{}-{:?}", std::process::id(), std::thread::current().id());
    let dir = std::env::temp_dir().join(name);
    fs::create_dir_all(&dir).unwrap();
    fs::write(dir.join("zoo.cfg"), b"# \xe9\ndataDir=/no/zk\nclientPort=1").unwrap();
    for name in files {
        fs::write(dir.join(name), content).unwrap();
    }
    let jvm_option = options.iter().map(ToString::to_string).collect();
    let args = JvmArgs { jvm_option, ..JvmArgs::default() };
    let launch = Launch { args: &args, environment: &FixedEnv(variables) };
    let cfg = read(&dir.join("zoo.cfg"), &GivenFlags::default(), &launch);
    fs::remove_dir_all(dir).unwrap();
    cfg.unwrap()
}

fn words(line: &str) -> Vec<OsString> {
    line.split(' ').map(Into::into).collect()
}

#[test]
fn jvm_variables_have_the_same_precedence_as_in_java() {
    let options = format!("-Xmx1g {LOGIN} -Djute.maxbuffer=1 -Dzookeeper.server.realm=A");
    for (name, bytes) in
        [("JAVA_TOOL_OPTIONS", "2"), ("JDK_JAVA_OPTIONS", "2"), ("_JAVA_OPTIONS", "1")]
    {
        let cfg = started(&["-Djute.maxbuffer=2"], &[(name, &options)], &[]);
        assert_eq!(cfg.values["zookeeper-require-auth"], "sasl", "{name}");
        assert_eq!(cfg.values["zookeeper-max-buffer-bytes"], bytes, "{name}");
        assert!(cfg.notices.warnings.is_empty() && cfg.notices.rejections.is_empty(), "{name}");
    }
}

#[test]
fn a_shell_file_is_rejected_without_a_java_command_line() {
    for name in SHELL_FILES {
        let rejection = started(&[], &[], &[name]).notices.check().unwrap_err();
        assert!(rejection.contains(name) && rejection.contains(USE_JAVA_WRAPPER), "{rejection}");
        assert_eq!(started(&[LOGIN, MAIN_CLASS], &[], &[name]).notices.check(), Ok(()));
    }
}

/// Regression test: Debian's script does not read `java.env`, but release 0.2 did. Switching from
/// the symlink to that script turned off authentication without any warning.
#[test]
fn a_login_switch_in_a_shell_file_that_the_script_ignored_is_rejected() {
    let notices = |content: &[u8]| started_with(&[MAIN_CLASS], &[], &["java.env"], content).notices;
    for value in ["true", "TRUE", "'true'", "$REQUIRE_LOGIN"] {
        let line = format!("FLAGS=\"-Dzookeeper.sessionRequireClientSASLAuth={value} $FLAGS\"");
        let rejection = notices(&[b"# \xe9\n", line.as_bytes()].concat()).check().unwrap_err();
        assert!(rejection.contains("sessionRequireClientSASLAuth in "), "{rejection}");
    }
    for other in [
        "F=-Dzookeeper.clientPortAddress=127.0.0.1",
        "F=-Dzookeeper.audit.enable=true",
        &format!("CLIENT_JVMFLAGS=-Xmx1g;F={LOGIN}"),
    ] {
        assert!(notices(other.as_bytes()).check().is_err(), "{other}");
    }
    for harmless in [
        format!("# F={LOGIN}"),
        format!("export CLIENT_JVMFLAGS=\"-Xmx1g\n  {LOGIN}\""),
        format!("F={}", LOGIN.replace("true", "false")),
    ] {
        assert_eq!(notices(harmless.as_bytes()).check(), Ok(()), "{harmless}");
    }
    assert_eq!(notices(b"[ -r more.env ] && . more.env").warnings.len(), 1);
}

#[test]
fn a_property_in_a_script_variable_is_rejected_without_a_java_command_line() {
    for variable in [
        ("KAFKA_OPTS", LOGIN),
        ("SERVER_JVMFLAGS", "-Xmx1g -Dzookeeper.skipACL=yes"),
        ("ANY_NAME", "-Djava.security.auth.login.config=f"),
        ("JVMFLAGS", "@options"),
        (AUTOCREATE_VARIABLE, "1"),
    ] {
        let rejection = started(&[], &[variable], &[]).notices.check().unwrap_err();
        assert!(
            rejection.contains(variable.0) && rejection.contains(USE_JAVA_WRAPPER),
            "{rejection}"
        );
    }
    let harmless = [("KAFKA_OPTS", "-Xmx1g -Da=b"), ("CLIENT_JVMFLAGS", LOGIN), ("OWNER", "@ann")];
    assert_eq!(started(&[], &harmless, &[]).notices.check(), Ok(()));
    assert_eq!(started(&[LOGIN], &[("JVMFLAGS", LOGIN)], &[]).notices.check(), Ok(()));
}

#[test]
fn a_property_that_the_script_did_not_pass_on_is_reported_and_not_used() {
    let variables = [("KAFKA_OPTS", "-Dzookeeper.skipACL=yes"), ("MY_FLAGS", LOGIN)];
    let cfg = started(&[MAIN_CLASS], &variables, &[]);
    assert_eq!(cfg.values["zookeeper-skip-acl"], "false");
    assert_eq!(cfg.notices.warnings[0].setting, "skipACL in KAFKA_OPTS");
    assert_eq!(cfg.notices.rejections[0].setting, "sessionRequireClientSASLAuth in MY_FLAGS");
}

/// An options file may contain a setting that requires authentication.
#[test]
fn java_options_files_are_rejected() {
    for option in ["@f", "-XX:VMOptionsFile=f"] {
        let on_line = started(&[option, MAIN_CLASS], &[], &[]);
        let in_variable = started(&[MAIN_CLASS], &[("JDK_JAVA_OPTIONS", option)], &[]);
        for cfg in [on_line, in_variable] {
            assert!(cfg.notices.check().is_err_and(|it| it.contains("@FILE")), "{option}");
        }
    }
}

#[test]
fn ineffective_java_options_produce_a_warning() {
    for option in [
        "-javaagent:a.jar=1",
        "-DskipACL=yes",
        "-Dzookeeper.dynamicConfigFile=f",
        "-Dlog4j.configuration=f",
    ] {
        assert_eq!(started(&[option], &[], &[]).notices.warnings.len(), 1, "{option}");
    }
}

#[test]
fn the_root_logger_selects_the_level_and_the_file() {
    let logger = "-Dzookeeper.root.logger=WARN,ROLLINGFILE";
    let dir = format!("-Dzookeeper.log.dir={}/trimaran-absent", std::env::temp_dir().display());
    let cfg = started(&[logger, &dir], &[], &[]);
    assert_eq!(cfg.values["log-level"], "warn");
    assert!(cfg.values["log-outputs"].ends_with("/zookeeper.log"));
    let cfg = started(&[logger, "-Dzookeeper.log.dir=/dev/null/new"], &[], &[]);
    assert_eq!(cfg.notices.warnings[0].setting, "root.logger");
}

#[test]
fn only_java_command_lines_are_rewritten() {
    assert!(is_java_line(&words(&format!("-cp a {MAIN_CLASS} f"))));
    assert!(!is_java_line(&words(&format!("--endpoints=a put {MAIN_CLASS} f"))));
    for option in ["-agentlib:jdwp=a", "-javaagent:a.jar=1", "-d64", "@f", "--enable-preview"] {
        let line = words(&format!("{option} --name a {STANDALONE_CLASS} f"));
        let flags = format!(
            "--jvm-option={option} --name a --jvm-option={STANDALONE_CLASS} --zookeeper-config f"
        );
        assert_eq!(with_jvm_options(&line), words(&flags));
    }
    let of_etcd = words("-name a --advertise-client-urls b");
    assert_eq!(with_jvm_options(&of_etcd), of_etcd);
}

#[test]
fn druid_logging_configuration_produces_a_warning() {
    let cfg = started(&[], &[], &["log4j2.xml"]);
    assert_eq!(cfg.notices.warnings[0].setting, "log4j2.xml");
}
