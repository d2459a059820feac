//! Evaluates queries. The model always returns the full result, even where the production code may
//! omit rows for a known index.

use super::acl::Caller;
use super::catalog::subject_of;
use super::state::{ConsulModel, on_node, require};
use super::table::Rows;
use consul::{Failure, Query, Read, Rejection, Resource, Response, Row, Value};

impl ConsulModel {
    /// Evaluates a query. The index in the response is always the current revision.
    #[must_use]
    pub fn query(&self, query: &Query) -> Response {
        let visible = self.identify(query.token).map_err(Vec::from).and_then(|caller| {
            let seen = self.read(&caller, &query.read)?;
            let is_filtered =
                !matches!(query.read, Read::Txn(_) | Read::OwnToken | Read::OwnRights { .. })
                    && seen.len() < self.read(&Caller::Unrestricted, &query.read)?.len();
            Ok(Response { is_filtered, ..self.respond(Ok(seen)) })
        });
        visible.unwrap_or_else(|failures| self.respond(Err(failures)))
    }

    fn presence(&self, caller: &Caller, node: &str) -> Result<Rows, Rejection> {
        self.must_write_node(caller, node)?;
        let key = node.to_ascii_lowercase();
        let check = self.checks.row(&on_node(node, "serfHealth"));
        Ok([self.agents.row(&key), self.nodes.row(&key), check].concat())
    }

    fn read(&self, caller: &Caller, read: &Read) -> Result<Rows, Vec<Failure>> {
        let nodes = || self.nodes.rows(|_| true);
        let mut rows = match read {
            Read::Txn(ops) => return self.clone().transact(caller, ops),
            Read::OwnToken
            | Read::Tokens(_)
            | Read::Policies
            | Read::Roles
            | Read::DefaultPolicy => {
                return Ok(self.read_acl(caller, read)?);
            }
            Read::Instances(name) => return Ok(self.instances(caller, name, |_, checks| checks)),
            Read::InstancesWithoutChecks(name) => {
                return Ok(self.instances(caller, name, |_, _| Vec::new()));
            }
            Read::InstancesWithOwnChecks(name) => {
                return Ok(self.instances(caller, name, |id, checks| {
                    if id.is_empty() { Vec::new() } else { checks }
                }));
            }
            Read::InstancesUnless(name, _) => return Ok(self.instances(caller, name, worst)),
            Read::Keys(prefix) => {
                return self.read(caller, &Read::Pairs(prefix.clone())).map(without_values);
            }
            Read::Pair(key) => {
                caller.must_read(Resource::Key, key).map(|()| self.pairs.row(key))?
            }
            Read::Permission(resource, name) => {
                caller.must_read(*resource, name).map(|()| Vec::new())?
            }
            Read::SessionToRenew(id) => {
                let session = self.sessions.get(id);
                session.map_or(Ok(()), |it| caller.must_write(Resource::Session, &it.node))?;
                self.sessions.row(id)
            }
            Read::Agent(node) => {
                self.must_write_node(caller, node)?;
                let read = Read::Node(node.clone());
                return self.read(&Caller::Unrestricted, &read).map(without_tags);
            }
            Read::Presence(node) => return Ok(self.presence(caller, node)?),
            Read::PresenceAndBoot(node) => {
                let boot = self.boot_ids.row(&node.to_ascii_lowercase());
                return Ok([self.presence(caller, node)?, boot].concat());
            }
            Read::OwnRights { .. } if self.has_acl() => {
                return Ok(self.read_acl(caller, &Read::OwnToken)?);
            }
            Read::Pairs(prefix) => {
                self.keys_below(prefix).iter().flat_map(|key| self.pairs.row(key)).collect()
            }
            Read::Session(id) => self.sessions.row(id),
            Read::Sessions(node) => self
                .sessions
                .rows(|it| node.as_ref().is_none_or(|node| it.node.eq_ignore_ascii_case(node))),
            Read::Nodes => nodes(),
            Read::Services => [nodes(), self.services.rows(|_| true)].concat(),
            Read::Checks => [nodes(), self.checks.rows(|_| true)].concat(),
            Read::Node(name) => self.node_with_rows(name),
            Read::Events => self.events.rows(|_| true),
            Read::Agents => self.agents.rows(|_| true),
            Read::MayFailChecks { node, checks, writable: Some(writable) } => {
                self.may_fail(node, checks, writable).map(|()| Vec::new())?
            }
            Read::Renew(_)
            | Read::OwnRights { .. }
            | Read::MayFailChecks { .. }
            | Read::MayControlAgent => Vec::new(),
        };
        rows.retain(|row| is_visible(caller, row));
        Ok(rows)
    }

