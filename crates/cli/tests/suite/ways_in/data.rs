//! The operator's actions on a cluster's data: setting ACLs, writing the secrets, and reading the
//! state that must not change.

use super::attempts::Class::Harmless;
use super::attempts::zookeeper::{acl, operation};
use super::attempts::{Api, Attempt, ETCD_SECRET, ZOOKEEPER_SECRET, frame};
use super::site::{FIRST_MEMBER, HOST_TOKEN, Site};
use super::wire::{Outcome, Visitor};
use crate::consul_link::SECRET as MANAGEMENT_TOKEN;
use crate::harness::TIMEOUT;
use crate::harness::zookeeper::string;
use prost::Message;
use proto::etcdserverpb::*;
use proto::trimaranpb::KeyspacesResponse;
use serde_json::Value;
use std::time::{Duration, Instant};

const CATALOG_ENTRY: &str = r#"{"Node":"db","Address":"$SECRET.example",
    "Service":{"Service":"web","Tags":["$SECRET"]},
    "Check":{"Name":"$SECRET","ServiceID":"web","Status":"passing"}}"#;
const LOCAL_SERVICE: &str = r#"{"Name":"local","Tags":["$SECRET"],
    "Check":{"TTL":"1h","Notes":"$SECRET","Status":"passing"}}"#;

/// Retries a request until it has this outcome, and returns the response body.
pub(super) async fn until(outcome: Outcome, visitor: &mut Visitor, attempt: &Attempt) -> Vec<u8> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let reply = visitor.send(attempt).await;
        if reply.outcome == outcome {
            return reply.body;
        }
        assert!(
            Instant::now() < deadline,
            "{} is never {outcome:?}: {}",
            attempt.line,
            reply.text()
        );
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Makes a gRPC call on the initial member's admin socket.
async fn call<T: Message + Default>(
    site: &Site,
    keyspace: &'static str,
    method: &str,
    request: &impl Message,
) -> T {
    let attempt = Attempt::new(Api::Grpc, Harmless, &format!("POST /{method}"), frame(request));
    let mut visitor = site.operator_at(&site.socket_url(FIRST_MEMBER));
    let body = until(Outcome::Served, &mut visitor, &Attempt { keyspace, ..attempt }).await;
    T::decode(&body[5..]).unwrap()
}

/// Sends a request with the management token to a process's Consul listener.
pub(super) async fn consul(site: &Site, process: &str, line: &str, body: &str) -> Value {
    let attempt = Attempt::new(Api::Consul, Harmless, line, site.ids.fill(body));
    let mut visitor = site.operator_at(&site.listener(process, "consul").url);
    let body = until(Outcome::Served, &mut visitor, &attempt).await;
    serde_json::from_slice(&body).unwrap_or_default()
}

/// Opens a session with the identity from the ACL of `/vault`, which is also the user root.
async fn zookeeper(site: &Site) -> Visitor {
    let mut visitor = site.operator_at(&site.listener(FIRST_MEMBER, "zookeeper").url);
    let login = operation(Harmless, "AUTH", &[&[0; 4], &string("digest"), &string("root:pw")]);
    until(Outcome::Served, &mut visitor, &login).await;
    visitor
}

/// Retries a request until it succeeds. Each attempt uses a new session, because a `Visitor` drops
/// its login after an error.
async fn until_in_session(site: &Site, first: Option<&Attempt>, attempt: &Attempt) -> Vec<u8> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        if let Some(first) = first {
            zookeeper(site).await.send(first).await;
        }
        let reply = zookeeper(site).await.send(attempt).await;
        if reply.outcome == Outcome::Served {
            return reply.body;
        }
        assert!(Instant::now() < deadline, "{} is never served: {}", attempt.line, reply.text());
    }
}

/// Creates the keyspaces, and the keys that will later hold the secrets.
pub(super) async fn create(site: &Site) {
    for keyspace in site.way.keyspaces() {
        // The first client of an API may have created the keyspace already.
        crate::harness::output(site.at_socket(FIRST_MEMBER, "keyspace create"), &[keyspace]);
    }
    for keyspace in ["default", "orders"] {
        let lease = LeaseGrantRequest { id: 7, ttl: 3600 };
        call::<()>(site, keyspace, "etcdserverpb.Lease/LeaseGrant", &lease).await;
    }
    put_keys(site, "public").await;
    if site.way.has_consul() {
        consul(site, FIRST_MEMBER, "PUT /v1/kv/vault", "public").await;
    }
}

async fn put_keys(site: &Site, value: &'static str) {
    for keyspace in ["default", "orders"] {
        let key = "vault/key".into();
        let put = PutRequest { key, value: value.into(), ..Default::default() };
        call::<()>(site, keyspace, "etcdserverpb.KV/Put", &put).await;
    }
}

