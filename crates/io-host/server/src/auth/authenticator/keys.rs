//! Loads the keys that sign and verify JSON Web Tokens, in the formats that OpenSSL writes.

use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_FIXED_SIGNING, ECDSA_P384_SHA384_FIXED_SIGNING, EcdsaKeyPair,
};
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey, EncodingKey, crypto};
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;
use std::path::Path;

const METHODS: &str =
    "RS256, RS384, RS512, PS256, PS384, PS512, ES256, ES384, EdDSA, HS256, HS384 and HS512";

const NEW_SECRET: &str = "generate one with `openssl rand -hex 32 > FILE`";

/// An arbitrary message that is signed to test a key pair.
const PROBE: &[u8] = b"probe";

/// The JWT keys configured by the operator.
pub(in crate::auth) struct JwtKeys {
    /// `None` on a node that only verifies tokens.
    pub(in crate::auth) sign: Option<EncodingKey>,
    pub(in crate::auth) verify: DecodingKey,
    pub(in crate::auth) algorithm: Algorithm,
}

impl JwtKeys {
    /// Loads the keys and checks that they match the signing method and each other, so that a
    /// misconfiguration is reported at startup instead of at the first login.
    pub(in crate::auth) fn read(
        method: &str,
        private: Option<&Path>,
        public: Option<&Path>,
    ) -> Result<Self, String> {
        let algorithm: Algorithm = method
            .parse()
            .map_err(|_| format!("sign-method {method} is not supported; use one of {METHODS}"))?;
        if algorithm.family() == AlgorithmFamily::Hmac {
            let secret = secret(method, private)?;
            let invalid = |error| format!("priv-key is not a valid secret for {method}: {error}");
            let sign = EncodingKey::from_secret(&secret).map_err(invalid)?;
            let verify = DecodingKey::from_secret(&secret).map_err(invalid)?;
            return Ok(Self { sign: Some(sign), verify, algorithm });
        }
        let pair = private.map(|path| key_pair(method, algorithm, path)).transpose()?;
        let (sign, derived) = pair.unzip();
        let Some(path) = public else {
            let verify =
                derived.ok_or(format!("{method} requires priv-key=FILE, pub-key=FILE or both"))?;
            return Ok(Self { sign, verify, algorithm });
        };
        let wrong = |what: &str| {
            let path = path.display();
            format!(
                "pub-key {path} {what}; derive the public key with `openssl pkey -in \
                 PRIVATE-KEY -pubout`"
            )
        };
        let verify = public_key(algorithm, &read(path)?)
            .ok_or_else(|| wrong(&format!("does not contain a PEM public key for {method}")))?;
        if sign.as_ref().is_some_and(|sign| !fit(sign, &verify, algorithm)) {
            return Err(wrong("does not match priv-key"));
        }
        Ok(Self { sign, verify, algorithm })
    }
}

/// Loads an HMAC secret. Anyone who has the secret can sign tokens, so public keys and certificates
/// are rejected.
fn secret(method: &str, private: Option<&Path>) -> Result<Vec<u8>, String> {
    let path = private.ok_or_else(|| {
        format!(
            "{method} requires a shared secret, not a public key: set priv-key=FILE \
             ({NEW_SECRET}), or choose a sign-method that uses a key pair, such as RS256"
        )
    })?;
    let secret = read(path)?;
    let text = String::from_utf8_lossy(&secret);
    let is_public = ["PUBLIC KEY-----", "CERTIFICATE-----"].iter().any(|it| text.contains(it));
    if is_public && !text.contains("PRIVATE KEY-----") || text.trim().is_empty() {
        let path = path.display();
        return Err(format!(
            "priv-key {path} is empty or contains a public key, but {method} requires a secret; \
             {NEW_SECRET}"
        ));
    }
    Ok(secret)
}

/// Loads a private key and derives its public key.
fn key_pair(
    method: &str,
    algorithm: Algorithm,
    path: &Path,
) -> Result<(EncodingKey, DecodingKey), String> {
    let derive = |sign: EncodingKey| {
        let verify = DecodingKey::from_jwk(&Jwk::from_encoding_key(&sign, algorithm).ok()?).ok()?;
        fit(&sign, &verify, algorithm).then_some((sign, verify))
    };
    private_key(algorithm, &read(path)?).and_then(derive).ok_or_else(|| {
        let kind = match algorithm {
            Algorithm::ES256 => "EC -pkeyopt ec_paramgen_curve:P-256",
            Algorithm::ES384 => "EC -pkeyopt ec_paramgen_curve:P-384",
            Algorithm::EdDSA => "ED25519",
            _ => "RSA -pkeyopt rsa_keygen_bits:2048",
        };
        format!(
            "priv-key {} does not contain an unencrypted PEM private key for {method}; generate \
             one with `openssl genpkey -algorithm {kind}`",
            path.display()
        )
    })
}

fn private_key(algorithm: Algorithm, pem: &[u8]) -> Option<EncodingKey> {
    let curve = match algorithm {
        Algorithm::ES256 => &ECDSA_P256_SHA256_FIXED_SIGNING,
        Algorithm::ES384 => &ECDSA_P384_SHA384_FIXED_SIGNING,
        Algorithm::EdDSA => return EncodingKey::from_ed_pem(pem).ok(),
        _ => return EncodingKey::from_rsa_pem(pem).ok(),
    };
    // `openssl ecparam -genkey` writes a parameters block followed by a SEC 1 key, but the JWT
    // library only reads PKCS #8.
    let der = PrivateKeyDer::from_pem_slice(base::codec::text::without_mark(pem)).ok()?;
    let pair = EcdsaKeyPair::from_private_key_der(curve, der.secret_der()).ok()?;
    Some(EncodingKey::from_ec_der(pair.to_pkcs8v1().ok()?.as_ref()))
}

fn public_key(algorithm: Algorithm, pem: &[u8]) -> Option<DecodingKey> {
    match algorithm.family() {
        AlgorithmFamily::Ec => DecodingKey::from_ec_pem(pem).ok(),
        AlgorithmFamily::Ed => DecodingKey::from_ed_pem(pem).ok(),
        _ => DecodingKey::from_rsa_pem(pem).ok(),
    }
}

fn fit(sign: &EncodingKey, verify: &DecodingKey, algorithm: Algorithm) -> bool {
    let signature = crypto::sign(PROBE, sign, algorithm);
    signature.and_then(|it| crypto::verify(&it, PROBE, verify, algorithm)).unwrap_or(false)
}

fn read(path: &Path) -> Result<Vec<u8>, String> {
    std::fs::read(path).map_err(|why| format!("cannot read {}: {why}", path.display()))
}
