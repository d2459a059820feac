//! The work of ZooKeeper's and Consul's clients. It blocks, and returns `None` when a node does not answer.

use crate::harness::consul::{self, Response};
use crate::harness::zookeeper::{Client, EPHEMERAL, SEQUENTIAL};
use serde_json::json;
use std::time::Duration;

/// Of each call, and of ZooKeeper's sessions.
const TIMEOUT: Duration = Duration::from_secs(4);
/// Names are used again, so that what a failure leaves behind does not add up.
const NAMES: u64 = 50;

/// A session with an ephemeral znode, a watch that fires and one that never does. Half of the sessions expire.
pub(crate) fn session(port: u16, number: u64) -> Option<()> {
    let mut client = Client::try_connect(port, 0, None, TIMEOUT).ok()?;
    let setting = format!("/setting-{}", number % NAMES);
    client.create("/member-", "address", EPHEMERAL | SEQUENTIAL).ok()?;
    client.watch(&format!("/never-{number}")).ok()?;
    client.watch(&setting).ok()?;
    client.set(&setting, &number.to_string()).ok()?;
    client.text(&setting).ok()?;
    if number.is_multiple_of(2) { client.close().ok() } else { Some(()) }
}

/// A service with a check, a query of it by HTTP and DNS, and a lock. Half of the checks and sessions expire.
pub(crate) fn service(port: u16, dns: u16, number: u64) -> Option<()> {
    let call = |request: &str, body: &str| -> Option<Response> {
        consul::call(port, request, body, TIMEOUT).filter(|it| it.status == 200)
    };
    let id = format!("web-{}", number % NAMES);
    let check = json!({"TTL": "2s", "Status": "passing"});
    let service = json!({"ID": id, "Name": "web", "Port": number % 60_000 + 1, "Check": check});
    call("PUT /v1/agent/service/register", &service.to_string())?;
    let listed = call("GET /v1/health/service/web", "")?;
    let index = listed.header("x-consul-index")?;
    call(&format!("GET /v1/health/service/web?index={index}&wait=50ms"), "")?;
    consul::count_instances(dns, "web", TIMEOUT).ok()?;
    let session = json!({"TTL": "10s", "Behavior": "delete"}).to_string();
    let session = call("PUT /v1/session/create", &session)?.json();
    let session = session.get("ID")?.as_str()?;
    call(&format!("PUT /v1/kv/lock/{number}?acquire={session}"), "held")?;
    if number.is_multiple_of(2) {
        call(&format!("PUT /v1/session/destroy/{session}"), "")?;
        call(&format!("PUT /v1/agent/service/deregister/{id}"), "")?;
    }
    Some(())
}
