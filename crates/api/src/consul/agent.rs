//! The services and checks below `/v1/agent`. They are those of the caller's host in the catalog, on every member alike.

use super::call::{Call, tags_of};
use super::definition::{NODE_MAINTENANCE, SERVICE_MAINTENANCE};
use super::input::{Request, all_or_nothing, unless_refused};
use super::reply::{Checked, JsonWriter, Reply, bad};
use super::{definition, format as shape};
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::checksum::hash64;
use base::limits::TXN_OPS;
use consul::{
    Check, Endpoint, Health, Monitor, NODE_CHECK, Op, Read, Refusal, Response, Row, Service,
    Target, Verb,
};
use serde_json::{Value as Json, json};

/// A read of the agent's rows. It has no index.
fn read(
    request: &Request,
    known: Option<u64>,
    render: impl Fn(&[Arc<Row>]) -> Reply + Send + Sync + 'static,
) -> Checked<Call> {
    Ok(Call::Read {
        query: request.query(Read::Agent(request.context.host.name.clone())),
        level: request.level()?,
        blocking: request.blocking(known)?,
        render: Box::new(move |response| unless_refused(response, |it| render(&it.rows))),
    })
}

/// The empty reply to a write, or 404 with this text if what it is about does not exist.
fn done_or(missing: String) -> super::Render {
    Box::new(move |response: &Response| match response.refusal() {
        // Only maintenance has a condition: it fails if maintenance is already on.
        None | Some(Refusal::Stale) => Reply::text(""),
        Some(Refusal::Missing) => Reply::error(404, missing.clone()),
        Some(why) => why.clone().into(),
    })
}

fn write(request: &Request, ops: impl Into<Vec<Op>>, missing: String) -> Checked<Call> {
    Ok(Call::Write {
        command: request.agent_command(all_or_nothing(ops)),
        render: done_or(missing),
    })
}

fn unknown(what: &str, id: &str) -> String {
    format!("Unknown {what} ID {id:?}. Ensure that the {what} ID is passed, not the {what} name.")
}

fn named_service(request: &Request) -> Checked<Target> {
    let node = request.context.host.name.clone();
    let id = request.required_name("service ID")?;
    Ok(Target::Service(Service { node, id, ..Service::default() }.into()))
}

fn named_check(request: &Request) -> Checked<Check> {
    Ok(Check {
        node: request.context.host.name.clone(),
        id: request.required_name("check ID")?,
        ..Check::default()
    })
}

fn service_entry(service: &Service, datacenter: &str) -> Json {
    shape::with(shape::service(service), [("Datacenter", datacenter.into())])
}

/// An agent's checks have no indexes.
fn check_entry(check: &Check) -> Json {
    shape::with(shape::check(check), [("CreateIndex", 0.into()), ("ModifyIndex", 0.into())])
}

pub(super) fn services(request: &Request) -> Checked<Call> {
    let datacenter = request.context.settings.datacenter.clone();
    read(request, None, move |rows| {
        let all = rows.iter().filter_map(|row| row.service());
        Reply::written(|out| out.object(all.map(|it| (&it.id, service_entry(it, &datacenter)))))
    })
}

pub(super) fn checks(request: &Request) -> Checked<Call> {
    read(request, None, |rows| {
        let all = rows.iter().filter_map(|row| row.check()).filter(|it| it.id != NODE_CHECK);
        Reply::written(|out| out.object(all.map(|it| (&it.id, check_entry(it)))))
    })
}

/// It blocks by a hash of its content.
pub(super) fn service(request: &Request) -> Checked<Call> {
    let id = request.required_name("service ID")?;
    let datacenter = request.context.settings.datacenter.clone();
    let known = request.params.get("hash").and_then(|it| u64::from_str_radix(it, 16).ok());
    read(request, known, move |rows| {
        let Some(service) = rows.iter().filter_map(|row| row.service()).find(|it| it.id == id)
        else {
            return Reply { tag: Some(0), ..Reply::error(404, unknown("service", &id)) };
        };
        let entry = service_entry(service, &datacenter);
        let tag = hash64(&Reply::json(&entry).body);
        let reply = Reply::json(&shape::with(entry, [("ContentHash", format!("{tag:x}").into())]));
        Reply { tag: Some(tag), ..reply.with_header("x-consul-contenthash", format!("{tag:x}")) }
    })
}

