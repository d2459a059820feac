//! `service`: lists, registers and deregisters the instances of services.

use super::api::{Api, escaped};
use crate::args::{RegisterArgs, ServiceArgs, ServiceCommand};
use crate::command::context::ClientContext;
use crate::failure::Failure;
use crate::output::{Out, write};
use crate::print::services::{self, Instance};
use serde::de::IgnoredAny;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;

/// The default time between the runs of a check.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

pub(in crate::command) async fn run(
    args: &ServiceArgs,
    context: &ClientContext,
    out: Out<'_>,
) -> Result<(), Failure> {
    let api = &mut Api::new(context, &args.token)?;
    match &args.command {
        ServiceCommand::Ls => {
            let names: BTreeMap<String, IgnoredAny> = api.get("/v1/catalog/services").await?;
            let mut all = BTreeMap::new();
            for name in names.into_keys() {
                let instances = instances(api, &name).await?;
                all.extend((!instances.is_empty()).then_some((name, instances)));
            }
            write(out, services::summary(context.format, &all))
        }
        ServiceCommand::Show { name } => match instances(api, name).await?.as_slice() {
            [] => Err(Failure::error(format!(
                "the service {name:?} has no instance that you may read\n  try: trimaran service ls"
            ))),
            instances => write(out, services::instances(context.format, instances)),
        },
        ServiceCommand::Register(args) => {
            let format = context.format.lines()?;
            let path = "/v1/agent/service/register?replace-existing-checks=true";
            api.put(path, definition(args).to_string()).await?;
            let id = args.id.as_ref().unwrap_or(&args.name);
            write(out, services::changed(format, "Registered", id))
        }
        ServiceCommand::Deregister { id, node } => {
            let format = context.format.lines()?;
            deregister(api, id, node.as_deref()).await?;
            write(out, services::changed(format, "Deregistered", id))
        }
    }
}

async fn instances(api: &mut Api<'_>, name: &str) -> Result<Vec<Instance>, Failure> {
    api.get(&format!("/v1/health/service/{}", escaped(name))).await
}

/// The body of `agent/service/register`.
fn definition(args: &RegisterArgs) -> Value {
    let text = |time: Duration| Value::from(format!("{}ms", time.as_millis()));
    let mut check = BTreeMap::<&str, Value>::new();
    for (kind, target) in
        [("HTTP", &args.check_http), ("TCP", &args.check_tcp), ("GRPC", &args.check_grpc)]
    {
        if let Some(target) = target {
            let interval = text(args.check_interval.unwrap_or(CHECK_INTERVAL));
            check.extend([(kind, target.as_str().into()), ("Interval", interval)]);
        }
    }
    check.extend(args.check_ttl.map(|it| ("TTL", text(it))));
    check.extend(args.deregister_after.map(|it| ("DeregisterCriticalServiceAfter", text(it))));
    json!({
        "Name": args.name,
        "ID": args.id.as_ref().unwrap_or(&args.name),
        "Address": args.address.as_deref().unwrap_or_default(),
        "Port": args.port.unwrap_or_default(),
        "Tags": args.tags,
        "Meta": args.meta.iter().cloned().collect::<BTreeMap<_, _>>(),
        "Check": (!check.is_empty()).then_some(check),
    })
}

async fn deregister(api: &mut Api<'_>, id: &str, node: Option<&str>) -> Result<(), Failure> {
    // The catalog would take an empty ID for the whole node, and reports success for an unknown one.
    let known: Value = match node {
        Some(node) => api.get(&format!("/v1/catalog/node/{}", escaped(node))).await?,
        None => json!({ "Services": api.get::<Value>("/v1/agent/services").await? }),
    };
    if id.is_empty() || known.get("Services").and_then(|it| it.get(id)).is_none() {
        return Err(Failure::error(format!(
            "{} has no instance with the ID {id:?}\n  \
             try: `trimaran service show NAME` for the ID and the node, and --node NODE",
            node.unwrap_or("this host")
        )));
    }
    let (path, body) = match node {
        Some(node) => {
            ("/v1/catalog/deregister".into(), json!({ "Node": node, "ServiceID": id }).to_string())
        }
        None => (format!("/v1/agent/service/deregister/{}", escaped(id)), String::new()),
    };
    api.put(&path, body).await.map(drop)
}
