//! Tests which settings are supported, ignored, accepted with a warning, or rejected.

use std::time::Duration;

use agent_config::limits::{JOIN_ADDRESSES_MAX, PROBLEMS_MAX};
use agent_config::{Config, DefaultPolicy, LogLevel, Sources, Token};
use treatment::Notices;

use crate::harness::{Directory, assert_error, from_flags, hcl, json};

#[test]
fn settings_are_converted_to_their_types() {
    let config = json(
        r#"{"Datacenter": "East", "domain": "Example.org.", "log_level": "ERR", "data_dir": "/d",
        "session_ttl_min": "1m30s", "limits": {"kv_max_value_size": 9}, "dns_config": [{"max_stale": "5s"}],
        "node_id": "ADF4238A-882B-9DDC-4A9D-5B6758E4159E", "node_name": "", "pid_file": null, "acl": null}"#,
    );
    let expected = Config {
        datacenter: Some("east".into()),
        domain: Some("example.org".into()),
        log_level: Some(LogLevel::Error),
        data_dir: Some("/d".into()),
        session_ttl_min: Some(Duration::from_secs(90)),
        kv_max_value_size: Some(9),
        dns_max_stale: Some(Duration::from_secs(5)),
        node_id: Some("adf4238a-882b-9ddc-4a9d-5b6758e4159e".into()),
        ..Config::default()
    };
    assert_eq!(Config { notices: Notices::default(), ..config.unwrap() }, expected);
}

#[test]
fn errors_identify_the_invalid_setting_and_its_line() {
    for (text, error) in [
        ("datacentre = \"a\"", "unknown key `datacentre`; did you mean `datacenter`?"),
        ("acl { tokns {} }", "unknown key `acl.tokns`; did you mean `acl.tokens`?"),
        ("ports.http = 1", "a key cannot contain a dot"),
        ("ports = 1", "`ports` must be an object"),
        ("server = \"true\"", "`server` must be true or false"),
        ("retry_join = \"a\"", "`retry_join` must be a list"),
        ("retry_join = [\"a,b\"]", "`retry_join` must list each server as HOST"),
        ("session_ttl_min = 10", "`session_ttl_min` must be a duration"),
        ("acl_default_policy = \"no\"", "`acl_default_policy` must be one of allow, deny"),
        ("node_meta { a = 1 }", "`node_meta` values must be strings"),
        ("services = [1]", "`services` must be an object"),
        ("bootstrap_expect = 3", "`bootstrap_expect` requires `server = true`"),
        ("acl_datacenter = \"other\"", "`acl_datacenter` is not supported"),
    ] {
        assert_error(hcl(&format!("ui = true\n{text}")), &format!("a.hcl:2: {error}"));
    }
    assert_error(
        json("{\"ports\": {\n\"dns\": 1.5\n}}"),
        "a.json:2: `ports.dns` must be an integer",
    );
}

#[test]
fn one_error_lists_all_problems_up_to_a_limit() {
    let files = [("a.hcl", "{"), ("b.hcl", "x = 1\nrecursors = [\"a\"]\nserver = 1")];
    assert_eq!(Directory::with(&files).load(&[]).unwrap_err().lines().count(), 4);
    assert_eq!(hcl(&"x = 1\n".repeat(100)).unwrap_err().lines().count(), PROBLEMS_MAX);
}

#[test]
fn the_number_of_join_addresses_is_limited() {
    let text = "retry_join = [\"a\"]\n".repeat(JOIN_ADDRESSES_MAX + 1);
    assert_error(hcl(&text), "a.hcl:257: `retry_join` lists more than 256 servers");
}

