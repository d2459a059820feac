//! Tests the translation of `zoo.cfg` files without starting a node.

use super::*;

fn keys_in(text: &str) -> Keys {
    properties::parse(text.as_bytes()).unwrap()
}

fn translated(lines: &str, myid: Option<&str>, given: &GivenFlags) -> Result<ZooCfg, String> {
    translate(keys_in(&format!("dataDir=/no/zk\n{lines}")), given, |_| myid.map(str::to_owned))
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
    assert_eq!(Vec::from_iter(cfg.notices.ignored.into_values()), [["initLimit"]]);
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

/// Regression test: these keys used to be ignored as tuning options.
#[test]
fn keys_that_affect_clients_or_monitoring_are_applied() {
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
    assert!(cfg.notices.ignored.is_empty());
    assert_eq!(cfg.notices.warnings[0].setting, "admin.serverPort");
}

#[test]
fn all_unsupported_keys_are_reported_together() {
    let keys = ["authProvider.1", "db.autocreate", "quorum.auth.serverRequireSasl", "weight.1"];
    let text = keys.map(|key| format!("{key}=x\n")).concat()
        + "clientPort=1\nstandaloneEnabled=false\nserver.1=127.0.0.1:2:3";
    let rejections = parsed(&text, None).unwrap().notices.rejections;
    assert_eq!(Vec::from_iter(rejections.iter().map(|it| &it.setting)), keys);
    translated(&text, None, &GivenFlags { is_offline: true, ..GivenFlags::default() }).unwrap_err();
}

/// Regression test: some of these keys used to be rejected even though ZooKeeper accepts them, and
/// the rest were silently ignored.
#[test]
fn ineffective_keys_produce_a_warning() {
    let lines = "skipAcl=yes requireClientAuthScheme=sasl superUsers=a maxClientCnxns=60 dataLogDir=/no/log enforceQuota=false";
    for line in lines.split(' ') {
        let notices = parsed(&format!("clientPort=1\n{line}"), None).unwrap().notices;
        assert!(notices.rejections.is_empty(), "{line}");
        assert!(line.starts_with(&notices.warnings[0].setting), "{line}");
    }
}

#[test]
fn the_keys_of_unused_features_are_ignored() {
    let text = "clientPort=1\nmaxClientCnxns=0\nadmin.enableServer=false\nadmin.serverPort=1\ndataLogDir=/no/zk\n\
                quorum.auth.serverRequireSasl=true\nkerberos.removeHostFromPrincipal=true\njvm.pause.monitor=true\n\
                authProvider.sasl=org.apache.zookeeper.server.auth.SASLAuthenticationProvider";
    let notices = parsed(text, None).unwrap().notices;
    assert!(notices.warnings.is_empty() && notices.rejections.is_empty(), "{notices:?}");
}

#[test]
fn special_characters_in_values_are_preserved() {
    let keys = keys_in("a : b\nc==d\\#\\\\\ne f");
    assert_eq!(Vec::from_iter(keys.values()), ["b", "=d#\\", "f"]);
}

#[test]
fn quorum_stores_are_translated_to_peer_tls_flags() {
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
fn advertised_peer_url_replaces_a_wildcard_address() {
    let text = "clientPort=1\nserver.1=0.0.0.0:2:3\nserver.2=b:2:3";
    let offline = |peer_url| {
        translated(
            text,
            Some("1"),
            &GivenFlags { peer_url, is_offline: true, ..GivenFlags::default() },
        )
    };
    assert!(offline(None).unwrap().servers.unwrap().needs_own_address());
    assert_values(
        &offline(Some("http://a:2".into())).unwrap(),
        &[("initial-cluster", "zk1=http://a:2,zk2=http://b:2")],
    );
}

#[test]
fn myid_must_exist_and_match_a_server_entry() {
    let text = "clientPort=1\nserver.1=a:1:2\nserver.2=b:1:2";
    assert!(parsed(text, None).unwrap_err().contains("myid must contain"));
    assert!(parsed(text, Some("3")).unwrap_err().contains("server.3 is missing"));
}

#[test]
fn only_the_first_line_of_myid_is_read() {
    let text = "clientPort=1\nserver.1=a:1:2\nserver.2=127.0.0.1:1:2";
    for myid in ["2\n2\n", "2\r\n1", "2\n# managed by Puppet"] {
        assert_values(&parsed(text, Some(myid)).unwrap(), &[("name", "zk2")]);
    }
    assert!(parsed(text, Some("two\n2")).unwrap_err().contains("first line"));
}

#[test]
fn a_file_without_servers_needs_no_number_in_myid() {
    assert_values(&parsed("clientPort=1", Some("replace this")).unwrap(), &[("name", "zk1")]);
    assert_values(&parsed("clientPort=1", Some("2")).unwrap(), &[("name", "zk2")]);
}

#[test]
fn escapes_are_decoded_as_by_java() {
    let keys = keys_in(r"a=\u00e9\\u0041\t\u000ab=c");
    assert_eq!(keys["a"], "\u{e9}\\u0041\t\nb=c");
    let why = properties::parse(b"a=1\nb=C:\\users").unwrap_err();
    assert!(why.contains("Malformed") && why.contains('2'), "{why}");
}

#[test]
fn lines_are_read_as_by_java() {
    for (text, expected) in [
        ("a=x,\\\n  y,\\\n#  z\nb=true", [("a", "x,y,#  z"), ("b", "true")]),
        ("# C:\\users\\\na=1\r\n\tb\\\r\n =2\\", [("a", "1"), ("b", "2")]),
        ("\u{feff}a=é\rb=\\\n\n", [("a", "Ã©"), ("b", "")]),
    ] {
        assert_eq!(keys_in(text), expected.map(|(key, it)| (key.into(), it.into())).into());
    }
}

#[test]
fn a_line_that_only_looks_like_a_setting_is_rejected() {
    for line in ["\u{a0}b=1", "b\u{3000}=1", "\u{feff}b=1", "\\\n# x\\\nb=1"] {
        let why = properties::parse(format!("a=1\n{line}").as_bytes()).unwrap_err();
        assert!(why.starts_with("line 2 "), "{line:?}: {why}");
    }
}

#[test]
fn a_sign_in_an_escape_sequence_is_rejected() {
    assert!(properties::parse(br"a=\u+041").is_err());
    assert_eq!(keys_in("#\\u+\na=\\\\u+041"), [("a".into(), r"\u+041".into())].into());
}

/// Generates files from known settings, with every kind of separator, comment and line break.
#[test]
fn the_layout_of_a_file_does_not_change_its_settings() {
    for seed in 0..1000 {
        let mut prng = base::prng::Prng::new(seed);
        let mut pick = |all: &[&'static str]| all[prng.below(all.len() as u64) as usize];
        let end = pick(&["\n", "\r\n", "\r"]);
        let mut text = pick(&["", "\u{feff}"]).to_owned();
        let mut expected = Keys::new();
        for key in ["a", "b.c", "d"] {
            let comment = pick(&["", "# x=1\n", " ! y\\\n", "\t\n", "#\\u\n"]);
            let parts = [(); 2].map(|()| pick(&["1", "#2", "!3", "x=y", "p:q r"]));
            let joint = pick(&["", "\\\n", "\\\n \t"]);
            let [indent, sign] = [pick(&["", " ", "\t"]), pick(&["=", " = ", ":", "\t", "=\\\n "])];
            let line =
                format!("{comment}{indent}{key}{sign}{}{}\n", parts.join(joint), pick(&["", " "]));
            text += &line.replace('\n', end);
            expected.insert(key.into(), parts.concat());
        }
        assert_eq!(keys_in(&text), expected, "{text:?}");
    }
}

/// Regression test: with ZooKeeper's single-machine tutorial configuration, every server tried to
/// bind port 2379.
#[test]
fn only_the_first_server_on_a_host_uses_the_default_etcd_port() {
    for [first, second, expected] in [
        ["localhost:2888", "localhost:2889", "http://127.0.0.1:3889"],
        ["127.0.0.1:2888", "127.0.0.2:2888", "http://127.0.0.2:3889"],
        ["10.0.0.1:2888", "10.0.0.1:2889", "http://127.0.0.1:3889"],
        ["10.0.0.1:2888", "10.0.0.2:2889", ""],
        ["10.0.0.1:2888", "0.0.0.0:2888", ""],
        ["10.0.0.1:2888", "127.0.1.1:2888", ""],
    ] {
        let lines = format!("server.1={first}:3888;2181\nserver.2={second}:3889;2182");
        let url = |id| parsed(&lines, Some(id)).unwrap().values.remove("listen-client-urls");
        assert_eq!(url("1"), None, "{lines}");
        assert_eq!(url("2").unwrap_or_default(), expected, "{lines}");
    }
}

/// Regression test: the node used to listen on all addresses without a warning.
#[test]
fn a_server_line_cannot_widen_the_client_port_address() {
    let with = |host: &str, client: &str| {
        parsed(&format!("clientPortAddress={host}\nserver.1=127.0.0.1:2:3;{client}"), None)
    };
    for client in ["1", "0.0.0.0:1", "[::]:1"] {
        assert!(with("127.0.0.1", client).is_err_and(|it| it.contains("on all addresses")));
        with("0.0.0.0", client).unwrap();
    }
    with("127.0.0.1", "127.0.0.1:1").unwrap();
}

/// Regression test: ZooKeeper ignores these lines, so applying them removed access control from the
/// data after a migration.
#[test]
fn prefixed_keys_cannot_bypass_acls() {
    let text = "clientPort=1\nzookeeper.skipACL=yes\nzookeeper.superUser=ann\n\
                zookeeper.sessionRequireClientSASLAuth=true";
    let cfg = parsed(text, None).unwrap();
    assert_values(&cfg, &[("zookeeper-skip-acl", "false"), ("zookeeper-require-auth", "sasl")]);
    assert!(!cfg.values.contains_key("zookeeper-super-users"));
    assert_eq!(cfg.notices.warnings[0].setting, "zookeeper.skipACL, zookeeper.superUser");
}
