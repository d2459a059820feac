//! Tokens, roles, policies, and what their rules allow.

use crate::key;
use crate::uuid::Uuid;
use alloc::borrow::Cow;
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use base::checksum::{Digest, Sha256};
use model::{Access, KeyRange, Meter};

/// The id of the policy that allows everything.
pub const MANAGEMENT: Uuid = Uuid(1);

/// The accessor id of the token that a request without one has.
pub const ANONYMOUS: Uuid = Uuid(2);

/// The limit on the policies, roles and identities that a token and its roles name together. Every request of the token
/// looks at each.
pub const TOKEN_LINKS_MAX: usize = 256;

/// The SHA-256 hash of a token's secret. Requests carry only this.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Secret(pub [u8; 32]);

/// The secret of a token as clients send it. `Debug` does not show it.
#[derive(Clone, PartialEq, Eq)]
pub struct SecretText(pub String);

impl core::fmt::Debug for SecretText {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str("SecretText(..)")
    }
}

/// What a rule is about.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[allow(missing_docs, reason = "the words of Consul's rules")]
pub enum Resource {
    Key,
    Service,
    Node,
    /// Sessions, by the name of their node.
    Session,
    Event,
    Agent,
    /// Tokens, roles, policies and the default policy. The name is empty.
    Acl,
    /// The members of the cluster. The name is empty.
    Operator,
}

/// What a rule allows. Of two rules about the same names, the greater one holds.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[allow(missing_docs, reason = "the words of Consul's rules")]
pub enum Grant {
    Read,
    Write,
    Deny,
}

/// What holds for a name that no rule matches.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum DefaultPolicy {
    /// It may be read and written, except for [`Resource::Acl`].
    Allow,
    /// It may be neither read nor written.
    #[default]
    Deny,
}

/// One rule. A rule for an exact name wins over prefixes, and a longer prefix over a shorter one.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[allow(missing_docs, reason = "described above")]
pub struct Rule {
    pub resource: Resource,
    pub is_prefix: bool,
    pub name: String,
    pub grant: Grant,
}

/// A named list of rules.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
#[allow(missing_docs, reason = "the fields of Consul's API")]
pub struct AclPolicy {
    pub id: Uuid,
    pub name: String,
    pub description: String,
    /// The rules as their author wrote them.
    pub text: String,
    /// The state sorts them, and makes their names [canonical](Resource::canonical).
    pub rules: Vec<Rule>,
}

/// A named set of policies and identities, which tokens share. Its fields mean what those of a [`Token`] do.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
#[allow(missing_docs, reason = "the fields of Consul's API")]
pub struct AclRole {
    pub id: Uuid,
    pub name: String,
    pub description: String,
    pub policies: Vec<String>,
    pub service_identities: Vec<String>,
    pub node_identities: Vec<String>,
}

/// A token.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
#[allow(missing_docs, reason = "the fields of Consul's API")]
pub struct Token {
    pub accessor: Uuid,
    pub secret: Secret,
    /// Tools such as Terraform read the secret back, so it is stored from cluster version 3 on. Older tokens have none.
    pub secret_text: Option<SecretText>,
    pub description: String,
    /// The ids of its policies. A request may give names instead, which the state replaces.
    pub policies: Vec<String>,
    /// The same for its roles, whose rights it has too.
    pub roles: Vec<String>,
    /// It may write these services, and read all services and nodes.
    pub service_identities: Vec<String>,
    /// It may write these nodes, and read all services.
    pub node_identities: Vec<String>,
    /// It is only shown: with one datacenter, it has no effect.
    pub is_local: bool,
    /// Unix time, for people.
    pub created_ms: u64,
    /// It is deleted no sooner than so long after its creation; 0 is never.
    pub ttl_ms: u64,
    /// Set by the state: the timer of `ttl_ms`, or 0.
    pub timer: i64,
}

/// What a caller may do.
#[derive(Debug)]
pub(crate) enum Rights<'a> {
    All,
    Of(Sources<'a>),
}

/// The policies and identities of a token and of its roles, and the default policy.
#[derive(Default, Debug)]
pub(crate) struct Sources<'a> {
    pub(crate) policies: Vec<&'a AclPolicy>,
    pub(crate) default: DefaultPolicy,
    services: BTreeSet<Cow<'a, str>>,
    nodes: BTreeSet<Cow<'a, str>>,
}

/// How specific a rule is, and what it grants. The greatest match decides.
type Match = (usize, Grant);

