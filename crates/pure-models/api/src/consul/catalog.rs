//! The `/v1/catalog` and `/v1/health` endpoints.

use super::call::Call;
use super::filter::{Entry, Filter, Pass};
use super::input::{Request, all_or_nothing};
use super::reply::{Checked, JsonWriter, Reply, bad};
use super::{definition, format as shape};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::limits::TXN_OPS;
use consul::{Check, Health, Instance, Node, Op, Read, Response, Row, Service, Target, Verb};
use core::cell::LazyCell;
use model::contract::Response as _;
use serde_json::Value as Json;

/// The maximum number of `tag` or `node-meta` parameters. Each of them is compared with every row.
const FILTERS_MAX: usize = 32;

/// The query parameters that filter and sort nodes and instances.
struct Selection {
    datacenter: String,
    node_meta: Vec<(String, String)>,
    tags: Vec<String>,
    is_passing_only: bool,
    /// The node to sort first. The others are not reordered, since network distances are not known.
    near: Option<String>,
}

impl Selection {
    fn of(request: &Request) -> Checked<Self> {
        let params = &request.params;
        let context = request.context;
        if ["node-meta", "tag"].iter().any(|name| params.all(name).count() > FILTERS_MAX) {
            return Err(bad(format!(
                "Too many filters: at most {FILTERS_MAX} tag and {FILTERS_MAX} node-meta \
                 parameters are allowed"
            )));
        }
        let pairs = params.all("node-meta").map(|it| it.split_once(':').unwrap_or((it, "")));
        Ok(Self {
            datacenter: context.settings.datacenter.clone(),
            node_meta: pairs.map(|(key, value)| (key.into(), value.into())).collect(),
            tags: params.all("tag").filter(|it| !it.is_empty()).map(Into::into).collect(),
            is_passing_only: params.flag("passing")?,
            near: params
                .get("near")
                .map(|it| if it == "_agent" { context.node.clone() } else { it.into() }),
        })
    }

    fn has_node(&self, node: &Node) -> bool {
        self.node_meta.iter().all(|(key, value)| node.meta.get(key) == Some(value))
    }

    fn is_far(&self, node: &Node) -> bool {
        self.near.as_ref() != Some(&node.name)
    }

    fn instances<'a>(&self, response: &'a Response) -> Vec<Instance<'a>> {
        let is_wanted = |it: &Instance| {
            self.has_node(it.node)
                && self.tags.iter().all(|tag| it.service.has_tag(tag))
                && (!self.is_passing_only || it.status() == Health::Passing)
        };
        let mut wanted: Vec<_> = response.instances().filter(is_wanted).collect();
        wanted.sort_by_key(|it| self.is_far(it.node));
        wanted
    }

    /// Returns a predicate that tests whether the named node in a response matches this selection.
    fn node_filter<'a>(&self, response: &'a Response) -> impl Fn(&str) -> bool + use<'a> {
        let nodes =
            || response.rows.iter().filter_map(|row| row.node()).filter(|it| self.has_node(it));
        let names: Option<BTreeSet<&str>> =
            (!self.node_meta.is_empty()).then(|| nodes().map(|it| it.name.as_str()).collect());
        move |name| names.as_ref().is_none_or(|names| names.contains(name))
    }

    fn node(&self, row: &Row) -> Option<Json> {
        row.node().map(|it| shape::indexed(row, shape::node(it, &self.datacenter)))
    }

    /// Builds the JSON that filter expressions are evaluated against for a `/v1/health/service`
    /// entry.
    fn instance(&self, instance: &Instance) -> Json {
        let checks = instance.checks.iter().filter_map(|row| row.check());
        Json::from_iter([
            ("Checks", checks.map(shape::check).collect()),
            ("Node", shape::node(instance.node, &self.datacenter)),
            ("Service", shape::service(instance.service)),
        ])
    }
}

fn service_in(row: &Row) -> Option<Json> {
    row.service().map(|it| shape::indexed(row, shape::service(it)))
}

/// Builds a list query that supports the `filter` parameter. `entry` is the type of the list's
/// entries.
fn filtered(
    request: &Request,
    read: Read,
    entry: Entry,
    render: impl Fn(&Response, &mut Pass) -> Reply + Send + Sync + 'static,
) -> Checked<Call> {
    let filter = Filter::of(request, entry)?;
    request.read(read, move |response| {
        filter.reply(|| response.bytes(), |pass| render(response, pass))
    })
}

