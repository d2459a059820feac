//! ACL tokens, roles and policies, and the evaluation of their rules.

use crate::key;
use crate::uuid::Uuid;
use alloc::borrow::Cow;
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use base::checksum::{Digest, Sha256};
use model::{Access, KeyRange, Meter};

/// The ID of the built-in `global-management` policy, which allows everything.
pub const MANAGEMENT: Uuid = Uuid(1);

/// The accessor ID of the anonymous token, which is used for requests without a token.
pub const ANONYMOUS: Uuid = Uuid(2);

/// The maximum total number of policies, roles and identities linked to a token and its roles.
/// Every request made with the token evaluates all of them.
pub const TOKEN_LINKS_MAX: usize = 256;

/// The SHA-256 hash of a token's secret. Requests carry this hash rather than the secret itself.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Secret(pub [u8; 32]);

/// A token's plaintext secret, as sent by clients. It is redacted in `Debug` output.
#[derive(Clone, PartialEq, Eq)]
pub struct SecretText(pub String);

impl core::fmt::Debug for SecretText {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str("SecretText(..)")
    }
}

/// The type of resource that a rule applies to.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[allow(missing_docs, reason = "the names match Consul's ACL rules")]
pub enum Resource {
    Key,
    Service,
    Node,
    /// Sessions, identified by their node name.
    Session,
    Event,
    Agent,
    /// Tokens, roles, policies and the default policy. The resource name is always empty.
    Acl,
    /// The cluster membership. The resource name is always empty.
    Operator,
}

/// The access level granted by a rule. If two rules are equally specific, the later variant takes
/// precedence.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[allow(missing_docs, reason = "the names match Consul's ACL rules")]
pub enum Grant {
    Read,
    Write,
    Deny,
}

/// The policy for resources that do not match any rule.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum DefaultPolicy {
    /// Allows reads and writes, except for [`Resource::Acl`].
    Allow,
    /// Denies both reads and writes.
    #[default]
    Deny,
}

/// An ACL rule. Exact matches take precedence over prefix matches, and longer prefixes over shorter
/// ones.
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
#[allow(missing_docs, reason = "the fields match the Consul API")]
pub struct AclPolicy {
    pub id: Uuid,
    pub name: String,
    pub description: String,
    /// The original source text of the rules.
    pub text: String,
    /// The parsed rules. When the policy is stored, they are sorted and their names are made
    /// [canonical](Resource::canonical).
    pub rules: Vec<Rule>,
}

/// A named set of policies and identities that can be shared by tokens. The fields have the same
/// meaning as in [`Token`].
#[derive(Clone, PartialEq, Eq, Default, Debug)]
#[allow(missing_docs, reason = "the fields match the Consul API")]
pub struct AclRole {
    pub id: Uuid,
    pub name: String,
    pub description: String,
    pub policies: Vec<String>,
    pub service_identities: Vec<String>,
    pub node_identities: Vec<String>,
}

/// An ACL token.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
#[allow(missing_docs, reason = "the fields match the Consul API")]
pub struct Token {
    pub accessor: Uuid,
    pub secret: Secret,
    /// The plaintext secret, or `None` for tokens stored before cluster version 3. It is kept
    /// because tools such as Terraform read it back.
    pub secret_text: Option<SecretText>,
    pub description: String,
    /// The IDs of the token's policies. Requests may use names instead, which are resolved to IDs
    /// when the token is stored.
    pub policies: Vec<String>,
    /// The token's roles, in the same form as `policies`. The token inherits their permissions.
    pub roles: Vec<String>,
    /// The services that the token may write. A service identity also allows reading all services
    /// and nodes.
    pub service_identities: Vec<String>,
    /// The nodes that the token may write. A node identity also allows reading all services.
    pub node_identities: Vec<String>,
    /// Whether the token is local to its datacenter. This is informational, since there is only one
    /// datacenter.
    pub is_local: bool,
    /// The creation time in milliseconds since the Unix epoch, for display.
    pub created_ms: u64,
    /// The minimum time from creation until the token is deleted, in milliseconds. 0 means that it
    /// never expires.
    pub ttl_ms: u64,
    /// The ID of the expiry timer, or 0 for none. Set by the state machine.
    pub timer: i64,
}

/// A caller's effective permissions.
#[derive(Debug)]
pub(crate) enum Rights<'a> {
    All,
    Of(Sources<'a>),
}

