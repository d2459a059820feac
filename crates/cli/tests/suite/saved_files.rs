//! Tests that files work in the forms in which people save them.

use crate::as_etcd::called;
use crate::closed::Machine;
use crate::consul::served;
use crate::harness::{output, ports, text, wait_until};
use std::fs;

#[test]
fn a_byte_order_mark_and_a_final_cr_are_not_part_of_a_secret() {
    let machine = Machine::new("saved-secrets");
    let [password, key] = ["password", "key"].map(|it| machine.home.join(it));
    let flags = ["--root-password-file", text(&password), "--encryption-key-file", text(&key)];
    fs::write(&key, format!("\u{feff}{}\r\n", "aB".repeat(32))).unwrap();
    fs::write(&password, "horse \n").unwrap();
    assert_ne!(machine.spawn(&flags).wait(), Some(0));
    assert!(machine.log().contains("ends with a blank"), "{}", machine.log());
    fs::write(&password, "\u{feff}horse\r").unwrap();
    let _node = machine.start_protected(&flags);
    wait_until("root logs in", || machine.as_stranger("--user=root:horse get k").code == Some(0));
}

#[test]
fn a_duration_without_a_unit_is_rejected_in_a_consul_file() {
    let machine = Machine::new("saved-ttl");
    let file = machine.home.join("web.hcl");
    for (ttl, is_valid) in [("30", false), ("\"30s\"", true)] {
        let service = format!("service {{ name = \"web\" check {{ ttl = {ttl} }} }}");
        fs::write(&file, format!("\u{feff}data_dir = {:?}\n{service}", machine.home)).unwrap();
        let result = output(called("consul", &machine.home), &["validate", text(&file)]);
        assert_eq!(format!("{result:?}").contains("TTL has no unit"), !is_valid, "{result:?}");
    }
}

#[test]
fn a_data_directory_that_is_not_ascii_is_found_wherever_its_data_is() {
    let machine = Machine::new("saved-data-dir");
    let [port] = ports();
    let file = machine.home.join("zoo.cfg");
    let start = |directory: &str| {
        let lines =
            format!("clientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false");
        fs::write(&file, format!("dataDir={}/{directory}\n{lines}", text(&machine.home))).unwrap();
        let mut program = crate::harness::command();
        program.args(["server", "--open", "--zookeeper-config", text(&file)]);
        program.args(["--listen-client-urls", &machine.url]);
        program.arg(format!("--listen-peer-urls=http://127.0.0.1:{}", machine.peer_port));
        program.stderr(fs::File::create(machine.home.join("log")).unwrap());
        crate::harness::Running::start(program)
    };
    let serves = |line: &str| wait_until(line, || machine.as_stranger(line).code == Some(0));
    let has_member = |name: &str| data_dir::has_node(&machine.home.join(name).join("trimaran"));

    let node = start("café");
    serves("put k 1");
    assert!(has_member("cafÃ©") && !has_member("café"));
    drop(node);

    // Release 0.3 would have created the member here.
    fs::rename(machine.home.join("cafÃ©"), machine.home.join("café")).unwrap();
    for spelling in ["café", r"caf\u00e9"] {
        let _node = start(spelling);
        serves("get k");
        assert_eq!(machine.as_stranger("get k").ok(), "k\n1\n");
        assert!(!has_member("cafÃ©"));
    }

    fs::create_dir_all(machine.home.join("thé/version-2")).unwrap();
    fs::write(machine.home.join("thé/version-2/log.1"), "").unwrap();
    assert_ne!(start("thé").wait(), Some(0));
    assert!(machine.log().contains("there is data beside"), "{}", machine.log());
}

#[test]
fn a_server_describes_itself_as_consul_does() {
    let machine = Machine::new("saved-self");
    let [http] = ports();
    let consul = format!("--listen-consul-urls=http://127.0.0.1:{http}");
    let _node = machine.start_protected(&[&consul]);
    let call = |line: &str, body: &str| served(&format!("127.0.0.1:{http}"), line, body);
    call("PUT /v1/agent/service/register", r#"{"Name":"web","Port":80}"#);
    let stats = call("GET /v1/agent/self", "").json()["Stats"].clone();
    assert_eq!([&stats["consul"]["leader"], &stats["raft"]["state"]], ["true", "Leader"]);
    assert_eq!(call("GET /v1/agent/version", "").json()["HumanVersion"], "1.16.0");
    assert_eq!(call("GET /v1/agent/metrics", "").json()["Gauges"][1]["Value"], 1);
    let metrics = call("GET /v1/agent/metrics?format=prometheus", "").body;
    assert!(metrics.contains("\nconsul_server_isLeader 1\n"), "{metrics}");
}