/// Renders the checks in `rows` that match the filter.
fn checks<'a>(rows: impl IntoIterator<Item = &'a Arc<Row>>, pass: &mut Pass) -> Reply {
    let accepted = rows
        .into_iter()
        .filter(|row| row.check().is_some_and(|it| pass.accepts(|| shape::check(it))));
    Reply::list(accepted.filter_map(|row| shape::check_in(row)))
}

pub(super) fn register(request: &Request) -> Checked<Call> {
    let fields = request.fields()?;
    request.require_datacenter(&fields.text("Datacenter")?)?;
    let node = definition::node(&fields, "NodeMeta")?;
    let known = "ID Node Address Datacenter TaggedAddresses NodeMeta Service Check Checks SkipNodeUpdate Token WriteRequest";
    fields.reject_unknown(&Vec::from_iter(known.split(' ')), "the registration")?;
    let keeps_node = fields.flag("SkipNodeUpdate")?;
    if node.address.is_empty() && !keeps_node {
        return Err(bad("Must provide address if SkipNodeUpdate is not set"));
    }
    let name = node.name.clone();
    let verb = if keeps_node { Verb::Register } else { Verb::Set };
    let mut ops = Vec::from([Op::new(verb, Target::Node(node.into()))]);
    if fields.is_set("Service") {
        let service = definition::service(&fields.object("Service")?, &name, true)?;
        ops.push(Op::new(Verb::Set, Target::Service(service.into())));
    }
    let mut checks = fields.objects("Checks")?;
    checks.push(fields.object("Check")?);
    for check in checks.iter().filter(|it| !it.is_empty()) {
        let check = definition::catalog_check(check, &name)?;
        ops.push(Op::new(Verb::Set, Target::Check(check.into())));
    }
    if ops.len() > TXN_OPS {
        return Err(bad(format!(
            "Registration contains too many items: at most {TXN_OPS} are allowed, including the \
             node, service and checks"
        )));
    }
    request.write_and_confirm(all_or_nothing(ops))
}

pub(super) fn deregister(request: &Request) -> Checked<Call> {
    let fields = request.fields()?;
    request.require_datacenter(&fields.text("Datacenter")?)?;
    let node = definition::node(&fields, "NodeMeta")?;
    let target = match (fields.name(&["ServiceID"])?, fields.name(&["CheckID"])?) {
        (id, _) if !id.is_empty() => {
            Target::Service(Service { node: node.name, id, ..Service::default() }.into())
        }
        (_, id) if !id.is_empty() => {
            Target::Check(Check { node: node.name, id, ..Check::default() }.into())
        }
        _ => Target::Node(node.into()),
    };
    request.write_and_confirm(all_or_nothing([Op::new(Verb::Delete, target)]))
}

pub(super) fn nodes(request: &Request) -> Checked<Call> {
    let selection = Selection::of(request)?;
    filtered(request, Read::Nodes, Entry::Node, move |response, pass| {
        let mut is_wanted = |it: &Node| {
            selection.has_node(it) && pass.accepts(|| shape::node(it, &selection.datacenter))
        };
        let mut rows: Vec<_> =
            response.rows.iter().filter(|row| row.node().is_some_and(&mut is_wanted)).collect();
        rows.sort_by_key(|row| row.node().is_some_and(|it| selection.is_far(it)));
        Reply::list(rows.into_iter().filter_map(|row| selection.node(row)))
    })
}

pub(super) fn services(request: &Request) -> Checked<Call> {
    let selection = Selection::of(request)?;
    filtered(request, Read::Services, Entry::ServiceOnNode, move |response, pass| {
        let mut tags = BTreeMap::<&str, BTreeSet<&String>>::new();
        let has_node = selection.node_filter(response);
        let nodes = LazyCell::new(|| {
            let nodes = response.rows.iter().filter_map(|row| row.node());
            nodes.map(|it| (it.name.to_ascii_lowercase(), it)).collect::<BTreeMap<_, _>>()
        });
        let entry = |service: &Service| {
            let node = nodes.get(&service.node.to_ascii_lowercase());
            node.map_or(Json::Null, |it| shape::service_on_node(service, it, &selection.datacenter))
        };
        for service in response.rows.iter().filter_map(|row| row.service()) {
            if has_node(&service.node) && pass.accepts(|| entry(service)) {
                tags.entry(&service.name).or_default().extend(&service.tags);
            }
        }
        Reply::written(|out| out.object(tags))
    })
}