impl Secret {
    /// The hash of this secret. A request without one has the secret `anonymous`.
    #[must_use]
    pub fn of(secret: &str) -> Self {
        let secret = if secret.is_empty() { "anonymous" } else { secret };
        Self(Sha256::digest(secret).into())
    }
}

impl Resource {
    /// Every resource.
    pub const ALL: [Self; 8] = [
        Self::Key,
        Self::Service,
        Self::Node,
        Self::Session,
        Self::Event,
        Self::Agent,
        Self::Acl,
        Self::Operator,
    ];

    /// The name by which rules match. The catalog ignores the case of nodes and services, so rules must too.
    #[must_use]
    pub fn canonical(self, name: &str) -> Cow<'_, str> {
        let ignores_case = matches!(self, Self::Service | Self::Node | Self::Session);
        if ignores_case && name.bytes().any(|it| it.is_ascii_uppercase()) {
            name.to_ascii_lowercase().into()
        } else {
            name.into()
        }
    }
}

impl DefaultPolicy {
    /// Reads `allow` or `deny`.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        [Self::Allow, Self::Deny].into_iter().find(|it| it.name() == text)
    }

    /// `allow` or `deny`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Allow => "allow",
            Self::Deny => "deny",
        }
    }

    const fn grant(self, resource: Resource) -> Grant {
        match (self, resource) {
            (Self::Deny, _) | (_, Resource::Acl) => Grant::Deny,
            (Self::Allow, _) => Grant::Write,
        }
    }
}

impl AclPolicy {
    /// The greatest rule of this kind whose name is not above `name`.
    fn floor(&self, resource: Resource, is_prefix: bool, name: &[u8]) -> Option<&Rule> {
        let kind = (resource, is_prefix);
        let end = self.rules.partition_point(|it| {
            ((it.resource, it.is_prefix), it.name.as_bytes()) <= (kind, name)
        });
        self.rules.get(end.checked_sub(1)?).filter(|it| (it.resource, it.is_prefix) == kind)
    }

    fn exact(&self, resource: Resource, name: &str) -> Option<Match> {
        let rule = self.floor(resource, false, name.as_bytes()).filter(|it| it.name == name)?;
        Some((usize::MAX, rule.grant))
    }

    fn longest_prefix(&self, resource: Resource, mut name: &[u8]) -> Option<Match> {
        loop {
            let rule = self.floor(resource, true, name)?;
            let shared = rule.name.bytes().zip(name).take_while(|(a, b)| a == *b).count();
            if shared == rule.name.len() {
                return Some((shared, rule.grant));
            }
            name = name.get(..shared)?;
        }
    }
}

impl AclRole {
    pub(crate) const fn link_count(&self) -> usize {
        self.policies.len() + self.service_identities.len() + self.node_identities.len()
    }
}

impl Token {
    /// The Unix time in milliseconds at which it expires, if it does.
    #[must_use]
    pub fn expires_ms(&self) -> Option<u64> {
        (self.ttl_ms > 0).then(|| self.created_ms.saturating_add(self.ttl_ms))
    }

    /// Without those of its roles.
    pub(crate) const fn link_count(&self) -> usize {
        let identities = self.service_identities.len() + self.node_identities.len();
        self.policies.len() + self.roles.len() + identities
    }
}

impl<'a> Sources<'a> {
    /// Adds the identities of a token or a role.
    pub(crate) fn add(&mut self, services: &'a [String], nodes: &'a [String]) {
        self.services.extend(services.iter().map(|it| Resource::Service.canonical(it)));
        self.nodes.extend(nodes.iter().map(|it| Resource::Node.canonical(it)));
    }

    fn identity(&self, resource: Resource, name: &str) -> Option<Match> {
        let Self { services, nodes, .. } = self;
        let (own, reads_all) = match resource {
            Resource::Service => (services, !services.is_empty() || !nodes.is_empty()),
            Resource::Node => (nodes, !services.is_empty()),
            _ => return None,
        };
        let writes = own.contains(name).then_some((usize::MAX, Grant::Write));
        writes.or(reads_all.then_some((0, Grant::Read)))
    }

    /// Whether an identity lets it write some name of this resource.
    fn has_identity(&self, resource: Resource) -> bool {
        match resource {
            Resource::Service => !self.services.is_empty(),
            Resource::Node => !self.nodes.is_empty(),
            _ => false,
        }
    }
}

