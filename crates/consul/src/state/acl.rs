//! The operations on tokens and policies. ACLs are enabled from the bootstrap on, and then deny by default.

use super::table::{Permit, Table, allow};
use crate::acl::{ANONYMOUS, AclPolicy, Grant, MANAGEMENT, Resource, Rule, Secret, Token};
use crate::key::{self, Topic};
use crate::response::Refusal;
use crate::row::{Row, Value};
use crate::uuid::Uuid;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use model::{Access, Meter, Protection};

fn conflict<T>(text: &str) -> Result<T, Refusal> {
    Err(Refusal::Conflict(text.into()))
}

impl Table {
    pub(super) fn has_acl(&self) -> bool {
        self.get(&Topic::Acl.key()).is_some()
    }

    pub(crate) fn protection(&self) -> Protection {
        let rows = self.permit(Some(Secret::of(""))).unwrap_or_default().0;
        let token = rows.first().and_then(|row| row.token());
        let access = token.map(|it| it.access(rows.iter().filter_map(|row| row.policy())));
        Protection { has_acls: self.has_acl(), anonymous: access.unwrap_or(Access::NONE) }
    }

    /// Looks up a caller's token. While ACLs are not enabled, tokens are ignored.
    pub(super) fn permit(&self, secret: Option<Secret>) -> Result<Permit, Refusal> {
        let Some(secret) = secret.filter(|_| self.has_acl()) else { return Ok(Permit::default()) };
        let row = self.follow(key::secret(&secret.0)).next().ok_or(Refusal::UnknownToken)?;
        Ok(Permit([row].into_iter().chain(self.policies_of(row)).cloned().collect()))
    }

    /// A token may still name policies that were deleted.
    fn policies_of<'a>(&'a self, token: &'a Row) -> impl Iterator<Item = &'a Arc<Row>> {
        let ids = token.token().into_iter().flat_map(|it| &it.policies);
        ids.filter_map(|id| self.get(&key::of(key::POLICIES, id)))
    }

    fn administer(&mut self, permit: &Permit) -> Result<(), Refusal> {
        if !self.has_acl() {
            return Err(Refusal::AclDisabled);
        }
        allow(permit.rights().writes(Resource::Acl, ""))?;
        self.touch(Topic::Acl);
        Ok(())
    }

    pub(super) fn bootstrap(&mut self, token: &Token) -> Result<Vec<Arc<Row>>, Refusal> {
        use Resource::{Acl, Agent, Event, Key, Node, Operator, Service, Session};
        if self.has_acl() {
            return Err(Refusal::Exists);
        }
        self.touch(Topic::Acl);
        let rule =
            |resource| Rule { resource, is_prefix: true, name: String::new(), grant: Grant::Write };
        let management = AclPolicy {
            id: MANAGEMENT,
            name: "global-management".into(),
            description: "Allows everything".into(),
            text: String::new(),
            rules: [Key, Service, Node, Session, Event, Agent, Acl, Operator].map(rule).into(),
        };
        let accessor = ANONYMOUS;
        let secret = Secret::of("");
        let description = "Anonymous Token".into();
        let anonymous = Token {
            accessor,
            secret,
            description,
            created_ms: token.created_ms,
            ..Token::default()
        };
        let all = Permit::default();
        self.set_policy(&all, &management, false)?;
        self.set_token(&all, &anonymous, false)?;
        self.set_token(
            &all,
            &Token { policies: [MANAGEMENT.to_string()].into(), ..token.clone() },
            false,
        )
    }

