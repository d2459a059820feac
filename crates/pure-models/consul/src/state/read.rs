//! Evaluates queries, and determines which rows each query's index is derived from.

use super::acl::{self, Permit, allow, guard};
use super::catalog::ChangedNodes;
use super::table::Table;
use super::{pairs, sessions, txn};
use crate::acl::{Resource, Rights};
use crate::catalog::NODE_CHECK;
use crate::key::{self, Topic};
use crate::request::{Query, Read};
use crate::response::{Failure, Rejection, Response, charge_rows};
use crate::row::{Row, Value};
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::Revision;
use model::{KeyRange, Meter};

/// The index returned when the caller is not allowed to see any part of a result. It is constant,
/// so that it reveals nothing about the hidden rows.
const HIDDEN_INDEX: Revision = Revision(1);

/// Selects which node or service checks to include in a list of instances.
#[derive(Clone, Copy, Debug)]
enum ListedChecks {
    None,
    Worst,
    All,
}

impl Read {
    /// Returns true if this query requires read permission on [`Resource::Acl`].
    const fn lists_acls(&self) -> bool {
        matches!(self, Self::Tokens(_) | Self::Policies | Self::Roles | Self::DefaultPolicy)
    }

    /// Returns the range of rows that are written whenever this query's result changes, or `None`
    /// if the query does not support blocking.
    pub(crate) fn source(&self) -> Option<KeyRange> {
        let topic = match self {
            Self::Pair(name) => return Some(KeyRange::One(key::pair(name))),
            Self::Pairs(prefix) | Self::Keys(prefix) => {
                let start = key::pair(prefix);
                return Some(KeyRange::Span { end: key::end_of(&start), start });
            }
            Self::Session(_) | Self::Sessions(_) => Topic::Sessions,
            Self::Nodes => Topic::Nodes,
            Self::Services => Topic::Services,
            Self::Checks => Topic::Checks,
            Self::Instances(name)
            | Self::InstancesWithoutChecks(name)
            | Self::InstancesWithOwnChecks(name)
            | Self::InstancesUnless(name, _) => Topic::Service(name),
            Self::Node(name)
            | Self::Agent(name)
            | Self::Presence(name)
            | Self::PresenceAndBoot(name) => Topic::Node(name),
            Self::Events => Topic::Events,
            Self::OwnToken
            | Self::Tokens(_)
            | Self::Policies
            | Self::Roles
            | Self::DefaultPolicy => Topic::Acl,
            Self::Agents => Topic::Agents,
            Self::Txn(_)
            | Self::Permission(..)
            | Self::SessionToRenew(_)
            | Self::OwnRights { .. }
            | Self::MayFailChecks { .. }
            | Self::MayControlAgent
            | Self::Renew(_) => {
                return None;
            }
        };
        Some(KeyRange::One(topic.key()))
    }
}

pub(crate) fn respond(table: &Table, Query { token, read }: &Query, meter: &mut Meter) -> Response {
    let permit = acl::permit(table, *token);
    meter.charge(permit.as_ref().map_or(0, Permit::work));
    let rights = permit.as_ref().map(Permit::rights);
    let is_hidden = rights.as_ref().map_or(true, |it| hides_all(it, read));
    // Computing the index takes at most one pass over the state, which is always allowed, so it
    // does not count against the allowance.
    let allowance = meter.allowance();
    let mut index = match (&rights, read) {
        _ if is_hidden => HIDDEN_INDEX,
        (Ok(rights), Read::Pairs(prefix) | Read::Keys(prefix)) => {
            meter.charge(rights.work_below(prefix));
            let ranges = rights.readable_ranges(prefix);
            ranges.iter().map(|keys| table.index(keys, meter)).max().unwrap_or(HIDDEN_INDEX)
        }
        _ => read.source().map_or(table.revision(), |keys| table.index(&keys, meter)),
    };
    meter.restore(allowance);
    if let Read::InstancesUnless(..) = read {
        index = index.max(table.index(&KeyRange::One(Topic::Acl.key()), meter));
    }
    let mut response = Response { revision: table.revision(), index, ..Response::default() };
    if let Err(failures) = fill(table, &mut response, permit, read, meter) {
        response.rows = Vec::new();
        response.failures = failures;
    }
    response
}

