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
}

impl fmt::Display for SpaceParams {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { disk_percent, keys, value_bytes, episodes } = self;
        write!(
            f,
            "  script {episodes} episodes; two keyspaces of {keys} values of {value_bytes} bytes, on {disk_percent} % of the disk that the guide asks for"
        )
    }
}
