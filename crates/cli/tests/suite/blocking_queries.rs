//! Tests a member that wakes many Consul blocking queries at once.
#![cfg(target_os = "linux")]

use crate::harness::consul::{self, Response};
use crate::harness::http::page;
use crate::harness::peak::peak_memory;
use crate::harness::{Cluster, TIMEOUT, wait_until};
use serde_json::json;
use std::collections::BTreeMap;
use std::time::Instant;

const LIMIT_MIB: u64 = 512;
const INSTANCES: usize = 500;
const QUERIES: usize = 1000;

/// The number of queries that start together, and of the threads that read the responses.
const BATCH: usize = 20;

fn metric(at: &str, name: &str) -> usize {
    let page = page(at, "/metrics");
    page.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok()).unwrap()
}

/// Describes a response by its status, and by its number of instances or its error.
fn outcome(response: std::io::Result<Response>) -> String {
    match response {
        Ok(it) if it.status == 200 => {
            format!("200, {} instances", it.body.matches("\"Checks\":").count())
        }
        Ok(it) => format!("{}, {}", it.status, it.body),
        Err(why) => why.to_string(),
    }
}

#[test]
#[ignore = "long"]
fn a_thousand_blocking_queries_all_see_one_of_500_instances_leave() {
    let limit = format!("memory-limit={LIMIT_MIB}MiB");
    let cluster = Cluster::up_with("blocking-queries", 1, &["--with", &limit]);
    let port = cluster.ports("consul")[0];
    let at = format!("127.0.0.1:{port}");
    let call = |request: &str, body: &str| consul::call(port, request, body, TIMEOUT).unwrap();
    for number in 0..INSTANCES {
        let check = json!({ "Name": "alive", "Status": "passing", "ServiceID": "web" });
        let service = json!({ "Service": "web", "Port": 80 });
        let node = format!("host{number}");
        let body =
            json!({ "Node": node, "Address": "127.0.0.1", "Service": service, "Check": check });
        call("PUT /v1/catalog/register", &body.to_string()).json();
    }
    let current = call("GET /v1/health/service/web", "");
    let index = current.header("x-consul-index").unwrap();
    let query = format!("GET /v1/health/service/web?index={index}&wait=10m");

    let (outcomes, [peak]) = peak_memory([cluster.pids()[0]], || {
        let mut sockets = Vec::new();
        while sockets.len() < QUERIES {
            sockets.extend((0..BATCH).map(|_| consul::send(&at, &query, "", TIMEOUT).unwrap()));
            wait_until("the queries block", || {
                metric(&at, "trimaran_consul_blocking_queries") == sockets.len()
            });
        }
        let (began, before) = (Instant::now(), metric(&at, "trimaran_conversions_total"));
        call("PUT /v1/catalog/deregister", r#"{"Node":"host7"}"#).json();
        let mut readers = Vec::new();
        while !sockets.is_empty() {
            let own = sockets.split_off(sockets.len() - QUERIES / BATCH);
            let read = move || own.into_iter().map(Response::read).map(outcome).collect::<Vec<_>>();
            readers.push(std::thread::spawn(read));
        }
        let mut outcomes = BTreeMap::<String, usize>::new();
        for outcome in readers.into_iter().flat_map(|it| it.join().unwrap()) {
            *outcomes.entry(outcome).or_default() += 1;
        }
        let renderings = metric(&at, "trimaran_conversions_total") - before;
        println!("{outcomes:?} in {:.1?}, with {renderings} renderings", began.elapsed());
        (outcomes, renderings)
    });
    println!("peak RssAnon {peak} MiB, limit {LIMIT_MIB} MiB");
    let (outcomes, renderings) = outcomes;
    assert_eq!(outcomes, [(format!("200, {} instances", INSTANCES - 1), QUERIES)].into());
    assert!(renderings < QUERIES / 4 && peak < LIMIT_MIB);
}