fn fill(
    table: &Table,
    response: &mut Response,
    permit: Result<Permit, Rejection>,
    read: &Read,
    meter: &mut Meter,
) -> Result<(), Vec<Failure>> {
    let permit = permit?;
    let rights = permit.rights();
    match read {
        _ if meter.is_interrupted() => {}
        Read::Txn(ops) => {
            let mut copy = table.clone();
            copy.meter_mut().clone_from(meter);
            let rows = txn::run(&mut copy, &mut ChangedNodes::default(), &permit, ops, true);
            meter.clone_from(copy.meter_mut());
            response.rows = rows?;
        }
        _ if (*read == Read::OwnToken || read.lists_acls()) && !acl::is_enabled(table) => {
            return Err(Rejection::AclDisabled.into());
        }
        _ if read.lists_acls() && !rights.reads(Resource::Acl, "") => {
            return Err(Rejection::Denied.into());
        }
        _ if hides_all(&rights, read) => response.is_filtered = true,
        Read::MayFailChecks { node, checks, writable: Some(writable) } => {
            let lists = checks.iter().map(|id| key::sessions_of(node, id)).collect();
            sessions::may_end_all(table, lists, writable, meter)?;
        }
        Read::InstancesUnless(_, known) if *known == response.index => {}
        Read::OwnToken | Read::OwnRights { .. } => {
            charge_rows(permit.rows(), meter)?;
            response.rows = permit.rows().to_vec();
        }
        _ => {
            response.rows = select(table, &rights, read, meter);
            meter.charge(Meter::VISIT * response.rows.len() as u64);
            // Do not count ACL checks against the allowance, so that a caller's policies do not
            // affect how many rows it can list.
            let allowance = meter.allowance();
            meter.charge(rights.work() * response.rows.len() as u64);
            meter.restore(allowance);

            meter.check().map_err(Rejection::from)?;
            response.is_filtered = restrict(&rights, read, &mut response.rows)?;
            if matches!(read, Read::Keys(_)) {
                response.rows.iter_mut().for_each(|row| *row = Row::without_value(row));
            }
            // A caller without a token is a Trimaran user, whose roles may only allow reads. Never
            // show it secrets.
            let may_see_secrets = permit.token().is_some() && rights.writes(Resource::Acl, "");
            if matches!(read, Read::Tokens(_)) && !may_see_secrets {
                response.rows.iter_mut().for_each(|row| *row = Row::without_secret(row));
            }
            if matches!(read, Read::Agent(_)) {
                response.rows.iter_mut().for_each(|row| *row = Row::without_tags(row));
            }
            charge_rows(&response.rows, meter)?;
        }
    }
    Ok(())
}