/// The policies and identities of a token and its roles, along with the default policy.
#[derive(Default, Debug)]
pub(crate) struct Sources<'a> {
    pub(crate) policies: Vec<&'a AclPolicy>,
    pub(crate) default: DefaultPolicy,
    services: BTreeSet<Cow<'a, str>>,
    nodes: BTreeSet<Cow<'a, str>>,
}

/// A matching rule's specificity and grant. The greatest match takes precedence.
type Match = (usize, Grant);

impl Secret {
    /// Hashes a secret. An empty secret is treated as `anonymous`.
    #[must_use]
    pub fn of(secret: &str) -> Self {
        let secret = if secret.is_empty() { "anonymous" } else { secret };
        Self(Sha256::digest(secret).into())
    }
}

impl Resource {
    /// All resource types.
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

    /// Normalizes a name for matching against rules. Node and service names are case-insensitive in
    /// the catalog, so they must be case-insensitive in rules too.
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
    /// Parses `allow` or `deny`.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        [Self::Allow, Self::Deny].into_iter().find(|it| it.name() == text)
    }

    /// Returns `allow` or `deny`.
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
    /// Returns the last rule of the given kind whose name is less than or equal to `name`.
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
    /// Returns the expiration time in milliseconds since the Unix epoch, if the token has one.
    #[must_use]
    pub fn expires_ms(&self) -> Option<u64> {
        (self.ttl_ms > 0).then(|| self.created_ms.saturating_add(self.ttl_ms))
    }

    /// Returns the number of policies, roles and identities linked directly to this token.
    pub(crate) const fn link_count(&self) -> usize {
        let identities = self.service_identities.len() + self.node_identities.len();
        self.policies.len() + self.roles.len() + identities
    }
}

impl<'a> Sources<'a> {
    /// Adds the service and node identities of a token or role.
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

    /// Returns true if an identity grants write access to some resource of this type.
    fn has_identity(&self, resource: Resource) -> bool {
        match resource {
            Resource::Service => !self.services.is_empty(),
            Resource::Node => !self.nodes.is_empty(),
            _ => false,
        }
    }
}

impl Rights<'_> {
    /// Returns the effective grant for a resource. If `as_prefix` is true, returns the grant for
    /// names that start with `name` and have no rule of their own.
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

    /// Returns true if any resource of this type may have a grant that satisfies `wanted`. There
    /// are no false negatives, but there can be false positives when one policy overrides a rule in
    /// another.
    fn grants_any(&self, resource: Resource, wanted: fn(Grant) -> bool) -> bool {
        let has_names = !matches!(resource, Resource::Acl | Resource::Operator);
        wanted(self.grant(resource, "", has_names))
            || matches!(self, Self::Of(sources) if sources.has_identity(resource))
            || self.rules().any(|it| it.resource == resource && wanted(it.grant))
    }

    /// Returns whether the caller can read anything at all, and whether it can write anything at
    /// all.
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

    /// Returns the cost of checking one name.
    pub(crate) const fn work(&self) -> u64 {
        match self {
            Self::All => 0,
            Self::Of(sources) => Meter::STEP * (1 + sources.policies.len() as u64),
        }
    }

    /// Returns the cost of evaluating all rules under a prefix.
    pub(crate) fn work_below(&self, prefix: &str) -> u64 {
        self.rules()
            .map(|it| if it.name.starts_with(prefix) { self.work() } else { Meter::STEP / 4 })
            .sum()
    }

    /// Returns true if the caller may be able to read some resource of this type.
    pub(crate) fn reads_any(&self, resource: Resource) -> bool {
        self.grants_any(resource, |it| it != Grant::Deny)
    }

    /// Returns the key rules whose names start with `prefix`.
    fn rules_below<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a Rule> {
        self.rules().filter(move |it| it.resource == Resource::Key && it.name.starts_with(prefix))
    }

    /// Returns true if the caller can read every possible key with this prefix.
    pub(crate) fn reads_keys_below(&self, prefix: &str) -> bool {
        self.grant(Resource::Key, prefix, true) != Grant::Deny
            && self.rules_below(prefix).all(|it| it.grant != Grant::Deny)
    }

    /// Returns sorted, disjoint table ranges that cover all readable keys with this prefix. Reading
    /// only these ranges avoids spending time on the other keys or revealing anything about them.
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

    /// Returns true if the caller can write every possible key with this prefix.
    pub(crate) fn writes_keys_below(&self, prefix: &str) -> bool {
        let below = self.rules_below(prefix);
        let mut all = below.map(|it| (it.name.as_str(), it.is_prefix)).chain([(prefix, true)]);
        all.all(|(name, as_prefix)| self.grant(Resource::Key, name, as_prefix) == Grant::Write)
    }
}
