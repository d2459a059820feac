//! Provides the master keys of a simulated machine, with a cipher that detects nonce reuse.

use base::checksum::hash64;
use base::cipher::{Aead, Cipher, KEY_BYTES, Key, MasterKeys, NONCE_BYTES, TAG_BYTES};
use journal::memory::TestCipher;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};

/// Every pair of key hash and nonce that has been used for sealing.
type Used = Arc<Mutex<BTreeSet<(u64, [u8; NONCE_BYTES])>>>;

/// A cipher that panics on nonce reuse. It is shared by all processes, disks and disk copies of a
/// machine.
#[derive(Debug, Default)]
struct CheckedCipher {
    cipher: TestCipher,
    used: Used,
}

struct CheckedAead {
    aead: Box<dyn Aead>,
    key: u64,
    used: Used,
}

impl Cipher for CheckedCipher {
    fn random(&self, bytes: &mut [u8]) {
        self.cipher.random(bytes);
    }

    fn derive(&self, key: &[u8; KEY_BYTES], message: &[u8]) -> [u8; KEY_BYTES] {
        self.cipher.derive(key, message)
    }

    fn aead(&self, key: &[u8; KEY_BYTES]) -> Box<dyn Aead> {
        Box::new(CheckedAead {
            aead: self.cipher.aead(key),
            key: hash64(key),
            used: Arc::clone(&self.used),
        })
    }
}

impl Aead for CheckedAead {
    fn seal(
        &self,
        nonce: [u8; NONCE_BYTES],
        associated: &[u8],
        text: &mut [u8],
    ) -> [u8; TAG_BYTES] {
        let is_new =
            self.used.lock().unwrap_or_else(PoisonError::into_inner).insert((self.key, nonce));
        assert!(is_new, "a nonce was reused with the same key");
        self.aead.seal(nonce, associated, text)
    }

    fn open(
        &self,
        nonce: [u8; NONCE_BYTES],
        associated: &[u8],
        text: &mut [u8],
        tag: &[u8],
    ) -> bool {
        self.aead.open(nonce, associated, text, tag)
    }
}

/// Adds a new current key, or creates a machine's first key. Former keys are kept, because the disk
/// may be rolled back to an old snapshot.
pub(super) fn renewed(keys: Option<MasterKeys>) -> MasterKeys {
    let Some(MasterKeys { current, mut former }) = keys else {
        return MasterKeys {
            current: Key::new(Arc::new(CheckedCipher::default()), [1; KEY_BYTES]),
            former: Vec::new(),
        };
    };
    let new = current.with_bytes(current.random());
    former.push(current);
    MasterKeys { current: new, former }
}
