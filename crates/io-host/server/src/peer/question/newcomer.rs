//! Checks what the startup state machine cannot know about a node that wants to join: its Consul
//! tokens, and whether it would encrypt the cluster's data.

use bytes::Bytes;
use consul::Secret;
use hmac::{Hmac, KeyInit, Mac};
use prost::Message;
use sha2::Sha256;
use startup::{QueryResponse, Question};

/// Proves possession of a token for one question.
///
/// The address that a new server dials may belong to another cluster. The proof reveals nothing that
/// could be used as a token there, and only admits the sender's own peer URLs and name.
pub(crate) struct TokenProof(Vec<u8>);

impl TokenProof {
    pub(crate) fn for_question(question: &Question) -> Self {
        let Question { peer_urls, name, former_id, .. } = question.clone();
        let claim = Question { peer_urls, name, former_id, ..Question::default() };
        Self([b"trimaran join ".as_slice(), &claim.encode_to_vec()].concat())
    }

    fn mac(&self, token: Secret) -> Hmac<Sha256> {
        let mac =
            Hmac::<Sha256>::new_from_slice(&token.0).expect("HMAC accepts keys of any length");
        mac.chain_update(&self.0)
    }

    pub(crate) fn create(&self, token: Secret) -> Bytes {
        Bytes::copy_from_slice(&self.mac(token).finalize().into_bytes())
    }

    pub(crate) fn verify(&self, token: Secret, proof: &[u8]) -> bool {
        self.mac(token).verify_slice(proof).is_ok()
    }
}

/// Turns a response into the rejection of a node that would store the data in plaintext.
pub(super) fn reject_plaintext(response: QueryResponse) -> QueryResponse {
    let QueryResponse { has_begun, token, introduction, .. } = response;
    let mut rejection =
        QueryResponse { has_begun, token, introduction, ..QueryResponse::default() };
    rejection.requires_key = true;
    rejection.reject(
        "the cluster encrypts its data at rest, but this node has no key",
        "start it with --encryption-key-file, or with --allow-plaintext".into(),
    );
    rejection
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_proof_is_only_valid_for_its_token_and_its_sender() {
        let of = |url: &str| {
            TokenProof::for_question(&Question {
                peer_urls: vec![url.into()],
                ..Question::default()
            })
        };
        let token = Secret::of("management");
        let proof = of("http://a:1").create(token);
        assert!(of("http://a:1").verify(token, &proof));
        assert!(!of("http://a:1").verify(Secret::of("other"), &proof));
        assert!(!of("http://b:1").verify(token, &proof));
    }
}
