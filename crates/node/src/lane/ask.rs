//! Requests as the lane admits them and gives them to a group.

use super::Lane;
use crate::event::{Action, Level, Queues, RequestError, Response, Status, WatchEvent, WatchOpen};
use crate::reads::Who;
use crate::replica::Replica;
use crate::request::{Body, Request, StateQuery};
use crate::writes::Owner;
use alloc::boxed::Box;
use alloc::vec::Vec;
use base::limits::{ENTRY_BYTES_MAX, WATCHES_MAX};
use base::{GroupId, NodeId, RequestId, Time, WatchKey};
use service::request::{Command, Envelope, Query};

impl Lane {
    pub(super) fn on_request(
        &mut self,
        now: Time,
        id: RequestId,
        request: Box<Request>,
        out: &mut Vec<Action>,
    ) {
        let Some(request) = self.permit(now, id, request, out) else { return };
        let Some(mut request) = self.find_shard(now, id, request, out) else { return };
        let group = request.group();
        let done = match core::mem::replace(&mut request.body, Body::Status) {
            Body::Status => self.status(now).map(|status| Response::Status(Box::new(status))),
            Body::Shards => Some(self.shards(now)),
            Body::Read(StateQuery::Service(query)) if query.is_for_leader() => {
                self.query_leader(now, id, group, query, out)
            }
            Body::Read(query) => self.query(now, id, group, (query, request.consistency), out),
            Body::Write(command) => self.write(now, id, &request.envelope(), command, out),
            Body::ChangeKeyspaces(change) => self.change_keyspaces(now, id, change, out),
            Body::ChangeMembers(change) => self.change_members(now, id, change, out),
            Body::ChangeUsers(change) => self.change_users(now, id, change, out),
            Body::MoveLeader(to) => self.move_leader(now, id, to, out),
        };
        if let Some(answer) = done {
            // Whoever answers does so in the term of the group that was asked about.
            let term = self.groups.get(group).map_or(1, Replica::term);
            self.requests.answer_at_once(id, term, answer);
        }
    }

    fn status(&self, now: Time) -> Option<Status> {
        let replica = self.groups.get(GroupId::DEFAULT)?;
        let (asks, ask_bytes) = self.requests.in_hand();
        let (log_bytes, messages) = (self.wal.pending_bytes(), self.outgoing.waiting());
        let mut status = replica.status();
        status.no_room = self.room.is_short();
        status.full_disks = self.full_disks(replica);
        status.disk_wait = self.stall.wait(now);
        status.lagging = self.connectivity.lagging.len();
        status.disk_stalled = self.stall.stalled(now);
        status.stalled_disks = self.stall.blocking(self.own.me, replica.members());
        status.healing.clone_from(&self.damage);
        status.queues = Queues { asks, ask_bytes, log_bytes, messages, ..status.queues };
        Some(status)
    }

    /// The members of a group whose full disks keep it from taking writes; nobody if enough others
    /// have space.
    pub(super) fn full_disks(&self, replica: &Replica) -> Vec<NodeId> {
        let (me, members) = (self.own.me, replica.members());
        if self.room.is_enough(me, members) { Vec::new() } else { self.room.full_of(me, members) }
    }

    /// Hands over `default`, and the metadata group if this node leads that too.
    fn move_leader(
        &mut self,
        now: Time,
        id: RequestId,
        to: NodeId,
        out: &mut Vec<Action>,
    ) -> Option<Response> {
        let leads = self.groups.get(GroupId::DEFAULT).is_some_and(Replica::leads);
        let known = self.peers.has(to) || to == self.own.me;
        match (leads, known, to == self.own.me) {
            (false, ..) => return Some(Response::Error(RequestError::NotLeader)),
            (_, false, _) => return Some(Response::Error(RequestError::BadTransferee)),
            (_, _, true) => return Some(Response::Moved),
            (true, true, false) => {}
        }
        if let Err(why) = self.requests.admit(now, id, GroupId::DEFAULT, size_of::<NodeId>()) {
            return Some(Response::Error(why));
        }
        for (group, waits) in [(GroupId::DIRECTORY, None), (GroupId::DEFAULT, Some(id))] {
            self.one(now, out, group, |replica, turn| {
                if replica.leads() {
                    replica.hand_over(turn, to, waits);
                }
            });
        }
        None
    }

    fn query(
        &mut self,
        now: Time,
        id: RequestId,
        group: GroupId,
        (query, consistency): (StateQuery, Level),
        out: &mut Vec<Action>,
    ) -> Option<Response> {
        let Some(replica) = self.groups.get(group) else { return Some(no_keyspace()) };
        // Who belongs to the cluster is told by nodes that know no leader, too: it is what
        // people want to know then. It is as new as what was applied here.
        let known = group == GroupId::DIRECTORY || replica.serves_weak();
        if consistency == Level::Serializable && known {
            if self.requests.checked_now() < replica.fence() {
                return Some(Response::Error(RequestError::RightsChanged));
            }
            let answer = replica.query(&query).unwrap_or_else(no_keyspace);
            // Before the directory's first entry is applied here, what this node was
            // started with is all that it knows of the others.
            return Some(match answer {
                Response::Members(none) if none.is_empty() => {
                    Response::Members(self.own.bootstrap.members.clone())
                }
                answer => answer,
            });
        }
        if query == (StateQuery::Snapshot { partial: true })
            && let Some(snapshot) = replica.left_alone(now, self.requests.timeout())
        {
            return Some(Response::Snapshot(snapshot));
        }
        if let Err(why) = self.requests.admit(now, id, group, size_of::<StateQuery>()) {
            return Some(Response::Error(why));
        }
        self.one(now, out, group, |replica, _| match consistency {
            Level::Serializable => replica.read_weak(id, query),
            Level::Linearizable => replica.read(Who::Client(id), query),
        });
        None
    }

