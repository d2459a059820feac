//! Identifies the caller from a token or a certificate. The lane checks whether that user still exists and what it
//! may do.

use crate::clock;
use crate::config::TokenKind;
use crate::error::ServerError;
use api::etcd::error::{Code, Status};
use base::ClusterId;
use bytes::Bytes;
use http::{HeaderMap, HeaderValue};
use jsonwebtoken::{Algorithm, DecodingKey, EncodingKey, Header, Validation, decode, encode};
use node::event::Caller;
use node::users::Identity;
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::path::Path;
use std::str::FromStr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{PoisonError, RwLock};
use std::time::Duration;
use tokio::sync::Notify;

/// Size of the token cache. Verifying a token takes longer than a put.
const TOKENS_MAX: usize = 16_384;

/// Longer than any token that we issue.
const TOKEN_BYTES_MAX: usize = 8 << 10;

/// Issues tokens and identifies callers. Shared by all connections.
pub(crate) struct Authenticator {
    cluster: ClusterId,
    keys: Keys,
    state: RwLock<AuthState>,
    changed: Notify,
}

/// The cluster's authentication settings and the tokens verified under them.
#[derive(Default)]
struct AuthState {
    identity: Identity,
    tokens: HashMap<Bytes, VerifiedToken>,
}

/// A token that was verified.
struct VerifiedToken {
    name: Bytes,
    revision: u64,
    /// Expiry, in milliseconds since 1970.
    expires_ms: AtomicU64,
}

/// The keys that sign and verify tokens.
enum Keys {
    /// The cluster's secret.
    Cluster { ttl: Duration },
    /// Keys of the operator.
    Jwt { sign: Option<EncodingKey>, verify: DecodingKey, algorithm: Algorithm, ttl: Duration },
}

/// A token's claims, with etcd's field names.
#[derive(Serialize, Deserialize)]
struct Claims {
    username: String,
    revision: u64,
    /// Expiry, in seconds since 1970.
    exp: u64,
    /// The issuing cluster, since several may share keys. Optional in tokens signed by an operator's service.
    cluster: Option<String>,
}

impl std::fmt::Debug for Authenticator {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Callers").field("cluster", &self.cluster).finish_non_exhaustive()
    }
}

impl Authenticator {
    /// Authentication is disabled until the lane enables it.
    pub(crate) fn new(cluster: ClusterId, kind: &TokenKind) -> Result<Self, ServerError> {
        Ok(Self {
            cluster,
            keys: Keys::read(kind)?,
            state: RwLock::default(),
            changed: Notify::new(),
        })
    }

    /// Installs new settings from the lane and clears the token cache.
    pub(crate) fn set(&self, identity: Identity) {
        *self.state.write().unwrap_or_else(PoisonError::into_inner) =
            AuthState { identity, tokens: HashMap::new() };
        self.changed.notify_one();
    }

    /// Completes when the settings have changed since the last call. For one waiter only.
    pub(crate) async fn changed(&self) {
        self.changed.notified().await;
    }

    /// Identifies the caller from the request headers or, without a token, from the client certificate's common name.
    pub(crate) fn caller(
        &self,
        headers: &HeaderMap,
        common_name: Option<&str>,
    ) -> Result<Caller, Status> {
        self.caller_at(clock::wall_ms, headers, common_name)
    }

    /// Like [`Self::caller`], with a clock that returns milliseconds since 1970.
    fn caller_at(
        &self,
        now: impl FnOnce() -> u64,
        headers: &HeaderMap,
        common_name: Option<&str>,
    ) -> Result<Caller, Status> {
        if !self.state().identity.enabled {
            return Ok(Caller::Anonymous);
        }
        let token = headers.get("token").or_else(|| headers.get(http::header::AUTHORIZATION));
        match (token, common_name) {
            (Some(token), _) => self.of_token(now(), token),
            (None, Some(name)) => {
                Ok(Caller::User { name: Bytes::copy_from_slice(name.as_bytes()), since: u64::MAX })
            }
            (None, None) => Ok(Caller::Anonymous),
        }
    }