/// Selects the rows for a query, sharing their memory with the state. Stops shortly after reaching
/// the number of rows that the meter allows.
fn select(table: &Table, rights: &Rights, read: &Read, meter: &mut Meter) -> Vec<Arc<Row>> {
    let rows_max = meter.visits_left();
    let all = |prefix: &[u8]| table.scan(prefix).take(rows_max + 1).cloned().collect::<Vec<_>>();
    let every = |name: &str| all(name.as_bytes());
    match read {
        Read::Pair(name) => table.cloned(&key::pair(name)),
        Read::Pairs(prefix) | Read::Keys(prefix) => {
            pairs::readable(table, rights, prefix).take(rows_max + 1).cloned().collect()
        }
        Read::Session(id) | Read::SessionToRenew(id) => table.cloned(&key::of(key::SESSIONS, id)),
        Read::Sessions(Some(node)) => {
            table.follow(key::sessions_of(node, "")).take(rows_max + 1).cloned().collect()
        }
        Read::Sessions(None) => every(key::SESSIONS),
        Read::Nodes => every(key::NODES),
        Read::Services => [every(key::NODES), every(key::SERVICES)].concat(),
        Read::Checks => [every(key::NODES), every(key::CHECKS)].concat(),
        Read::Instances(name) => {
            instances(table, name, ListedChecks::All, ListedChecks::All, meter)
        }
        Read::InstancesWithoutChecks(name) => {
            instances(table, name, ListedChecks::None, ListedChecks::None, meter)
        }
        Read::InstancesWithOwnChecks(name) => {
            instances(table, name, ListedChecks::None, ListedChecks::All, meter)
        }
        Read::InstancesUnless(name, _) => {
            instances(table, name, ListedChecks::Worst, ListedChecks::Worst, meter)
        }
        Read::Node(name) | Read::Agent(name) => {
            let on_node = |kind| all(&key::on_node(kind, name, ""));
            [table.cloned(&key::node(name)), on_node(key::SERVICES), on_node(key::CHECKS)].concat()
        }
        Read::Events => every(key::EVENTS),
        Read::Tokens(Some(accessor)) => {
            let token = table.cloned(&key::of(key::TOKENS, accessor));
            [every(key::POLICIES), every(key::ROLES), token].concat()
        }
        Read::Tokens(None) => {
            [every(key::POLICIES), every(key::ROLES), every(key::TOKENS)].concat()
        }
        Read::Policies => every(key::POLICIES),
        Read::Roles => [every(key::POLICIES), every(key::ROLES)].concat(),
        Read::DefaultPolicy => table.cloned(key::DEFAULT_POLICY.as_bytes()),
        Read::Presence(node) => {
            let check = key::on_node(key::CHECKS, node, NODE_CHECK);
            [key::agent(node), key::node(node), check].map(|it| table.cloned(&it)).concat()
        }
        Read::PresenceAndBoot(node) => {
            let check = key::on_node(key::CHECKS, node, NODE_CHECK);
            let keys = [key::agent(node), key::node(node), check, key::boot_id(node)];
            keys.map(|it| table.cloned(&it)).concat()
        }
        Read::Agents => every(key::AGENTS),
        Read::Txn(_)
        | Read::OwnToken
        | Read::OwnRights { .. }
        | Read::MayFailChecks { .. }
        | Read::MayControlAgent
        | Read::Permission(..)
        | Read::Renew(_) => Vec::new(),
    }
}

fn instances(
    table: &Table,
    name: &str,
    of_node: ListedChecks,
    of_service: ListedChecks,
    meter: &mut Meter,
) -> Vec<Arc<Row>> {
    let mut rows = Vec::new();
    let mut node: Option<&Arc<Row>> = None;
    let mut node_checks = Vec::new();
    // Instances on the same node are adjacent.
    for row in table.follow(key::instances(name)) {
        let Some(service) = row.service() else { continue };
        if node.and_then(|it| it.node()).is_none_or(|it| it.name != service.node) {
            node = table.get(&key::node(&service.node));
            node_checks = checks(table, &service.node, "", of_node, meter);
        }
        rows.extend(node.into_iter().chain([row]).chain(&node_checks).cloned());
        rows.append(&mut checks(table, &service.node, &service.id, of_service, meter));
        if rows.len() > meter.visits_left() || meter.is_interrupted() {
            break;
        }
    }
    rows
}

/// Returns a service's checks, or the node-level checks if `service_id` is empty.
fn checks(
    table: &Table,
    node: &str,
    service_id: &str,
    wanted: ListedChecks,
    meter: &mut Meter,
) -> Vec<Arc<Row>> {
    let visits_max = meter.visits_to_interrupt();
    let all = || table.follow(key::checks_of(node, service_id)).take(visits_max);
    match wanted {
        ListedChecks::None => Vec::new(),
        ListedChecks::All => all().cloned().collect(),
        ListedChecks::Worst => {
            let visited = all().inspect(|_| meter.visit(0));
            visited.max_by_key(|row| row.check().map(|it| it.status)).into_iter().cloned().collect()
        }
    }
}

