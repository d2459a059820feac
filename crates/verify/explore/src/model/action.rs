//! Defines the actions that can happen to one node.

use consensus::entry::Place;

/// One event at one node. Every action is followed by the end of the node's turn.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum NodeAction {
    /// It receives this message, which stays in the network and may be delivered again.
    ProtocolMessage {
        /// Its number.
        message: u32,
        /// Whether no leader has been heard for an election timeout. Only
        /// requests for votes are judged by that.
        late: bool,
    },
    /// Its disk has synced this many of the writes that wait, in order.
    Sync(u8),
    /// Its election timer fires; or, on a leader, a leadership transfer times out.
    Timer {
        /// The highest round that the pre-vote responses report, if the protocol has one.
        named: u64,
    },
    /// It leads, and has heard no majority for an election timeout.
    QuorumLost,
    /// A client proposes the n-th command.
    Propose(u8),
    /// The heartbeat of the node.
    Tick,
    /// A client starts the n-th read.
    Read(u8),
    /// It is asked to transfer leadership to this node.
    Transfer(u64),
    /// The election coordinator lets it campaign. This node rejects it for an incomplete log, rightly or not, and it
    /// pulls the missing entries from that node.
    Pull(u64),
    /// It checkpoints all applied entries and trims its in-memory log.
    Checkpoint,
    /// It installs the newest checkpoint of another node.
    Install {
        /// The source node.
        of: u64,
        /// The log position of the checkpoint.
        place: Place,
    },
    /// It loses power and restarts.
    Crash {
        /// How many unsynced writes survive.
        keep: u8,
    },
    /// It comes back on an empty disk, and knows it.
    LoseDisk,
    /// It has been repaired after a disk loss and regains its vote.
    Repair,
}
