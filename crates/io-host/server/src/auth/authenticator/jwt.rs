//! Signs and verifies JSON Web Tokens in the compact form of RFC 7515, section 7.1.

use aws_lc_rs::hmac;
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{
    EcdsaKeyPair, Ed25519KeyPair, ParsedPublicKey, RsaKeyPair, RsaSignatureEncoding,
};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

/// The keys of one method. A token's header never chooses the method or the key.
pub(super) struct JwtKeys {
    pub(super) method: String,
    /// `None` on a node that only verifies tokens.
    pub(super) sign: Option<SigningKey>,
    pub(super) verify: VerifyingKey,
}

pub(super) enum SigningKey {
    Hmac(Box<hmac::Key>),
    Rsa(RsaKeyPair, &'static RsaSignatureEncoding),
    Ecdsa(EcdsaKeyPair),
    Ed25519(Ed25519KeyPair),
}

pub(super) enum VerifyingKey {
    Hmac(Box<hmac::Key>),
    Public(ParsedPublicKey),
}

impl JwtKeys {
    pub(super) fn of_secret(method: &str, algorithm: hmac::Algorithm, secret: &[u8]) -> Self {
        let key = Box::new(hmac::Key::new(algorithm, secret));
        let sign = Some(SigningKey::Hmac(key.clone()));
        Self { method: method.into(), sign, verify: VerifyingKey::Hmac(key) }
    }

    /// A token with these claims.
    pub(super) fn encode(&self, claims: &impl Serialize) -> Option<String> {
        let header = BASE64.encode(json!({"alg": self.method, "typ": "JWT"}).to_string());
        let message = format!("{header}.{}", BASE64.encode(serde_json::to_vec(claims).ok()?));
        let signature = self.sign.as_ref()?.sign(message.as_bytes())?;
        Some(format!("{message}.{}", BASE64.encode(signature)))
    }

    /// The claims of a token that these keys have signed. The caller checks their times.
    pub(super) fn decode<C: DeserializeOwned>(&self, token: &[u8]) -> Option<C> {
        let (message, signature) = str::from_utf8(token).ok()?.rsplit_once('.')?;
        let signature = BASE64.decode(signature).ok()?;
        match &self.verify {
            VerifyingKey::Hmac(key) => hmac::verify(key, message.as_bytes(), &signature).ok()?,
            VerifyingKey::Public(key) => key.verify_sig(message.as_bytes(), &signature).ok()?,
        }
        let (header, claims) = message.split_once('.')?;
        let header: Value = serde_json::from_slice(&BASE64.decode(header).ok()?).ok()?;
        if header.get("alg")?.as_str()? != self.method {
            return None;
        }
        serde_json::from_slice(&BASE64.decode(claims).ok()?).ok()
    }
}

impl SigningKey {
    fn sign(&self, message: &[u8]) -> Option<Vec<u8>> {
        Some(match self {
            Self::Hmac(key) => hmac::sign(key, message).as_ref().to_vec(),
            Self::Rsa(pair, padding) => {
                let mut signature = vec![0; pair.public_modulus_len()];
                pair.sign(*padding, &SystemRandom::new(), message, &mut signature).ok()?;
                signature
            }
            Self::Ecdsa(pair) => pair.sign(&SystemRandom::new(), message).ok()?.as_ref().to_vec(),
            Self::Ed25519(pair) => pair.try_sign(message).ok()?.as_ref().to_vec(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Measuring the jitter took most of the CPU of each command over TLS.
    #[test]
    fn aws_lc_is_built_without_jitter_entropy() {
        assert!(aws_lc_rs::try_fips_cpu_jitter_entropy().is_err(), "see .cargo/config.toml");
    }

    #[test]
    fn a_token_needs_the_configured_method_and_a_signature_of_its_own_claims() {
        let keys = |method| JwtKeys::of_secret(method, hmac::HMAC_SHA256, b"k");
        let decode = |token: &str| keys("HS256").decode::<String>(token.as_bytes());
        let ann = keys("HS256").encode(&"ann").unwrap();
        assert_eq!(decode(&ann).unwrap(), "ann");
        let other_method = keys("none").encode(&"ann").unwrap();
        let unsigned = |token: &str| token[..=token.rfind('.').unwrap()].to_owned();
        let other_claims = ann.replace(&BASE64.encode("\"ann\""), &BASE64.encode("\"root\""));
        for forged in [unsigned(&ann), unsigned(&other_method), other_method, other_claims] {
            assert_eq!(decode(&forged), None, "{forged}");
        }
    }
}
