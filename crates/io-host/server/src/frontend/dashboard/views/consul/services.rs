//! Lists the catalog's services and their instances.

use super::page::{check_json, first_in, label, read, text_in};
use crate::frontend::dashboard::views::request::{Rejection, ViewRequest};
use consul::{Health, Instance, Read, Response};
use serde_json::{Value, json};
use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};

const SERVICES_IN_PAGE: usize = 100;
const INSTANCES_IN_PAGE: usize = 50;

/// Limits on the checks and tags shown per instance.
const CHECKS_MAX: usize = 16;
const TAGS_MAX: usize = 32;

/// Counts the instances with each health status.
fn counts_json(all: &[Health]) -> Value {
    let count = |status: Health| (status.name(), all.iter().filter(|it| **it == status).count());
    Value::from_iter([Health::Passing, Health::Warning, Health::Critical].map(count))
}

/// Returns a page of the services whose name contains `search`, with instance counts by status.
pub(crate) async fn list(request: &ViewRequest<'_>) -> Result<Value, Rejection> {
    let search = text_in(request, "search")?.to_ascii_lowercase();
    // Read in this order, so that an instance registered between the reads is not shown without its
    // checks.
    let catalog = read(request, Read::Services).await?;
    let checks = read(request, Read::Checks).await?;
    let mut all = statuses_by_name(&catalog, &checks);
    all.retain(|name, _| name.contains(&search));
    let first = first_in(request, all.len(), SERVICES_IN_PAGE);
    let page = all.values().skip(first).take(SERVICES_IN_PAGE);
    let page =
        page.map(|(name, statuses)| json!({ "name": name, "counts": counts_json(statuses) }));
    Ok(json!({
        "total": all.len(),
        "first": first,
        "page_length": SERVICES_IN_PAGE,
        "services": Value::from_iter(page),
        "is_filtered": catalog.is_filtered,
    }))
}

/// Returns a page of the instances of service `name`, least healthy first.
pub(crate) async fn instances(request: &ViewRequest<'_>) -> Result<Value, Rejection> {
    let response = read(request, Read::Instances(text_in(request, "name")?)).await?;
    let mut all: Vec<_> = response.instances().collect();
    all.sort_by_cached_key(|it| Reverse(it.status()));
    let statuses: Vec<_> = all.iter().map(Instance::status).collect();
    let first = first_in(request, all.len(), INSTANCES_IN_PAGE);
    let page = all.iter().skip(first).take(INSTANCES_IN_PAGE);
    Ok(json!({
        "total": all.len(),
        "first": first,
        "page_length": INSTANCES_IN_PAGE,
        "counts": counts_json(&statuses),
        "instances": Value::from_iter(page.map(instance_json)),
        "is_filtered": response.is_filtered,
    }))
}

/// Groups the instance statuses by lowercase service name. Service and node names are
/// case-insensitive in the catalog.
fn statuses_by_name<'a>(
    catalog: &'a Response,
    checks: &Response,
) -> BTreeMap<String, (&'a str, Vec<Health>)> {
    let place = |node: &str, id: &str| (node.to_ascii_lowercase(), id.to_owned());
    let mut worst = HashMap::new();
    let failing = checks.rows.iter().filter_map(|row| row.check());
    for check in failing.filter(|it| it.status != Health::Passing) {
        let known = worst.entry(place(&check.node, &check.service_id)).or_insert(check.status);
        *known = check.status.max(*known);
    }
    let mut all = BTreeMap::new();
    for service in catalog.rows.iter().filter_map(|row| row.service()) {
        let of = |id| worst.get(&place(&service.node, id)).copied().unwrap_or(Health::Passing);
        let entry = all.entry(service.name.to_ascii_lowercase());
        let (_, statuses) = entry.or_insert_with(|| (service.name.as_str(), Vec::new()));
        statuses.push(of("").max(of(&service.id)));
    }
    all
}

fn instance_json(instance: &Instance<'_>) -> Value {
    let Instance { node, service, .. } = instance;
    let mut checks: Vec<_> = instance.checks.iter().filter_map(|row| row.check()).collect();
    checks.sort_by_key(|it| Reverse(it.status));
    let address = if service.address.is_empty() { &node.address } else { &service.address };
    json!({
        "id": label(&service.id),
        "node": label(&node.name),
        "address": label(address),
        "port": service.port,
        "status": instance.status().name(),
        "tag_count": service.tags.len(),
        "tags": Value::from_iter(service.tags.iter().take(TAGS_MAX).map(|it| label(it))),
        "check_count": checks.len(),
        "checks": Value::from_iter(checks.into_iter().take(CHECKS_MAX).map(check_json)),
    })
}