impl Rights<'_> {
    /// `as_prefix`: what holds for the names below `name` that have no rule of their own.
    fn grant(&self, resource: Resource, name: &str, as_prefix: bool) -> Grant {
        let Self::Of(sources) = self else { return Grant::Write };
        let name = &*resource.canonical(name);
        let of_policy = |policy: &&AclPolicy| {
            let exact = policy.exact(resource, name).filter(|_| !as_prefix);
            exact.or_else(|| policy.longest_prefix(resource, name.as_bytes()))
        };
        let of_policies = sources.policies.iter().filter_map(of_policy);
        let best = of_policies.chain(sources.identity(resource, name)).max();
        best.map_or(sources.default.grant(resource), |(_, grant)| grant)
    }

    fn rules(&self) -> impl Iterator<Item = &Rule> {
        let policies = if let Self::Of(it) = self { it.policies.as_slice() } else { &[] };
        policies.iter().flat_map(|policy| &policy.rules)
    }

    /// Whether some name of this resource may have a grant that is `wanted`. It errs only towards yes, where one policy
    /// overrides a rule of another.
    fn grants_any(&self, resource: Resource, wanted: fn(Grant) -> bool) -> bool {
        let has_names = !matches!(resource, Resource::Acl | Resource::Operator);
        wanted(self.grant(resource, "", has_names))
            || matches!(self, Self::Of(sources) if sources.has_identity(resource))
            || self.rules().any(|it| it.resource == resource && wanted(it.grant))
    }

    /// Whether anything at all may be read, and anything at all be written.
    pub(crate) fn access(&self) -> Access {
        let writes_any = |resource| self.grants_any(resource, |it| it == Grant::Write);
        Access {
            read: Resource::ALL.into_iter().any(|it| self.reads_any(it)),
            write: Resource::ALL.into_iter().any(writes_any),
        }
    }

    pub(crate) fn reads(&self, resource: Resource, name: &str) -> bool {
        self.grant(resource, name, false) != Grant::Deny
    }

    pub(crate) fn writes(&self, resource: Resource, name: &str) -> bool {
        self.grant(resource, name, false) == Grant::Write
    }

    /// The work of checking one name.
    pub(crate) const fn work(&self) -> u64 {
        match self {
            Self::All => 0,
            Self::Of(sources) => Meter::STEP * (1 + sources.policies.len() as u64),
        }
    }

    /// The work of looking at all rules below a prefix.
    pub(crate) fn work_below(&self, prefix: &str) -> u64 {
        self.rules()
            .map(|it| if it.name.starts_with(prefix) { self.work() } else { Meter::STEP / 4 })
            .sum()
    }

    /// Whether some name of this resource may be read.
    pub(crate) fn reads_any(&self, resource: Resource) -> bool {
        self.grants_any(resource, |it| it != Grant::Deny)
    }

    /// The rules for keys that have this prefix.
    fn rules_below<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a Rule> {
        self.rules().filter(move |it| it.resource == Resource::Key && it.name.starts_with(prefix))
    }

    /// Whether every key with this prefix may be read, whichever keys there are.
    pub(crate) fn reads_keys_below(&self, prefix: &str) -> bool {
        self.grant(Resource::Key, prefix, true) != Grant::Deny
            && self.rules_below(prefix).all(|it| it.grant != Grant::Deny)
    }

    /// Ranges of the table, in order and disjoint, that have all keys with this prefix that may be read. A read of
    /// only these costs, and tells, nothing about the other keys.
    pub(crate) fn readable_ranges(&self, prefix: &str) -> Vec<KeyRange> {
        let below = |name: &str| {
            let start = key::pair(name);
            KeyRange::Span { end: key::end_of(&start), start }
        };
        if self.grant(Resource::Key, prefix, true) != Grant::Deny {
            return Vec::from([below(prefix)]);
        }
        let mut rules: Vec<&Rule> =
            self.rules_below(prefix).filter(|it| it.grant != Grant::Deny).collect();
        rules.sort_unstable_by_key(|it| (&it.name, !it.is_prefix));
        rules.dedup_by(|next, kept| {
            next.name == kept.name || kept.is_prefix && next.name.starts_with(&kept.name)
        });
        let range = |it: &Rule| {
            if it.is_prefix { below(&it.name) } else { KeyRange::One(key::pair(&it.name)) }
        };
        rules.into_iter().map(range).collect()
    }

    /// Whether every key with this prefix may be written.
    pub(crate) fn writes_keys_below(&self, prefix: &str) -> bool {
        let below = self.rules_below(prefix);
        let mut all = below.map(|it| (it.name.as_str(), it.is_prefix)).chain([(prefix, true)]);
        all.all(|(name, as_prefix)| self.grant(Resource::Key, name, as_prefix) == Grant::Write)
    }
}
