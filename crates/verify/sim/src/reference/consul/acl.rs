//! ACL tokens, roles and policies, and the evaluation of their rules.

use super::state::{CONFLICT, ConsulModel, require};
use super::table::Rows;
use consul::{
    ANONYMOUS, AclPolicy, AclRole, DefaultPolicy, Grant, MANAGEMENT, Rejection, Resource, Rule,
    Secret, Token, Uuid, Value,
};

const TOKEN_LINKS_MAX: usize = 256;

/// The sender of a request.
#[derive(Debug)]
pub(super) enum Caller {
    /// A node, an authenticated user, or any caller before ACLs are bootstrapped.
    Unrestricted,
    /// A token, with the rules from its own policies and identities and from those of its roles.
    Token { accessor: Uuid, rules: Vec<Rule>, allows_by_default: bool },
}

impl Caller {
    /// Returns the access level for a resource. An exact match takes precedence over a prefix, and
    /// a longer prefix over a shorter one. Ties are resolved in the order `deny`, `write`, `read`.
    fn grant(&self, resource: Resource, name: &str) -> Grant {
        let Self::Token { rules, allows_by_default, .. } = self else { return Grant::Write };
        let name = resource.canonical(name);
        let matches = |it: &&Rule| {
            let own = resource.canonical(&it.name);
            it.resource == resource && (own == name || it.is_prefix && name.starts_with(&*own))
        };
        let best =
            rules.iter().filter(matches).max_by_key(|it| (!it.is_prefix, it.name.len(), it.grant));
        match best {
            Some(rule) => rule.grant,
            None if *allows_by_default && resource != Resource::Acl => Grant::Write,
            None => Grant::Deny,
        }
    }

    pub(super) fn reads(&self, resource: Resource, name: &str) -> bool {
        self.grant(resource, name) != Grant::Deny
    }

    pub(super) fn writes(&self, resource: Resource, name: &str) -> bool {
        self.grant(resource, name) == Grant::Write
    }

    pub(super) fn must_read(&self, resource: Resource, name: &str) -> Result<(), Rejection> {
        require(self.reads(resource, name), Rejection::Denied)
    }

    pub(super) fn must_write(&self, resource: Resource, name: &str) -> Result<(), Rejection> {
        require(self.writes(resource, name), Rejection::Denied)
    }

    /// Returns true if the caller may write every key with this prefix. It tests each name that
    /// appears in a rule, plus a key under that name that appears in no rule.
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

/// Returns the rules implied by the service and node identities of a token or role.
fn rules_of_identities(of_services: &[String], of_nodes: &[String]) -> Vec<Rule> {
    let own = |resource, name: &String| Rule {
        resource,
        is_prefix: false,
        name: name.clone(),
        grant: Grant::Write,
    };
    let services = rule_for_all(Resource::Service, Grant::Read);
    let nodes = rule_for_all(Resource::Node, Grant::Read);
    let of_services = of_services
        .iter()
        .flat_map(|it| [own(Resource::Service, it), services.clone(), nodes.clone()]);
    let of_nodes = of_nodes.iter().flat_map(|it| [own(Resource::Node, it), services.clone()]);
    of_services.chain(of_nodes).collect()
}

/// Resolves IDs or names to the IDs of policies or roles in `all`, without duplicates.
fn resolve(given: &[String], all: &Rows) -> Result<Vec<String>, Rejection> {
    let all = || all.iter().filter_map(|row| row.id_and_name());
    let mut ids = Vec::new();
    for text in given {
        let by_id = all().find(|(id, _)| id.to_string() == *text);
        let by_name = all().find(|(_, name)| name.eq_ignore_ascii_case(text));
        let id = by_id.or(by_name).ok_or(CONFLICT)?.0.to_string();
        if !ids.contains(&id) {
            ids.push(id);
        }
    }
    Ok(ids)
}

impl ConsulModel {
    pub(super) fn has_acl(&self) -> bool {
        self.policies.get(&MANAGEMENT).is_some()
    }

