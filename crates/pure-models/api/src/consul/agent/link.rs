//! The protocol for calls from an agent to a server, which are sent as `PUT` requests to [`PATH`].
//!
//! The request body is an [`agent::Call`] and the response body is a [`Response`], both in the
//! binary log encoding. Calls are untrusted like any other input: they are validated here and
//! authorized using their token.

use crate::consul::call::{Call, Cluster, Render, Settings};
use crate::consul::definition::{self, OUTPUT_BYTES_MAX};
use crate::consul::input::{Request, checked_meta, checked_name, millis};
use crate::consul::reply::{Checked, Reply, bad};
use agent::{CallError, UPDATE_ITEMS_MAX};
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use base::Revision;
use base::codec::{Codec, Reader};
use bytes::Bytes;
use consul::{
    Action, Check, Command, Enrollment, HeartbeatContext, Node, Query, Read, Rejection, Response,
    Secret, Update, Uuid,
};
use model::Consistency;

/// The path for agent calls. The trailing number is the version of the encoding.
pub const PATH: &str = "/v1/internal/agent/1";
/// The maximum body size, which fits the largest possible service with the maximum number of
/// checks.
pub const BODY_BYTES_MAX: usize = 2 << 20;
/// The maximum sizes of a name and of a check output, allowing for a few words added by the agent.
const LABEL_BYTES_MAX: usize = 2048;
const REPORTED_BYTES_MAX: usize = OUTPUT_BYTES_MAX + 128;

/// The client URLs of each member, by member ID.
pub type Servers = BTreeMap<u64, Vec<String>>;

/// Returns the path and query string for a call. It includes the datacenter, so that servers in
/// other datacenters reject the call.
#[must_use]
pub fn target(settings: &Settings) -> String {
    format!("{PATH}?dc={}", settings.datacenter)
}

/// Returns the query parameters to append to a call's [`target`]. Only heartbeats have any.
#[must_use]
pub fn parameters(call: &agent::Call) -> String {
    let agent::Call::Heartbeat { context: Some(context), .. } = call else { return String::new() };
    let seen = context.seen_revision.0;
    match context.boot_id {
        Some(boot_id) => format!("&seen={seen}&boot={boot_id}"),
        None => format!("&seen={seen}"),
    }
}

/// Parses the parameters produced by [`parameters`].
fn heartbeat_context(request: &Request) -> Checked<Option<HeartbeatContext>> {
    let Some(seen) = request.params.number("seen")? else { return Ok(None) };
    // Validate the revision, since replicas would fail to decode an entry with one that is out of
    // range.
    let seen_revision = whole(Bytes::copy_from_slice(&seen.to_le_bytes()));
    let seen_revision: Revision = seen_revision.ok_or_else(|| bad("Invalid revision"))?;
    let boot_id = match request.params.get("boot") {
        Some(text) => Some(Uuid::parse(text).ok_or_else(|| bad("Invalid boot ID"))?),
        None => None,
    };
    Ok(Some(HeartbeatContext { boot_id, seen_revision }))
}

/// Encodes the body of a call.
#[must_use]
pub fn encode(call: &agent::Call) -> Vec<u8> {
    let mut bytes = Vec::new();
    call.put(&mut bytes);
    bytes
}

/// Decodes the result of a call, which is either a [`Response`] or [`Servers`].
///
/// # Errors
/// Fails if the status code indicates an error or the body is malformed.
pub fn decode<T: Codec>(status: u16, body: Bytes) -> Result<T, CallError> {
    let text = || format!("{:.300}", String::from_utf8_lossy(body.trim_ascii()));
    match status {
        200 => whole(body.clone())
            .ok_or_else(|| CallError::Unavailable("received a malformed response".into())),
        401 | 403 => Err(CallError::Denied(text())),
        400 | 404 | 413 | 422 | 501 | 507 => Err(CallError::Rejected(text())),
        _ => Err(CallError::Unavailable(text())),
    }
}

fn whole<T: Codec>(bytes: Bytes) -> Option<T> {
    let mut reader = Reader::new(bytes);
    T::take(&mut reader).ok().filter(|_| reader.left() == 0)
}

pub(in crate::consul) fn serve(request: &Request) -> Checked<Call> {
    let mut call = whole(request.body.clone()).ok_or_else(|| bad("Malformed agent request"))?;
    if let agent::Call::Heartbeat { context, .. } = &mut call {
        *context = heartbeat_context(request)?;
    }
    let token = request.context.secret.as_deref().map(Secret::of);
    translate(call, token, &request.context.settings)
}