    fn may_fail(
        &self,
        node: &str,
        checks: &[String],
        writable: &[consul::RowRange],
    ) -> Result<(), Rejection> {
        let is_at_risk = |id| {
            self.sessions.get(&id).is_some_and(|it| {
                it.node.eq_ignore_ascii_case(node)
                    && it.checks().any(|own| checks.iter().any(|id| id == own))
            })
        };
        let mut held = self.pairs.rows(|it| it.session.is_some_and(is_at_risk)).into_iter();
        let is_allowed = held.all(|row| writable.iter().any(|it| it.contains(&row.key)));
        require(is_allowed, Rejection::Denied)
    }

    fn node_with_rows(&self, name: &str) -> Rows {
        let node = self.nodes.row(&name.to_ascii_lowercase());
        let services = self.services.rows(|it| it.node.eq_ignore_ascii_case(name));
        let checks = self.checks.rows(|it| it.node.eq_ignore_ascii_case(name));
        [node, services, checks].concat()
    }

    fn read_acl(&self, caller: &Caller, read: &Read) -> Result<Rows, Rejection> {
        require(self.has_acl(), Rejection::AclDisabled)?;
        if *read == Read::OwnToken {
            let Caller::Token { accessor, .. } = caller else { return Ok(Vec::new()) };
            return Ok(self.permit_rows(*accessor));
        }
        caller.must_read(Resource::Acl, "")?;
        let policies = self.policies.rows(|_| true);
        let roles = self.roles.rows(|_| true);
        Ok(match read {
            Read::Tokens(wanted) => {
                let tokens = self.tokens.rows(|it| wanted.is_none_or(|id| id == it.accessor));
                [policies, roles, tokens].concat()
            }
            Read::Roles => [policies, roles].concat(),
            Read::DefaultPolicy => self.default_policy.row(&()),
            _ => policies,
        })
    }

    /// Returns the instances of a service. Each instance is returned with all its rows or not at
    /// all. `select` is called with the node's checks, under an empty ID, and with the instance's
    /// own checks.
    fn instances(&self, caller: &Caller, name: &str, select: impl Fn(&str, Rows) -> Rows) -> Rows {
        let mut all = Vec::new();
        for key in self.services.keys(|it| it.name.eq_ignore_ascii_case(name)) {
            let (node, id) = &key;
            let checks = |id: &str| {
                select(
                    id,
                    self.checks
                        .rows(|it| it.node.eq_ignore_ascii_case(node) && it.service_id == id),
                )
            };
            let rows =
                [self.nodes.row(node), self.services.row(&key), checks(""), checks(id)].concat();
            if rows.iter().all(|row| is_visible(caller, row)) {
                all.extend(rows);
            }
        }
        all
    }
}

/// Returns true if the caller may see a row. A service or check also requires read permission for
/// its node.
fn is_visible(caller: &Caller, row: &Row) -> bool {
    let sees_node = |name: &str| caller.reads(Resource::Node, name);
    match &row.value {
        Value::Pair(_) => caller.reads(Resource::Key, row.pair_key()),
        Value::Session(session) => caller.reads(Resource::Session, &session.node),
        Value::Event(event) => caller.reads(Resource::Event, &event.name),
        Value::Presence(it) => sees_node(&it.agent.node),
        Value::Node(node) => caller.reads(Resource::Node, &node.name),
        Value::Service(it) => caller.reads(Resource::Service, &it.name) && sees_node(&it.node),
        Value::Check(check) => {
            let (resource, name) = subject_of(check);
            caller.reads(resource, name) && sees_node(&check.node)
        }
        _ => caller.reads(Resource::Acl, ""),
    }
}

fn worst(_: &str, checks: Rows) -> Rows {
    checks.into_iter().max_by_key(|row| row.check().map(|it| it.status)).into_iter().collect()
}

fn without_values(mut rows: Rows) -> Rows {
    for row in &mut rows {
        if let Value::Pair(pair) = &mut std::sync::Arc::make_mut(row).value {
            pair.value.clear();
        }
    }
    rows
}

fn without_tags(mut rows: Rows) -> Rows {
    for row in &mut rows {
        if let Value::Check(check) = &mut std::sync::Arc::make_mut(row).value {
            check.service_tags.clear();
        }
    }
    rows
}
