//! Cluster versions, which make rolling upgrades safe.
//!
//! Every replica must be able to apply every log entry, so a new release must not write anything
//! that an old member cannot read. The *cluster version* determines which formats may be written.
//! Each release supports a range of versions, and each member publishes its range in the metadata.
//! An operator can raise the cluster version once all members support the new one. It is never
//! lowered. A cluster that is below a release's range is *migrated* instead: its members restart
//! together, and serve nobody until one entry has raised the version. See docs/design/releases.md.

use alloc::string::String;
use alloc::vec::Vec;
use base::NodeId;
use core::fmt;
pub use model::Version;

/// The range of cluster versions that a release supports, inclusive.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the names are self-explanatory")]
pub struct Supported {
    pub oldest: Version,
    pub newest: Version,
}

base::record!(Supported { oldest, newest });

impl Supported {
    /// The versions that this build supports.
    pub const BUILD: Self = Self { oldest: Version::OLDEST, newest: Version::NEWEST };

    /// Returns an error if the given cluster version is outside the supported range.
    pub fn check(self, cluster: Version) -> Result<(), Unsupported> {
        let is_supported = (self.oldest..=self.newest).contains(&cluster);
        is_supported.then_some(()).ok_or(Unsupported { cluster, supported: self })
    }
}

/// What a node may do at its cluster's version.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Standing {
    /// The node's release supports the version, as far as the node knows.
    Supported,
    /// The version is too old or not known yet, and the operator has consented to a migration. The
    /// node serves no clients, and does not connect to earlier releases.
    Migrating,
}

/// The error returned when a release does not support the cluster version.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Unsupported {
    /// The cluster version.
    pub cluster: Version,
    /// The versions that the release supports.
    pub supported: Supported,
}

impl fmt::Display for Unsupported {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { cluster, supported: Supported { oldest, newest } } = self;
        write!(f, "the cluster version is {cluster}, and this release of Trimaran ")?;
        if cluster > newest {
            write!(
                f,
                "supports at most {newest}\n  try: install the release that the other members are running"
            )
        } else {
            write!(
                f,
                "needs at least {oldest} for a rolling upgrade\n  \
                 try: if the members run the previous release, start this one with it again, and run `trimaran upgrade finish`. \
                 Otherwise start every member with this release and TRIMARAN_MIGRATE_DATA=true, which cannot be undone \
                 (see docs/operate/upgrade-from-0.2.md)"
            )
        }
    }
}

impl core::error::Error for Unsupported {}

/// The cluster version, and the versions supported by each node that must agree to an upgrade.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VersionReport {
    /// The cluster version.
    pub cluster: Version,
    /// All members, plus any removed nodes that still hold shards.
    pub nodes: Vec<NodeVersions>,
}

/// The cluster versions that one node supports.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeVersions {
    /// The node's ID.
    pub id: NodeId,
    /// The node's name. Empty if it has never started or has been removed.
    pub name: String,
    /// The range that the node last reported, or `None` if it has never started or has been
    /// removed.
    pub supported: Option<Supported>,
}
