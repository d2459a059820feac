//! The cluster versions that a build supports. See docs/decisions/0064-cluster-version.md.

use alloc::string::String;
use alloc::vec::Vec;
use base::NodeId;
use core::fmt;
pub use model::Version;

/// The cluster versions at which a build can run.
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

    /// Fails unless a cluster of this version is among them.
    pub fn check(self, cluster: Version) -> Result<(), Unsupported> {
        let is_supported = (self.oldest..=self.newest).contains(&cluster);
        is_supported.then_some(()).ok_or(Unsupported { cluster, supported: self })
    }
}

/// A build cannot run in a cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Unsupported {
    /// The version of the cluster.
    pub cluster: Version,
    /// The versions of the build.
    pub supported: Supported,
}

impl fmt::Display for Unsupported {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { cluster, supported: Supported { oldest, newest } } = self;
        write!(f, "the cluster version is {cluster}, and this release of Trimaran ")?;
        if cluster > newest {
            write!(f, "supports at most {newest}\n  try: the release that the other members run")
        } else {
            write!(
                f,
                "needs at least {oldest}\n  try: start this member with the previous release, run `trimaran upgrade finish` \
                 once all members run that release, and then upgrade again"
            )
        }
    }
}

impl core::error::Error for Unsupported {}

/// The cluster version, and the nodes that must support the next one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VersionReport {
    /// The cluster version.
    pub cluster: Version,
    /// All members, and the removed nodes that still hold shards.
    pub nodes: Vec<NodeVersions>,
}

/// What one node supports.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeVersions {
    /// Its id.
    pub id: NodeId,
    /// Its name; empty if it has never started or was removed.
    pub name: String,
    /// What it has reported last; `None` if it has never started or was removed.
    pub supported: Option<Supported>,
}