    fn of_token(&self, now: u64, token: &HeaderValue) -> Result<Caller, Status> {
        let text = token.as_bytes();
        let text = text.strip_prefix(b"Bearer ").unwrap_or(text);
        if let Some(caller) =
            self.state().tokens.get(text).and_then(|token| self.reuse_token(token, now))
        {
            return Ok(caller);
        }
        if text.len() > TOKEN_BYTES_MAX {
            return Err(Status::INVALID_TOKEN);
        }
        let verified_with = self.state().identity.clone();
        let claims = self.verify(text).ok_or(Status::INVALID_TOKEN)?;
        let expires_ms = claims.exp.saturating_mul(1_000);
        if expires_ms <= now {
            return Err(Status::INVALID_TOKEN);
        }
        let (name, revision) = (Bytes::from(claims.username), claims.revision);
        let caller = Caller::User { name: name.clone(), since: revision };
        let mut state = self.state.write().unwrap_or_else(PoisonError::into_inner);
        if state.tokens.len() >= TOKENS_MAX {
            state.tokens.retain(|_, token| token.expires_ms.load(Ordering::Relaxed) > now);
        }
        // The key may have been replaced meanwhile.
        if state.tokens.len() < TOKENS_MAX && state.identity == verified_with {
            let token =
                VerifiedToken { name, revision, expires_ms: self.extended(expires_ms, now).into() };
            state.tokens.insert(Bytes::copy_from_slice(text), token);
        }
        Ok(caller)
    }

    /// The caller of a cached token, unless it has expired.
    fn reuse_token(&self, token: &VerifiedToken, now: u64) -> Option<Caller> {
        let expires_ms = token.expires_ms.load(Ordering::Relaxed);
        if expires_ms <= now {
            return None;
        }
        let extended = self.extended(expires_ms, now);
        if extended > expires_ms + 1_000 {
            token.expires_ms.store(extended, Ordering::Relaxed);
        }
        Some(Caller::User { name: token.name.clone(), since: token.revision })
    }

    /// Using a simple token extends its lifetime.
    fn extended(&self, expires_ms: u64, now: u64) -> u64 {
        match self.keys {
            Keys::Cluster { ttl } => expires_ms.max(now + millis(ttl)),
            Keys::Jwt { .. } => expires_ms,
        }
    }

    fn state(&self) -> std::sync::RwLockReadGuard<'_, AuthState> {
        self.state.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Issues a token for a user who logged in at this auth revision.
    pub(crate) fn token(&self, name: &str, revision: u64) -> Result<String, Status> {
        let ttl = match &self.keys {
            Keys::Cluster { ttl } | Keys::Jwt { ttl, .. } => *ttl,
        };
        let exp = (clock::wall_ms() + millis(ttl)).div_ceil(1_000);
        let claims = Claims {
            username: name.to_owned(),
            revision,
            exp,
            cluster: Some(self.cluster.to_string()),
        };
        let made = match &self.keys {
            Keys::Cluster { .. } => {
                let secret = self.secret().ok_or(Status::NO_LEADER)?;
                encode(&Header::default(), &claims, &EncodingKey::from_secret(&secret))
            }
            Keys::Jwt { sign: Some(key), algorithm, .. } => {
                encode(&Header::new(*algorithm), &claims, key)
            }
            Keys::Jwt { sign: None, .. } => return Err(verify_only()),
        };
        made.map_err(|why| Status { code: Code::Internal, text: format!("no token: {why}").into() })
    }

    fn verify(&self, token: &[u8]) -> Option<Claims> {
        let validation = |algorithm| {
            let mut validation = Validation::new(algorithm);
            // Expiry is checked only in `of_token`.
            (validation.validate_exp, validation.validate_aud) = (false, false);
            validation
        };
        let token = match &self.keys {
            Keys::Cluster { .. } => {
                let key = DecodingKey::from_secret(&self.secret()?);
                decode(token, &key, &validation(Algorithm::HS256))
            }
            Keys::Jwt { verify, algorithm, .. } => decode(token, verify, &validation(*algorithm)),
        };
        let claims: Claims = token.ok()?.claims;
        claims.cluster.as_ref().is_none_or(|it| *it == self.cluster.to_string()).then_some(claims)
    }

    /// The signing secret. A cluster restored from a backup has none at first.
    fn secret(&self) -> Option<Vec<u8>> {
        let AuthState { identity, .. } = &*self.state();
        let secret = [&identity.secret[..], &self.cluster.0.to_le_bytes()].concat();
        (!identity.secret.is_empty()).then_some(secret)
    }

    /// Whether tokens cannot be signed before the cluster has a secret.
    pub(crate) fn lacks_secret(&self) -> bool {
        matches!(self.keys, Keys::Cluster { .. }) && self.secret().is_none()
    }
}

