//! Implements AES-256-GCM (NIST SP 800-38D) and HMAC-SHA-256 (RFC 2104) with the same crypto
//! library that is used for TLS.
//!
//! The library fails only if a key or plaintext has an impossible size, and the operating system
//! fails only if it has no source of randomness. Nothing could be written safely in either case, so
//! both cause a panic.

#![expect(clippy::expect_used, reason = "see above")]

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use aws_lc_rs::hmac;
use base::cipher::{Aead, Cipher, KEY_BYTES, NONCE_BYTES, TAG_BYTES};

#[derive(Debug)]
pub(crate) struct Aes;

struct Gcm(LessSafeKey);

impl Cipher for Aes {
    /// Reads random bytes from the kernel on every call. A userspace generator would repeat its
    /// output in a cloned virtual machine.
    fn random(&self, bytes: &mut [u8]) {
        getrandom::fill(bytes).expect("the operating system provides random bytes");
    }

    fn derive(&self, key: &[u8; KEY_BYTES], message: &[u8]) -> [u8; KEY_BYTES] {
        let code = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), message);
        code.as_ref().try_into().expect("a SHA-256 digest is the same size as a key")
    }

    fn aead(&self, key: &[u8; KEY_BYTES]) -> Box<dyn Aead> {
        Box::new(Gcm(LessSafeKey::new(
            UnboundKey::new(&AES_256_GCM, key).expect("the key is 256 bits long"),
        )))
    }
}

impl Aead for Gcm {
    fn seal(
        &self,
        nonce: [u8; NONCE_BYTES],
        associated: &[u8],
        text: &mut [u8],
    ) -> [u8; TAG_BYTES] {
        let nonce = Nonce::assume_unique_for_key(nonce);
        let tag = self.0.seal_in_place_separate_tag(nonce, Aad::from(associated), text);
        tag.ok()
            .and_then(|it| it.as_ref().try_into().ok())
            .expect("the plaintext is smaller than 64 GiB")
    }

    fn open(
        &self,
        nonce: [u8; NONCE_BYTES],
        associated: &[u8],
        text: &mut [u8],
        tag: &[u8],
    ) -> bool {
        let nonce = Nonce::assume_unique_for_key(nonce);
        self.0.open_in_place_separate_tag(nonce, Aad::from(associated), tag, text).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::cipher::{Key, sealed_bytes};
    use std::sync::Arc;

    /// Test case 14 of the GCM specification (McGrew and Viega, 2005).
    #[test]
    fn the_cipher_is_aes_256_gcm() {
        let mut text = [0; 16];
        let tag = Aes.aead(&[0; KEY_BYTES]).seal([0; NONCE_BYTES], &[], &mut text);
        assert_eq!(u128::from_be_bytes(text), 0xcea7_403d_4d60_6b6e_074e_c5d3_baf3_9d18);
        assert_eq!(u128::from_be_bytes(tag), 0xd0d1_c8a7_9999_6bf0_265b_98b5_d48a_b919);
    }

    #[test]
    fn a_sealed_text_opens_only_unchanged_and_with_its_key_and_associated_bytes() {
        let key = Key::new(Arc::new(Aes), [1; KEY_BYTES]);
        for length in [0, 1, 16_383, 16_384, 16_385, 32_768] {
            let plain = vec![7; length];
            let [sealed, again] = [(); 2].map(|()| {
                let mut out = Vec::new();
                key.seal(b"name", &plain, &mut out);
                out
            });
            assert!(sealed.len() == sealed_bytes(length) && sealed != again);
            assert_eq!(key.open(b"name", &sealed), Some(plain));
            assert_eq!(key.open(b"other", &sealed), None);
            assert_eq!(key.with_bytes([2; KEY_BYTES]).open(b"name", &sealed), None);
            for at in (0..sealed.len()).step_by(997).chain([32, 32 + 16_400, sealed.len() - 1]) {
                let mut changed = sealed.clone();
                let Some(byte) = changed.get_mut(at) else { continue };
                *byte ^= 1;
                assert_eq!(key.open(b"name", &changed), None, "byte {at} of {length}");
                assert_eq!(key.open(b"name", &sealed[..at]), None, "{at} bytes of {length}");
            }
        }
    }
}
