//! Models the network as a grow-only set of messages.
//!
//! Any message may be delivered at any time and any number of times, including never. This covers
//! message loss, duplication and reordering. As a result, a state subsumes any otherwise identical
//! state that has a subset of its messages.

use base::NodeId;
use consensus::message::ProtocolMessage;

/// A message in the network.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[expect(missing_docs, reason = "the names are self-explanatory")]
pub struct SentMessage {
    pub from: NodeId,
    pub to: NodeId,
    pub message: ProtocolMessage,
}

/// A set of interned message IDs, stored as a bitset.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct MessageSet(Vec<u64>);

impl MessageSet {
    /// Adds a message.
    pub fn add(&mut self, message: u32) {
        let (word, bit) = place(message);
        if self.0.len() <= word {
            self.0.resize(word + 1, 0);
        }
        if let Some(word) = self.0.get_mut(word) {
            *word |= bit;
        }
    }

    /// Returns true if the set contains the message.
    #[must_use]
    pub fn has(&self, message: u32) -> bool {
        let (word, bit) = place(message);
        self.0.get(word).is_some_and(|word| word & bit != 0)
    }

    /// Returns true if this set is a subset of `other`.
    #[must_use]
    pub fn within(&self, other: &Self) -> bool {
        let there = other.0.iter().copied().chain(std::iter::repeat(0));
        self.0.iter().zip(there).all(|(mine, there)| mine & !there == 0)
    }

    /// Iterates over the message IDs in ascending order.
    pub fn messages(&self) -> impl Iterator<Item = u32> {
        self.0.iter().zip(0u32..).flat_map(|(word, at)| {
            let mut rest = *word;
            std::iter::from_fn(move || {
                let bit = (rest != 0).then(|| rest.trailing_zeros())?;
                rest &= rest - 1;
                Some(at * 64 + bit)
            })
        })
    }
}

const fn place(message: u32) -> (usize, u64) {
    ((message / 64) as usize, 1 << (message % 64))
}

#[cfg(test)]
mod tests {
    use super::MessageSet;

    #[test]
    fn message_set_supports_equality_subset_and_membership() {
        let mut a = MessageSet::default();
        let mut b = MessageSet::default();
        for message in [3, 64, 200] {
            a.add(message);
            b.add(message);
        }
        assert_eq!(a, b);
        b.add(5);
        assert!(a.within(&b) && !b.within(&a) && MessageSet::default().within(&a));
        assert_eq!(b.messages().collect::<Vec<_>>(), [3, 5, 64, 200]);
        assert!(b.has(64) && !b.has(63) && !b.has(1000));
    }
}
