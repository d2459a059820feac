//! Chooses at random which sectors of an operation survive a power loss.

use super::effect::Fate;
use base::prng::Prng;

/// How one operation is torn.
#[derive(Clone, Copy, Debug)]
pub(super) enum TornWrite {
    All(Fate),
    /// The sectors before this one are kept, the others have this fate.
    Prefix(u64, Fate),
    /// Each sector is decided independently.
    Each,
}

impl TornWrite {
    pub(super) fn draw(prng: &mut Prng) -> Self {
        match prng.below(6) {
            0 => Self::All(Fate::Lost),
            1 => Self::All(Fate::Kept),
            2 | 3 => Self::Prefix(prng.below(8), Fate::Lost),
            4 => Self::Prefix(prng.below(8), Fate::Zeroed),
            _ => Self::Each,
        }
    }

    pub(super) fn fate(self, sector: u64, prng: &mut Prng) -> Fate {
        match self {
            Self::All(fate) => fate,
            Self::Prefix(kept, _) if sector < kept => Fate::Kept,
            Self::Prefix(_, fate) => fate,
            Self::Each => match prng.below(5) {
                0 => Fate::Zeroed,
                1 | 2 => Fate::Lost,
                _ => Fate::Kept,
            },
        }
    }
}