    fn query_leader(
        &mut self,
        now: Time,
        id: RequestId,
        group: GroupId,
        query: Query,
        out: &mut Vec<Action>,
    ) -> Option<Response> {
        let service = self.groups.get(group).and_then(|it| it.machine().service());
        if !service.is_some_and(|state| state.answers(&query)) {
            return Some(no_keyspace());
        }
        if let Err(why) = self.requests.admit(now, id, group, size_of::<Query>()) {
            return Some(Response::Error(why));
        }
        self.one(now, out, group, |replica, turn| replica.query_leader(turn, id, query));
        None
    }

    fn write(
        &mut self,
        now: Time,
        id: RequestId,
        envelope: &Envelope,
        mut command: Command,
        out: &mut Vec<Action>,
    ) -> Option<Response> {
        let group = GroupId(envelope.keyspace.0);
        command.complete(&mut self.prng, self.lease_floor_s);
        let numbered = envelope.sequence.is_some();
        if let Some(rejected) = self.rejected(now, group, &command, numbered) {
            return Some(rejected);
        }
        let body = command.encode(envelope);
        if body.len() > ENTRY_BYTES_MAX {
            return Some(Response::Error(RequestError::TooLarge));
        }
        if !self.has_room(group, &command, body.len()) {
            return Some(Response::Error(RequestError::NoSpace));
        }
        if let Err(why) = self.requests.admit(now, id, group, body.len()) {
            return Some(Response::Error(why));
        }
        self.one(now, out, group, |replica, turn| {
            if command.waits_for_sweep() {
                replica.wait_for_sweep(id);
            }
            replica.write(turn, Owner::Client(id), body);
        });
        None
    }

    /// Whether the disks of a group have room for a command. Of what is left of a log, its leader
    /// knows.
    fn has_room(&self, group: GroupId, command: &Command, bytes: usize) -> bool {
        let frees = command.is_free();
        self.groups.get(group).is_none_or(|replica| {
            let left = if replica.leads() { self.wal.room() } else { u64::MAX };
            let left = left.saturating_sub(bytes as u64);
            self.room.admits(self.own.me, replica.members(), frees, left)
        })
    }

    /// What would be refused by every state, or for want of room, is refused
    /// here and costs no log entry.
    fn rejected(
        &mut self,
        now: Time,
        group: GroupId,
        command: &Command,
        numbered: bool,
    ) -> Option<Response> {
        let Self { groups, connectivity, .. } = self;
        let replica = groups.wake(now, group, |node| connectivity.heard(node));
        let takes = |it: &&mut Replica| {
            it.machine().service().is_some_and(|state| state.takes(command, numbered))
        };
        let Some(replica) = replica.filter(takes) else { return Some(no_keyspace()) };
        let has_space = replica.has_space(command);
        if numbered {
            return None; // the number is used up even by a command that is refused
        }
        replica.machine().service()?.refusal(command, has_space).map(Response::Service)
    }

    pub(super) fn open_watch(
        &mut self,
        now: Time,
        key: WatchKey,
        open: WatchOpen,
        out: &mut Vec<Action>,
    ) {
        if let Err(why) = self.permit_watch(now, key, &open) {
            return out.push(Action::Watch { key, term: 1, event: WatchEvent::Error(why) });
        }
        let group = match self.shard_of_watch(&open) {
            Ok(group) => group,
            Err(why) => {
                self.users.forget(key);
                return out.push(Action::Watch { key, term: 1, event: WatchEvent::Error(why) });
            }
        };
        let full = self.watches.len() >= WATCHES_MAX;
        let Self { groups, connectivity, .. } = self;
        let replica = groups.wake(now, group, |node| connectivity.heard(node));
        let opened = match replica
            .filter(|it| it.machine().service().is_some_and(|it| it.can_watch(&open.filter)))
        {
            _ if full => Err(RequestError::TooManyRequests),
            None => Err(RequestError::NoSuchKeyspace),
            Some(replica) => Ok((replica.term(), replica.watch(key, open))),
        };
        let (term, event) = match opened {
            Ok((term, revision)) => (term, WatchEvent::Opened { revision }),
            Err(why) => (1, WatchEvent::Error(why)),
        };
        if matches!(event, WatchEvent::Opened { .. }) {
            self.watches.insert(key, group);
        } else {
            self.users.forget(key);
        }
        out.push(Action::Watch { key, term, event });
    }
}

const fn no_keyspace() -> Response {
    Response::Error(RequestError::NoSuchKeyspace)
}