    /// Returns the token's policies and then the token.
    pub(super) fn set_token(
        &mut self,
        permit: &Permit,
        token: &Token,
        is_update: bool,
    ) -> Result<Vec<Arc<Row>>, Refusal> {
        self.administer(permit)?;
        // A policy that is given by its name is searched for.
        self.meter.charge(Meter::STEP * self.count(key::POLICIES) * token.policies.len() as u64);
        self.meter.check()?;
        let key = key::of(key::TOKENS, token.accessor);
        let policies =
            token.policies.iter().map(|it| self.policy_id(it)).collect::<Result<_, _>>()?;
        let mut new = Token { policies, ..token.clone() };
        match self.get(&key).and_then(|row| row.token()) {
            Some(old) if is_update => {
                (new.secret, new.created_ms, new.ttl_ms, new.timer) =
                    (old.secret, old.created_ms, old.ttl_ms, old.timer);
            }
            None if is_update => return Err(Refusal::Missing),
            None if self.count(key::secret(&token.secret.0)) == 0 => {
                new.timer = self.start_timer(token.ttl_ms, &key);
                self.link(&key::secret(&token.secret.0), &key);
            }
            _ => {
                return conflict("Invalid Token: the AccessorID or the SecretID is already in use");
            }
        }
        self.set(key.clone(), Value::Token(new.into()));
        Ok(self
            .get(&key)
            .into_iter()
            .flat_map(|row| self.policies_of(row).chain([row]))
            .cloned()
            .collect())
    }

    fn policy_id(&self, id_or_name: &str) -> Result<String, Refusal> {
        let by_id = self.get(&key::of(key::POLICIES, id_or_name)).and_then(|row| row.policy());
        let policy = by_id.or_else(|| self.policy_named(id_or_name));
        policy
            .map(|it| it.id.to_string())
            .ok_or_else(|| Refusal::Conflict(format!("No such ACL policy: {id_or_name}")))
    }

    fn policy_named(&self, name: &str) -> Option<&AclPolicy> {
        self.scan(key::POLICIES)
            .filter_map(|row| row.policy())
            .find(|it| it.name.eq_ignore_ascii_case(name))
    }

    pub(super) fn delete_token(&mut self, permit: &Permit, accessor: Uuid) -> Result<(), Refusal> {
        self.administer(permit)?;
        if accessor == ANONYMOUS {
            return conflict("Delete operation not permitted on the anonymous token");
        }
        if permit.0.first().and_then(|row| row.token()).is_some_and(|it| it.accessor == accessor) {
            return conflict("Deletion of the request's authorization token is not permitted");
        }
        if let Some(token) =
            self.get(&key::of(key::TOKENS, accessor)).and_then(|row| row.token()).cloned()
        {
            self.remove_token(&token);
        }
        Ok(())
    }

    pub(super) fn remove_token(&mut self, token: &Token) {
        let key = key::of(key::TOKENS, token.accessor);
        self.stop_timer(token.timer);
        self.unlink(&key::secret(&token.secret.0), &key);
        self.remove(&key);
        self.touch(Topic::Acl);
    }

    pub(super) fn set_policy(
        &mut self,
        permit: &Permit,
        policy: &AclPolicy,
        is_update: bool,
    ) -> Result<Vec<Arc<Row>>, Refusal> {
        self.administer(permit)?;
        self.meter.charge(Meter::VISIT * self.count(key::POLICIES));
        let key = key::of(key::POLICIES, policy.id);
        match (self.get(&key).is_some(), is_update) {
            (false, true) => return Err(Refusal::Missing),
            (true, false) => return Err(Refusal::Exists),
            (true, true) if policy.id == MANAGEMENT => {
                return conflict("The global-management policy cannot be changed");
            }
            _ => {}
        }
        if self.policy_named(&policy.name).is_some_and(|it| it.id != policy.id) {
            return conflict(&format!(
                "Invalid Policy: A Policy with Name {:?} already exists",
                policy.name
            ));
        }
        let mut new = policy.clone();
        new.rules.sort_unstable();
        self.set(key.clone(), Value::Policy(new.into()));
        Ok(self.cloned(&key))
    }

    pub(super) fn delete_policy(&mut self, permit: &Permit, id: Uuid) -> Result<(), Refusal> {
        self.administer(permit)?;
        if id == MANAGEMENT {
            return conflict(
                "Delete operation not permitted on the builtin global-management policy",
            );
        }
        self.remove(&key::of(key::POLICIES, id));
        Ok(())
    }
}