pub(super) fn register_service(request: &Request) -> Checked<Call> {
    let fields = request.fields()?;
    let host = &request.context.host;
    let mut service = definition::service(&fields, &host.name, true)?;
    for tag in tags_of(&service.address) {
        let endpoint = Endpoint { address: service.address.clone(), port: service.port };
        service.tagged_addresses.entry(tag.into()).or_insert(endpoint);
    }
    let mut checks = [Vec::from([fields.object("Check")?]), fields.objects("Checks")?].concat();
    checks.retain(|it| !it.is_empty());
    if checks.len() > TXN_OPS {
        return Err(bad(format!("A service can have at most {TXN_OPS} checks")));
    }
    let mut ops = Vec::from([Op::new(Verb::Set, Target::Service(service.clone().into()))]);
    for (fields, number) in checks.iter().zip(1..) {
        let id = match fields.name(&["CheckID", "ID"])? {
            id if !id.is_empty() => id,
            _ if checks.len() > 1 => format!("service:{}:{number}", service.id),
            _ => format!("service:{}", service.id),
        };
        let mut check =
            Check { service_id: service.id.clone(), ..definition::agent_check(fields, host, id)? };
        if check.name.is_empty() {
            check.name = format!("Service '{}' check", service.name);
        }
        ops.push(Op::new(Verb::Register, Target::Check(check.into())));
    }
    if request.params.flag("replace-existing-checks")? {
        ops.push(Op::new(Verb::PruneChecks, Target::Service(service.into())));
    }
    write(request, ops, String::new())
}

pub(super) fn deregister_service(request: &Request) -> Checked<Call> {
    let target = named_service(request)?;
    write(
        request,
        [Verb::Get, Verb::Delete].map(|verb| Op::new(verb, target.clone())),
        unknown("service", request.name),
    )
}

pub(super) fn register_check(request: &Request) -> Checked<Call> {
    let fields = request.fields()?;
    if !fields.is_set("Name") {
        return Err(bad("Missing check name"));
    }
    let check = definition::agent_check(
        &fields,
        &request.context.host,
        fields.name(&["ID", "CheckID", "Name"])?,
    )?;
    write(request, [Op::new(Verb::Register, Target::Check(check.into()))], String::new())
}

pub(super) fn deregister_check(request: &Request) -> Checked<Call> {
    let target = Target::Check(named_check(request)?.into());
    write(
        request,
        [Verb::Get, Verb::Delete].map(|verb| Op::new(verb, target.clone())),
        unknown("check", request.name),
    )
}

/// Maintenance is a critical check. It keeps its first reason.
fn maintenance(request: &Request, id: String, name: &str, service_id: &str) -> Checked<Op> {
    if request.params.get("enable").is_none() {
        return Err(bad("Missing value for enable"));
    }
    let notes = definition::truncated(
        request.params.get("reason").unwrap_or("Maintenance mode is enabled.").into(),
    );
    let monitor = Monitor::Client { kind: "maintenance".into(), definition: String::new() };
    let node = request.context.host.name.clone();
    let check = Check {
        node,
        id,
        name: name.into(),
        notes,
        service_id: service_id.into(),
        monitor,
        ..Check::default()
    };
    Ok(Op::new(
        if request.params.flag("enable")? { Verb::Cas } else { Verb::Delete },
        Target::Check(check.into()),
    ))
}

pub(super) fn service_maintenance(request: &Request) -> Checked<Call> {
    let id = request.name;
    let get = Op::new(Verb::Get, named_service(request)?);
    let change =
        maintenance(request, format!("{SERVICE_MAINTENANCE}{id}"), "Service Maintenance Mode", id)?;
    write(request, [get, change], unknown("service", id))
}

pub(super) fn node_maintenance(request: &Request) -> Checked<Call> {
    write(
        request,
        [maintenance(request, NODE_MAINTENANCE.into(), "Node Maintenance Mode", "")?],
        String::new(),
    )
}