impl Keys {
    fn read(kind: &TokenKind) -> Result<Self, ServerError> {
        let (method, private, public, ttl) = match kind {
            TokenKind::Simple(ttl) => return Ok(Self::Cluster { ttl: *ttl }),
            TokenKind::Jwt { method, private_key, public_key, ttl } => {
                (method, private_key.as_deref(), public_key.as_deref(), *ttl)
            }
        };
        let wrong = |why: String| ServerError::Token(why);
        let algorithm = Algorithm::from_str(method)
            .map_err(|_| wrong(format!("sign-method {method}: there is none")))?;
        let file = |path: &Path| {
            std::fs::read(path).map_err(|why| wrong(format!("{}: {why}", path.display())))
        };
        let private = private.map(file).transpose()?;
        let public = public.map(file).transpose()?;
        let is_hmac = method.starts_with("HS");
        let read = |why: jsonwebtoken::errors::Error| {
            wrong(format!("the key is none for {method}: {why}"))
        };
        let sign = match &private {
            Some(key) if is_hmac => Some(EncodingKey::from_secret(key)),
            Some(key) if method.starts_with("ES") => {
                Some(EncodingKey::from_ec_pem(key).map_err(read)?)
            }
            Some(key) if method.starts_with("Ed") => {
                Some(EncodingKey::from_ed_pem(key).map_err(read)?)
            }
            Some(key) => Some(EncodingKey::from_rsa_pem(key).map_err(read)?),
            None => None,
        };
        let verify = match (&public, &private) {
            (_, Some(key)) | (Some(key), None) if is_hmac => DecodingKey::from_secret(key),
            (Some(key), _) if method.starts_with("ES") => {
                DecodingKey::from_ec_pem(key).map_err(read)?
            }
            (Some(key), _) if method.starts_with("Ed") => {
                DecodingKey::from_ed_pem(key).map_err(read)?
            }
            (Some(key), _) => DecodingKey::from_rsa_pem(key).map_err(read)?,
            (None, _) => return Err(wrong("pub-key is missing: it verifies tokens".into())),
        };
        Ok(Self::Jwt { sign, verify, algorithm, ttl })
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// etcd's error text.
const fn verify_only() -> Status {
    let text = "auth: token signing attempted with verify-only key";
    Status { code: Code::Unknown, text: std::borrow::Cow::Borrowed(text) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn authenticator(cluster: u64, ttl: Duration) -> Authenticator {
        let authenticator =
            Authenticator::new(ClusterId(cluster), &TokenKind::Simple(ttl)).expect("no files");
        authenticator.set(Identity { enabled: true, secret: "secret".into() });
        authenticator
    }

    fn headers(token: &str) -> HeaderMap {
        let value = HeaderValue::from_str(token).expect("a token is text");
        HeaderMap::from_iter([(http::HeaderName::from_static("token"), value)])
    }

    const HOUR: Duration = Duration::from_secs(3_600);

    #[test]
    fn a_token_is_of_its_cluster_and_time_and_nobody_changes_it() {
        let (here, elsewhere) = (authenticator(1, HOUR), authenticator(2, HOUR));
        let token = here.token("ann", 7).expect("a token");
        let ann = Ok(Caller::User { name: "ann".into(), since: 7 });
        for _ in 0..2 {
            assert_eq!(here.caller(&headers(&token), Some("bob")), ann);
        }
        let invalid = Err(Status::INVALID_TOKEN);
        assert_eq!(elsewhere.caller(&headers(&token), None), invalid);
        let later = |minutes: u64| move || clock::wall_ms() + minutes * 60_000;
        for minutes in [50, 100] {
            let used = here.caller_at(later(minutes), &headers(&token), None);
            assert_eq!(used, ann, "it was used less than an hour before");
        }
        assert_eq!(here.caller_at(later(161), &headers(&token), None), invalid);
        for other in [token[1..].to_owned(), token.replace('.', ""), "x".repeat(1 << 16)] {
            assert_eq!(here.caller(&headers(&other), None), invalid);
        }
        here.set(Identity { enabled: true, secret: "another".into() });
        assert_eq!(here.caller(&headers(&token), None), invalid, "users were switched on again");
    }

    #[test]
    fn a_token_is_of_its_cluster_though_another_one_has_the_same_keys() {
        let [here, elsewhere] = [1, 2].map(|cluster| {
            let (sign, verify) =
                (Some(EncodingKey::from_secret(b"k")), DecodingKey::from_secret(b"k"));
            let keys = Keys::Jwt { sign, verify, algorithm: Algorithm::HS256, ttl: HOUR };
            Authenticator { keys, ..authenticator(cluster, HOUR) }
        });
        let token = headers(&here.token("ann", 7).expect("a token"));
        assert!(here.caller(&token, None).is_ok());
        assert_eq!(elsewhere.caller(&token, None), Err(Status::INVALID_TOKEN));
    }

    #[test]
    fn a_certificate_names_a_user_if_there_is_no_token() {
        let authenticator = authenticator(1, HOUR);
        let bob = Caller::User { name: "bob".into(), since: u64::MAX };
        assert_eq!(authenticator.caller(&HeaderMap::new(), Some("bob")), Ok(bob));
        assert_eq!(authenticator.caller(&HeaderMap::new(), None), Ok(Caller::Anonymous));
        authenticator.set(Identity::default());
        assert_eq!(authenticator.caller(&headers("x"), Some("bob")), Ok(Caller::Anonymous));
    }
}