    pub(super) fn identify(&self, secret: Option<Secret>) -> Result<Caller, Rejection> {
        let Some(secret) = secret.filter(|_| self.has_acl()) else {
            return Ok(Caller::Unrestricted);
        };
        let token =
            self.tokens.values().find(|it| it.secret == secret).ok_or(Rejection::UnknownToken)?;
        let mut rules = Vec::new();
        for row in self.permit_rows(token.accessor) {
            rules.extend(match &row.value {
                Value::Token(it) => {
                    rules_of_identities(&it.service_identities, &it.node_identities)
                }
                Value::Role(it) => rules_of_identities(&it.service_identities, &it.node_identities),
                Value::Policy(it) => it.rules.clone(),
                _ => Vec::new(),
            });
        }
        let allows_by_default = self.default_policy.get(&()) == Some(&DefaultPolicy::Allow);
        Ok(Caller::Token { accessor: token.accessor, rules, allows_by_default })
    }

    /// Returns the rows of a token, its roles, the policies of both, and the default policy.
    pub(super) fn permit_rows(&self, accessor: Uuid) -> Rows {
        let Some(token) = self.tokens.get(&accessor) else { return Vec::new() };
        let roles = self.role_rows(&token.roles);
        let of_roles = roles.iter().filter_map(|row| row.role()).flat_map(|it| &it.policies);
        let ids: Vec<&String> = of_roles.chain(&token.policies).collect();
        let policies = self.policies.rows(|it| ids.contains(&&it.id.to_string()));
        [self.tokens.row(&accessor), roles, policies, self.default_policy.row(&())].concat()
    }

    /// Returns the rows of the given policies, skipping any that have been deleted.
    fn policy_rows(&self, ids: &[String]) -> Rows {
        ids.iter().flat_map(|id| self.policies.rows(|it| it.id.to_string() == *id)).collect()
    }

    fn role_rows(&self, ids: &[String]) -> Rows {
        ids.iter().flat_map(|id| self.roles.rows(|it| it.id.to_string() == *id)).collect()
    }

    fn has_few_links(&self, token: &Token) -> bool {
        let roles = self.role_rows(&token.roles);
        let roles = roles.iter().filter_map(|row| row.role());
        let of_roles =
            roles.flat_map(|it| [&it.policies, &it.service_identities, &it.node_identities]);
        let own =
            [&token.policies, &token.roles, &token.service_identities, &token.node_identities];
        of_roles.chain(own).flatten().count() <= TOKEN_LINKS_MAX
    }

    /// Authorizes an ACL change. Every accepted change creates a new revision, even if it has no
    /// effect.
    fn administer(&mut self, caller: &Caller) -> Result<(), Rejection> {
        require(self.has_acl(), Rejection::AclDisabled)?;
        self.clock.tick();
        caller.must_write(Resource::Acl, "")
    }

    pub(super) fn bootstrap(
        &mut self,
        token: &Token,
        default_policy: DefaultPolicy,
    ) -> Result<Rows, Rejection> {
        use Resource::{Acl, Agent, Event, Key, Node, Operator, Service, Session};
        require(!self.has_acl(), Rejection::Exists)?;
        let resources = [Key, Service, Node, Session, Event, Agent, Acl, Operator];
        let management = AclPolicy {
            id: MANAGEMENT,
            name: "global-management".into(),
            description: "Allows everything".into(),
            text: String::new(),
            rules: resources.map(|it| rule_for_all(it, Grant::Write)).into(),
        };
        self.default_policy.set((), default_policy, &mut self.clock);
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
    ) -> Result<Rows, Rejection> {
        self.administer(caller)?;
        let mut new = token.clone();
        new.policies = resolve(&token.policies, &self.policies.rows(|_| true))?;
        new.roles = resolve(&token.roles, &self.roles.rows(|_| true))?;
        require(self.has_few_links(&new), CONFLICT)?;
        if !is_update {
            return self.create_token(new);
        }
        let old = self.tokens.get(&token.accessor).ok_or(Rejection::Missing)?;
        let &Token { secret, created_ms, ttl_ms, timer, .. } = old;
        let same_second = (new.created_ms + new.ttl_ms) / 1000 == (created_ms + ttl_ms) / 1000;
        require(new.ttl_ms == 0 || ttl_ms > 0 && same_second, CONFLICT)?;
        require([Secret::default(), secret].contains(&new.secret), CONFLICT)?;
        new.secret_text = new.secret_text.or_else(|| old.secret_text.clone());
        Ok(self.store_token(&Token { secret, created_ms, ttl_ms, timer, ..new }))
    }

