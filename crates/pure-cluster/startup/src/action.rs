//! The actions that a [`crate::Startup`] returns to its driver.

use crate::message::Question;
use crate::record::StartRecord;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use metadata::bootstrap::MemberSpec;
use node::event::{Joining, StartStatus};
use proto::cause::condition::BEFORE_HINT;

/// An action for the driver to perform. The driver starts the actions of a batch in order, and does
/// not wait for one to complete before starting the next.
#[derive(Clone, PartialEq, Debug)]
pub enum StartAction {
    /// Resolve the host names in the configuration, and pass the result to
    /// [`crate::Startup::on_lookup`].
    Resolve,
    /// Send a query to a peer URL, and pass the result to [`crate::Startup::on_outcome`].
    Query {
        /// The peer URL to connect to.
        url: String,
        /// The query to send.
        question: Question,
    },
    /// List the cluster's members through this client address, and pass the result to
    /// [`crate::Startup::on_seed`].
    List(String),
    /// Add this node as a member through this client address, and pass the result to
    /// [`crate::Startup::on_added`].
    Add(String),
    /// Durably write this record (or a newer one), and then call [`crate::Startup::on_stored`].
    Store(StartRecord),
    /// Pass this status to the lane.
    UpdateLane(StartStatus),
    /// Connect to the peers at the URLs returned by [`crate::Startup::locate`].
    Redial,
    /// Close all peer connections, so that the new handshakes compare cluster identities.
    Relink,
    /// Write a message to the log.
    Log(LogLevel, String),
    /// Stop the lane if it is running, boot it according to this plan, and then call
    /// [`crate::Startup::on_booted`].
    Boot(BootPlan),
    /// Stop the lane if it is running. This is the state machine's final action.
    End(End),
}

/// The severity of a log message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LogLevel {
    /// No action is required.
    Info,
    /// The operator may need to intervene.
    Warning,
}

/// Describes how to boot the lane.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum BootPlan {
    /// Boot from the existing data directory or, if it is empty, as one of the initial members in
    /// [`crate::StartConfig::initial_members`].
    AsConfigured,
    /// Like `AsConfigured`, but use the given peer URL, which another server has reported for this
    /// node.
    At(String),
    /// Boot as an initial member of a new cluster.
    Bootstrap {
        /// All initial members, including this node.
        members: Vec<MemberSpec>,
        /// The name of this node in `members`.
        listed_as: String,
    },
    /// Boot as a member of an existing cluster. If the data directory has never voted, it is
    /// discarded first.
    Join {
        /// The cluster to join, and this node's member ID in it.
        joining: Joining,
        /// The cluster token to record, or `None` if the directory already has this cluster's
        /// token.
        token: Option<String>,
    },
}

/// The reason why a node stops.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum End {
    /// The node can neither join nor bootstrap a cluster. The message includes a suggested fix.
    NoCluster(String),
    /// The node bootstrapped a new cluster, and was then contacted by a member of its earlier
    /// cluster from the given address.
    Disputed(String),
    /// The data directory is a copy of a member's directory. The message explains how this was
    /// detected.
    Rejected(String),
    /// The node was removed from its cluster.
    Removed {
        /// True if the driver should start over with a new state machine, after moving the removed
        /// member's data out of the data directory.
        returns: bool,
    },
}

/// A problem that needs an operator's attention.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StartProblem {
    /// A description of the problem.
    pub what: String,
    /// The suggested fix.
    pub hint: String,
}

impl fmt::Display for StartProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{BEFORE_HINT}{}", self.what, self.hint)
    }
}
