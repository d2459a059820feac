//! The parameters of the theme `space`.

use core::fmt;

/// The data and the disks of a run with finite disks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SpaceParams {
    /// The size of each disk, in percent of what the sizing guide asks for.
    pub disk_percent: u64,
    /// The keys of each of the two keyspaces.
    pub keys: u64,
    /// The size of their values.
    pub value_bytes: usize,
    /// How many episodes the script plays.
    pub episodes: u64,
    /// Which episodes those are.
    pub script: SpaceScript,
}

/// What a run with finite disks tests.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SpaceScript {
    /// Full disks are reported, and the suggested fixes work. These include enlarging a disk.
    Remedies,
    /// Disks fill unevenly or run out of log space, and deleting data alone must free every node.
    Reclamation,
}

impl fmt::Display for SpaceParams {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { disk_percent, keys, value_bytes, episodes, script } = self;
        write!(
            f,
            "  script {episodes} episodes of {script:?}; two keyspaces of {keys} values of {value_bytes} bytes, on {disk_percent} % of the disk that the guide asks for"
        )
    }
}
