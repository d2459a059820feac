//! The ZooKeeper and Consul workloads. These functions block, and return `None` if a node does not
//! respond.

use crate::harness::consul::{self, Response};
use crate::harness::zookeeper::{Client, EPHEMERAL, SEQUENTIAL};
use serde_json::json;
use std::time::Duration;

/// The timeout for each request, and for ZooKeeper sessions.
const TIMEOUT: Duration = Duration::from_secs(4);
/// The number of distinct names. Names are reused, so that leftovers from failed operations do not
/// accumulate.
const NAMES: u64 = 50;

/// Opens a session with an ephemeral znode, one watch that fires and one that does not. Half of the
/// sessions are left to expire.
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

/// Registers a service with a check, queries it over HTTP and DNS, and acquires a lock. Half of the
/// checks and sessions are left to expire.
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
