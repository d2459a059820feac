//! Tokens, policies, and what their rules allow.

use super::state::{CONFLICT, ConsulModel, require};
use super::table::Rows;
use consul::{
    ANONYMOUS, AclPolicy, Grant, MANAGEMENT, Refusal, Resource, Rule, Secret, Token, Uuid,
};

/// Who sends a request.
#[derive(Debug)]
pub(super) enum Caller {
    /// A node, a user, or anybody before the bootstrap.
    Unrestricted,
    /// A token, with the rules of its policies and identities.
    Token { accessor: Uuid, rules: Vec<Rule> },
}

impl Caller {
    /// An exact name wins over a prefix, a longer prefix over a shorter one, then `deny` over `write` over `read`.
    fn grant(&self, resource: Resource, name: &str) -> Grant {
        let Self::Token { rules, .. } = self else { return Grant::Write };
        let matches = |it: &&Rule| {
            it.resource == resource
                && (it.name == name || it.is_prefix && name.starts_with(&it.name))
        };
        let best =
            rules.iter().filter(matches).max_by_key(|it| (!it.is_prefix, it.name.len(), it.grant));
        best.map_or(Grant::Deny, |it| it.grant)
    }

    pub(super) fn reads(&self, resource: Resource, name: &str) -> bool {
        self.grant(resource, name) != Grant::Deny
    }

    pub(super) fn writes(&self, resource: Resource, name: &str) -> bool {
        self.grant(resource, name) == Grant::Write
    }

    pub(super) fn must_read(&self, resource: Resource, name: &str) -> Result<(), Refusal> {
        require(self.reads(resource, name), Refusal::Denied)
    }

    pub(super) fn must_write(&self, resource: Resource, name: &str) -> Result<(), Refusal> {
        require(self.writes(resource, name), Refusal::Denied)
    }

    /// Whether every key with this prefix may be written. It tries each name that a rule has, and one below it that
    /// none has.
    pub(super) fn writes_tree(&self, prefix: &str) -> bool {
        let Self::Token { rules, .. } = self else { return true };
        let names = rules.iter().map(|it| it.name.as_str()).filter(|it| it.starts_with(prefix));
        let mut keys = names.chain([prefix]).flat_map(|it| [it.to_owned(), format!("{it}\0")]);
        keys.all(|key| self.writes(Resource::Key, &key))
    }
}

fn rule_for_all(resource: Resource, grant: Grant) -> Rule {
    Rule { resource, is_prefix: true, name: String::new(), grant }
}

/// The rules that the identities of a token stand for.
fn rules_of_identities(token: &Token) -> Vec<Rule> {
    let own = |resource, name: &String| Rule {
        resource,
        is_prefix: false,
        name: name.clone(),
        grant: Grant::Write,
    };
    let services = rule_for_all(Resource::Service, Grant::Read);
    let nodes = rule_for_all(Resource::Node, Grant::Read);
    let of_services = token
        .service_identities
        .iter()
        .flat_map(|it| [own(Resource::Service, it), services.clone(), nodes.clone()]);
    let of_nodes =
        token.node_identities.iter().flat_map(|it| [own(Resource::Node, it), services.clone()]);
    of_services.chain(of_nodes).collect()
}

impl ConsulModel {
    pub(super) fn has_acl(&self) -> bool {
        self.policies.get(&MANAGEMENT).is_some()
    }

    pub(super) fn identify(&self, secret: Option<Secret>) -> Result<Caller, Refusal> {
        let Some(secret) = secret.filter(|_| self.has_acl()) else {
            return Ok(Caller::Unrestricted);
        };
        let token =
            self.tokens.values().find(|it| it.secret == secret).ok_or(Refusal::UnknownToken)?;
        let policies =
            self.policies.values().filter(|it| token.policies.contains(&it.id.to_string()));
        let rules = policies.flat_map(|it| it.rules.clone()).chain(rules_of_identities(token));
        Ok(Caller::Token { accessor: token.accessor, rules: rules.collect() })
    }

    /// The policies of a token that still exist.
    pub(super) fn policy_rows(&self, accessor: Uuid) -> Rows {
        let ids = self.tokens.get(&accessor).into_iter().flat_map(|it| &it.policies);
        ids.flat_map(|id| self.policies.rows(|it| it.id.to_string() == *id)).collect()
    }

