//! The rows of the table, and the values that belong to neither the catalog nor the ACLs.

use crate::acl::{AclPolicy, AclRole, DefaultPolicy, Token};
use crate::catalog::{Check, Node, Service};
use crate::key;
use crate::presence::Presence;
use crate::uuid::Uuid;
use alloc::boxed::Box;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::Revision;
use bytes::Bytes;

/// One row.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Row {
    /// The name of its table, a slash, and its key there.
    pub key: Bytes,
    /// Consul's `CreateIndex`.
    pub created: Revision,
    /// Consul's `ModifyIndex`.
    pub modified: Revision,
    /// What it holds.
    pub value: Value,
}

/// What a row holds.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "most variants are named after their types")]
pub enum Value {
    Pair(Pair),
    Session(Box<Session>),
    Node(Box<Node>),
    Service(Box<Service>),
    Check(Box<Check>),
    Event(Box<Event>),
    Token(Box<Token>),
    Policy(Box<AclPolicy>),
    Role(Box<AclRole>),
    DefaultPolicy(DefaultPolicy),
    Presence(Box<Presence>),
    /// The boot ID that the agent of a node last reported. Such rows exist from cluster version 3 on.
    BootId(Uuid),
    /// A lock delay, which ends with this timer.
    Delay {
        timer: i64,
    },
    /// An entry of a secondary index: the key of another row.
    Link(Bytes),
    /// A topic of blocking queries. Only its revision matters.
    Topic,
    /// A tombstone, which keeps the index of a query from falling.
    Deleted,
}

/// The value of a key.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Pair {
    /// Any bytes.
    pub value: Bytes,
    /// A number for the client's own use.
    pub flags: u64,
    /// How often the lock was acquired. Unlike in Consul, a plain write keeps it.
    pub lock_index: u64,
    /// The holder of the lock.
    pub session: Option<Uuid>,
}

/// A session, which holds locks until it ends.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Session {
    /// Chosen at random by the node that received the request.
    pub id: Uuid,
    /// For people.
    pub name: String,
    /// It ends with this node.
    pub node: String,
    /// It ends when one of these checks of the node is critical or gone.
    pub node_checks: Vec<String>,
    /// The same, for checks of services.
    pub service_checks: Vec<String>,
    /// For how many nanoseconds after its end nobody can acquire its keys.
    pub lock_delay_ns: u64,
    /// Whether its keys are deleted at its end, and not only released.
    pub deletes_keys: bool,
    /// The TTL as the client wrote it.
    pub ttl_text: String,
    /// The TTL; 0 is none. The session ends twice this time after its last renewal, as clients expect.
    pub ttl_ms: u64,
    /// Set by the state: the timer that a renewal restarts, or 0.
    pub timer: i64,
}

/// A user event.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Event {
    /// Chosen at random by the node that received the request.
    pub id: Uuid,
    /// What watches select it by.
    pub name: String,
    /// Any bytes.
    pub payload: Bytes,
}

impl Row {
    /// The key of a pair, as its client knows it.
    #[must_use]
    pub fn pair_key(&self) -> &str {
        let name = self.key.strip_prefix(key::PAIRS.as_bytes()).unwrap_or_default();
        str::from_utf8(name).unwrap_or_default()
    }

    /// The id and the name of a policy or a role.
    #[must_use]
    pub fn id_and_name(&self) -> Option<(Uuid, &str)> {
        match &self.value {
            Value::Policy(policy) => Some((policy.id, &policy.name)),
            Value::Role(role) => Some((role.id, &role.name)),
            _ => None,
        }
    }

    /// A check without its copy of its service's tags. Any other row stays as it is.
    pub(crate) fn without_tags(row: &Arc<Self>) -> Arc<Self> {
        let Some(check) = row.check().filter(|it| !it.service_tags.is_empty()) else {
            return Arc::clone(row);
        };
        let value = Value::Check(Check { service_tags: Vec::new(), ..check.clone() }.into());
        Self { key: row.key.clone(), created: row.created, modified: row.modified, value }.into()
    }

    /// A token without its secret. Any other row stays as it is.
    pub(crate) fn without_secret(row: &Arc<Self>) -> Arc<Self> {
        let Some(token) = row.token().filter(|it| it.secret_text.is_some()) else {
            return Arc::clone(row);
        };
        let value = Value::Token(Token { secret_text: None, ..token.clone() }.into());
        Self { key: row.key.clone(), created: row.created, modified: row.modified, value }.into()
    }

    /// A pair without its value. Any other row stays as it is.
    pub(crate) fn without_value(row: &Arc<Self>) -> Arc<Self> {
        let Some(pair) = row.pair().filter(|it| !it.value.is_empty()) else {
            return Arc::clone(row);
        };
        let value = Value::Pair(Pair { value: Bytes::new(), ..*pair });
        Self { key: row.key.clone(), created: row.created, modified: row.modified, value }.into()
    }
}

macro_rules! accessors {
    ($($name:ident: $variant:ident -> $type:ty),*) => {
        impl Row {
            $(
                #[doc = concat!("The value, if it is a [`Value::", stringify!($variant), "`].")]
                #[must_use]
                pub fn $name(&self) -> Option<&$type> {
                    if let Value::$variant(it) = &self.value { Some(it) } else { None }
                }
            )*
        }
    };
}

accessors! {
    pair: Pair -> Pair, session: Session -> Session, node: Node -> Node, service: Service -> Service,
    check: Check -> Check, event: Event -> Event, token: Token -> Token, policy: Policy -> AclPolicy,
    role: Role -> AclRole, default_policy: DefaultPolicy -> DefaultPolicy, presence: Presence -> Presence,
    boot_id: BootId -> Uuid
}

impl Session {
    /// The ids of all checks that it depends on.
    pub fn checks(&self) -> impl Iterator<Item = &str> {
        self.node_checks.iter().chain(&self.service_checks).map(String::as_str)
    }
}
