//! Drives a state machine without a node, and checks the invariants that apply to all states,
//! requests and responses.

use any_model::{Command, Query, Restore, ServiceKind, ServiceResponse, State};
use base::KeyspaceId;
use base::codec::{Codec, Reader};
use bytes::Bytes;
use metadata::state::Metadata;
use model::Envelope;
use std::fmt::Debug;

/// The keyspace used by the entries in `tests/golden`.
pub(crate) const KEYSPACE: KeyspaceId = KeyspaceId(5);

/// The amount by which log time advances with each entry, in milliseconds.
const STEP_MS: u64 = 1000;

/// Applies an entry. Returns `None` if it cannot be decoded or produces no response.
pub(crate) fn apply(state: &mut State, body: &Bytes) -> Option<ServiceResponse> {
    let log_time = state.log_time() + STEP_MS;
    let response = state.apply(state.applied().next(), log_time, body, &|| true).ok()?.ok()??;
    assert_round_trip(&response);
    Some(response)
}

/// Executes a command the same way a node would. Returns `None` if the command is for a different
/// service or the state machine rejects it.
pub(crate) fn write(state: &mut State, command: &Command) -> Option<ServiceResponse> {
    assert_round_trip(command);
    let envelope = Envelope { keyspace: KEYSPACE, ..Envelope::default() };
    state.rejection(command).or_else(|| apply(state, &command.encode(&envelope)))
}

/// Evaluates a query. Returns `None` if the query is for a different service.
pub(crate) fn read(state: &State, query: &Query) -> Option<ServiceResponse> {
    assert_round_trip(query);
    let response = state.query(query, None)?.value.ok()?;
    assert_round_trip(&response);
    Some(response)
}

/// Asserts that a value is unchanged after encoding and decoding.
pub(crate) fn assert_round_trip<T: Codec + PartialEq + Debug>(value: &T) {
    let mut bytes = Vec::new();
    value.put(&mut bytes);
    let mut reader = Reader::new(bytes.into());
    assert_eq!(T::take(&mut reader).as_ref(), Ok(value));
    assert_eq!(reader.left(), 0, "trailing bytes after decoding {value:?}");
}

/// Rebuilds a state from its chunks.
pub(crate) fn restore(
    service: ServiceKind,
    keyspace: KeyspaceId,
    chunks: impl IntoIterator<Item = Bytes>,
) -> Result<State, model::chunk::SnapshotError> {
    let mut restore = Restore::new(service, keyspace);
    chunks.into_iter().try_for_each(|chunk| restore.add(&chunk))?;
    restore.finish()
}

/// Asserts that the state satisfies its invariants and can be restored from a checkpoint.
pub(crate) fn assert_valid(state: &State, keyspace: KeyspaceId) {
    state.validate();
    assert_restorable(state, keyspace);
}

/// Asserts that checkpointing and restoring the state preserves its hash.
pub(crate) fn assert_restorable(state: &State, keyspace: KeyspaceId) {
    let mut frozen = state.freeze();
    let restored = restore(state.service(), keyspace, std::iter::from_fn(|| frozen.next_chunk()));
    assert_eq!(restored.map(|it| it.hash()), Ok(state.hash()));
}

/// Asserts that checkpointing and restoring the metadata preserves its hash.
pub(crate) fn assert_valid_metadata(metadata: &Metadata) {
    let restored = Metadata::decode(&metadata.encode());
    assert_eq!(restored.map(|it| it.state_hash()), Ok(metadata.state_hash()));
}
