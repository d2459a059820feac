//! Interns values, so that each distinct value is stored once and referred to by a numeric ID.

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasherDefault, Hash, Hasher};
use std::rc::Rc;

/// A fast multiply-and-rotate hasher with a final mixing step. Only suitable for trusted keys.
#[derive(Clone, Copy, Debug, Default)]
pub struct Mix(u64);

const ODD: u64 = 0x9e37_79b9_7f4a_7c15;

impl Hasher for Mix {
    fn write(&mut self, bytes: &[u8]) {
        // Only hash the first 64 bytes. Collisions are resolved by the equality check.
        let head = bytes.get(..64).unwrap_or(bytes);
        for chunk in head.chunks(8) {
            let word = chunk.iter().fold(0, |word, byte| word << 8 | u64::from(*byte));
            self.write_u64(word);
        }
    }

    fn write_u8(&mut self, word: u8) {
        self.write_u64(u64::from(word));
    }

    fn write_u32(&mut self, word: u32) {
        self.write_u64(u64::from(word));
    }

    fn write_usize(&mut self, word: usize) {
        self.write_u64(word as u64);
    }

    fn write_u64(&mut self, word: u64) {
        self.0 = (self.0.rotate_left(23) ^ word).wrapping_mul(ODD);
    }

    fn finish(&self) -> u64 {
        let folded = (self.0 ^ self.0 >> 32).wrapping_mul(ODD);
        folded ^ folded >> 29
    }
}

/// A hash map that uses the [`Mix`] hasher.
pub type Map<K, V> = HashMap<K, V, BuildHasherDefault<Mix>>;
/// A hash set that uses the [`Mix`] hasher.
pub type Set<K> = HashSet<K, BuildHasherDefault<Mix>>;

/// A table of interned values. Values are compared for equality, so hash collisions cannot merge
/// distinct states.
#[derive(Debug)]
pub struct Interner<T> {
    all: Vec<Rc<T>>,
    numbers: Map<Rc<T>, u32>,
}

impl<T> Default for Interner<T> {
    fn default() -> Self {
        Self { all: Vec::new(), numbers: Map::default() }
    }
}

impl<T: Eq + Hash> Interner<T> {
    /// Returns the ID of `thing`, interning it first if it is new.
    pub fn number(&mut self, thing: T) -> u32 {
        if let Some(number) = self.numbers.get(&thing) {
            return *number;
        }
        let number = u32::try_from(self.all.len()).unwrap_or(u32::MAX);
        assert!(number < u32::MAX, "interner ran out of IDs");
        let thing = Rc::new(thing);
        self.all.push(Rc::clone(&thing));
        self.numbers.insert(thing, number);
        number
    }

    /// Returns the value with the given ID.
    ///
    /// # Panics
    /// Panics if the ID was not issued by this interner.
    #[must_use]
    pub fn get(&self, number: u32) -> &Rc<T> {
        self.all.get(number as usize).expect("ID was not issued by this interner")
    }

    /// Returns the number of interned values.
    #[must_use]
    pub fn count(&self) -> usize {
        self.all.len()
    }
}