/// Builds a query for the instances of the service named in the path.
fn instances(
    request: &Request,
    read: fn(String) -> Read,
    entry: Entry,
    render: fn(&Selection, Vec<Instance>, &mut Pass) -> Reply,
) -> Checked<Call> {
    let selection = Selection::of(request)?;
    filtered(request, read(request.required_name("service name")?), entry, move |it, pass| {
        render(&selection, selection.instances(it), pass)
    })
}

pub(super) fn service(request: &Request) -> Checked<Call> {
    let read = Read::InstancesWithoutChecks;
    instances(request, read, Entry::ServiceOnNode, |selection, all, pass| {
        let entry =
            |it: &Instance| shape::service_on_node(it.service, it.node, &selection.datacenter);
        let accepted = all.iter().filter(|it| pass.accepts(|| entry(it)));
        Reply::list(accepted.map(|it| shape::indexed(it.service_row, entry(it))))
    })
}

pub(super) fn health_of_service(request: &Request) -> Checked<Call> {
    instances(request, Read::Instances, Entry::Instance, |selection, all, pass| {
        let entry = |out: &mut JsonWriter, it: Instance| {
            out.raw(r#"{"Checks":"#);
            out.list(it.checks, |out, row| out.value(&shape::check_in(row)));
            out.raw(r#","Node":"#);
            out.value(&selection.node(it.node_row));
            out.raw(r#","Service":"#);
            out.value(&service_in(it.service_row));
            out.raw("}");
        };
        let accepted = all.into_iter().filter(|it| pass.accepts(|| selection.instance(it)));
        Reply::written(|out| out.list(accepted, entry))
    })
}

pub(super) fn checks_of_service(request: &Request) -> Checked<Call> {
    instances(request, Read::InstancesWithOwnChecks, Entry::Check, |_, all, pass| {
        let mut own: Vec<_> = all.iter().flat_map(|it| it.checks).collect();
        own.sort_by_key(|row| &row.key);
        checks(own, pass)
    })
}

/// Builds a query for the node named in the path, applying the filter to its services. Responds
/// with `missing` if the node does not exist.
fn node_with(
    request: &Request,
    missing: &'static str,
    services: fn(&mut JsonWriter, &[&Arc<Row>]),
) -> Checked<Call> {
    let selection = Selection::of(request)?;
    let read = Read::Node(request.required_name("node name")?);
    filtered(request, read, Entry::Service, move |Response { rows, .. }, pass| {
        Reply::written(|out| {
            let Some(node) = rows.first().and_then(|row| selection.node(row)) else {
                return out.raw(missing);
            };
            let accepted = rows
                .iter()
                .filter(|row| row.service().is_some_and(|it| pass.accepts(|| shape::service(it))));
            out.raw(r#"{"Node":"#);
            out.value(&node);
            out.raw(r#","Services":"#);
            services(out, &accepted.collect::<Vec<_>>());
            out.raw("}");
        })
    })
}

pub(super) fn node(request: &Request) -> Checked<Call> {
    node_with(request, "null", |out, rows| {
        out.object(rows.iter().filter_map(|row| Some((&row.service()?.id, service_in(row)?))));
    })
}

pub(super) fn node_services(request: &Request) -> Checked<Call> {
    node_with(request, r#"{"Node":null,"Services":null}"#, |out, rows| {
        out.list(rows.iter().filter_map(|row| service_in(row)), |out, it| out.value(&it));
    })
}

pub(super) fn checks_of_node(request: &Request) -> Checked<Call> {
    let read = Read::Node(request.required_name("node name")?);
    filtered(request, read, Entry::Check, |response, pass| checks(&response.rows, pass))
}

pub(super) fn checks_in_state(request: &Request) -> Checked<Call> {
    let selection = Selection::of(request)?;
    let state = request.required_name("check state")?;
    filtered(request, Read::Checks, Entry::Check, move |response, pass| {
        let has_node = selection.node_filter(response);
        let is_wanted =
            |it: &Check| (state == "any" || state == it.status.name()) && has_node(&it.node);
        checks(response.rows.iter().filter(|row| row.check().is_some_and(is_wanted)), pass)
    })
}
