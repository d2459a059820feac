//! Dispatches to a group's state machine: the cluster metadata or a service.

use crate::request::StateQuery;
use crate::request::response::Response;
use crate::request::rights::check_change;
use crate::request::snapshot::Source;
use crate::state::read::read;
use alloc::boxed::Box;
use alloc::vec::Vec;
use any_model::{ServiceKind, State};
use base::codec::CodecError;
use base::{GroupId, Incarnation, Index, KeyspaceId, NodeId, Revision, mutant};
use bytes::Bytes;
use consensus::entry::{Entry, EntryKind};
use metadata::state::change::Change;
use metadata::state::{LocalNode, Metadata};
use model::LargeValues;
use model::machine::entry;
use model::machine::rebuild::RebuildState;
use model::value::ValueNeeds;
use model::{BadRequest, Metered, Summary, Version, WriteNumber};
use placement::sizing::DataSize;
use placement::sizing::LogRoom;

/// The state machine of one group.
#[derive(Clone, Debug)]
#[expect(clippy::large_enum_variant, reason = "a node has one for each group, and seldom moves it")]
pub enum GroupMachine {
    /// Group 0.
    Metadata(Metadata),
    /// Every other group.
    Service(Box<State>),
    /// A service whose data has been freed to make room for a fetched checkpoint.
    Unloaded(Box<Unloaded>),
}

/// What remains of a service's state until a fetched checkpoint is loaded. It answers no query and applies no entry.
#[derive(Clone, Debug)]
pub struct Unloaded {
    /// An empty state of the same service, which knows the commands, queries and watches that the service takes.
    empty: State,
    applied: Index,
    fence: u64,
    hash: u64,
    summary: Summary,
    large_values: LargeValues,
    /// The index of the checkpoint.
    checkpoint: Index,
    /// The entries after the checkpoint that were committed meanwhile: the log may evict them. It is empty unless
    /// the replica catches up without the checkpoint while that is loaded.
    pub(crate) committed: Vec<Entry>,
}

impl Unloaded {
    /// The index of the next entry that belongs in `committed`.
    pub(crate) fn next_index(&self) -> Index {
        self.committed.last().map_or(self.checkpoint, |entry| entry.index).next()
    }
}

impl GroupMachine {
    /// An empty state machine. Only shards of named keyspaces can have a service other than etcd.
    pub fn new(group: GroupId, kind: ServiceKind) -> Self {
        match group {
            GroupId::METADATA => Self::Metadata(Metadata::default()),
            GroupId(shard) => Self::Service(Box::new(State::new(kind, KeyspaceId(shard)))),
        }
    }

    /// How far the log is applied.
    pub fn applied(&self) -> Index {
        match self {
            Self::Metadata(metadata) => metadata.applied(),
            Self::Service(state) => state.applied(),
            Self::Unloaded(unloaded) => unloaded.applied,
        }
    }

    /// Gives up the state of a service until the checkpoint at `checkpoint` is loaded. Returns it, to be freed.
    pub(crate) fn unload(
        &mut self,
        group: GroupId,
        checkpoint: Index,
        committed: Vec<Entry>,
    ) -> Option<Self> {
        let state = self.service()?;
        let unloaded = Unloaded {
            empty: State::new(state.service(), KeyspaceId(group.0)),
            applied: state.applied(),
            fence: state.fence(),
            hash: state.hash(),
            summary: state.summary(),
            large_values: state.large_values(),
            checkpoint,
            committed,
        };
        Some(core::mem::replace(self, Self::Unloaded(Box::new(unloaded))))
    }

    /// Whether the data is in memory.
    pub(crate) const fn is_loaded(&self) -> bool {
        !matches!(self, Self::Unloaded(_))
    }

    /// A state that tells which commands, queries and watches the service takes. It may lack the data.
    pub(crate) fn service_interface(&self) -> Option<&State> {
        match self {
            Self::Unloaded(unloaded) => Some(&unloaded.empty),
            _ => self.service(),
        }
    }

    /// The data model; `None` for the metadata.
    pub fn kind(&self) -> Option<ServiceKind> {
        self.service_interface().map(State::service)
    }

