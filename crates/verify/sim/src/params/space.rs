//! The parameters of the `space` theme.

use core::fmt;

/// The data set and disk sizes of a run with finite disks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SpaceParams {
    /// The size of each disk, as a percentage of the size that the sizing guide recommends.
    pub disk_percent: u64,
    /// The number of keys in each of the two keyspaces.
    pub keys: u64,
    /// The size of each value, in bytes.
    pub value_bytes: usize,
    /// The number of episodes that the script runs.
    pub episodes: u64,
    /// The kind of episodes to run.
    pub script: SpaceScript,
}

/// The script of a run with finite disks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SpaceScript {
    /// Tests that full disks are reported and that the suggested fixes work, including enlarging a
    /// disk.
    Hints,
    /// Tests that deleting data is enough to recover every node after disks fill unevenly or run
    /// out of log space.
    Reclamation,
}

impl fmt::Display for SpaceParams {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { disk_percent, keys, value_bytes, episodes, script } = self;
        let script = match script {
            SpaceScript::Hints => "the suggested fixes",
            SpaceScript::Reclamation => "space reclamation",
        };
        write!(
            f,
            "  script    {episodes} episodes that test {script}, two keyspaces with {keys} \
             values of {value_bytes} bytes, disks at {disk_percent}% of the recommended size"
        )
    }
}
