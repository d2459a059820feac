//! Tests command-line parsing.

use agent_config::Port;

use crate::harness::{Directory, assert_error, from_flags};

#[test]
fn flags_use_go_syntax() {
    let line = "-server --node=a -http-port -1 --dns-port 53 -log-json=F -dev -node-meta url:http://x \
                -join a -retry-join=b:8301 -retry-join a -bootstrap-expect=3 --";
    let config = from_flags(&line.split(' ').collect::<Vec<_>>()).unwrap();
    assert_eq!((config.is_server, config.log_json, config.is_dev), (Some(true), Some(false), true));
    assert_eq!(config.node_name.as_deref(), Some("a"));
    assert_eq!(config.ports.http, Some(Port::Disabled));
    assert_eq!(config.ports.dns, Some(Port::Number(53)));
    assert_eq!(config.node_meta["url"], "http://x");
    assert_eq!(config.join, ["a", "b:8301"]);
    assert_eq!(config.bootstrap_expect, Some(3));
}

#[test]
fn errors_identify_the_invalid_flag() {
    for (line, error) in [
        ("-datadir=x", "command line: unknown flag `datadir`; did you mean `data-dir`?"),
        ("-node", "-node: the flag requires a value"),
        ("-server true", "command line: the argument after -server is not a flag"),
        ("-server=yes", "-server: the value must be true or false"),
        ("-http-port=x", "-http-port: the value must be an integer"),
        ("-http-port=65536", "-http-port: `ports.http` is out of range"),
        ("-node-meta=x", "-node-meta: the value must have the form key:value"),
        ("-config-format=yaml", "-config-format: the value must be json or hcl"),
        ("-recursor=1.1.1.1", "-recursor: `recursors` is not supported"),
        ("-hcl=server=true -hcl=x", "-hcl[2]:1: invalid HCL"),
        ("-- -server", "command line: the first argument is not a flag"),
    ] {
        assert_error(from_flags(&line.split(' ').collect::<Vec<_>>()), error);
    }
}

#[test]
fn every_flag_maps_to_a_known_setting() {
    let switches = "auto-reload-config bootstrap dev disable-host-node-id disable-keyring-file \
        enable-local-script-checks enable-script-checks log-json non-voting-server read-replica rejoin server syslog ui";
    let numbers = "bootstrap-expect dns-port grpc-port grpc-tls-port http-port https-port log-rotate-bytes \
        log-rotate-max-files protocol raft-protocol retry-max retry-max-wan serf-lan-port serf-wan-port server-port";
    let texts = "advertise advertise-wan allow-write-http-from alt-domain bind client config-format data-dir \
        datacenter default-query-time domain encrypt hcl join join-wan log-file log-level log-rotate-duration \
        max-query-time node node-id pid-file primary-gateway recursor retry-interval retry-interval-wan retry-join \
        retry-join-wan segment serf-lan-allowed-cidrs serf-lan-bind serf-wan-allowed-cidrs serf-wan-bind \
        ui-content-path ui-dir";
    for (names, value) in
        [(switches, "0"), (numbers, "0"), (texts, ""), ("check_output_max_size", "4096")]
    {
        for name in names.split(' ') {
            assert_eq!(from_flags(&[&format!("-{name}={value}")]).err(), None);
        }
    }
}

#[test]
fn flags_override_files_and_hcl_overrides_flags() {
    let directory = Directory::with(&[("a.hcl", r#"node_name = "file" datacenter = "file""#)]);
    let flags = ["-hcl", r#"datacenter = "hcl""#, "-node=flag", "-datacenter=flag"];
    let config = directory.load(&flags).unwrap();
    assert_eq!(config.node_name.as_deref(), Some("flag"));
    assert_eq!(config.datacenter.as_deref(), Some("hcl"));
}
