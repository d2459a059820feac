//! Reads the keys that sign and verify JSON Web Tokens, in the forms that OpenSSL writes.

use super::jwt::{JwtKeys, SigningKey, VerifyingKey};
use aws_lc_rs::hmac;
use aws_lc_rs::signature::{
    self, EcdsaKeyPair, EcdsaSigningAlgorithm, Ed25519KeyPair, KeyPair, ParsedPublicKey,
    RsaKeyPair, RsaParameters, RsaSignatureEncoding,
};
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;
use std::path::Path;
use x509_parser::pem::Pem;

const METHODS: &str =
    "RS256, RS384, RS512, PS256, PS384, PS512, ES256, ES384, ES512, EdDSA, HS256, HS384 and HS512";

const NEW_SECRET: &str = "`openssl rand -hex 32 > FILE` makes one";

/// A method that has a private and a public key.
#[derive(Clone, Copy)]
enum PairMethod {
    Rsa(&'static RsaSignatureEncoding, &'static RsaParameters),
    /// With OpenSSL's name of the curve.
    Ecdsa(&'static EcdsaSigningAlgorithm, &'static str),
    Ed25519,
}

impl JwtKeys {
    /// Reads the keys and checks that they fit the method and each other, so that a mistake stops the start and not
    /// the first login.
    pub(super) fn read(
        method: &str,
        private: Option<&Path>,
        public: Option<&Path>,
    ) -> Result<Self, String> {
        use PairMethod::{Ecdsa, Ed25519, Rsa};
        let shared = |algorithm| Ok(Self::of_secret(method, algorithm, &secret(method, private)?));
        let kind = match method {
            "RS256" => Rsa(&signature::RSA_PKCS1_SHA256, &signature::RSA_PKCS1_2048_8192_SHA256),
            "RS384" => Rsa(&signature::RSA_PKCS1_SHA384, &signature::RSA_PKCS1_2048_8192_SHA384),
            "RS512" => Rsa(&signature::RSA_PKCS1_SHA512, &signature::RSA_PKCS1_2048_8192_SHA512),
            "PS256" => Rsa(&signature::RSA_PSS_SHA256, &signature::RSA_PSS_2048_8192_SHA256),
            "PS384" => Rsa(&signature::RSA_PSS_SHA384, &signature::RSA_PSS_2048_8192_SHA384),
            "PS512" => Rsa(&signature::RSA_PSS_SHA512, &signature::RSA_PSS_2048_8192_SHA512),
            "ES256" => Ecdsa(&signature::ECDSA_P256_SHA256_FIXED_SIGNING, "P-256"),
            "ES384" => Ecdsa(&signature::ECDSA_P384_SHA384_FIXED_SIGNING, "P-384"),
            "ES512" => Ecdsa(&signature::ECDSA_P521_SHA512_FIXED_SIGNING, "P-521"),
            "EdDSA" => Ed25519,
            "HS256" => return shared(hmac::HMAC_SHA256),
            "HS384" => return shared(hmac::HMAC_SHA384),
            "HS512" => return shared(hmac::HMAC_SHA512),
            _ => {
                return Err(format!("sign-method {method} is not supported; use one of {METHODS}"));
            }
        };
        let pair = private.map(|path| key_pair(method, kind, path)).transpose()?;
        let Some(path) = public else {
            return pair.ok_or(format!("{method} needs priv-key=FILE, pub-key=FILE or both"));
        };
        let wrong = |what: &str| {
            let path = path.display();
            format!(
                "pub-key {path} {what}; `openssl pkey -in PRIVATE-KEY -pubout` writes the right one"
            )
        };
        let verify = public_key(kind, &read(path)?)
            .ok_or_else(|| wrong(&format!("holds no public key for {method} in PEM")))?;
        let keys = Self { method: method.into(), sign: pair.and_then(|it| it.sign), verify };
        if keys.encode(&()).is_some_and(|token| keys.decode::<()>(token.as_bytes()).is_none()) {
            return Err(wrong("does not belong to priv-key"));
        }
        Ok(keys)
    }
}

