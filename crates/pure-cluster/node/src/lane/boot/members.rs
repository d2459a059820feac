//! Determines the current members for a node whose log is damaged.
//!
//! No single source is reliable: the initial members may all have been replaced, and the metadata
//! checkpoint may predate every other member. A wrong result only affects availability. The node
//! either refuses to start, or waits for its peers without voting.

use crate::disk::restore::Restored;
use crate::event::Peer;
use crate::peer::addresses;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use base::{GroupId, NodeId};
use consensus::entry::EntryKind;
use consensus::members::Members;
use journal::disk::{Disk, DiskError};
use journal::recover::salvage::salvage;
use journal::wal::Options;
use metadata::bootstrap::Bootstrap;
use metadata::state::change::Change;

/// The sources of membership information other than the checkpoints and the log.
#[derive(Clone, Copy)]
pub(super) struct MemberSources<'a> {
    pub(super) bootstrap: &'a Bootstrap,
    /// See [`super::BootOptions::known_peers`].
    pub(super) known_peers: Option<&'a [Peer]>,
}

/// The last known membership.
pub(super) struct LastMembers {
    /// The other members whose addresses are known.
    pub(super) peers: Vec<Peer>,
    /// True if there is no other voter, in which case this node cannot be repaired.
    pub(super) is_sole_voter: bool,
}

impl MemberSources<'_> {
    /// Returns the last known membership. The sources, in increasing order of precedence, are the
    /// initial members, the metadata checkpoint, the readable log entries after that checkpoint,
    /// and the startup record.
    pub(super) fn last_members(
        self,
        disk: &mut dyn Disk,
        log: &Options,
        checkpoint: &Restored,
    ) -> Result<LastMembers, DiskError> {
        let me = log.owner.node;
        let initial = addresses::first(self.bootstrap, me);
        let mut peers: BTreeMap<NodeId, Peer> = initial.into_iter().map(|it| (it.id, it)).collect();
        if let Some(metadata) = checkpoint.machine.metadata() {
            peers.extend(metadata.members().all().map(|it| (it.id, it.into())));
        }
        let mut members = checkpoint.members.clone();
        let entries = salvage(disk, log, GroupId::METADATA)?;
        for (_, entry) in entries.range(checkpoint.place.index.next()..) {
            let kind = EntryKind::from_u8(entry.entry_kind);
            if kind == Some(EntryKind::Members) {
                members = Members::decode(&entry.body).ok().or(members);
            } else if kind == Some(EntryKind::Command)
                && let Ok(change) = Change::decode(&entry.body)
            {
                note_addresses(&mut peers, change);
            }
        }
        // Ignore a configuration that does not include this node, because it predates the node's
        // join.
        let members = members.filter(|it| it.votes(me) || it.learns(me));
        let is_listed = |id| members.as_ref().is_none_or(|it| it.votes(id) || it.learns(id));
        let peers: Vec<Peer> = match self.known_peers {
            Some(known) => known.to_vec(),
            None => peers.into_values().filter(|it| it.id != me && is_listed(it.id)).collect(),
        };
        let is_sole_voter = match &members {
            _ if self.known_peers.is_some_and(<[Peer]>::is_empty) => true,
            // The startup record does not say which members vote. If it lists additional members,
            // the configuration is out of date.
            Some(members) => members.is_alone(me) && peers.iter().all(|it| is_listed(it.id)),
            None => peers.is_empty(),
        };
        Ok(LastMembers { peers, is_sole_voter })
    }
}

/// Updates `peers` with the addresses in a metadata change. The change cannot simply be applied to
/// the metadata, because earlier changes may be missing.
fn note_addresses(peers: &mut BTreeMap<NodeId, Peer>, change: Change) {
    match change {
        Change::Move { node, peer_urls } | Change::Moved { node, peer_urls } => {
            peers.entry(node).and_modify(|peer| peer.urls = peer_urls);
        }
        Change::Replace { old, new } => {
            if let Some(peer) = peers.get(&old).cloned() {
                peers.insert(new, Peer { id: new, ..peer });
            }
        }
        change => peers.extend(change.new_members().iter().map(|it| (it.id, it.into()))),
    }
}