/// Translates an agent's call into the operation that the node must perform, using the given token.
///
/// # Errors
/// Returns the error response for a call that exceeds a limit.
pub fn translate(
    call: agent::Call,
    token: Option<Secret>,
    settings: &Settings,
) -> Result<Call, Reply> {
    let render: Render = Box::new(reply);
    let action = match call {
        agent::Call::Heartbeat { node, started_ms, context } => {
            validate_node(&node)?;
            let name = node.name.clone();
            let interval_ms = millis(settings.heartbeat_interval);
            let enrollment = Box::new(Enrollment { node: *node, started_ms, interval_ms });
            let (read, action) = match context {
                Some(context) => {
                    (Read::PresenceAndBoot(name), Action::Heartbeat { enrollment, context })
                }
                None => (Read::Presence(name), Action::Enroll(enrollment)),
            };
            let lookup = Query { token, read };
            let render = Box::new(reply_to_heartbeat);
            return Ok(Call::Renew {
                lookup,
                otherwise: Some(Command { token, action, writable: None }),
                render,
            });
        }
        agent::Call::Read { read, is_stale } => {
            validate_read(&read)?;
            let level = if is_stale { Consistency::EVENTUAL } else { Consistency::LINEARIZABLE };
            return Ok(Call::Read { query: Query { token, read }, level, blocking: None, render });
        }
        agent::Call::Servers { node } => {
            let query = Some(Query { token, read: Read::Presence(checked_name(&node)?) });
            let render = |cluster: &Cluster, _: &Response| {
                binary(&Servers::from_iter(
                    cluster.members.iter().map(|it| (it.id, it.client_urls.clone())),
                ))
            };
            return Ok(Call::Cluster { query, render: Box::new(render) });
        }
        agent::Call::Reconcile { agent, sequence, update } => {
            checked_name(&agent.node)?;
            validate_update(&update)?;
            Action::Reconcile { agent, sequence, update }
        }
        agent::Call::Leave(agent) => checked_name(&agent.node).map(|_| Action::Leave(agent))?,
    };
    Ok(Call::Write { command: Command { token, action, writable: None }, render })
}

/// Renders a heartbeat response. Rows are omitted because heartbeats are sent every second. The
/// response to a stale heartbeat carries the revision to use when retrying.
fn reply_to_heartbeat(response: &Response) -> Reply {
    let response = Response { rows: Vec::new(), ..response.clone() };
    if response.rejection() == Some(&Rejection::Stale) {
        binary(&response)
    } else {
        reply(&response)
    }
}

fn reply(response: &Response) -> Reply {
    match response.rejection() {
        Some(Rejection::Conflict(text)) => Reply::error(422, text.clone()),
        Some(why) => why.clone().into(),
        None => binary(response),
    }
}

fn binary(content: &impl Codec) -> Reply {
    let mut body = Vec::new();
    content.put(&mut body);
    Reply { content_type: "application/octet-stream", ..Reply::text(body) }
}

fn require(holds: bool, what: &str) -> Checked<()> {
    holds.then_some(()).ok_or_else(|| bad(format!("Agent request has an invalid {what}")))
}

fn validate_id(id: &str) -> Checked<()> {
    require((1..=LABEL_BYTES_MAX).contains(&id.len()) && !id.contains('\0'), "ID")
}

fn validate_node(node: &Node) -> Checked<()> {
    require(!node.name.is_empty() && Uuid::parse(&node.id).is_some(), "node")?;
    checked_name(&node.name).and(checked_name(&node.address))?;
    checked_meta(&node.meta, "NodeMeta")
        .and(checked_meta(&node.tagged_addresses, "TaggedAddresses"))
}

fn validate_read(read: &Read) -> Checked<()> {
    match read {
        Read::Agent(name)
        | Read::Node(name)
        | Read::InstancesUnless(name, _)
        | Read::OwnRights { node: name, .. } => checked_name(name).map(drop),
        Read::MayFailChecks { node, writable, .. } => {
            checked_name(node).and(require(writable.is_none(), "read"))
        }
        other => require(matches!(other, Read::Services | Read::MayControlAgent), "read"),
    }
}

fn validate_check(check: &Check) -> Checked<()> {
    validate_id(&check.id)?;
    checked_name(&check.service_id).and(checked_name(&check.monitor.kind))?;
    definition::reject_reserved(&check.id, &check.service_id)?;
    let fits = check.name.len() <= LABEL_BYTES_MAX
        && check.notes.len().max(check.output.len()) <= REPORTED_BYTES_MAX;
    require(fits && check.monitor.definition.is_empty(), "check")
}

fn validate_update(update: &Update) -> Checked<()> {
    let count = match update {
        Update::Define { service, checks } => {
            require(service.is_some() || !checks.is_empty(), "length")?;
            if let Some(service) = service {
                require(!service.id.is_empty() && !service.name.is_empty(), "service")?;
                definition::validate_service(service)?;
            }
            checks.iter().try_for_each(validate_check).map(|()| checks.len())?
        }
        Update::Report(reports) => {
            require(reports.iter().all(|it| it.output.len() <= REPORTED_BYTES_MAX), "output")?;
            reports.iter().try_for_each(|it| validate_id(&it.id)).map(|()| reports.len())?
        }
        Update::Remove { services, checks } => {
            services.iter().chain(checks).try_for_each(|id| validate_id(id))?;
            services.len() + checks.len()
        }
    };
    require(count <= UPDATE_ITEMS_MAX, "length")
}