/// Whoever knows the secret of an HMAC can sign, so nothing that is public may serve as one.
fn secret(method: &str, private: Option<&Path>) -> Result<Vec<u8>, String> {
    let path = private.ok_or_else(|| {
        format!(
            "{method} needs a shared secret, not a public key: set priv-key=FILE \
             ({NEW_SECRET}), or choose a sign-method with a key pair, such as RS256"
        )
    })?;
    let secret = read(path)?;
    let text = String::from_utf8_lossy(&secret);
    let is_public = ["PUBLIC KEY-----", "CERTIFICATE-----"].iter().any(|it| text.contains(it));
    if is_public && !text.contains("PRIVATE KEY-----") || text.trim().is_empty() {
        let path = path.display();
        return Err(format!(
            "priv-key {path} is empty or public, and {method} needs a secret: {NEW_SECRET}"
        ));
    }
    Ok(secret)
}

/// A private key and the public key that follows from it.
fn key_pair(method: &str, kind: PairMethod, path: &Path) -> Result<JwtKeys, String> {
    parse_pair(method, kind, &read(path)?).ok_or_else(|| {
        let kind = match kind {
            PairMethod::Rsa(..) => "RSA -pkeyopt rsa_keygen_bits:2048".into(),
            PairMethod::Ecdsa(_, curve) => format!("EC -pkeyopt ec_paramgen_curve:{curve}"),
            PairMethod::Ed25519 => "ED25519".into(),
        };
        format!(
            "priv-key {} holds no unencrypted private key for {method} in PEM; \
             `openssl genpkey -algorithm {kind}` makes one",
            path.display()
        )
    })
}

fn parse_pair(method: &str, kind: PairMethod, pem: &[u8]) -> Option<JwtKeys> {
    let key = PrivateKeyDer::from_pem_slice(&unindented(pem)).ok()?;
    let der = key.secret_der();
    let verify;
    let sign = match kind {
        PairMethod::Rsa(padding, _) => {
            let pair = RsaKeyPair::from_pkcs8(der).or_else(|_| RsaKeyPair::from_der(der)).ok()?;
            verify = verifying_key(kind, pair.public_key().as_ref())?;
            SigningKey::Rsa(pair, padding)
        }
        PairMethod::Ecdsa(curve, _) => {
            let pair = EcdsaKeyPair::from_private_key_der(curve, der).ok()?;
            verify = verifying_key(kind, pair.public_key().as_ref())?;
            SigningKey::Ecdsa(pair)
        }
        PairMethod::Ed25519 => {
            let pair = Ed25519KeyPair::from_pkcs8(der).ok()?;
            verify = verifying_key(kind, pair.public_key().as_ref())?;
            SigningKey::Ed25519(pair)
        }
    };
    Some(JwtKeys { method: method.into(), sign: Some(sign), verify })
}

fn public_key(kind: PairMethod, pem: &[u8]) -> Option<VerifyingKey> {
    let block = Pem::iter_from_buffer(&unindented(pem)).next()?.ok()?;
    match block.parse_x509() {
        Ok(certificate) => verifying_key(kind, certificate.public_key().raw),
        Err(_) => verifying_key(kind, &block.contents),
    }
}

fn verifying_key(kind: PairMethod, bytes: &[u8]) -> Option<VerifyingKey> {
    let key = match kind {
        PairMethod::Rsa(_, parameters) => ParsedPublicKey::new(parameters, bytes),
        PairMethod::Ecdsa(curve, _) => ParsedPublicKey::new(&**curve, bytes),
        PairMethod::Ed25519 => ParsedPublicKey::new(&signature::ED25519, bytes),
    };
    key.ok().map(VerifyingKey::Public)
}

/// Templates often indent a key, which release 0.1 accepts.
fn unindented(pem: &[u8]) -> Vec<u8> {
    Vec::from_iter(pem.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii)).join(&b'\n')
}

fn read(path: &Path) -> Result<Vec<u8>, String> {
    std::fs::read(path).map_err(|why| format!("{}: {why}", path.display()))
}
