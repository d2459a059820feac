//! Provides the data for the ZooKeeper view. Root bypasses all ACLs, and other callers can only see
//! what `world:anyone` may read.

use super::request::{Rejection, ViewRequest};
use crate::auth::service::zookeeper::keyspace;
use api::zookeeper::scheme_name;
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use http::StatusCode;
use node::event::ServiceResponse;
use serde_json::{Value, json};
use zookeeper::{
    Acl, Child, Code, Credentials, Identity, Outcome, Path, Query, Read, Scheme, SessionSummary,
    Stat,
};

const SESSIONS_IN_PAGE: u64 = 100;
const EPHEMERALS_SHOWN_MAX: u64 = 1000;

/// Returns a page of the children of `path`, starting at the name `from`, or `null` if the znode
/// does not exist.
pub(super) async fn children(request: &ViewRequest<'_>) -> Result<Value, Rejection> {
    let path = Path::from(request.bytes("path")?);
    let from = request.bytes("from")?;
    let reads =
        vec![Read::Exists { path: path.clone(), watch: false }, Read::ChildPage { path, from }];
    let outcomes = read(request, |credentials| Query::Read { session: None, credentials, reads });
    let [Outcome::Stat { stat }, Outcome::ChildPage { children, next }] = &outcomes.await?[..]
    else {
        return Ok(Value::Null);
    };
    let child = |Child { name, stat }: &Child| json!({ "name": base64(name), "stat": stat.as_ref().map(stat_json) });
    Ok(json!({
        "total": stat.num_children,
        "children": Value::from_iter(children.iter().map(child)),
        "next": next.as_ref().map(base64),
    }))
}

/// Returns the data, `Stat` and ACL of `path`, or `null` if the znode does not exist.
pub(super) async fn znode(request: &ViewRequest<'_>) -> Result<Value, Rejection> {
    let path = Path::from(request.bytes("path")?);
    let reads = vec![Read::Data { path: path.clone(), watch: false }, Read::Acl { path }];
    let outcomes = read(request, |credentials| Query::Read { session: None, credentials, reads });
    let [Outcome::Data { data, stat }, Outcome::Acl { acls, .. }] = &outcomes.await?[..] else {
        return Ok(Value::Null);
    };
    Ok(json!({
        "data": data.as_ref().map(base64),
        "stat": stat_json(stat),
        "acl": Value::from_iter(acls.iter().map(acl_json)),
    }))
}

/// Returns a page of sessions, starting at the ID `from`.
pub(super) async fn sessions(request: &ViewRequest<'_>) -> Result<Value, Rejection> {
    let (sessions, next) = list(request, id_in(request, "from")?, SESSIONS_IN_PAGE, 0).await?;
    let sessions = Value::from_iter(sessions.iter().map(session_json));
    Ok(json!({ "sessions": sessions, "next": next.map(hex) }))
}

/// Returns session `id` with its first ephemeral znodes, or `null` if the session does not exist.
pub(super) async fn session(request: &ViewRequest<'_>) -> Result<Value, Rejection> {
    let id = id_in(request, "id")?;
    let (sessions, _) = list(request, id, 1, EPHEMERALS_SHOWN_MAX).await?;
    Ok(sessions.iter().find(|it| it.id == id).map_or(Value::Null, session_json))
}

async fn list(
    request: &ViewRequest<'_>,
    from: i64,
    sessions_max: u64,
    paths_max: u64,
) -> Result<(Vec<SessionSummary>, Option<i64>), Rejection> {
    let query = |credentials| Query::Sessions { from, sessions_max, paths_max, credentials };
    match read(request, query).await?.pop() {
        Some(Outcome::SessionPage { sessions, next }) => Ok((sessions, next)),
        _ => Ok((Vec::new(), None)),
    }
}

/// Runs a query with the caller's credentials. `NoNode` is returned as an outcome, and any other
/// failure as an error.
async fn read(
    request: &ViewRequest<'_>,
    query: impl FnOnce(Credentials) -> Query,
) -> Result<Vec<Outcome>, Rejection> {
    let all = Identity { scheme: Scheme::Super, id: Bytes::new() };
    let query = query(request.is_root().await?.then_some(all).into_iter().collect());
    let ServiceResponse::ZooKeeper(response) = request.read(keyspace(), query).await? else {
        return Err((
            StatusCode::NOT_FOUND,
            "the keyspace does not use the ZooKeeper data model".into(),
        ));
    };
    match response.failure() {
        None | Some(Code::NoNode) => {
            Ok(response.replies.into_iter().flat_map(|it| it.outcomes).collect())
        }
        Some(Code::NoAuth) => Err((
            StatusCode::FORBIDDEN,
            "this znode is protected by an ACL; only a user with the root role can read it in \
             the dashboard"
                .into(),
        )),
        Some(code) => Err((
            StatusCode::BAD_REQUEST,
            format!("the read failed with ZooKeeper error {}", code.name()),
        )),
    }
}

/// Parses a session ID such as `0x1f`. Returns 0 if the parameter is missing.
fn id_in(request: &ViewRequest<'_>, name: &str) -> Result<i64, Rejection> {
    let digits = format!("0{}", request.text(name).trim_start_matches("0x"));
    let invalid = |_| (StatusCode::BAD_REQUEST, format!("{name} is not a valid session ID"));
    u64::from_str_radix(&digits, 16).map(u64::cast_signed).map_err(invalid)
}

fn session_json(SessionSummary { id, timeout_ms, ephemerals, paths }: &SessionSummary) -> Value {
    let paths = Value::from_iter(paths.iter().map(base64));
    json!({ "id": hex(*id), "timeout_ms": timeout_ms, "ephemerals": ephemerals, "paths": paths })
}

fn stat_json(stat: &Stat) -> Value {
    json!({
        "czxid": hex(stat.czxid),
        "mzxid": hex(stat.mzxid),
        "pzxid": hex(stat.pzxid),
        "ctime": stat.ctime,
        "mtime": stat.mtime,
        "version": stat.version,
        "cversion": stat.cversion,
        "aversion": stat.aversion,
        "ephemeral_owner": (stat.ephemeral_owner != 0).then(|| hex(stat.ephemeral_owner)),
        "data_length": stat.data_length,
        "num_children": stat.num_children,
    })
}

/// Converts an ACL to JSON. Password hashes are omitted, even for root.
fn acl_json(Acl { permissions, identity }: &Acl) -> Value {
    let id = String::from_utf8_lossy(&identity.id);
    let id = if identity.scheme == Scheme::Digest { id.split(':').next() } else { Some(&*id) };
    let scheme = String::from_utf8_lossy(scheme_name(identity.scheme));
    json!({ "scheme": scheme, "id": id, "permissions": permissions })
}

/// Formats a number as a hex string, because JavaScript would round a 64-bit integer.
fn hex(number: i64) -> String {
    format!("{number:#x}")
}

fn base64(bytes: &Bytes) -> String {
    BASE64_STANDARD.encode(bytes)
}
