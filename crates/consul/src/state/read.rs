//! Answers queries, and says which rows decide the index of each.

use super::catalog::guard;
use super::table::{Permit, Table, allow};
use crate::acl::{Resource, Rights};
use crate::key::{self, Topic};
use crate::request::{Query, Read};
use crate::response::{Failure, Refusal, Response};
use crate::row::{Row, Value};
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::limits::TXN_READ_BYTES;
use model::KeyRange;

/// The most rows in a response. Their size is bounded as well, by [`TXN_READ_BYTES`] of JSON.
const ROWS_MAX: usize = TXN_READ_BYTES as usize / 64;

impl Read {
    /// The rows that are written whenever its result changes; `None` if it cannot block.
    pub(crate) fn source(&self) -> Option<KeyRange> {
        let topic = match self {
            Self::Pair(name) => return Some(KeyRange::One(key::pair(name))),
            Self::Pairs(prefix) => {
                let start = key::pair(prefix);
                return Some(KeyRange::Span { end: key::end_of(&start), start });
            }
            Self::Session(_) | Self::Sessions(_) => Topic::Sessions,
            Self::Nodes => Topic::Nodes,
            Self::Services => Topic::Services,
            Self::Checks => Topic::Checks,
            Self::Instances(name) | Self::InstancesUnless(name, _) => Topic::Service(name),
            Self::Node(name) | Self::Agent(name) => Topic::Node(name),
            Self::Events => Topic::Events,
            Self::OwnToken | Self::Tokens(_) | Self::Policies => Topic::Acl,
            Self::Probes(_) => Topic::Probes,
            Self::Txn(_)
            | Self::Permission(..)
            | Self::SessionToRenew(_)
            | Self::CheckToRenew { .. }
            | Self::Renew(_) => {
                return None;
            }
        };
        Some(KeyRange::One(topic.key()))
    }
}

impl Table {
    pub(crate) fn answer(&self, Query { token, read }: &Query) -> Response {
        let mut index = read.source().map_or(self.revision, |keys| self.index(&keys));
        if let Read::InstancesUnless(..) = read {
            index = index.max(self.index(&KeyRange::One(Topic::Acl.key())));
        }
        let mut response = Response { revision: self.revision, index, ..Response::default() };
        if !matches!(read, Read::Probes(known) if *known >= index)
            && let Err(failures) = self.fill(&mut response, self.permit(*token), read)
        {
            (response.rows, response.failures) = (Vec::new(), failures);
        }
        response
    }

    fn fill(
        &self,
        response: &mut Response,
        permit: Result<Permit, Refusal>,
        read: &Read,
    ) -> Result<(), Vec<Failure>> {
        let permit = permit?;
        let rights = permit.rights();
        match read {
            Read::Txn(ops) => response.rows = self.clone().transact(&permit, ops, true)?,
            Read::OwnToken | Read::Tokens(_) | Read::Policies if !self.has_acl() => {
                return Err(Refusal::AclDisabled.into());
            }
            Read::InstancesUnless(_, known) if *known == response.index => {}
            Read::OwnToken => response.rows.clone_from(&permit.0),
            _ => {
                response.rows = self.select(read);
                if response.rows.len() > ROWS_MAX {
                    return Err(Refusal::TooLarge.into());
                }
                response.is_filtered = restrict(&rights, read, &mut response.rows)?;
            }
        }
        Ok(())
    }

    fn select(&self, read: &Read) -> Vec<Arc<Row>> {
        let all = |prefix: &[u8]| self.scan(prefix).take(ROWS_MAX + 1).cloned().collect::<Vec<_>>();
        let table = |name: &str| all(name.as_bytes());
        match read {
            Read::Pair(name) => self.cloned(&key::pair(name)),
            Read::Pairs(prefix) => all(&key::pair(prefix)),
            Read::Session(id) | Read::SessionToRenew(id) => {
                self.cloned(&key::of(key::SESSIONS, id))
            }
            Read::Sessions(Some(node)) => self.linked(key::sessions_of(node, "")),
            Read::Sessions(None) => table(key::SESSIONS),
            Read::Nodes => table(key::NODES),
            Read::Services => [table(key::NODES), table(key::SERVICES)].concat(),
            Read::Checks => [table(key::NODES), table(key::CHECKS)].concat(),
            Read::Instances(name) | Read::InstancesUnless(name, _) => self.instances(name),
            Read::Node(name) | Read::Agent(name) => {
                let on_node = |table| all(&key::on_node(table, name, ""));
                [self.cloned(&key::node(name)), on_node(key::SERVICES), on_node(key::CHECKS)]
                    .concat()
            }
            Read::Events => table(key::EVENTS),
            Read::Tokens(Some(accessor)) => {
                [table(key::POLICIES), self.cloned(&key::of(key::TOKENS, accessor))].concat()
            }
            Read::Tokens(None) => [table(key::POLICIES), table(key::TOKENS)].concat(),
            Read::Policies => table(key::POLICIES),
            Read::CheckToRenew { node, id } => self.cloned(&key::on_node(key::CHECKS, node, id)),
            Read::Probes(_) => [table(key::RUNNERS), self.linked(key::PROBES)].concat(),
            Read::Txn(_) | Read::OwnToken | Read::Permission(..) | Read::Renew(_) => Vec::new(),
        }
    }

    fn instances(&self, name: &str) -> Vec<Arc<Row>> {
        let rows = self.follow(key::instances(name)).filter_map(|row| Some((row, row.service()?)));
        let rows = rows.flat_map(|(row, service)| {
            let checks = ["", &service.id].map(|id| self.follow(key::checks_of(&service.node, id)));
            self.get(&key::node(&service.node))
                .into_iter()
                .chain([row])
                .chain(checks.into_iter().flatten())
        });
        rows.take(ROWS_MAX + 1).cloned().collect()
    }
}

/// Refuses a read, or removes the rows that the caller may not see. Returns whether it has removed any.
fn restrict(rights: &Rights, read: &Read, rows: &mut Vec<Arc<Row>>) -> Result<bool, Refusal> {
    let writes = |row: &Arc<Row>| rights.writes(guard(&row.value).0, guard(&row.value).1);
    let count = rows.len();
    match read {
        _ if matches!(rights, Rights::All) => {}
        Read::Pair(name) => allow(rights.reads(Resource::Key, name))?,
        Read::Permission(resource, name) => allow(rights.reads(*resource, name))?,
        Read::Tokens(_) | Read::Policies => allow(rights.reads(Resource::Acl, ""))?,
        Read::SessionToRenew(_) | Read::CheckToRenew { .. } => allow(rows.iter().all(writes))?,
        // An instance is shown with all its rows or not at all.
        Read::Instances(_) | Read::InstancesUnless(..) => {
            let instances = rows.chunk_by(|_, next| next.node().is_none());
            let shown = instances.filter(|rows| rows.iter().all(|row| may_read(rights, row, true)));
            *rows = shown.flatten().cloned().collect();
        }
        _ => rows.retain(|row| may_read(rights, row, !matches!(read, Read::Agent(_)))),
    }
    Ok(rows.len() < count)
}

fn may_read(rights: &Rights, row: &Row, needs_node: bool) -> bool {
    let node = match &row.value {
        Value::Pair(_) => return rights.reads(Resource::Key, row.pair_key()),
        Value::Service(service) => Some(&service.node),
        Value::Check(check) => Some(&check.node),
        _ => None,
    };
    let (resource, name) = guard(&row.value);
    rights.reads(resource, name)
        && node.is_none_or(|node| !needs_node || rights.reads(Resource::Node, node))
}
