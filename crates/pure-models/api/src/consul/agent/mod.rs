//! The `/v1/agent` endpoints that a host's agent serves locally. `registration` parses service and
//! check definitions, and `link` carries the agent's own calls to the servers.

pub mod link;
pub(super) mod permits;
pub(super) mod registration;

use super::call::{Cluster, Render};
use super::filter::{Entry, Filter};
use super::input::Request;
use super::reply::{Checked, JsonWriter, Reply, bad, not_supported};
use super::{definition, format as shape};
use agent::{Agent, AgentStats, Change, Outcome, Rejected, View};
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use base::checksum::hash64;
use consul::{Check, Health, Node, Permit, Read, Rejection, Resource, Service};
use consul::{NODE_MAINTENANCE, SERVICE_MAINTENANCE};
use core::time::Duration;
use serde_json::{Value as Json, json};

/// The action that an agent must perform for a request. Unless it has a way to render one, the
/// response is [`Reply::done`].
#[allow(missing_docs, reason = "the variants describe their fields")]
pub enum Local {
    Change(Change),
    /// Updates the status of a TTL check.
    Update {
        id: String,
        outcome: Outcome,
    },
    View(LocalView),
    /// Describes the agent. Only the node's metadata requires a permission, because many clients
    /// cannot start without the rest.
    Describe(Render<Description>),
    /// Reports metrics. This requires read permission on the agent.
    Metrics(Render<Description>),
    /// Controls the agent process. This requires write permission on the agent.
    Control(Control),
}

/// A query for the agent's services and checks.
pub struct LocalView {
    /// Selects the services that `render` needs.
    pub wanted: Box<dyn Fn(&Service) -> bool + Send + Sync>,
    /// Renders the response.
    pub render: Render<View>,
    /// For a blocking query, the hash of the client's current result and the maximum wait time.
    blocking: Option<(u64, Duration)>,
}

/// A request that controls the agent process.
#[derive(Clone, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names match the Consul API")]
pub enum Control {
    Reload,
    Leave,
    /// Joins the given address, in the form `HOST` or `HOST:PORT`.
    Join(String),
    SetDefaultToken(String),
    SetAgentToken(String),
}

/// The information returned by `/v1/agent/self`.
#[derive(Clone, Debug)]
pub struct Description {
    /// The agent's node.
    pub(super) node: Node,
    /// The cluster information on a server, or `None` on a client agent.
    pub(super) cluster: Option<Cluster>,
    pub(super) figures: AgentStats,
}

impl Description {
    /// Describes an agent. Its metadata is left out unless `permit` may read the node or its agent.
    #[must_use]
    pub fn new(agent: &Agent, cluster: Option<Cluster>, permit: Option<&Permit>) -> Self {
        let mut node = agent.node().clone();
        let reads = |resource| permit.is_some_and(|it| it.reads(resource, &node.name));
        if !reads(Resource::Agent) && !reads(Resource::Node) {
            node.meta.clear();
        }
        Self { node, cluster, figures: agent.figures() }
    }

    /// Describes an agent for [`Local::Metrics`].
    ///
    /// # Errors
    /// Fails unless `permit` may read the agent.
    pub fn for_metrics(
        agent: &Agent,
        cluster: Option<Cluster>,
        permit: &Permit,
    ) -> Result<Self, Reply> {
        match permit.reads(Resource::Agent, &agent.node().name) {
            true => Ok(Self::new(agent, cluster, Some(permit))),
            false => Err(Rejection::Denied.into()),
        }
    }
}

impl Local {
    /// Returns true if the request requires some write permission.
    #[must_use]
    pub const fn writes(&self) -> bool {
        !matches!(self, Self::View(_) | Self::Describe(_) | Self::Metrics(_))
    }

    /// Returns the read that must succeed before a Trimaran user may make this request. The agent
    /// acts with its own permissions, which the user must not be able to borrow.
    #[must_use]
    pub fn user_check(&self, agent: &Agent) -> Option<Read> {
        let checks = match self {
            Self::Control(_) => return Some(Read::MayControlAgent),
            Self::Change(change) => agent.at_risk().of_change(change),
            Self::Update { id, outcome } if outcome.status == Health::Critical => {
                agent.at_risk().of_failure(id)
            }
            Self::Update { .. } | Self::View(_) | Self::Describe(_) | Self::Metrics(_) => {
                Vec::new()
            }
        };
        let node = agent.node().name.clone();
        (!checks.is_empty()).then_some(Read::MayFailChecks { node, checks, writable: None })
    }