/// Returns true if the caller cannot see any row of a list, regardless of the table's contents.
fn hides_all(rights: &Rights, read: &Read) -> bool {
    let needed = match read {
        Read::Session(_) | Read::Sessions(_) => Resource::Session,
        Read::Nodes | Read::Agents | Read::Node(_) | Read::Services | Read::Checks => {
            Resource::Node
        }
        Read::Instances(_)
        | Read::InstancesWithoutChecks(_)
        | Read::InstancesWithOwnChecks(_)
        | Read::InstancesUnless(..) => Resource::Service,
        Read::Events => Resource::Event,
        // These reads are either rejected outright or restricted to what the caller may read.
        Read::Pair(_)
        | Read::Pairs(_)
        | Read::Keys(_)
        | Read::Txn(_)
        | Read::OwnToken
        | Read::Tokens(_)
        | Read::Policies
        | Read::Roles
        | Read::DefaultPolicy
        | Read::Permission(..)
        | Read::SessionToRenew(_)
        | Read::Agent(_)
        | Read::Presence(_)
        | Read::PresenceAndBoot(_)
        | Read::OwnRights { .. }
        | Read::MayFailChecks { .. }
        | Read::MayControlAgent
        | Read::Renew(_) => return false,
    };
    !rights.reads_any(needed)
}

/// Applies ACLs to a read, by either rejecting it or removing the rows that the caller may not see.
/// Returns true if rows may have been omitted.
fn restrict(rights: &Rights, read: &Read, rows: &mut Vec<Arc<Row>>) -> Result<bool, Rejection> {
    let writes = |row: &Arc<Row>| rights.writes(guard(&row.value).0, guard(&row.value).1);
    let count = rows.len();
    match read {
        _ if matches!(rights, Rights::All) => {}
        Read::Pair(name) => allow(rights.reads(Resource::Key, name))?,
        Read::Permission(resource, name) => allow(rights.reads(*resource, name))?,
        // Derive the flag from the rules alone. If it depended on which keys exist, the caller
        // could use it to discover their names.
        Read::Pairs(prefix) | Read::Keys(prefix) => {
            rows.retain(|row| may_read(rights, row));
            return Ok(!rights.reads_keys_below(prefix));
        }
        _ if read.lists_acls() => {}
        Read::SessionToRenew(_) => allow(rows.iter().all(writes))?,
        // Also check the stored node name, which may differ in case.
        Read::Agent(node) | Read::Presence(node) | Read::PresenceAndBoot(node) => {
            allow(
                rights.writes(Resource::Node, node)
                    && rows.iter().filter(|row| row.node().is_some()).all(writes),
            )?;
        }
        // An instance is only returned if the caller can read all of its rows.
        Read::Instances(_)
        | Read::InstancesWithoutChecks(_)
        | Read::InstancesWithOwnChecks(_)
        | Read::InstancesUnless(..) => {
            let instances = rows.chunk_by(|_, next| next.node().is_none());
            let shown = instances.filter(|rows| rows.iter().all(|row| may_read(rights, row)));
            *rows = shown.flatten().cloned().collect();
        }
        _ => rows.retain(|row| may_read(rights, row)),
    }
    Ok(rows.len() < count)
}

fn may_read(rights: &Rights, row: &Row) -> bool {
    let node = match &row.value {
        Value::Pair(_) => return rights.reads(Resource::Key, row.pair_key()),
        Value::Service(service) => Some(&service.node),
        Value::Check(check) => Some(&check.node),
        _ => None,
    };
    let (resource, name) = guard(&row.value);
    rights.reads(resource, name) && node.is_none_or(|node| rights.reads(Resource::Node, node))
}
