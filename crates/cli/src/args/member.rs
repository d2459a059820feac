//! Defines the arguments of `member` and `ctl member`.

use super::maintenance::Ignored;
use clap::{Args, Subcommand};

/// Subcommands of `member`.
#[derive(Subcommand, Debug)]
pub(crate) enum MemberCommand {
    /// List the members with their role, health and mode
    ///
    /// ROLE is `voter` (takes part in elections), `standby` (holds shards, and is promoted when a
    /// voter position opens up), or `learner` (only replicates data until it is promoted).
    ///
    /// HEALTH is the observed state: `up`, `impaired` (responding, but has no leader or cannot vote
    /// yet), `down`, or `unknown` (unreachable from here, but possibly running).
    ///
    /// MODE is set by the operator: `active`, `maintenance`, or `drained` (`draining` while the
    /// member still holds shards).
    List,
    #[command(flatten)]
    Change(MemberChangeCommand),
    /// Remove a member from the cluster permanently
    ///
    /// MEMBER is a name or a hexadecimal ID. If the member holds shards, it is drained first, and
    /// you can cancel the removal with `trimaran member activate`. A member that is down is removed
    /// immediately.
    ///
    /// To replace a member that has failed permanently, remove it and start a new one with
    /// `trimaran server --join`. If only its disk was lost, restart it with --join and the same
    /// name and address, and it replaces the old member under a new ID.
    Remove(MemberRemoveArgs),
    /// Prepare a member for downtime, so that the cluster does not replace or remove it
    ///
    /// The member keeps its vote and its shards. No data is copied and shards are not rebalanced,
    /// so the cluster tolerates one fewer failure while the member is down. For long outages, use
    /// --drain.
    ///
    /// The command fails unless all data would stay writable without this member and without those
    /// that are already in maintenance. A member that is down is always accepted.
    ///
    /// When the member is back, run `trimaran member activate MEMBER`.
    Maintenance {
        /// Name or ID of the member
        member: String,
        /// Move the member's shards to other members and wait until they have moved. Its vote and
        /// its `default` replica are only moved if a standby is available
        #[arg(long)]
        drain: bool,
        /// Succeed even if stopping the member would make some data unavailable
        #[arg(long)]
        force: bool,
    },
    /// Return a member to service after maintenance or draining
    Activate {
        /// Name or ID of the member
        member: String,
    },
}

/// Subcommands of `ctl member`.
#[derive(Subcommand, Debug)]
pub(crate) enum CtlMemberCommand {
    /// List all members
    #[command(alias = "ls")]
    List(MemberListArgs),
    #[command(flatten)]
    Change(MemberChangeCommand),
    /// Remove a member from the cluster permanently
    ///
    /// MEMBER is a name or a hexadecimal ID. If the member holds shards, it is drained first.
    Remove(MemberArgs),
}

/// Membership change commands shared by `member` and `ctl member`.
#[derive(Subcommand, Debug)]
pub(crate) enum MemberChangeCommand {
    /// Add a member to the cluster
    ///
    /// After running this command, start the new member. Alternatively, run
    /// `trimaran server --join MEMBER_ADDRESS`, which adds and starts the member in one step.
    Add(MemberAddArgs),
    /// Change the peer URLs of a member
    ///
    /// MEMBER is a name or a hexadecimal ID.
    Update(MemberUpdateArgs),
    /// Promote a learner to a voting member
    ///
    /// MEMBER is a name or a hexadecimal ID.
    Promote(MemberArgs),
}

/// Arguments of `ctl member list`.
#[derive(Args, Debug)]
pub(crate) struct MemberListArgs {
    #[command(flatten)]
    pub(crate) ignored: Ignored,
    /// Consistency level: linearizable (l), or eventual (s), which does not require a quorum
    #[arg(long, default_value = "l", value_name = "LEVEL")]
    pub(crate) consistency: String,
}

/// Arguments of `member add`.
#[derive(Args, Debug)]
pub(crate) struct MemberAddArgs {
    #[arg(hide = true, value_name = "NAME")]
    pub(crate) words: Vec<String>,
    /// Peer URLs of the new member
    #[arg(long, value_name = "URL,…", value_delimiter = ',', overrides_with = "peer_urls")]
    pub(crate) peer_urls: Vec<String>,
    /// Add the member as a learner, which replicates data but does not vote
    #[arg(long)]
    pub(crate) learner: bool,
    /// Admit a server that is waiting to join, even if a voter is down
    #[arg(long)]
    pub(crate) waiting: bool,
}

/// Arguments of `member remove`.
#[derive(Args, Debug)]
pub(crate) struct MemberRemoveArgs {
    #[command(flatten)]
    pub(crate) member: MemberArgs,
    /// Remove all members except these, one at a time, instead of MEMBER. Fails if there is a
    /// member to remove and one of these is not up
    #[arg(long, value_name = "NAME,…", value_delimiter = ',', conflicts_with = "words")]
    pub(crate) keep: Vec<String>,
}

/// Arguments of `ctl member remove`, `member promote` and `move-leader`.
#[derive(Args, Debug)]
pub(crate) struct MemberArgs {
    #[arg(hide = true, value_name = "MEMBER")]
    pub(crate) words: Vec<String>,
}

/// Arguments of `member update`.
#[derive(Args, Debug)]
pub(crate) struct MemberUpdateArgs {
    #[arg(hide = true, value_name = "MEMBER")]
    pub(crate) words: Vec<String>,
    /// New peer URLs of the member
    #[arg(long, value_name = "URL,…", value_delimiter = ',', overrides_with = "peer_urls")]
    pub(crate) peer_urls: Vec<String>,
}
