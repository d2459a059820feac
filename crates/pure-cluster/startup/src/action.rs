//! What the driver of a [`crate::Startup`] must do.

use crate::message::Question;
use crate::record::StartRecord;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use metadata::bootstrap::MemberSpec;
use node::event::{Joining, StartStatus};
use proto::cause::condition::BEFORE_REMEDY;

/// One thing to do. The driver performs all of a batch in their order, and waits for none.
#[derive(Clone, PartialEq, Debug)]
pub enum StartAction {
    /// Resolve the configured names, for [`crate::Startup::on_lookup`].
    Resolve,
    /// Ask at a peer URL, for [`crate::Startup::on_outcome`].
    Ask {
        /// Where.
        url: String,
        /// What.
        question: Question,
    },
    /// List the members at this client address, for [`crate::Startup::on_seed`].
    List(String),
    /// Add this node there, for [`crate::Startup::on_added`].
    Add(String),
    /// Write this record or a later one durably, and call [`crate::Startup::on_stored`].
    Store(StartRecord),
    /// Pass this to the lane.
    UpdateLane(StartStatus),
    /// Dial each peer where [`crate::Startup::locate`] says.
    Redial,
    /// Close all links, so that new handshakes compare the identities.
    Relink,
    /// Tell the operator.
    Log(LogLevel, String),
    /// Stop the lane if it runs, boot it by this plan, and call [`crate::Startup::on_booted`].
    Boot(BootPlan),
    /// Stop the lane if it runs. This machine does nothing more.
    End(End),
}

/// How urgent a line of the log is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LogLevel {
    /// The node goes on by itself.
    Info,
    /// The operator may have to act.
    Warning,
}

/// How to boot the lane.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum BootPlan {
    /// From its directory, or else as one of [`crate::StartConfig::founders`].
    AsConfigured,
    /// The same, at the peer URL that another server has for this one.
    At(String),
    /// As a founder of this cluster.
    Found {
        /// All founders.
        members: Vec<MemberSpec>,
        /// This node's name among them.
        listed_as: String,
    },
    /// As a member of an existing cluster. A directory that has never voted is discarded.
    Join {
        /// The cluster and the member.
        joining: Joining,
        /// The token to record; `None` if the directory has that of this cluster already.
        token: Option<String>,
    },
}

/// Why a node stops.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum End {
    /// It can neither join nor found a cluster. The text names a remedy.
    NoCluster(String),
    /// It has founded a cluster, and then a member of its earlier one has called from this address.
    Disputed(String),
    /// Its directory is a copy, for this reason.
    Refused(String),
    /// It was removed from its cluster.
    Removed {
        /// Whether a new machine is to start once the directory is set aside.
        returns: bool,
    },
}

/// Something that an operator should mend.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StartProblem {
    /// What is wrong.
    pub what: String,
    /// What to do.
    pub remedy: String,
}

impl fmt::Display for StartProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{BEFORE_REMEDY}{}", self.what, self.remedy)
    }
}
