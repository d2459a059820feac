//! Tests runtime features that Consul deployments depend on: DNS settings, logging and health
//! checks, on both servers and agents.

use crate::as_etcd::{called, words};
use crate::consul_link::{Host, write};
use crate::harness::consul::Response;
use crate::harness::http::Request;
use crate::harness::network::in_namespaces;
use crate::harness::{Output, TIMEOUT, directory, output, ports, wait_until};
use crate::tls::certs;
use rustix::process::Signal;
use simple_dns::rdata::RData;
use simple_dns::{CLASS, Name, Packet, Question, ResourceRecord, TYPE};
use std::fs;
use std::net::{TcpStream, UdpSocket};
use std::path::Path;

fn consul(dir: &Path, line: &str) -> Output {
    output(called("consul", dir), &words(line))
}

/// Starts a server and an agent in the network `127.57.NUMBER`, and waits until they have
/// discovered each other.
fn server_and_agent(dir: &Path, number: u8, [of_server, of_agent]: [&str; 2]) -> [Host; 2] {
    let server = Host::start(dir, &format!("127.57.{number}.2"), &format!("-dev {of_server}"));
    server.wait_for_status("PUT /v1/kv/k", 200);
    let agent =
        Host::start(dir, &format!("127.57.{number}.1"), &format!("-join {} {of_agent}", server.ip));
    agent.wait_for_count("/v1/agent/members", 2);
    [server, agent]
}

/// Sends a DNS query and returns the records of all sections. The response must come from `at`.
fn resolve(at: &str, name: &str, kind: TYPE) -> Vec<ResourceRecord<'static>> {
    let mut query = Packet::new_query(1);
    query.questions.push(Question::new(
        Name::new_unchecked(name),
        kind.into(),
        CLASS::IN.into(),
        false,
    ));
    let own = if at.starts_with('[') { "[::1]:0" } else { "127.0.0.1:0" };
    let socket = UdpSocket::bind(own).unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    socket.send_to(&query.build_bytes_vec().unwrap(), at).unwrap();
    let mut bytes = [0; 512];
    let (length, from) = socket.recv_from(&mut bytes).unwrap();
    assert_eq!(from.to_string(), at);
    let response = Packet::parse(&bytes[..length]).unwrap();
    let records = [response.answers, response.name_servers, response.additional_records].concat();
    records.into_iter().map(ResourceRecord::into_owned).collect()
}

#[test]
fn dns_settings_take_effect() {
    let dir = directory("consul-dns-settings");
    let settings = r#"dns_config {
        only_passing = true
        a_record_limit = 2
        node_ttl = "1m"
        service_ttl { "*" = "5s" "db*" = "7s" "db-r*" = "8s" "DB-main" = "0s" }
        soa { min_ttl = 3 retry = 11 }
    }"#;
    write(&dir, "a.hcl", settings);
    let hosts = server_and_agent(&dir, 1, ["-config-file a.hcl"; 2]);
    for (id, name) in words("web web web db db-read db-main ill alias").into_iter().enumerate() {
        let address = if name == "alias" { "n.node.consul".into() } else { format!("10.0.1.{id}") };
        let status = if name == "ill" { "warning" } else { "passing" };
        let id = id.to_string();
        let body = serde_json::json!({
            "Node": "n", "Address": "10.0.0.1",
            "Service": { "ID": id, "Service": name, "Address": address },
            "Check": { "Name": id, "ServiceID": id, "Status": status },
        });
        assert_eq!(
            hosts[0].call("PUT /v1/catalog/register", &body.to_string()).unwrap().status,
            200
        );
    }
    for host in &hosts {
        let at = format!("{}:8600", host.ip);
        for (name, kind, ttls) in [
            ("web.service.consul", TYPE::A, &[5, 5][..]),
            ("web.service.consul", TYPE::SRV, &[5; 6]),
            ("_db._tcp.consul", TYPE::SRV, &[7, 7]),
            ("db-read.service.consul", TYPE::A, &[8]),
            ("db-Main.service.consul", TYPE::A, &[0]),
            ("alias.service.consul", TYPE::A, &[5, 60]),
            ("n.node.consul", TYPE::A, &[60]),
            ("ill.service.consul", TYPE::A, &[3]),
            ("ill.service.consul", TYPE::SRV, &[3]),
        ] {
            assert_eq!(
                Vec::from_iter(resolve(&at, name, kind).iter().map(|it| it.ttl)),
                ttls,
                "{name}"
            );
        }
        let RData::SOA(soa) = resolve(&at, "consul", TYPE::SOA).remove(0).rdata else { panic!() };
        assert_eq!((soa.minimum, soa.retry, soa.refresh), (3, 11, 3600));
    }
}

