//! The binary encoding of rows, commands, queries and responses. Each enum variant is encoded as a
//! tag followed by its fields in order.

use crate::acl::{
    AclPolicy, AclRole, DefaultPolicy, Grant, Resource, Rule, Secret, SecretText, Token,
};
use crate::catalog::{Check, Endpoint, Health, Monitor, Node, Service};
use crate::presence::{AgentRun, Enrollment, HeartbeatContext, Liveness, Presence, Report, Update};
use crate::request::{Action, Command, Op, Query, Read, RowRange, Target, Verb};
use crate::response::{Failure, Rejection, Response};
use crate::row::{Event, Pair, Row, Session, Value};
use crate::uuid::Uuid;
use alloc::string::String;
use alloc::vec::Vec;
use base::codec::{self, Codec, Reader, Writer};
use base::{record, variants};

impl Codec for Uuid {
    fn put(&self, out: &mut Vec<u8>) {
        self.0.to_be_bytes().put(out);
    }

    fn take(reader: &mut Reader) -> codec::Read<Self> {
        Codec::take(reader).map(u128::from_be_bytes).map(Self)
    }

    fn footprint(&self) -> usize {
        self.0.to_be_bytes().len()
    }
}

base::newtypes!(Secret);

record!(Row { key, created, modified, value });
record!(Pair { value, flags, lock_index, session });
record!(Event { id, name, payload });
record!(Node { name, id, address, tagged_addresses, meta });
record!(Endpoint { address, port });
record!(Rule { resource, is_prefix, name, grant });
record!(AclPolicy { id, name, description, text, rules });
record!(AclRole { id, name, description, policies, service_identities, node_identities });
record!(RowRange { start, end });

/// Introduces [`Command::writable`]. It is not a tag of the token, so all other commands keep the
/// encoding of cluster version 3.
const TAG_CONFINED: u8 = 2;

impl base::codec::Codec for Command {
    fn put(&self, out: &mut Vec<u8>) {
        if let Some(writable) = &self.writable {
            out.push(TAG_CONFINED);
            writable.put(out);
        }
        self.token.put(out);
        self.action.put(out);
    }

    fn take(reader: &mut Reader) -> base::codec::Read<Self> {
        let mut writable = None;
        if reader.clone().u8() == Ok(TAG_CONFINED) {
            reader.u8()?;
            writable = Some(Codec::take(reader)?);
        }
        Ok(Self { token: Codec::take(reader)?, action: Codec::take(reader)?, writable })
    }

    fn footprint(&self) -> usize {
        self.token.footprint() + self.action.footprint() + self.writable.footprint()
    }
}
record!(Query { token, read });
record!(Op { verb, index, target });
record!(Report { id, status, output });
record!(Monitor { kind, definition, interval_ms, timeout_ms });
record!(AgentRun { node, started_ms });
record!(Enrollment { node, started_ms, interval_ms });
record!(HeartbeatContext { boot_id, seen_revision });
record!(Presence { agent, id, address, liveness, interval_ms, timer, extensions, sequence });
record!(Response { revision, index, rows, is_filtered, failures });
record!(Failure { op, why });
record! {
    Session { id, name, node, node_checks, service_checks, lock_delay_ns, deletes_keys, ttl_text, ttl_ms, timer }
}
record! { Service {
    node, id, name, tags, address, port, tagged_addresses, meta, weight_passing, weight_warning, enable_tag_override
} }
record! { Check {
    node, id, name, notes, status, output, service_id, service_name, service_tags, monitor
} }

/// Flag bits in the byte that only held the `is_local` boolean before cluster version 3. Tokens
/// without a plaintext secret keep their old encoding.
const IS_LOCAL: u8 = 1;
const HAS_SECRET_TEXT: u8 = 2;

impl Codec for Token {
    fn put(&self, out: &mut Vec<u8>) {
        self.accessor.put(out);
        self.secret.put(out);
        self.description.put(out);
        for list in self.lists() {
            list.put(out);
        }
        let has_text = if self.secret_text.is_some() { HAS_SECRET_TEXT } else { 0 };
        out.put_u8(has_text | if self.is_local { IS_LOCAL } else { 0 });
        self.created_ms.put(out);
        self.ttl_ms.put(out);
        self.timer.put(out);
        if let Some(SecretText(text)) = &self.secret_text {
            text.put(out);
        }
    }

    fn take(reader: &mut Reader) -> codec::Read<Self> {
        let mut token = Self {
            accessor: Codec::take(reader)?,
            secret: Codec::take(reader)?,
            description: Codec::take(reader)?,
            policies: Codec::take(reader)?,
            roles: Codec::take(reader)?,
            service_identities: Codec::take(reader)?,
            node_identities: Codec::take(reader)?,
            ..Self::default()
        };
        let flags = reader.u8()?;
        if flags > IS_LOCAL | HAS_SECRET_TEXT {
            return codec::invalid("token flags", flags);
        }
        token.is_local = flags & IS_LOCAL != 0;
        token.created_ms = Codec::take(reader)?;
        token.ttl_ms = Codec::take(reader)?;
        token.timer = Codec::take(reader)?;
        if flags & HAS_SECRET_TEXT != 0 {
            token.secret_text = Some(SecretText(Codec::take(reader)?));
        }
        Ok(token)
    }