    /// Every accepted change of the ACLs takes a revision, even one that has no effect.
    fn administer(&mut self, caller: &Caller) -> Result<(), Refusal> {
        require(self.has_acl(), Refusal::AclDisabled)?;
        self.clock.tick();
        caller.must_write(Resource::Acl, "")
    }

    pub(super) fn bootstrap(&mut self, token: &Token) -> Result<Rows, Refusal> {
        use Resource::{Acl, Agent, Event, Key, Node, Operator, Service, Session};
        require(!self.has_acl(), Refusal::Exists)?;
        let resources = [Key, Service, Node, Session, Event, Agent, Acl, Operator];
        let management = AclPolicy {
            id: MANAGEMENT,
            name: "global-management".into(),
            description: "Allows everything".into(),
            text: String::new(),
            rules: resources.map(|it| rule_for_all(it, Grant::Write)).into(),
        };
        self.policies.set(MANAGEMENT, management, &mut self.clock);
        let anonymous = Token {
            accessor: ANONYMOUS,
            secret: Secret::of("anonymous"),
            description: "Anonymous Token".into(),
            created_ms: token.created_ms,
            ..Token::default()
        };
        self.tokens.set(ANONYMOUS, anonymous, &mut self.clock);
        let first = Token { policies: vec![MANAGEMENT.to_string()], ..token.clone() };
        self.set_token(&Caller::Unrestricted, &first, false)
    }

    pub(super) fn set_token(
        &mut self,
        caller: &Caller,
        token: &Token,
        is_update: bool,
    ) -> Result<Rows, Refusal> {
        self.administer(caller)?;
        let mut new = token.clone();
        for given in &mut new.policies {
            let by_id = self.policies.values().find(|it| it.id.to_string() == *given);
            *given = by_id.or(self.policy_named(given)).ok_or(CONFLICT)?.id.to_string();
        }
        let old = self.tokens.get(&token.accessor);
        if is_update {
            let &Token { secret, created_ms, ttl_ms, timer, .. } = old.ok_or(Refusal::Missing)?;
            new = Token { secret, created_ms, ttl_ms, timer, ..new };
        } else {
            require(
                old.is_none() && self.tokens.values().all(|it| it.secret != new.secret),
                CONFLICT,
            )?;
            new.timer = self.start_timer(new.ttl_ms);
        }
        self.tokens.set(token.accessor, new, &mut self.clock);
        Ok([self.policy_rows(token.accessor), self.tokens.row(&token.accessor)].concat())
    }

    fn policy_named(&self, name: &str) -> Option<&AclPolicy> {
        self.policies.values().find(|it| it.name.eq_ignore_ascii_case(name))
    }

    pub(super) fn delete_token(&mut self, caller: &Caller, accessor: Uuid) -> Result<(), Refusal> {
        self.administer(caller)?;
        let is_own = matches!(caller, Caller::Token { accessor: own, .. } if *own == accessor);
        require(accessor != ANONYMOUS && !is_own, CONFLICT)?;
        self.tokens.remove(&accessor, &mut self.clock);
        Ok(())
    }

    pub(super) fn set_policy(
        &mut self,
        caller: &Caller,
        policy: &AclPolicy,
        is_update: bool,
    ) -> Result<Rows, Refusal> {
        self.administer(caller)?;
        match self.policies.get(&policy.id) {
            None => require(!is_update, Refusal::Missing)?,
            Some(_) => require(is_update, Refusal::Exists)?,
        }
        let has_own_name = self.policy_named(&policy.name).is_none_or(|it| it.id == policy.id);
        require(policy.id != MANAGEMENT && has_own_name, CONFLICT)?;
        let mut new = policy.clone();
        new.rules.sort();
        self.policies.set(policy.id, new, &mut self.clock);
        Ok(self.policies.row(&policy.id))
    }

    pub(super) fn delete_policy(&mut self, caller: &Caller, id: Uuid) -> Result<(), Refusal> {
        self.administer(caller)?;
        require(id != MANAGEMENT, CONFLICT)?;
        self.policies.remove(&id, &mut self.clock);
        Ok(())
    }
}