#[test]
fn an_unimplemented_setting_produces_one_warning() {
    for (text, setting) in [
        (r#"encrypt = "k" ports { grpc = 8502 }"#, "encrypt"),
        ("connect { enabled = true } connect { a = 1 }", "connect"),
        (r#"telemetry { statsd_address = "a:1" }"#, "telemetry"),
        ("disable_remote_exec = false", "disable_remote_exec"),
        ("ports { https = 8501 }", "ports.https"),
        (r#"server = true serf_lan = "10.0.0.1""#, "serf_lan"),
        ("verify_incoming = true verify_incoming_https = false", "verify_incoming_https"),
        (r#"service { name = "a" } service { id = "a" }"#, "a.hcl:1: `id`"),
        (r#"service { check { id = "c" } } check { name = "c" }"#, "a.hcl:1: `id`"),
        (
            r#"service { check { id = "c" } } service { checks = [{ id = "c" }] }"#,
            "a.hcl:1: `check.id`",
        ),
        (r#"service { check { tcp = "a:1" http = "http://a" } }"#, "a.hcl:1: `tcp`"),
    ] {
        let warnings = hcl(text).unwrap().notices.warnings;
        assert_eq!(warnings.len(), 1, "{text}");
        assert_eq!(warnings[0].setting.rsplit('/').next(), Some(setting));
    }
}

#[test]
fn a_setting_is_rejected_only_if_it_has_an_effect_in_consul() {
    for (setting, effective) in [
        (r#"retry_join_wan = ["a"] translate_wan_addrs = true"#, "server = true"),
        (r#"limits { request_limits { mode = "enforcing" } }"#, "server = true"),
        (r#"recursors = ["a"] ports { dns = -1 }"#, "ports { dns = 53 }"),
        (r#"primary_datacenter = "other""#, "acl { enabled = true }"),
        ("acl { enabled = true enable_key_list_policy = true }", "server = true"),
        (r#"ca_path = "a""#, "verify_outgoing = true"),
        ("enable_agent_tls_for_checks = true", r#"ca_file = "a""#),
    ] {
        assert_eq!(hcl(setting).unwrap().notices.warnings, []);
        let error = hcl(&format!("{setting}\n{effective}")).unwrap_err();
        assert!(error.contains("is not supported: ") && error.contains("try: "), "{error}");
    }
    let directory = Directory::with(&[("a.hcl", r#"retry_join_wan = ["a"]"#)]);
    assert!(Sources::embedded([&directory.0]).load().is_err());
}

#[test]
fn the_syslog_facility_matters_only_with_syslog_enabled() {
    assert_eq!(hcl(r#"syslog_facility = "none""#).err(), None);
    let error = hcl(r#"syslog_facility = "none" enable_syslog = true"#).unwrap_err();
    assert!(error.contains("syslog_facility"), "{error}");
}

/// The Bitnami image sets this by default.
#[test]
fn a_server_may_join_itself_over_the_wan() {
    assert_eq!(hcl(r#"server = true retry_join_wan = ["127.0.0.1"]"#).err(), None);
    for others in [r#"["127.0.0.1", "a"]"#, r#"["127.0.0.1:9302"]"#] {
        let error = hcl(&format!("server = true retry_join_wan = {others}")).unwrap_err();
        assert!(error.contains("WAN federation is not implemented"), "{error}");
    }
}

#[test]
fn an_unsupported_setting_is_accepted_if_its_value_is_harmless() {
    for (setting, harmless, rejected) in [
        ("recursors = @", "[]", "[\"1.1.1.1\"]"),
        ("retry_join_wan = @", "[]", "[\"a\"] server = true"),
        ("watches = @", "[]", "[{ type = \"nodes\" }]"),
        ("auto_encrypt { tls = @ }", "false", "true"),
        ("dns_config { allow_stale = @ }", "true", "false"),
        ("http_config { block_endpoints = @ }", "[]", "[\"/v1/kv\"]"),
    ] {
        assert_eq!(hcl(&setting.replace('@', harmless)), Ok(Config::default()));
        assert!(hcl(&setting.replace('@', rejected)).unwrap_err().contains("is not supported: "));
    }
    assert_eq!(hcl("audit { enabled = true enabled = false }").err(), None);
}

#[test]
fn enable_script_checks_applies_only_to_files() {
    let config = hcl("enable_script_checks = true enable_local_script_checks = false").unwrap();
    assert_eq!(config.enable_local_script_checks, Some(true));
    assert_eq!(config.notices.warnings.len(), 1);
}

#[test]
fn current_acl_keys_override_legacy_keys_in_the_same_file() {
    let first = r#"acl { tokens { default = "new" agent = "first" master = "m" } } acl_token = "old"
        acl_datacenter = "dc1" acl_default_policy = "deny""#;
    let files = [("a.hcl", first), ("b.hcl", r#"acl_agent_token = "second""#)];
    let acl = Directory::with(&files).load(&[]).unwrap().acl;
    assert_eq!((acl.enabled, acl.default_policy), (Some(true), Some(DefaultPolicy::Deny)));
    let tokens = [&acl.tokens.default, &acl.tokens.agent, &acl.tokens.initial_management];
    assert_eq!(tokens.map(|it| it.as_ref().map(Token::secret)), ["new", "second", "m"].map(Some));
}

#[test]
fn tls_defaults_apply_where_an_endpoint_has_no_value() {
    let text = r#"tls { https { cert_file = "h" verify_incoming = false }
        defaults { ca_file = "ca" cert_file = "c" verify_incoming = true verify_server_hostname = true } }"#;
    let tls = hcl(text).unwrap().tls;
    assert_eq!((tls.https.ca_file, tls.https.cert_file), (Some("ca".into()), Some("h".into())));
    assert_eq!(tls.internal_rpc.cert_file, Some("c".into()));
    assert_eq!(
        (tls.https.verify_incoming, tls.internal_rpc.verify_incoming),
        (Some(false), Some(true))
    );
    assert_eq!(tls.verify_outgoing, Some(true));
    let tls = hcl("verify_incoming = true verify_incoming_rpc = false").unwrap().tls;
    assert_eq!(tls.internal_rpc.verify_incoming, Some(true));
    let tls = hcl("verify_incoming = false verify_incoming_rpc = true").unwrap().tls;
    assert_eq!(
        (tls.https.verify_incoming, tls.internal_rpc.verify_incoming),
        (Some(false), Some(true))
    );
}

#[test]
fn no_error_or_debug_output_shows_a_secret() {
    let errors = [
        hcl("acl_token = hunter2"),
        hcl("acl_token \"hunter2\""),
        hcl("acl_token = \"hunter2"),
        hcl("acl_token = \"hunter2\\q\""),
        hcl("acl_token = [\"hunter2\"]"),
        hcl("acl_tokn = \"hunter2\""),
        hcl("retry_join = [\"provider=aws secret_access_key=hunter2\"]"),
        json("{\"acl_token\": \"hunter2\" x}"),
        json("\"hunter2\""),
        from_flags(&["-encrpt=hunter2"]),
        from_flags(&["-encrypt=", "hunter2"]),
    ];
    for error in errors.map(Result::unwrap_err) {
        assert!(!error.contains("hunter2"), "{error}");
    }
    let text = r#"acl_token = "hunter2" service { token = "hunter2" }"#;
    let sources = Sources::from_args(["-encrypt=hunter2", "-hcl", text]).unwrap();
    assert!(!format!("{sources:?} {:?}", sources.load().unwrap()).contains("hunter2"));
}