    /// The statistics of a service; zeros for the metadata.
    pub(crate) fn summary(&self) -> Summary {
        match self {
            Self::Unloaded(unloaded) => unloaded.summary.clone(),
            _ => self.service().map_or_else(Summary::default, State::summary),
        }
    }

    /// The revision of a service; zero for the metadata.
    pub(crate) fn revision(&self) -> Revision {
        match self {
            Self::Unloaded(unloaded) => unloaded.summary.revision,
            _ => self.service().map_or(Revision::ZERO, State::revision),
        }
    }

    /// The fence of a service; zero for the metadata.
    pub(crate) fn fence(&self) -> u64 {
        match self {
            Self::Unloaded(unloaded) => unloaded.fence,
            _ => self.service().map_or(0, State::fence),
        }
    }

    /// How far a rebuild has come with a loaded shard.
    pub(crate) fn rebuild_state(&self) -> RebuildState {
        self.service().map(State::rebuild_state).copied().unwrap_or_default()
    }

    /// The part of a service's state that stays on disk.
    pub(crate) fn large_values(&self) -> LargeValues {
        match self {
            Self::Unloaded(unloaded) => unloaded.large_values,
            _ => self.service().map(State::large_values).unwrap_or_default(),
        }
    }

    /// The size of its data, with the history.
    pub(crate) fn size(&self) -> DataSize {
        let large = self.large_values().bytes;
        DataSize { small: self.summary().bytes.saturating_sub(large), large }
    }

    /// The size without the history, which is what a rebuild copies.
    pub(crate) fn live_size(&self) -> DataSize {
        let summary = self.summary();
        let values = self.large_values();
        let large = values.bytes.saturating_sub(values.history);
        DataSize { small: summary.bytes.saturating_sub(summary.history + large), large }
    }

    /// The large values that the next entry needs. It can be applied once none is missing, while they are held.
    #[must_use]
    pub fn needs(&self, entry: &Entry, is_awaited: &dyn Fn() -> bool) -> ValueNeeds {
        let state = self.service().filter(|_| entry.kind == EntryKind::Command);
        state.map_or(ValueNeeds::NONE, |it| it.needs(&entry.body, is_awaited))
    }

    /// Applies one committed entry. `is_awaited` says whether a client of this node may wait for its response.
    pub fn apply(
        &mut self,
        entry: &Entry,
        is_awaited: &dyn Fn() -> bool,
    ) -> Result<Option<Response>, CodecError> {
        let command = entry.kind == EntryKind::Command;
        match self {
            Self::Metadata(metadata) => {
                let change = command.then(|| Change::decode_authorized(&entry.body)).transpose()?;
                let allowed = change
                    .as_ref()
                    .map_or(Ok(()), |(caller, _)| check_change(metadata.users(), caller));
                if let Err(why) = mutant!(RevocationFenceIgnored, allowed, Ok(())) {
                    metadata.apply(entry.index, None);
                    return Ok(Some(Response::Error(why)));
                }
                Ok(metadata
                    .apply(entry.index, change.map(|(_, change)| change))
                    .map(Response::from))
            }
            Self::Service(state) if command => {
                let applied = state.apply(entry.index, entry.log_time, &entry.body, is_awaited)?;
                Ok(Some(applied.map_or_else(Response::Error, |it| {
                    it.map_or(Response::Done, Response::Service)
                })))
            }
            Self::Service(state) => {
                state.skip(entry.index);
                Ok(None)
            }
            Self::Unloaded(_) => {
                base::invariant!(I80, false, "{} is applied to an unloaded state", entry.index);
                Err(CodecError::Invalid { what: "index in an unloaded state", got: entry.index.0 })
            }
        }
    }

    /// The room that a command needs in the logs; `None` if [`GroupMachine::apply`] cannot decode it.
    pub(crate) fn needed_room(&self, body: &Bytes) -> Option<LogRoom> {
        match self {
            Self::Metadata(_) => Change::decode(body).ok().map(|_| LogRoom::Compactions),
            _ => self.service_interface()?.needed_room(body),
        }
    }