/// Bootstraps Consul ACLs with the default policy `deny`. In the control case, the anonymous token
/// and the host token get full access.
pub(super) async fn bootstrap_acls(site: &Site) {
    let body = format!(r#"{{"BootstrapSecret":"{MANAGEMENT_TOKEN}"}}"#);
    let bootstrap = Attempt::new(Api::Consul, Harmless, "PUT /v1/acl/bootstrap", body);
    let url = &site.listener(FIRST_MEMBER, "consul").url;
    until(Outcome::Served, &mut Visitor::new(url, &site.credentials("nobody")), &bootstrap).await;
    let policy = r#"{"Name":"host","Rules":"node \"h2\" { policy = \"write\" }"}"#;
    consul(site, FIRST_MEMBER, "PUT /v1/acl/policy", policy).await;
    let policy = if site.way.is_open() { "global-management" } else { "host" };
    let policies = format!(r#""Policies":[{{"Name":"{policy}"}}]"#);
    let token = format!(r#"{{"SecretID":"{HOST_TOKEN}",{policies}}}"#);
    consul(site, FIRST_MEMBER, "PUT /v1/acl/token", &token).await;
    if site.way.is_open() {
        let anonymous = "PUT /v1/acl/token/00000000-0000-0000-0000-000000000002";
        consul(site, FIRST_MEMBER, anonymous, &format!("{{{policies}}}")).await;
    }
}

/// Writes the secrets, which wakes all watchers, and records the IDs that the attempts need.
pub(super) async fn plant(site: &mut Site) {
    put_keys(site, ETCD_SECRET).await;
    if site.way.has_zookeeper() {
        let acl = if site.way.is_open() { acl("world", "anyone") } else { acl("auth", "") };
        let create = |path: &str, flags: i32| {
            let fields = [&string(path), &string(ZOOKEEPER_SECRET), &acl, &flags.to_be_bytes()[..]];
            operation(Harmless, "CREATE", &fields)
        };
        let child = create(&format!("/vault/{ZOOKEEPER_SECRET}"), 2);
        until_in_session(site, Some(&create("/vault", 0)), &child).await;
    }
    if site.way.has_consul() {
        plant_for_consul(site).await;
    }
    let list: MemberListResponse = call(site, "", "etcdserverpb.Cluster/MemberList", &()).await;
    site.ids.cluster = list.header.unwrap().cluster_id;
    site.ids.members = list.members.iter().map(|it| (it.peer_urls[0].clone(), it.id)).collect();
    let list: KeyspacesResponse = call(site, "", "trimaranpb.Keyspaces/List", &()).await;
    let shards = list.keyspaces.iter().flat_map(|it| &it.shards).map(|it| it.group);
    // Groups 0 and 1 are the metadata group and `default`.
    site.ids.groups = [0, 1].into_iter().chain(shards).collect();
}

async fn plant_for_consul(site: &mut Site) {
    consul(site, FIRST_MEMBER, "PUT /v1/kv/vault", "$SECRET $NEW").await;
    consul(site, FIRST_MEMBER, "PUT /v1/event/fire/deploy", "$SECRET").await;
    consul(site, FIRST_MEMBER, "PUT /v1/catalog/register", CATALOG_ENTRY).await;
    let session = r#"{"Node":"db","Name":"$SECRET","Checks":[]}"#;
    let mut objects = vec![["$SESSION", "session/create", session, "ID"]];
    if site.way.has_consul_acls() {
        let named = r#"{"Name":"$NEW","Description":"$SECRET"}"#;
        objects.push(["$TOKEN", "acl/token", r#"{"Description":"$SECRET"}"#, "AccessorID"]);
        objects
            .extend([["$POLICY", "acl/policy", named, "ID"], ["$ROLE", "acl/role", named, "ID"]]);
    }
    for [placeholder, path, body, field] in objects {
        let created = consul(site, FIRST_MEMBER, &format!("PUT /v1/{path}"), body).await;
        site.ids.consul.insert(placeholder, created[field].as_str().unwrap().into());
    }
    for listener in site.listeners.iter().filter(|it| it.kind == "consul") {
        consul(site, listener.process, "PUT /v1/agent/service/register", LOCAL_SERVICE).await;
    }
}

/// Returns the members, users, alarms, and keys of `default`.
pub(super) async fn cluster_state(site: &Site) -> Vec<String> {
    let members: MemberListResponse = call(site, "", "etcdserverpb.Cluster/MemberList", &()).await;
    let auth: AuthStatusResponse = call(site, "", "etcdserverpb.Auth/AuthStatus", &()).await;
    let alarms: AlarmResponse = call(site, "", "etcdserverpb.Maintenance/Alarm", &()).await;
    vec![
        format!("{:?}", Vec::from_iter(members.members.iter().map(|it| &it.peer_urls))),
        // Every change to a user or role increments this revision.
        format!("users: {} {}", auth.enabled, auth.auth_revision),
        format!("{:?}", alarms.alarms),
        keys(site, "default").await,
    ]
}

async fn keys(site: &Site, keyspace: &'static str) -> String {
    let range = RangeRequest { key: "vault/key".into(), ..Default::default() };
    let range: RangeResponse = call(site, keyspace, "etcdserverpb.KV/Range", &range).await;
    let revision = range.header.filter(|_| !site.way.is_open()).map(|it| it.revision);
    format!("{keyspace}: {revision:?} {:?}", range.kvs)
}

/// Returns the cluster state, plus the other keyspaces and their data.
pub(super) async fn whole_state(site: &Site) -> Vec<String> {
    let mut state = cluster_state(site).await;
    state.push(keys(site, "orders").await);
    let list: KeyspacesResponse = call(site, "", "trimaranpb.Keyspaces/List", &()).await;
    state.extend(list.keyspaces.iter().map(|it| format!("{} {}", it.name, it.quota)));
    if site.way.has_zookeeper() {
        // The `Stat` counts changes to the data, the children and the ACL.
        let read = operation(Harmless, "GET_DATA", &[&string("/vault"), &[0]]);
        let znode = until_in_session(site, None, &read).await;
        state.push(znode.escape_ascii().to_string());
    }
    if site.way.has_consul_acls() {
        let paths =
            "kv/?recurse catalog/node/db session/list event/list acl/tokens acl/policies acl/roles";
        for path in paths.split(' ') {
            state
                .push(consul(site, FIRST_MEMBER, &format!("GET /v1/{path}"), "").await.to_string());
        }
        for listener in site.listeners.iter().filter(|it| it.kind == "consul") {
            state
                .push(consul(site, listener.process, "GET /v1/agent/checks", "").await.to_string());
        }
    }
    state
}
