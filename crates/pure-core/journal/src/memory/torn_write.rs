//! Randomly chooses which sectors of an operation survive a power loss.

use super::effect::SectorFate;
use base::prng::Prng;

/// The pattern in which an operation is torn.
#[derive(Clone, Copy, Debug)]
pub(super) enum TornWrite {
    All(SectorFate),
    /// The given number of sectors are kept, and all later sectors have the given fate.
    Prefix(u64, SectorFate),
    /// The fate of each sector is chosen independently.
    Each,
}

impl TornWrite {
    pub(super) fn draw(prng: &mut Prng) -> Self {
        match prng.below(6) {
            0 => Self::All(SectorFate::Lost),
            1 => Self::All(SectorFate::Kept),
            2 | 3 => Self::Prefix(prng.below(8), SectorFate::Lost),
            4 => Self::Prefix(prng.below(8), SectorFate::Zeroed),
            _ => Self::Each,
        }
    }

    pub(super) fn fate(self, sector: u64, prng: &mut Prng) -> SectorFate {
        match self {
            Self::All(fate) => fate,
            Self::Prefix(kept, _) if sector < kept => SectorFate::Kept,
            Self::Prefix(_, fate) => fate,
            Self::Each => match prng.below(5) {
                0 => SectorFate::Zeroed,
                1 | 2 => SectorFate::Lost,
                _ => SectorFate::Kept,
            },
        }
    }
}