    /// The version that introduced a command; `None` if [`GroupMachine::apply`] cannot decode it.
    pub(crate) fn since(&self, body: &Bytes) -> Option<Version> {
        match self {
            Self::Metadata(_) => Change::decode(body).ok().map(|change| change.since()),
            _ => self.service_interface()?.since(body),
        }
    }

    /// The client and sequence number of a command, if it is numbered.
    pub(crate) fn number(&self, body: &Bytes) -> Option<WriteNumber> {
        self.service_interface().and_then(|_| entry::envelope(body).ok()?.number())
    }

    /// Reads the current state. A query for another kind of machine gets [`RequestError::Bad(BadRequest::NoSuchKeyspace)`].
    pub(super) fn query(&self, query: &StateQuery, work_max: Option<u64>) -> Metered<Response> {
        if let Self::Service(state) = self {
            return read(state, query, work_max);
        }
        let unknown = Response::Error(BadRequest::NoSuchKeyspace.into());
        let Self::Metadata(metadata) = self else { return Metered { value: unknown, work: 0 } };
        let value = match query {
            StateQuery::Rebuild => {
                Response::Rebuild(metadata.rebuilds().newest().cloned().map(Box::new))
            }
            StateQuery::Members => Response::Members(metadata.members().shown()),
            StateQuery::Keyspaces => {
                Response::Keyspaces(metadata.keyspaces().all().cloned().collect())
            }
            StateQuery::Acls => Response::Acls(metadata.access().acls()),
            StateQuery::Drained => Response::Drained(metadata.members().drained().collect()),
            StateQuery::Servers => Response::Servers(metadata.server_list()),
            StateQuery::Versions => Response::Versions(metadata.version_report()),
            StateQuery::Users(query) => Response::Users(metadata.users().query(query)),
            _ => unknown,
        };
        Metered { value, work: 0 }
    }

    /// What the group's log lacks and this node should propose.
    pub(crate) fn housekeeping(&self, own: &LocalNode, leads: bool) -> Option<Bytes> {
        self.metadata()?.lacks(own, leads).map(|it| it.encode())
    }

    /// Whether the metadata about this node is complete. Always true for a service.
    pub(crate) fn knows(&self, own: &LocalNode) -> bool {
        self.metadata().is_none_or(|it| it.members().has(own.me) && it.lacks(own, true).is_none())
    }

    /// The state of a service, if it is one and is loaded.
    pub fn service(&self) -> Option<&State> {
        match self {
            Self::Metadata(_) | Self::Unloaded(_) => None,
            Self::Service(state) => Some(state),
        }
    }

    /// Mutable access to the service state, for sweeping.
    pub fn service_mut(&mut self) -> Option<&mut State> {
        match self {
            Self::Metadata(_) | Self::Unloaded(_) => None,
            Self::Service(state) => Some(state),
        }
    }

    /// The metadata, if this is group 0.
    pub const fn metadata(&self) -> Option<&Metadata> {
        match self {
            Self::Metadata(metadata) => Some(metadata),
            Self::Service(_) | Self::Unloaded(_) => None,
        }
    }

    /// Takes a cheap snapshot for a slow reader.
    pub fn freeze(&self) -> Source {
        match self {
            Self::Metadata(metadata) => Source::Metadata(Some(metadata.encode())),
            Self::Service(state) => Source::Service(Box::new(state.freeze())),
            Self::Unloaded(unloaded) => {
                base::invariant!(I80, false, "a snapshot of an unloaded state");
                Source::Service(Box::new(unloaded.empty.freeze()))
            }
        }
    }

    /// The incarnation of a node's disk, if this is the metadata and it has one.
    pub(crate) fn incarnation(&self, node: NodeId) -> Option<Incarnation> {
        self.metadata()?.members().incarnation(node)
    }

    /// A hash of everything applied: equal on every replica that applied as much.
    pub(crate) fn state_hash(&self) -> u64 {
        match self {
            Self::Metadata(metadata) => metadata.state_hash(),
            Self::Service(state) => state.hash(),
            Self::Unloaded(unloaded) => unloaded.hash,
        }
    }
}
