//! The messages on their way: a set that only grows.
//!
//! No message ever leaves it, and any may be delivered at any time, again, or
//! never: that is loss, repetition and disorder at once. So whatever can happen
//! with fewer messages can happen with more, and of two worlds that differ in
//! nothing else the one with fewer needs no look.

use base::NodeId;
use consensus::message::ProtocolMessage;

/// A message on its way.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct SentMessage {
    /// Who sent it.
    pub from: NodeId,
    /// To whom.
    pub to: NodeId,
    /// What it says.
    pub message: ProtocolMessage,
}

/// Messages by number.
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

    /// Whether the message is on its way.
    #[must_use]
    pub fn has(&self, message: u32) -> bool {
        let (word, bit) = place(message);
        self.0.get(word).is_some_and(|word| word & bit != 0)
    }

    /// Whether every message of this net is in `other`.
    #[must_use]
    pub fn within(&self, other: &Self) -> bool {
        let there = other.0.iter().copied().chain(std::iter::repeat(0));
        self.0.iter().zip(there).all(|(mine, there)| mine & !there == 0)
    }

    /// The messages in order.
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
    fn a_net_is_a_set() {
        let (mut a, mut b) = (MessageSet::default(), MessageSet::default());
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
