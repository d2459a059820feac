//! Defines the arguments of `member` and `ctl member`.

use super::maintenance::Ignored;
use clap::{Args, Subcommand};

/// `member`.
#[derive(Subcommand, Debug)]
pub(crate) enum MemberCommand {
    /// List the members with their role, health and mode
    ///
    /// ROLE is the member's part in the cluster: a `voter` elects leaders, a `standby` holds shards and gets a vote when one is
    /// free, and a `learner` only replicates until it is promoted.
    ///
    /// HEALTH is what can be observed: `up`, `impaired` (it responds, but has no leader or cannot vote yet), `down`, or `unknown`
    /// (this command cannot reach it, but it may be running).
    ///
    /// MODE is what an operator has asked for: `active`, `maintenance`, or `drained` (`draining` while shards remain).
    List,
    #[command(flatten)]
    Change(MemberChangeCommand),
    /// Prepare a member for downtime, so that the cluster does not replace or remove it
    ///
    /// The member keeps its vote and its shards. Nothing is copied, so the cluster tolerates one failure less while it is down,
    /// and shards are not rebalanced. For a long absence, use --drain.
    ///
    /// Afterwards, run `trimaran member activate MEMBER`.
    Maintenance {
        /// Name or ID of the member
        member: String,
        /// Move its shards to other members, and wait for that. Its vote and its replica of `default` move only if there is a standby
        #[arg(long)]
        drain: bool,
    },
    /// End the maintenance of a member, whether or not it was drained
    Activate {
        /// Name or ID of the member
        member: String,
    },
}

/// `ctl member`.
#[derive(Subcommand, Debug)]
pub(crate) enum CtlMemberCommand {
    /// List all members
    #[command(alias = "ls")]
    List(MemberListArgs),
    #[command(flatten)]
    Change(MemberChangeCommand),
}

/// The membership changes, which are the same under `member` and `ctl member`.
#[derive(Subcommand, Debug)]
pub(crate) enum MemberChangeCommand {
    /// Add a member to the cluster
    ///
    /// Start the new member afterwards. It is simpler to run `trimaran server --join MEMBER_ADDRESS`, which does both steps.
    Add(MemberAddArgs),
    /// Remove a member from the cluster permanently
    ///
    /// MEMBER is a name or a hexadecimal ID. A member that holds shards is drained first; `trimaran member activate`
    /// cancels the removal. A member that is down is removed at once.
    ///
    /// To replace a member that is permanently lost, remove it, and start a new one with `trimaran server --join`. If it has only
    /// lost its disk, start it again under its old name and address with --join, and it replaces itself.
    Remove(MemberArgs),
    /// Change the peer URLs of a member
    ///
    /// MEMBER is a name or a hexadecimal ID.
    Update(MemberUpdateArgs),
    /// Promote a learner to a voting member
    ///
    /// MEMBER is a name or a hexadecimal ID.
    Promote(MemberArgs),
}

/// `ctl member list`.
#[derive(Args, Debug)]
pub(crate) struct MemberListArgs {
    #[command(flatten)]
    pub(crate) ignored: Ignored,
    /// linearizable (l), or eventual (s), which needs no quorum
    #[arg(long, default_value = "l", value_name = "LEVEL")]
    pub(crate) consistency: String,
}

/// `member add`.
#[derive(Args, Debug)]
pub(crate) struct MemberAddArgs {
    #[arg(hide = true, value_name = "NAME")]
    pub(crate) words: Vec<String>,
    /// Peer URLs of the new member
    #[arg(long, value_name = "URL,…", value_delimiter = ',', overrides_with = "peer_urls")]
    pub(crate) peer_urls: Vec<String>,
    /// Add it as a learner, which replicates data but does not vote
    #[arg(long)]
    pub(crate) learner: bool,
    /// Admit a node that has asked to join, even while a voter is down
    #[arg(long)]
    pub(crate) waiting: bool,
}

/// `member remove`, `member promote` and `move-leader`.
#[derive(Args, Debug)]
pub(crate) struct MemberArgs {
    #[arg(hide = true, value_name = "MEMBER")]
    pub(crate) words: Vec<String>,
}

/// `member update`.
#[derive(Args, Debug)]
pub(crate) struct MemberUpdateArgs {
    #[arg(hide = true, value_name = "MEMBER")]
    pub(crate) words: Vec<String>,
    /// New peer URLs of the member
    #[arg(long, value_name = "URL,…", value_delimiter = ',', overrides_with = "peer_urls")]
    pub(crate) peer_urls: Vec<String>,
}