/// Regression test: the kernel chose the source address of the response, so clients in containers
/// dropped it.
#[test]
fn dns_on_a_wildcard_address_responds_from_the_queried_address() {
    let dir = directory("consul-dns-source");
    write(&dir, "a.hcl", r#"addresses { dns = "0.0.0.0" }"#);
    let ports: [u16; 2] = ports();
    let flags = ports.map(|it| format!("-config-file a.hcl -dns-port {it}"));
    let _hosts = server_and_agent(&dir, 2, [&flags[0], &flags[1]]);
    for port in ports {
        assert_eq!(resolve(&format!("127.57.2.9:{port}"), "consul", TYPE::SOA).len(), 1);
    }
}

#[test]
#[ignore = "needs network namespaces"]
fn a_wildcard_address_serves_ipv4_and_ipv6() {
    in_namespaces("", |_| {
        output(std::process::Command::new("ip"), &["link", "set", "lo", "up"]).ok();
        // The listeners must not depend on the system's default.
        fs::write("/proc/sys/net/ipv6/bindv6only", "1").unwrap();
        let dir = std::env::current_dir().unwrap();
        write(&dir, "a.hcl", r#"addresses { http = "0.0.0.0" dns = "0.0.0.0" }"#);
        for (ip, role) in [("127.0.0.2", ""), ("127.0.0.3", "-dev")] {
            let host = Host::start(&dir, ip, &format!("-config-file a.hcl {role}"));
            host.wait_for_status("GET /v1/agent/self", 200);
            for at in ["127.0.0.1", "[::1]"] {
                let socket = Request::new("GET /v1/agent/self").send(&format!("{at}:8500"));
                assert_eq!(socket.and_then(Response::read).unwrap().status, 200);
                TcpStream::connect(format!("{at}:8600")).unwrap();
                resolve(&format!("{at}:8600"), "consul", TYPE::SOA);
            }
            host.stop(Signal::TERM);
        }
    });
}

#[test]
fn the_log_goes_to_its_file_and_is_rotated() {
    let dir = directory("consul-log-file");
    write(&dir, "a.hcl", r#"log_file = "s/" log_rotate_bytes = 1 log_rotate_max_files = 2"#);
    let [server, agent] = server_and_agent(&dir, 3, ["-config-file a.hcl", "-log-file a.log"]);
    fs::remove_file(dir.join("a.log")).unwrap();
    agent.stop(Signal::TERM);
    server.stop(Signal::TERM);
    assert!(fs::read_to_string(dir.join("a.log")).unwrap().contains("stopping"));
    assert_eq!(fs::read_to_string(dir.join("s/consul.log")).unwrap().lines().count(), 1);
    assert_eq!(dir.join("s").read_dir().unwrap().count(), 3);
}

#[test]
fn an_unwritable_log_file_does_not_stop_the_process() {
    let dir = directory("consul-log-full");
    fs::create_dir_all(&dir).unwrap();
    std::os::unix::fs::symlink("/dev/full", dir.join("full")).unwrap();
    let [server, agent] = server_and_agent(&dir, 4, ["-log-file full -log-rotate-bytes 1"; 2]);
    agent.stop(Signal::TERM);
    server.stop(Signal::TERM);
    assert!(dir.join("full").is_symlink());
}

#[test]
fn a_startup_error_is_written_to_the_log_file() {
    let dir = directory("consul-log-failure");
    write(&dir, "a.hcl", r#"log_file = "a.log""#);
    write(&dir, "broken.json", "{");
    for (flags, reason) in [
        ("-srever", "unknown flag"),
        ("-hcl srever=true", "unknown key"),
        ("-config-file broken.json", "broken.json"),
        ("-config-dir absent", "absent"),
        ("-dev -bind 127.57.5.1 -client 192.0.2.77", "192.0.2.77"),
        ("-data-dir d -join 127.57.5.1 -client 192.0.2.77", "192.0.2.77"),
    ] {
        let failure = consul(&dir, &format!("agent {flags} -config-file a.hcl"));
        let log = fs::read_to_string(dir.join("a.log")).unwrap();
        let last = log.lines().last().unwrap();
        assert!(last.contains("agent failed") && last.contains(reason), "{log} {failure:?}");
        fs::remove_file(dir.join("a.log")).unwrap();
    }
    let rejection = consul(&dir, "agent -dev -bind 127.57.5.1 -log-file a.hcl/log");
    assert!(rejection.err.contains("cannot log to a.hcl/log"), "{rejection:?}");
}

#[test]
fn members_matches_consul_columns_and_exit_codes_and_works_without_a_server() {
    let dir = directory("consul-members");
    let [server, agent] = server_and_agent(&dir, 6, [""; 2]);
    let members =
        |flags: &str| consul(&dir, &format!("members -http-addr=127.57.6.1:8500 {flags}"));
    let table = members("-status=^al|left -detailed=false").ok();
    let rows = Vec::from_iter(table.lines().map(words));
    assert_eq!(rows[0], words("Node Address Status Type Build Protocol DC Partition Segment"));
    assert_eq!(rows[1][2..], words("alive server 1.16.0 2 dc1 default <all>"));
    assert_eq!([rows[2][0], rows[2][3]], ["127.57.6.1", "client"]);
    let servers = members("-wan -detailed").ok();
    assert!(servers.contains(",role=consul,") && !servers.contains("role=node"), "{servers}");
    assert_eq!(members("-status failed").code, Some(2));
    server.stop(Signal::TERM);
    wait_until("the agent lists only itself", || members("").out.lines().count() == 2);
    drop(agent);
    assert_eq!(members("").code, Some(1));
}

/// Regression test: `consul members` failed, and the other servers in a Compose file waited for
/// that health check.
#[tokio::test]
async fn members_lists_a_server_that_is_still_bootstrapping_but_it_is_not_reported_healthy() {
    let dir = directory("consul-members-seeking");
    // The first server has no lane yet, because it is still discovering the initial members. The
    // second already knows them and waits in its lane.
    for [ip, other, more] in [
        ["127.57.20.1", "127.57.20.2", ""],
        ["127.57.21.1", "127.57.21.2", "-retry-join 127.57.21.1 -retry-join 127.57.21.2"],
    ] {
        let mut host = Host::start(&dir, ip, &format!("-server -bootstrap-expect 2 {more}"));
        if !more.is_empty() {
            host.process.until("Ctrl-C");
        }
        host.wait_for_count("/v1/agent/members", 1);
        let table = consul(&dir, &format!("members -http-addr={ip}:8500")).ok();
        let row = words(table.lines().nth(1).unwrap());
        assert_eq!(row[..4], [ip, &format!("{ip}:8300"), "alive", "server"]);
        assert!(host.call("GET /health", "").unwrap().status >= 500);

        for (header, status) in [("referer", 200), ("origin", 403)] {
            let socket = tokio::net::TcpStream::connect((ip, 8500)).await.unwrap();
            let (mut sender, connection) = h2::client::handshake(socket).await.unwrap();
            tokio::spawn(connection);
            let request = http::Request::get(format!("http://{ip}/v1/agent/members"));
            let request = request.header(header, "http://evil.example").body(()).unwrap();
            assert_eq!(
                sender.send_request(request, true).unwrap().0.await.unwrap().status(),
                status
            );
        }

        let _other =
            Host::start(&dir, other, &format!("-server -bootstrap-expect 2 -retry-join {ip}"));
        host.wait_for_count("/v1/agent/members", 2);
    }
}

#[test]
fn members_reads_the_consul_tls_environment_variables() {
    let dir = directory("consul-members-tls");
    write(&dir, "a.hcl", r#"cert_file = "s.crt" key_file = "s.key" ports { https = 8501 }"#);
    for line in ["init", "node s client.dc1.consul"] {
        certs(&dir, &words(line)).ok();
    }
    let _hosts = server_and_agent(&dir, 7, ["", "-config-file a.hcl"]);
    for (name, value, code) in [
        ("CONSUL_TLS_SERVER_NAME", "client.dc1.consul", 0),
        ("CONSUL_TLS_SERVER_NAME", "other", 1),
        ("CONSUL_HTTP_SSL_VERIFY", "false", 0),
        ("CONSUL_HTTP_SSL_VERIFY", "true", 1),
    ] {
        let mut command = called("consul", &dir);
        command.env("CONSUL_HTTP_ADDR", "127.57.7.1:8501").env("CONSUL_HTTP_SSL", "true");
        command.env("CONSUL_CACERT", "ca.crt").env(name, value);
        let outcome = output(command, &["members"]);
        assert_eq!(outcome.code, Some(code), "{name}={value}: {outcome:?}");
    }
}

#[test]
fn the_consul_snapshot_error_suggests_the_trimaran_command() {
    let rejection = consul(&directory("consul-snapshot"), "snapshot save a.snap");
    assert!(
        rejection.code == Some(4) && rejection.err.contains("snapshot save FILE"),
        "{rejection:?}"
    );
}

/// Regression test: over HTTP/2 the response to `HEAD` had a body, so the agent reset the stream,
/// retried, and finally returned status 500.
#[tokio::test]
async fn head_returns_the_same_status_as_consul_and_no_body() {
    let dir = directory("consul-head");
    for host in &server_and_agent(&dir, 8, [""; 2]) {
        let socket = tokio::net::TcpStream::connect((host.ip.as_str(), 8500)).await.unwrap();
        let (mut sender, connection) = h2::client::handshake(socket).await.unwrap();
        tokio::spawn(connection);
        for (path, status) in
            [("v1/kv/k", 405), ("v1/agent/self", 405), ("v1/none", 404), ("metrics", 200)]
        {
            let request = http::Request::head(format!("http://{}/{path}", host.ip)).body(());
            let response = sender.send_request(request.unwrap(), true).unwrap().0.await.unwrap();
            assert_eq!(response.status(), status, "{path}");
            assert!(response.into_body().data().await.is_none(), "{path}");
        }
    }
}
