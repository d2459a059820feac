//! Provides a common interface to the two kinds of state machine: the cluster metadata and a
//! shard's service.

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
use model::machine::rebuild::{RebuildState, ShardPhase};
use model::value::ValueNeeds;
use model::{BadRequest, Metered, Summary, Version, WriteNumber};
use placement::sizing::DataSize;
use placement::sizing::LogSpace;

/// The state machine of one group.
#[derive(Clone, Debug)]
#[expect(clippy::large_enum_variant, reason = "one per group, and rarely moved")]
pub enum GroupMachine {
    /// The state of the metadata group.
    Metadata(Metadata),
    /// The state of a shard.
    Service(Box<State>),
    /// A shard whose data has been freed to make space for a fetched checkpoint.
    Unloaded(Box<Unloaded>),
}

/// A placeholder for a shard's state while a fetched checkpoint is loading. It cannot serve queries
/// or apply entries.
#[derive(Clone, Debug)]
pub struct Unloaded {
    /// An empty state of the same service, used to validate commands, queries and watches.
    empty: State,
    applied: Index,
    fence: u64,
    hash: u64,
    summary: Summary,
    large_values: LargeValues,
    /// The index of the checkpoint that is being loaded.
    checkpoint: Index,
    /// The entries after the checkpoint that were committed while it was loading. They are kept
    /// here because the log may evict them. This is empty unless the log catches up without the
    /// checkpoint in the meantime.
    pub(crate) committed: Vec<Entry>,
}

impl Unloaded {
    /// Returns the index of the next entry to append to `committed`.
    pub(crate) fn next_index(&self) -> Index {
        self.committed.last().map_or(self.checkpoint, |entry| entry.index).next()
    }
}

impl GroupMachine {
    /// Creates an empty state machine. Only the shards of named keyspaces can use a service other
    /// than etcd.
    pub fn new(group: GroupId, kind: ServiceKind) -> Self {
        match group {
            GroupId::METADATA => Self::Metadata(Metadata::default()),
            GroupId(shard) => Self::Service(Box::new(State::new(kind, KeyspaceId(shard)))),
        }
    }

    /// Returns the index of the last applied entry.
    pub fn applied(&self) -> Index {
        match self {
            Self::Metadata(metadata) => metadata.applied(),
            Self::Service(state) => state.applied(),
            Self::Unloaded(unloaded) => unloaded.applied,
        }
    }

    /// Replaces a shard's state with a placeholder until the checkpoint at index `checkpoint` is
    /// loaded. Returns the old state, so that the caller can free it.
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

    /// Returns true if the data is in memory.
    pub(crate) const fn is_loaded(&self) -> bool {
        !matches!(self, Self::Unloaded(_))
    }

    /// Returns a state that can be used to validate commands, queries and watches. It is empty if
    /// the data is unloaded.
    pub(crate) fn service_interface(&self) -> Option<&State> {
        match self {
            Self::Unloaded(unloaded) => Some(&unloaded.empty),
            _ => self.service(),
        }
    }

    /// Returns the data model, or `None` for the metadata group.
    pub fn kind(&self) -> Option<ServiceKind> {
        self.service_interface().map(State::service)
    }

    /// Returns the shard's statistics, which are all zero for the metadata group.
    pub(crate) fn summary(&self) -> Summary {
        match self {
            Self::Unloaded(unloaded) => unloaded.summary.clone(),
            _ => self.service().map_or_else(Summary::default, State::summary),
        }
    }

    /// Returns the shard's revision, or zero for the metadata group.
    pub(crate) fn revision(&self) -> Revision {
        match self {
            Self::Unloaded(unloaded) => unloaded.summary.revision,
            _ => self.service().map_or(Revision::ZERO, State::revision),
        }
    }

    /// Returns the shard's fence, which is the minimum auth revision that it accepts. Returns zero
    /// for the metadata group.
    pub(crate) fn fence(&self) -> u64 {
        match self {
            Self::Unloaded(unloaded) => unloaded.fence,
            _ => self.service().map_or(0, State::fence),
        }
    }

    /// Returns the rebuild progress of a loaded shard.
    pub fn rebuild_state(&self) -> RebuildState {
        self.service().map(State::rebuild_state).copied().unwrap_or_default()
    }

    /// Returns true if an entry that has a response changes keyspaces, users or members.
    pub(crate) fn is_milestone(&self, entry: &Entry) -> bool {
        matches!(self, Self::Metadata(_))
            && Change::decode_authorized(&entry.body).is_ok_and(|(_, it)| !it.is_progress())
    }

    /// Returns the rebuild that has opened this shard, if there is one and the shard is still open.
    pub(crate) fn opened_by(&self) -> Option<Index> {
        let RebuildState { rebuild, phase, .. } = self.rebuild_state();
        (rebuild > Index::ZERO && phase == ShardPhase::Open).then_some(rebuild)
    }

    /// Returns the size of the shard's large values, which are stored on disk.
    pub(crate) fn large_values(&self) -> LargeValues {
        match self {
            Self::Unloaded(unloaded) => unloaded.large_values,
            _ => self.service().map(State::large_values).unwrap_or_default(),
        }
    }

