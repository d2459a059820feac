//! The translation of files, without a node.

use super::*;

fn translated(lines: &str, myid: Option<&str>, given: &GivenFlags) -> Result<ZooCfg, String> {
    translate(properties::parse(&format!("dataDir=/no/zk\n{lines}")), given, |_| {
        myid.map(str::to_owned)
    })
}

fn parsed(lines: &str, myid: Option<&str>) -> Result<ZooCfg, String> {
    translated(lines, myid, &GivenFlags::default())
}

fn assert_values(cfg: &ZooCfg, expected: &[(&str, &str)]) {
    for (flag, value) in expected {
        assert_eq!(cfg.values.get(flag).map(String::as_str), Some(*value), "--{flag}");
    }
}

#[test]
fn ensemble_config_is_translated_into_server_flags() {
    let text = "# a comment\ntickTime = 500\nmaxSessionTimeout=7000\ninitLimit=5\nsslQuorum=false\n\
                4lw.commands.whitelist=ruok, \\\n  dump, mntr\nserver.1=a:2888:3888\n\
                server.2=10.0.0.2:2889:3889:participant;127.0.0.1:2182\nserver.3=c:1:2:observer";
    let cfg = parsed(text, Some("2\n")).unwrap();
    assert_values(
        &cfg,
        &[
            ("name", "zk2"),
            ("data-dir", "/no/zk/trimaran"),
            ("initial-cluster", "zk1=http://a:2888,zk2=http://10.0.0.2:2889"),
            ("listen-peer-urls", "http://10.0.0.2:2889"),
            ("listen-zookeeper-urls", "tcp://127.0.0.1:2182"),
            ("zookeeper-min-session-timeout", "1000"),
            ("zookeeper-max-session-timeout", "7000"),
            ("zookeeper-words", "dump,mntr,ruok,srvr"),
        ],
    );
    assert_eq!(cfg.ignored, ["initLimit"]);
}

#[test]
fn a_file_without_servers_is_one_node() {
    let cfg = parsed("clientPort=2181\nsecureClientPort=2281\nssl.clientAuth=none", None).unwrap();
    assert_values(
        &cfg,
        &[("name", "zk1"), ("listen-zookeeper-urls", "tcp://0.0.0.0:2181,tls://0.0.0.0:2281")],
    );
    assert!(!cfg.values.contains_key("initial-cluster") && !cfg.is_ensemble);
}

/// These were dropped as keys that "only tune".
#[test]
fn keys_that_change_what_clients_or_monitors_get_are_honoured() {
    let text = "clientPort=1\nskipACL=yes\naudit.enable=true\nmetricsProvider.httpPort=7001\njute.maxbuffer=0xa00000\n\
                reconfigEnabled=true\nsuperUser=ann\nX509AuthenticationProvider.superUser=CN=b,O=c\nadmin.serverPort=8080";
    let cfg = parsed(text, None).unwrap();
    assert_values(
        &cfg,
        &[
            ("zookeeper-skip-acl", "true"),
            ("audit-log", "-"),
            ("audit-also", "writes"),
            ("listen-metrics-urls", "http://0.0.0.0:7001"),
            ("zookeeper-max-buffer-bytes", "10485760"),
            ("zookeeper-reconfig", "true"),
            ("zookeeper-super-users", "ann;CN=b,O=c;"),
        ],
    );
    assert!(cfg.ignored.is_empty());
    assert_eq!(cfg.of_admin_server, ["admin.serverPort"]);
}

#[test]
fn all_refused_keys_are_named_at_once() {
    let keys = [
        "weight.1",
        "ensembleAuthName",
        "skipAcl",
        "authProvider.1",
        "db.autocreate",
        "metricsProvider.className",
    ];
    let text =
        keys.map(|key| format!("{key}=x\n")).concat() + "clientPort=1\nenforce.auth.enabled=false";
    let error = parsed(&text, None).unwrap_err();
    assert!(keys.iter().all(|key| error.contains(&format!("{key} is refused"))), "{error}");
    assert_eq!(error.lines().count(), keys.len(), "{error}");
}

#[test]
fn the_documents_list_the_harmless_keys() {
    let page = include_str!("../../../../../../docs/zookeeper/configuration.md");
    let section = page.split("## Harmless keys").nth(1).unwrap();
    let listed = section.split("```").nth(1).unwrap().split_whitespace().skip(1);
    assert!(listed.eq(other_keys::HARMLESS.split_whitespace()));
}

#[test]
fn options_for_the_jvm_are_found_in_variables_and_scripts() {
    let script = "# -Dzookeeper.skipACL=yes\nexport JVMFLAGS=\"-Djute.maxbuffer=4194304 -Xmx1g -Duser.timezone=UTC $JVMFLAGS\"\n\
                  X='-Dzookeeper.4lw.commands.whitelist=*' # -Dzookeeper.a=b\nCLIENT_JVMFLAGS=\"-Xmx1g \\\n -Djute.maxbuffer=1\"";
    let expected = [("4lw.commands.whitelist", "*"), ("jute.maxbuffer", "4194304")];
    assert_eq!(
        properties::system_properties(script),
        Keys::from(expected.map(|(key, value)| (key.into(), value.into())))
    );
}

#[test]
fn a_java_key_store_needs_its_flags_and_pem_needs_none() {
    let text = "secureClientPort=1\nssl.keyStore.location=/k.jks\nssl.keyStore.password=secret\nssl.trustStore.location=/t.p12";
    let error = parsed(text, None).unwrap_err();
    assert!(
        error.contains("-srckeystore /k.jks")
            && error.contains("-keystore /t.p12")
            && !error.contains("secret"),
        "{error}"
    );
    let with = |flags: &[&'static str]| {
        translated(text, None, &GivenFlags { tls: flags.into(), ..GivenFlags::default() })
    };
    assert!(
        with(&["cert-file"]).unwrap_err().contains("--trusted-ca-file"),
        "clients would not be verified"
    );
    with(&["cert-file", "trusted-ca-file"]).unwrap();
    let text = "clientPort=1\nserver.1=127.0.0.1:2:3\nsslQuorum=true\nssl.quorum.keyStore.location=/k.pem\n\
                ssl.quorum.trustStore.location=/t\nssl.quorum.trustStore.type=PEM";
    assert_values(
        &parsed(text, None).unwrap(),
        &[
            ("peer-cert-file", "/k.pem"),
            ("peer-key-file", "/k.pem"),
            ("peer-trusted-ca-file", "/t"),
            ("initial-cluster", "zk1=https://127.0.0.1:2"),
        ],
    );
}

#[test]
fn a_flag_names_the_address_behind_a_wildcard() {
    let text = "clientPort=1\nserver.1=0.0.0.0:2:3\nserver.2=b:2:3";
    let offline = |peer_url| {
        translated(text, Some("1"), &GivenFlags { peer_url, is_offline: true, tls: Vec::new() })
    };
    assert!(offline(None).unwrap().servers.unwrap().lacks_own_address());
    assert_values(
        &offline(Some("http://a:2".into())).unwrap(),
        &[("initial-cluster", "zk1=http://a:2,zk2=http://b:2")],
    );
}

#[test]
fn myid_must_exist_and_match_a_server_entry() {
    let text = "clientPort=1\nserver.1=a:1:2\nserver.2=b:1:2";
    assert!(parsed(text, None).unwrap_err().contains("myid must hold"));
    assert!(parsed(text, Some("3")).unwrap_err().contains("server.3 is missing"));
}
