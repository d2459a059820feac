//! What the names in a certificate mean to Consul's agents and to ZooKeeper's ACLs.

use crate::as_etcd::{called, words};
use crate::certificates::authority;
use crate::consul_link::{Host, write};
use crate::harness::{output, wait_until};
use crate::tls::certs;
use std::fs;

/// Any host with a certificate for its own address could act as a server, and got the agent's tokens.
#[test]
fn with_verify_server_hostname_an_agent_refuses_a_certificate_for_an_address() {
    let dir = authority("names-agent", &[]);
    certs(&dir, &words("node host 127.76.1.1")).ok();
    let tls =
        r#"ca_file = "ca.crt" cert_file = "host.crt" key_file = "host.key" verify_outgoing = true"#;
    write(&dir, "tls.hcl", tls);
    let _server = Host::start(&dir, "127.76.1.1", "-server -bootstrap -config-file tls.hcl");
    let join = "-retry-join 127.76.1.1 -config-file tls.hcl";
    Host::start(&dir, "127.76.1.2", join).wait_for_status("PUT /v1/kv/k", 200);
    let strict =
        Host::start(&dir, "127.76.1.3", &format!("{join} -hcl verify_server_hostname=true"));
    wait_until("the agent refuses the certificate", || {
        assert_ne!(strict.call("PUT /v1/kv/k", "").map(|it| it.status), Some(200));
        fs::read_to_string(&strict.log).unwrap().contains("is not for server.dc1.consul")
    });
}

#[test]
fn flags_that_would_bypass_verify_server_hostname_are_refused() {
    let dir = authority("names-flags", &[]);
    write(&dir, "tls.hcl", "verify_server_hostname = true");
    // The data directory cannot be made, so a start that is not refused ends too.
    let agent = "agent --data-dir ca.crt/d --config-dir tls.hcl --join http://127.0.0.1:1";
    let server = "server --data-dir ca.crt/d --consul-config-dir tls.hcl --listen-consul-urls http://127.0.0.1:0 \
        --listen-client-urls https://127.0.0.1:0 --cert-file n1.crt --key-file n1.key \
        --listen-peer-urls https://127.0.0.1:0 --peer-cert-file n1.crt --peer-key-file n1.key --peer-trusted-ca-file ca.crt";
    let [agent, server] =
        [agent, server].map(|it| output(called("trimaran", &dir), &words(it)).err);
    assert!(
        agent.contains("has no TLS") && server.contains("verify_server_hostname is set"),
        "{agent}{server}"
    );
}
