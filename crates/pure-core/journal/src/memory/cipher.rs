//! A cipher for tests and simulations. It is fast and deterministic, but not secure.

use alloc::boxed::Box;
use alloc::sync::Arc;
use base::checksum::{content_id, hash64};
use base::cipher::{Aead, Cipher, KEY_BYTES, Key, MasterKeys, NONCE_BYTES, TAG_BYTES};
use base::prng::Prng;
use core::sync::atomic::{AtomicU64, Ordering};

/// An insecure, deterministic cipher. Its "random" values come from a counter, so a node must keep
/// using the same instance across restarts.
#[derive(Debug, Default)]
pub struct TestCipher {
    draws: AtomicU64,
}

impl TestCipher {
    /// Creates a new test cipher and returns master keys for it. Each key consists of the given
    /// byte, repeated.
    #[must_use]
    pub fn master(current: u8, former: &[u8]) -> MasterKeys {
        let current = Key::new(Arc::new(Self::default()), [current; KEY_BYTES]);
        MasterKeys {
            former: former.iter().map(|it| current.with_bytes([*it; KEY_BYTES])).collect(),
            current,
        }
    }
}

/// XORs `text` with the key stream for `seed`. This both encrypts and decrypts.
fn mask(seed: u64, text: &mut [u8]) {
    let mut stream = Prng::new(seed);
    for word in text.chunks_mut(8) {
        word.iter_mut().zip(stream.next().to_le_bytes()).for_each(|(byte, mask)| *byte ^= mask);
    }
}

impl Cipher for TestCipher {
    fn random(&self, bytes: &mut [u8]) {
        bytes.fill(0);
        mask(hash64(&self.draws.fetch_add(1, Ordering::Relaxed).to_le_bytes()), bytes);
    }

    fn derive(&self, key: &[u8; KEY_BYTES], message: &[u8]) -> [u8; KEY_BYTES] {
        let mut derived = [0; KEY_BYTES];
        mask(hash64(&[key, message].concat()), &mut derived);
        derived
    }

    fn aead(&self, key: &[u8; KEY_BYTES]) -> Box<dyn Aead> {
        Box::new(TestAead(*key))
    }
}

struct TestAead([u8; KEY_BYTES]);

impl TestAead {
    fn seed(&self, nonce: &[u8]) -> u64 {
        hash64(&[&self.0, nonce].concat())
    }

    fn tag(&self, nonce: &[u8], associated: &[u8], text: &[u8]) -> [u8; TAG_BYTES] {
        let parts = [self.seed(nonce), hash64(associated), hash64(text)].map(u64::to_le_bytes);
        content_id(parts.as_flattened()).0.first_chunk().copied().unwrap_or_default()
    }
}

impl Aead for TestAead {
    fn seal(
        &self,
        nonce: [u8; NONCE_BYTES],
        associated: &[u8],
        text: &mut [u8],
    ) -> [u8; TAG_BYTES] {
        mask(self.seed(&nonce), text);
        self.tag(&nonce, associated, text)
    }

    fn open(
        &self,
        nonce: [u8; NONCE_BYTES],
        associated: &[u8],
        text: &mut [u8],
        tag: &[u8],
    ) -> bool {
        let is_authentic = self.tag(&nonce, associated, text) == tag;
        mask(self.seed(&nonce), text);
        is_authentic
    }
}