    /// Returns the size of the data, including history.
    pub(crate) fn size(&self) -> DataSize {
        let large = self.large_values().bytes;
        DataSize { small: self.summary().bytes.saturating_sub(large), large }
    }

    /// Returns the size of the data without history, which is the amount that a rebuild copies.
    pub(crate) fn live_size(&self) -> DataSize {
        let summary = self.summary();
        let values = self.large_values();
        let large = values.bytes.saturating_sub(values.history);
        DataSize { small: summary.bytes.saturating_sub(summary.history + large), large }
    }

    /// Returns the large values that are needed to apply the next entry. The entry can be applied
    /// once none of them are missing, and the result must be held until then.
    #[must_use]
    pub fn needs(&self, entry: &Entry, is_awaited: &dyn Fn() -> bool) -> ValueNeeds {
        let state = self.service().filter(|_| entry.kind == EntryKind::Command);
        state.map_or(ValueNeeds::NONE, |it| it.needs(&entry.body, is_awaited))
    }

    /// Applies one committed entry, and returns the response if it is a command. `is_awaited`
    /// returns true if a client of this node may be waiting for that response.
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
                base::invariant!(I80, false, "cannot apply {} to an unloaded state", entry.index);
                Err(CodecError::Invalid { what: "index in an unloaded state", got: entry.index.0 })
            }
        }
    }

    /// Returns the amount of free log space that a command requires, or `None` if
    /// [`GroupMachine::apply`] could not decode it.
    pub(crate) fn needed_space(&self, body: &Bytes) -> Option<LogSpace> {
        match self {
            Self::Metadata(_) => Change::decode(body).ok().map(|_| LogSpace::Compactions),
            _ => self.service_interface()?.needed_space(body),
        }
    }

    /// Returns the cluster version that introduced a command, or `None` if [`GroupMachine::apply`]
    /// could not decode it.
    pub(crate) fn since(&self, body: &Bytes) -> Option<Version> {
        match self {
            Self::Metadata(_) => Change::decode(body).ok().map(|change| change.since()),
            _ => self.service_interface()?.since(body),
        }
    }

    /// Returns the client ID and sequence number of a command, if it is an idempotent write.
    pub(crate) fn number(&self, body: &Bytes) -> Option<WriteNumber> {
        self.service_interface().and_then(|_| entry::envelope(body).ok()?.number())
    }

    /// Runs a query on the current state. A query for a different kind of state machine fails with
    /// [`BadRequest::NoSuchKeyspace`].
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

    /// Returns the next command that this node should propose to bring the metadata up to date, if
    /// any.
    pub(crate) fn housekeeping(&self, own: &LocalNode, leads: bool) -> Option<Bytes> {
        self.metadata()?.is_missing(own, leads).map(|it| it.encode())
    }

    /// Returns true if the metadata has all information about this node. Always returns true for a
    /// shard.
    pub(crate) fn knows(&self, own: &LocalNode) -> bool {
        self.metadata()
            .is_none_or(|it| it.members().has(own.me) && it.is_missing(own, true).is_none())
    }

    /// Returns the shard's state, or `None` for the metadata group or an unloaded shard.
    pub fn service(&self) -> Option<&State> {
        match self {
            Self::Metadata(_) | Self::Unloaded(_) => None,
            Self::Service(state) => Some(state),
        }
    }

    /// Returns the shard's state mutably, for example to free compacted history.
    pub fn service_mut(&mut self) -> Option<&mut State> {
        match self {
            Self::Metadata(_) | Self::Unloaded(_) => None,
            Self::Service(state) => Some(state),
        }
    }

    /// Returns the cluster metadata, or `None` for a shard.
    pub const fn metadata(&self) -> Option<&Metadata> {
        match self {
            Self::Metadata(metadata) => Some(metadata),
            Self::Service(_) | Self::Unloaded(_) => None,
        }
    }

    /// Takes a cheap snapshot, which can be read in the background while the state keeps changing.
    pub fn freeze(&self) -> Source {
        match self {
            Self::Metadata(metadata) => Source::Metadata(Some(metadata.encode())),
            Self::Service(state) => Source::Service(Box::new(state.freeze())),
            Self::Unloaded(unloaded) => {
                base::invariant!(I80, false, "cannot snapshot an unloaded state");
                Source::Service(Box::new(unloaded.empty.freeze()))
            }
        }
    }

    /// Returns the registered incarnation of a node's disk. Always returns `None` for a shard.
    pub(crate) fn incarnation(&self, node: NodeId) -> Option<Incarnation> {
        self.metadata()?.members().incarnation(node)
    }

    /// Returns a hash of the applied state. All replicas have the same hash at the same applied
    /// index.
    pub(crate) fn state_hash(&self) -> u64 {
        match self {
            Self::Metadata(metadata) => metadata.state_hash(),
            Self::Service(state) => state.hash(),
            Self::Unloaded(unloaded) => unloaded.hash,
        }
    }
}