    pub(super) fn clone_token(
        &mut self,
        caller: &Caller,
        original: Uuid,
        token: &Token,
    ) -> Result<Rows, Rejection> {
        self.administer(caller)?;
        let mut new = self.tokens.get(&original).ok_or(Rejection::Missing)?.clone();
        if new.ttl_ms > 0 {
            new.ttl_ms = (new.created_ms + new.ttl_ms).saturating_sub(token.created_ms);
            require(new.ttl_ms > 0, Rejection::Missing)?;
        }
        if !token.description.is_empty() {
            new.description.clone_from(&token.description);
        }
        let &Token { accessor, secret, created_ms, .. } = token;
        new.secret_text.clone_from(&token.secret_text);
        self.create_token(Token { accessor, secret, created_ms, ..new })
    }

    fn create_token(&mut self, new: Token) -> Result<Rows, Rejection> {
        let differs = |it: &Token| it.accessor != new.accessor && it.secret != new.secret;
        require(self.tokens.values().all(differs), CONFLICT)?;
        let timer = self.start_timer(new.ttl_ms);
        Ok(self.store_token(&Token { timer, ..new }))
    }

    fn store_token(&mut self, token: &Token) -> Rows {
        self.tokens.set(token.accessor, token.clone(), &mut self.clock);
        let row = self.tokens.row(&token.accessor);
        [self.policy_rows(&token.policies), self.role_rows(&token.roles), row].concat()
    }

    pub(super) fn set_role(
        &mut self,
        caller: &Caller,
        role: &AclRole,
        is_update: bool,
    ) -> Result<Rows, Rejection> {
        self.administer(caller)?;
        match self.roles.get(&role.id) {
            None => require(!is_update, Rejection::Missing)?,
            Some(_) => require(is_update, Rejection::Exists)?,
        }
        let has_name = |it: &AclRole| it.id != role.id && it.name.eq_ignore_ascii_case(&role.name);
        require(!self.roles.values().any(has_name), CONFLICT)?;
        let policies = resolve(&role.policies, &self.policies.rows(|_| true))?;
        let rows = self.policy_rows(&policies);
        self.roles.set(role.id, AclRole { policies, ..role.clone() }, &mut self.clock);
        require(self.tokens.values().all(|it| self.has_few_links(it)), CONFLICT)?;
        Ok([rows, self.roles.row(&role.id)].concat())
    }

    pub(super) fn delete_role(&mut self, caller: &Caller, id: Uuid) -> Result<(), Rejection> {
        self.administer(caller)?;
        self.roles.remove(&id, &mut self.clock);
        Ok(())
    }

    pub(super) fn set_default_policy(
        &mut self,
        caller: &Caller,
        default_policy: DefaultPolicy,
    ) -> Result<(), Rejection> {
        self.administer(caller)?;
        self.default_policy.set((), default_policy, &mut self.clock);
        Ok(())
    }

    fn policy_named(&self, name: &str) -> Option<&AclPolicy> {
        self.policies.values().find(|it| it.name.eq_ignore_ascii_case(name))
    }

    pub(super) fn delete_token(
        &mut self,
        caller: &Caller,
        accessor: Uuid,
    ) -> Result<(), Rejection> {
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
    ) -> Result<Rows, Rejection> {
        self.administer(caller)?;
        match self.policies.get(&policy.id) {
            None => require(!is_update, Rejection::Missing)?,
            Some(_) => require(is_update, Rejection::Exists)?,
        }
        let has_own_name = self.policy_named(&policy.name).is_none_or(|it| it.id == policy.id);
        require(policy.id != MANAGEMENT && has_own_name, CONFLICT)?;
        let mut new = policy.clone();
        for rule in &mut new.rules {
            rule.name = rule.resource.canonical(&rule.name).into_owned();
        }
        new.rules.sort();
        self.policies.set(policy.id, new, &mut self.clock);
        Ok(self.policies.row(&policy.id))
    }

    pub(super) fn delete_policy(&mut self, caller: &Caller, id: Uuid) -> Result<(), Rejection> {
        self.administer(caller)?;
        require(id != MANAGEMENT, CONFLICT)?;
        self.policies.remove(&id, &mut self.clock);
        Ok(())
    }
}