    pub(super) fn pretty(mut self) -> Self {
        match &mut self {
            Self::View(view) => super::call::indent(&mut view.render),
            Self::Describe(render) | Self::Metrics(render) => super::call::indent(render),
            _ => {}
        }
        self
    }
}

impl LocalView {
    /// If the query should block instead of sending `reply`, returns the maximum wait time,
    /// measured from the start of the request.
    #[must_use]
    pub fn wait_after(&self, reply: &Reply) -> Option<Duration> {
        self.blocking.filter(|(known, _)| reply.tag == Some(*known)).map(|(_, wait)| wait)
    }
}

impl From<Rejected> for Reply {
    fn from(why: Rejected) -> Self {
        match why {
            Rejected::Denied => Rejection::Denied.into(),
            Rejected::UnknownService(id) => Self::error(404, unknown("service", &id)),
            Rejected::UnknownCheck(id) => Self::error(404, unknown("check", &id)),
            Rejected::Invalid(text) => Self::error(500, text),
            Rejected::Full(text) => Self::error(507, text),
        }
    }
}

fn unknown(what: &str, id: &str) -> String {
    format!("Unknown {what} ID {id:?}. Ensure that the {what} ID is passed, not the {what} name.")
}

fn view(
    wanted: impl Fn(&Service) -> bool + Send + Sync + 'static,
    render: impl Fn(&View) -> Reply + Send + Sync + 'static,
) -> LocalView {
    LocalView { wanted: Box::new(wanted), render: Box::new(render), blocking: None }
}

fn service_entry(service: &Service, datacenter: &str) -> Json {
    shape::with(shape::service(service), [("Datacenter", datacenter.into())])
}

/// Renders an agent's check. Local checks have no indexes, so they are reported as 0.
fn check_entry(check: &Check) -> Json {
    shape::with(shape::check(check), [("CreateIndex", 0.into()), ("ModifyIndex", 0.into())])
}

pub(super) fn services(request: &Request) -> Checked<Local> {
    let datacenter = request.context.settings.datacenter.clone();
    let filter = Filter::of(request, Entry::Service)?;
    let render = move |view: &View| {
        filter.object(view.services.iter().map(|it| (&it.id, service_entry(it, &datacenter))))
    };
    Ok(Local::View(view(|_| true, render)))
}

pub(super) fn checks(request: &Request) -> Checked<Local> {
    let filter = Filter::of(request, Entry::Check)?;
    let render =
        move |view: &View| filter.object(view.checks.iter().map(|it| (&it.id, check_entry(it))));
    Ok(Local::View(view(|_| true, render)))
}

/// Reads a single service. Blocking queries on this endpoint use a content hash rather than an
/// index.
pub(super) fn service(request: &Request) -> Checked<Local> {
    let id = request.required_name("service ID")?;
    let missing = Reply { tag: Some(0), ..Reply::error(404, unknown("service", &id)) };
    let datacenter = request.context.settings.datacenter.clone();
    let render = move |view: &View| {
        let Some(service) = view.services.first() else { return missing.clone() };
        let entry = service_entry(service, &datacenter);
        let tag = hash64(&Reply::json(&entry).body);
        let reply = Reply::json(&shape::with(entry, [("ContentHash", format!("{tag:x}").into())]));
        Reply { tag: Some(tag), ..reply.with_header("x-consul-contenthash", format!("{tag:x}")) }
    };
    let known = request.params.get("hash").and_then(|it| u64::from_str_radix(it, 16).ok());
    let blocking = known.filter(|it| *it > 0).zip(Some(request.wait()?));
    Ok(Local::View(LocalView { blocking, ..view(move |it| it.id == id, render) }))
}

pub(super) fn register_service(request: &Request) -> Checked<Local> {
    let mut registration =
        registration::service(&request.fields()?, registration::Source::of(request))?;
    registration.replaces_checks = request.params.flag("replace-existing-checks")?;
    Ok(Local::Change(Change::Register(registration.into())))
}

pub(super) fn deregister_service(request: &Request) -> Checked<Local> {
    Ok(Local::Change(Change::DeregisterService(request.required_name("service ID")?)))
}