/// A heartbeat that changes nothing only restarts the leader's timer.
fn heartbeat(request: &Request, status: Health, output: String) -> Checked<Call> {
    let check = Check { status, output: definition::truncated(output), ..named_check(request)? };
    Ok(Call::Renew {
        lookup: request
            .query(Read::CheckToRenew { node: check.node.clone(), id: check.id.clone() }),
        otherwise: Some(
            request
                .command(all_or_nothing([Op::new(Verb::Heartbeat, Target::Check(check.into()))])),
        ),
        render: done_or(unknown("check", request.name)),
    })
}

fn note(request: &Request) -> String {
    request.params.get("note").unwrap_or_default().into()
}

pub(super) fn pass(request: &Request) -> Checked<Call> {
    heartbeat(request, Health::Passing, note(request))
}

pub(super) fn warn(request: &Request) -> Checked<Call> {
    heartbeat(request, Health::Warning, note(request))
}

pub(super) fn fail(request: &Request) -> Checked<Call> {
    heartbeat(request, Health::Critical, note(request))
}

pub(super) fn update(request: &Request) -> Checked<Call> {
    let fields = request.fields()?;
    heartbeat(request, definition::status(&fields.text("Status")?)?, fields.text("Output")?)
}

pub(super) fn health_by_id(request: &Request) -> Checked<Call> {
    health(request, true)
}

pub(super) fn health_by_name(request: &Request) -> Checked<Call> {
    health(request, false)
}

/// The status code tells the worst status, so that a load balancer can use it.
fn health(request: &Request, is_id: bool) -> Checked<Call> {
    let name = request.required_name("service")?;
    let datacenter = request.context.settings.datacenter.clone();
    let wants_text = request.params.get("format") == Some("text");
    read(request, None, move |rows| {
        let services = rows
            .iter()
            .filter_map(|row| row.service())
            .filter(|it| name == *if is_id { &it.id } else { &it.name });
        let mut by_service = BTreeMap::<&str, Vec<&Check>>::new();
        for check in rows.iter().filter_map(|row| row.check()).filter(|it| it.id != NODE_CHECK) {
            by_service.entry(&check.service_id).or_default().push(check);
        }
        let checks = |service: &Service| {
            let mut all: Vec<&Check> = ["", &service.id]
                .iter()
                .filter_map(|id| by_service.get(*id))
                .flatten()
                .copied()
                .collect();
            all.sort_by_key(|it| &it.id);
            all
        };
        let status = |service: &Service| {
            let checks = checks(service);
            let status = checks.iter().map(|it| it.status).max().unwrap_or(Health::Passing);
            let is_in_maintenance = checks
                .iter()
                .any(|it| it.id == NODE_MAINTENANCE || it.id.starts_with(SERVICE_MAINTENANCE));
            (status, if is_in_maintenance { "maintenance" } else { status.name() })
        };
        let (worst, text) = services.clone().map(status).max().unzip();
        let entry = |out: &mut JsonWriter, it: &Service| {
            out.raw(r#"{"AggregatedStatus":"#);
            out.value(&status(it).1);
            out.raw(r#","Checks":"#);
            out.list(checks(it), |out, check| out.value(&check_entry(check)));
            out.raw(r#","Service":"#);
            out.value(&service_entry(it, &datacenter));
            out.raw("}");
        };
        let missing = json!({ "AggregatedStatus": "critical", "Service": null, "Checks": null });
        let reply = match (wants_text, is_id) {
            (true, _) => Reply::text(text.map_or_else(|| unknown("service", &name), Into::into)),
            (_, true) => match services.clone().next() {
                Some(service) => Reply::written(|out| entry(out, service)),
                None => Reply::json(&missing),
            },
            _ => Reply::written(|out| out.list(services, entry)),
        };
        if reply.status != 200 {
            return reply;
        }
        reply.with_status(match worst {
            Some(Health::Passing) => 200,
            Some(Health::Warning) => 429,
            Some(Health::Critical) => 503,
            None => 404,
        })
    })
}
