//! Defines the actions that the model checker can apply to a node.

use consensus::entry::Place;

/// An event on a single node. Each action is followed by the end of the node's turn (event loop
/// iteration).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum NodeAction {
    /// The node receives a message. The message remains in the network and may be delivered again.
    ProtocolMessage {
        /// The interned ID of the message.
        message: u32,
        /// True if the node has not heard from a leader for an election timeout. This only affects
        /// vote requests.
        late: bool,
    },
    /// The node's disk syncs this many pending writes, in order.
    Sync(u8),
    /// The node's election timer fires or, on a leader, a leadership transfer times out.
    Timer {
        /// The highest round reported in the pre-vote responses, for protocols that report one.
        named: u64,
    },
    /// The node is the leader and has not heard from a quorum for an election timeout.
    QuorumLost,
    /// A client proposes the command with this number.
    Propose(u8),
    /// The node's heartbeat timer fires.
    Tick,
    /// A client starts the read with this number.
    Read(u8),
    /// The node receives a request to transfer leadership to the given node.
    Transfer(u64),
    /// The election coordinator prompts the node to campaign. The given peer rejects it for having
    /// an incomplete log (whether or not that is true), and the node pulls the missing entries from
    /// that peer.
    Pull(u64),
    /// The node checkpoints all applied entries and trims its in-memory log.
    Checkpoint,
    /// The node installs another node's latest checkpoint.
    Install {
        /// The source node.
        of: u64,
        /// The log position of the checkpoint.
        place: Place,
    },
    /// The node loses power and restarts.
    Crash {
        /// The number of unsynced writes that survive the crash.
        keep: u8,
    },
    /// The node restarts with a wiped disk, and detects that it has lost its data.
    LoseDisk,
    /// The node finishes repairing its log after a disk loss and regains its vote.
    Repair,
}