pub(super) fn register_check(request: &Request) -> Checked<Local> {
    let registration =
        registration::lone_check(&request.fields()?, registration::Source::of(request))?;
    Ok(Local::Change(Change::Register(registration.into())))
}

pub(super) fn deregister_check(request: &Request) -> Checked<Local> {
    Ok(Local::Change(Change::DeregisterCheck(request.required_name("check ID")?)))
}

fn maintenance(request: &Request, service: String) -> Checked<Local> {
    if request.params.get("enable").is_none() {
        return Err(bad("Missing value for enable"));
    }
    let reason = request.params.get("reason").unwrap_or("Maintenance mode is enabled.");
    let reason = request.params.flag("enable")?.then(|| definition::truncated(reason.into()));
    Ok(Local::Change(Change::Maintenance { service, reason }))
}

pub(super) fn service_maintenance(request: &Request) -> Checked<Local> {
    maintenance(request, request.required_name("service ID")?)
}

pub(super) fn node_maintenance(request: &Request) -> Checked<Local> {
    maintenance(request, String::new())
}

fn set_status(request: &Request, status: Health, output: String) -> Checked<Local> {
    let outcome = Outcome { status, output: definition::truncated(output) };
    Ok(Local::Update { id: request.required_name("check ID")?, outcome })
}

/// Handles `pass`, `warn` and `fail`, which take the check output from the `note` parameter.
pub(super) fn mark(request: &Request, status: Health) -> Checked<Local> {
    set_status(request, status, request.params.get("note").unwrap_or_default().into())
}

pub(super) fn update(request: &Request) -> Checked<Local> {
    let fields = request.fields()?;
    fields.reject_unknown(&["Status", "Output"], "the update")?;
    set_status(request, definition::status(&fields.text("Status")?)?, fields.text("Output")?)
}

pub(super) fn join(request: &Request) -> Checked<Local> {
    if request.params.flag("wan")? {
        return Err(not_supported("federation"));
    }
    let address = request.required_name("address")?;
    if !address.chars().all(|it| it.is_ascii_alphanumeric() || "-_.:[]".contains(it)) {
        return Err(bad("Invalid address: expected HOST or HOST:PORT"));
    }
    Ok(Local::Control(Control::Join(address)))
}

impl Cluster {
    /// Handles [`Control::Join`] on a server, which is already part of a cluster.
    ///
    /// # Errors
    /// Fails if the address does not belong to a member.
    pub fn confirm_join(&self, address: &str) -> Result<(), Reply> {
        for member in &self.members {
            let has_url =
                member.client_urls.iter().any(|url| url.rsplit("://").next() == Some(address));
            if has_url || member.host == address || member.name == address {
                return Ok(());
            }
        }
        Err(not_supported(
            "joining other hosts from a server; run `consul join` on the client agent, or set \
             retry_join on the new server",
        ))
    }
}

pub(super) fn set_token(request: &Request) -> Checked<Local> {
    let secret = request.fields()?.name(&["Token"])?;
    Ok(Local::Control(match request.name {
        "default" | "acl_token" => Control::SetDefaultToken(secret),
        "agent" | "acl_agent_token" => Control::SetAgentToken(secret),
        _ => {
            return Err(not_supported(
                "setting this token at runtime; set it in the configuration instead",
            ));
        }
    }))
}

pub(super) fn health_by_id(request: &Request) -> Checked<Local> {
    health(request, true)
}

pub(super) fn health_by_name(request: &Request) -> Checked<Local> {
    health(request, false)
}

/// Reports the health of local services. The HTTP status code reflects the worst status, so that
/// load balancers can use this endpoint.
fn health(request: &Request, is_id: bool) -> Checked<Local> {
    let name = request.required_name("service")?;
    let datacenter = request.context.settings.datacenter.clone();
    let wants_text = request.params.get("format") == Some("text");
    let wanted = name.clone();
    let is_wanted = move |it: &Service| wanted == *if is_id { &it.id } else { &it.name };
    let render = move |view: &View| {
        let services = view.services.iter();
        let mut by_service = BTreeMap::<&str, Vec<&Check>>::new();
        for check in &view.checks {
            by_service.entry(&check.service_id).or_default().push(check);
        }
        let checks = |service: &Service| {
            let of = |id: &str| by_service.get(id).map(Vec::as_slice).unwrap_or_default();
            let mut all = [of(""), of(&service.id)].concat();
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
    };
    Ok(Local::View(view(is_wanted, render)))
}