    fn footprint(&self) -> usize {
        let ids = self.accessor.footprint() + self.secret.footprint();
        let lists: usize = self.lists().into_iter().map(Codec::footprint).sum();
        let times = self.created_ms.footprint() + self.ttl_ms.footprint() + self.timer.footprint();
        let text = self.secret_text.as_ref().map_or(0, |it| it.0.footprint());
        ids + self.description.footprint() + lists + self.is_local.footprint() + times + text
    }
}

impl Token {
    /// Returns the token's lists in the order they are encoded.
    const fn lists(&self) -> [&Vec<String>; 4] {
        [&self.policies, &self.roles, &self.service_identities, &self.node_identities]
    }
}

variants! { Health { 1 => Passing, 2 => Warning, 3 => Critical } }
variants! { Grant { 1 => Read, 2 => Write, 3 => Deny } }
variants! { DefaultPolicy { 1 => Allow, 2 => Deny } }
variants! { Liveness { 1 => Alive, 2 => Suspect, 3 => Unresponsive, 4 => Failed, 5 => Left } }
variants! { Update { 1 => Define { service, checks }, 2 => Report(reports), 3 => Remove { services, checks } } }
variants! { Target { 1 => Pair { key, value, flags, session }, 2 => Node(it), 3 => Service(it), 4 => Check(it) } }

variants! { Resource {
    1 => Key, 2 => Service, 3 => Node, 4 => Session, 5 => Event, 6 => Agent, 7 => Acl, 8 => Operator,
} }

variants! { Value {
    1 => Pair(it), 2 => Session(it), 3 => Node(it), 4 => Service(it), 5 => Check(it), 6 => Event(it), 7 => Token(it),
    8 => Policy(it), 9 => Presence(it), 10 => Delay { timer }, 11 => Link(key), 12 => Topic, 13 => Deleted,
    14 => BootId(it),
    30 => Role(it), 31 => DefaultPolicy(it),
} }

variants! { Verb {
    1 => Set, 2 => Cas, 3 => Lock, 4 => Unlock, 5 => Get, 6 => GetOrEmpty, 7 => GetTree, 8 => CheckIndex,
    9 => CheckSession, 10 => CheckNotExists, 11 => Delete, 12 => DeleteTree, 13 => DeleteCas, 14 => Register,
} }

variants! { Action {
    1 => Txn { ops, wants_rows },
    2 => CreateSession(session),
    3 => DestroySession(id),
    4 => Fire(event),
    5 => Bootstrap { token, default_policy },
    6 => SetToken { token, is_update },
    7 => DeleteToken(accessor),
    8 => SetPolicy { policy, is_update },
    9 => DeletePolicy(id),
    30 => SetRole { role, is_update },
    31 => DeleteRole(id),
    32 => CloneToken { original, token },
    33 => SetDefaultPolicy(default_policy),
    10 => Members(members),
    11 => Enroll(enrollment),
    12 => Reconcile { agent, sequence, update },
    13 => Expire { ids },
    14 => Renew { new_leader, ids },
    15 => Leave(agent),
    16 => ForceLeave { node, prunes },
    17 => MoveAgents(members),
    18 => Replace(enrollment),
    19 => Heartbeat { enrollment, context },
} }

variants! { Read {
    1 => Pair(key), 2 => Pairs(prefix), 3 => Txn(ops), 4 => Session(id), 5 => Sessions(node), 6 => Nodes, 7 => Services,
    8 => Checks, 9 => Instances(name), 10 => Node(name), 11 => Agent(name), 12 => Events, 13 => OwnToken,
    14 => Tokens(accessor), 15 => Policies, 16 => Permission(resource, name), 17 => SessionToRenew(id),
    18 => Presence(node), 19 => Renew(timer), 20 => Agents,
    21 => InstancesUnless(name, index), 22 => Keys(prefix), 23 => InstancesWithoutChecks(name),
    24 => InstancesWithOwnChecks(name), 25 => OwnRights { node, writes }, 26 => PresenceAndBoot(node),
    27 => MayFailChecks { node, checks, writable }, 28 => MayControlAgent,
    30 => Roles, 31 => DefaultPolicy,
} }

variants! { Rejection {
    1 => Denied, 2 => UnknownToken, 3 => AclDisabled, 4 => NoSpace, 5 => TooLarge, 6 => Stale, 7 => Missing, 8 => Exists,
    9 => Locked, 10 => LockDelay, 11 => NotHolder, 12 => UnknownSession, 13 => Conflict(text), 14 => TooCostly,
} }
