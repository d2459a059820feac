//! Identifies the caller from a token or a client certificate. The lane later checks that the user
//! still exists and has the required permissions.

mod keys;
pub(crate) mod logins;

use crate::auth::call::Call;
use crate::error::ServerError;
use crate::os::clock;
use crate::os::clock::{Moment, PeerClocks};
use crate::transport::identity::Origin;
use api::etcd::error::{Code, Status};
use base::{ClusterId, NodeId, Time};
use bytes::Bytes;
use config::TokenKind;
use http::{HeaderMap, HeaderValue};
use jsonwebtoken::{Algorithm, DecodingKey, EncodingKey, Header, Validation, decode, encode};
use keys::JwtKeys;
use metadata::protection::Protection;
use metadata::users::Identity;
use node::event::Caller;
use parking_lot::RwLock;
use proto::cause::Cause;
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, watch};

/// Capacity of the token cache. Tokens are cached because verifying one takes longer than a put.
const TOKENS_MAX: usize = 16_384;

/// Maximum token size. This is larger than any token that the cluster issues.
const TOKEN_BYTES_MAX: usize = 8 << 10;

/// How far in the future a token's issue time may be, since the issuer's clock is only known
/// approximately. Beyond this, the token was issued by a clock that ran far ahead and has since
/// been corrected. Such a token is rejected, because it would stay valid for too long.
const ISSUED_AHEAD_SECONDS_MAX: u64 = 60;

/// How long after startup a connection may be held back until the secret is confirmed, and how often
/// that is checked.
const STARTUP_WAIT: Duration = Duration::from_secs(5);
const STARTUP_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Issues tokens and identifies callers. Shared by all connections.
pub(crate) struct Authenticator {
    cluster: ClusterId,
    me: NodeId,
    clocks: Arc<PeerClocks>,
    /// True if the common name of a client certificate identifies a user.
    has_certificate_users: bool,
    /// The JWT keys configured by the operator. If `None`, tokens are signed and verified with the
    /// cluster's secret.
    keys: Option<JwtKeys>,
    ttl: Duration,
    state: RwLock<AuthState>,
    /// The time until which the cluster's secret is known to be current, in milliseconds of uptime.
    confirmed_until_ms: AtomicU64,
    started: Time,
    changed: Notify,
    /// The protection level that the lane enforces while authentication is disabled, or `None` if
    /// it is not known yet.
    pub(in crate::auth) protection: watch::Sender<Option<Protection>>,
}

/// The cluster's authentication settings, and a cache of the tokens that were verified with them.
#[derive(Default)]
struct AuthState {
    identity: Identity,
    tokens: HashMap<Bytes, VerifiedToken>,
}

/// An entry in the token cache.
struct VerifiedToken {
    name: Bytes,
    revision: u64,
    /// The expiry time, in milliseconds of uptime.
    expires_ms: AtomicU64,
}

/// A token's claims, with etcd's field names.
#[derive(Serialize, Deserialize)]
struct Claims {
    username: String,
    revision: u64,
    /// The expiry time, in seconds since the Unix epoch.
    exp: u64,
    /// The issuing cluster, since several clusters may share keys. Optional in externally issued
    /// tokens.
    cluster: Option<String>,
    /// The time at which the token becomes valid, in seconds since the Unix epoch. Only set in
    /// externally issued tokens.
    #[serde(skip_serializing_if = "Option::is_none")]
    nbf: Option<u64>,
    /// The issuing node and time. Absent in externally issued tokens, whose times are compared with
    /// the local clock.
    trimaran: Option<Issue>,
}

/// The node that issued a token, and the issue time. All times in the token refer to that node's
/// clock.
#[derive(Serialize, Deserialize)]
struct Issue {
    /// The node ID, as a hexadecimal string because many JSON parsers round large numbers.
    node: String,
    /// The issue time, in seconds since the Unix epoch.
    at: u64,
}

impl std::fmt::Debug for Authenticator {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Callers").field("cluster", &self.cluster).finish_non_exhaustive()
    }
}

impl Authenticator {
    /// Creates an authenticator. Authentication is disabled until the lane enables it.
    pub(crate) fn new(cluster: ClusterId, kind: &TokenKind) -> Result<Self, ServerError> {
        let (keys, ttl) = match kind {
            TokenKind::Simple(ttl) => (None, *ttl),
            TokenKind::Jwt { method, private_key, public_key, ttl } => {
                let keys = JwtKeys::read(method, private_key.as_deref(), public_key.as_deref());
                (Some(keys.map_err(ServerError::Token)?), *ttl)
            }
        };
        Ok(Self {
            cluster,
            me: NodeId(0),
            clocks: Arc::default(),
            has_certificate_users: false,
            keys,
            ttl,
            state: RwLock::default(),
            confirmed_until_ms: AtomicU64::new(0),
            started: clock::now(),
            changed: Notify::new(),
            protection: watch::Sender::new(None),
        })
    }

    /// Sets this node's ID and the peer clocks, which are used to expire tokens issued by other
    /// nodes.
    pub(crate) fn with_clocks(self, me: NodeId, clocks: Arc<PeerClocks>) -> Self {
        Self { me, clocks, ..self }
    }

    /// Sets whether the common name of a client certificate identifies a user.
    pub(crate) fn with_certificate_users(self, has_certificate_users: bool) -> Self {
        Self { has_certificate_users, ..self }
    }

    /// Returns true if this node has seen that authentication is enabled.
    pub(in crate::auth) fn is_enabled(&self) -> bool {
        self.state.read().identity.enabled
    }

    /// Installs new settings from the lane and clears the token cache.
    pub(crate) fn set(&self, identity: Identity) {
        *self.state.write() = AuthState { identity, tokens: HashMap::new() };
        self.changed.notify_one();
    }

    /// Records that the installed settings can be trusted until the given time.
    pub(crate) fn confirm(&self, until: Time) {
        self.confirmed_until_ms.store(until.0 / 1_000_000, Ordering::Release);
    }

    /// Waits until the secret has been confirmed for the first time, if tokens depend on it. Gives up
    /// [`STARTUP_WAIT`] after startup, so that a node without a quorum can still be diagnosed.
    pub(in crate::auth) async fn first_confirmation(&self) {
        while self.keys.is_none()
            && self.is_enabled()
            && self.confirmed_until_ms.load(Ordering::Acquire) == 0
            && clock::now().since(self.started) < STARTUP_WAIT
        {
            tokio::time::sleep(STARTUP_POLL_INTERVAL).await;
        }
    }

    /// Installs a new protection level from the lane.
    pub(crate) fn set_protection(&self, level: Option<Protection>) {
        self.protection.send_replace(level);
        self.changed.notify_one();
    }

    /// Waits until the settings have changed since the last call. Supports only a single waiter.
    pub(in crate::auth) async fn changed(&self) {
        self.changed.notified().await;
    }

    /// Identifies the caller by its token. Without a token, falls back to the common name of the
    /// client certificate, and then to the admin socket.
    pub(in crate::auth) fn authenticate(
        &self,
        origin: &Origin,
        headers: &HeaderMap,
    ) -> Result<Call, Status> {
        let caller =
            self.caller_at(Moment::now, headers, origin.caller_name(headers).as_deref())?;
        if caller == Caller::Anonymous && origin.is_administrator(headers) {
            return Call::new(Caller::Administrator, origin, headers);
        }
        Call::new(caller, origin, headers)
    }

    fn caller_at(
        &self,
        now: impl FnOnce() -> Moment,
        headers: &HeaderMap,
        common_name: Option<&str>,
    ) -> Result<Caller, Status> {
        if !self.state.read().identity.enabled {
            return Ok(Caller::Anonymous);
        }
        let token = headers.get("token").or_else(|| headers.get(http::header::AUTHORIZATION));
        match (token, common_name.filter(|_| self.has_certificate_users)) {
            (Some(token), _) => self.of_token(now(), token),
            (None, Some(name)) => {
                Ok(Caller::User { name: Bytes::copy_from_slice(name.as_bytes()), since: u64::MAX })
            }
            (None, None) => Ok(Caller::Anonymous),
        }
    }

    fn of_token(&self, moment: Moment, token: &HeaderValue) -> Result<Caller, Status> {
        let now = moment.uptime_ms;
        let text = token.as_bytes();
        let text = text.strip_prefix(b"Bearer ").unwrap_or(text);
        if let Some(caller) =
            self.state.read().tokens.get(text).and_then(|token| self.reuse_token(token, now))
        {
            return Ok(caller);
        }
        if text.len() > TOKEN_BYTES_MAX {
            return Err(Status::INVALID_TOKEN);
        }
        // A node that was down or cut off may have a secret that a removed member also knows.
        if self.keys.is_none() && self.confirmed_until_ms.load(Ordering::Acquire) < now {
            return Err(Status::RIGHTS_UNCONFIRMED);
        }
        let verified_with = self.state.read().identity.clone();
        let claims = self.verify(text).ok_or(Status::INVALID_TOKEN)?;
        let left_ms = self.time_left_ms(&claims, moment).ok_or(Status::INVALID_TOKEN)?;
        let expires_ms = now.saturating_add(left_ms);
        let name = Bytes::from(claims.username);
        let revision = claims.revision;
        let caller = Caller::User { name: name.clone(), since: revision };
        let mut state = self.state.write();
        if state.tokens.len() >= TOKENS_MAX {
            state.tokens.retain(|_, token| token.expires_ms.load(Ordering::Relaxed) > now);
        }
        // Do not cache the token if the key was replaced during verification.
        if state.tokens.len() < TOKENS_MAX && state.identity == verified_with {
            let token =
                VerifiedToken { name, revision, expires_ms: self.extended(expires_ms, now).into() };
            state.tokens.insert(Bytes::copy_from_slice(text), token);
        }
        Ok(caller)
    }

    /// Returns the remaining lifetime of a token according to its issuer's clock, or `None` if the
    /// token has expired or is not valid yet.
    fn time_left_ms(&self, claims: &Claims, now: Moment) -> Option<u64> {
        let issue = claims.trimaran.as_ref();
        let issuer = issue.and_then(|it| u64::from_str_radix(&it.node, 16).ok()).map(NodeId);
        let now_ms = issuer.and_then(|it| self.clocks.wall_ms(it, now)).unwrap_or(now.wall_ms);
        let begins = issue.map(|it| it.at.saturating_sub(ISSUED_AHEAD_SECONDS_MAX)).max(claims.nbf);
        let left_ms = claims.exp.saturating_mul(1_000).saturating_sub(now_ms);
        (begins.is_none_or(|it| it <= now_ms / 1_000) && left_ms > 0).then_some(left_ms)
    }

    /// Returns the caller for a cached token, or `None` if the token has expired.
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

    /// Returns the new expiry time of a token that was just used. Only simple tokens are extended
    /// by use.
    fn extended(&self, expires_ms: u64, now: u64) -> u64 {
        match self.keys {
            None => expires_ms.max(now.saturating_add(millis(self.ttl))),
            Some(_) => expires_ms,
        }
    }

    /// Issues a token for a user who logged in at this auth revision.
    pub(in crate::auth) fn token(&self, name: &str, revision: u64) -> Result<String, Status> {
        let now_ms = clock::wall_ms();
        let exp = now_ms.saturating_add(millis(self.ttl)).div_ceil(1_000);
        let claims = Claims {
            username: name.to_owned(),
            revision,
            exp,
            cluster: Some(self.cluster.to_string()),
            nbf: None,
            trimaran: Some(Issue { node: format!("{:x}", self.me.0), at: now_ms / 1_000 }),
        };
        let made = match &self.keys {
            None => {
                let secret = self.secret().ok_or(Status::NO_LEADER)?;
                EncodingKey::from_secret(&secret)
                    .and_then(|key| encode(&Header::default(), &claims, &key))
            }
            Some(JwtKeys { sign: Some(key), algorithm, .. }) => {
                encode(&Header::new(*algorithm), &claims, key)
            }
            Some(_) => {
                // This matches etcd's error message.
                let text = "auth: token signing attempted with verify-only key".into();
                return Err(Status { code: Code::Unknown, cause: Cause::LoginFailed, text });
            }
        };
        made.map_err(|_| Status::new(Code::Internal, "failed to sign the token"))
    }

    fn verify(&self, token: &[u8]) -> Option<Claims> {
        let validation = |algorithm| {
            let mut validation = Validation::new(algorithm);
            // Expiry is checked in `of_token` instead.
            validation.validate_exp = false;
            validation.validate_aud = false;
            validation
        };
        let token = match &self.keys {
            None => {
                let key = DecodingKey::from_secret(&self.secret()?).ok()?;
                decode(token, &key, &validation(Algorithm::HS256))
            }
            Some(keys) => decode(token, &keys.verify, &validation(keys.algorithm)),
        };
        let claims: Claims = token.ok()?.claims;
        claims.cluster.as_ref().is_none_or(|it| *it == self.cluster.to_string()).then_some(claims)
    }

    /// Returns the signing secret. A cluster that was restored from a backup initially has none.
    fn secret(&self) -> Option<Vec<u8>> {
        let AuthState { identity, .. } = &*self.state.read();
        let secret = [&identity.secret[..], &self.cluster.0.to_le_bytes()].concat();
        (!identity.secret.is_empty()).then_some(secret)
    }

    /// Returns true if tokens are signed with the cluster's secret and that secret does not exist
    /// yet.
    pub(in crate::auth) fn is_missing_secret(&self) -> bool {
        self.keys.is_none() && self.secret().is_none()
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn authenticator(cluster: u64, ttl: Duration) -> Authenticator {
        let authenticator =
            Authenticator::new(ClusterId(cluster), &TokenKind::Simple(ttl)).expect("no files");
        authenticator.set(Identity { enabled: true, secret: "secret".into() });
        authenticator.confirm(Time(u64::MAX));
        authenticator
    }

    /// Regression test: a member that had missed a removal accepted tokens that were forged with the
    /// removed member's secret.
    #[test]
    fn only_known_tokens_are_accepted_while_the_secret_is_unconfirmed() {
        let here = authenticator(1, HOUR);
        let [known, unknown] = ["ann", "root"].map(|it| headers(&here.token(it, 7).unwrap()));
        here.confirm(clock::now() + HOUR / 6);
        assert!(here.caller_at(Moment::now, &known, None).is_ok());
        assert!(here.caller_at(later(20), &known, None).is_ok());
        assert_eq!(here.caller_at(later(20), &unknown, None), Err(Status::RIGHTS_UNCONFIRMED));
    }

    fn headers(token: &str) -> HeaderMap {
        let value = HeaderValue::from_str(token).expect("a token is text");
        HeaderMap::from_iter([(http::HeaderName::from_static("token"), value)])
    }

    fn later(minutes: u64) -> impl Fn() -> Moment {
        let now = Moment::now();
        let ms = minutes * 60_000;
        move || Moment { wall_ms: now.wall_ms + ms, uptime_ms: now.uptime_ms + ms }
    }

    const HOUR: Duration = Duration::from_secs(3_600);

    #[test]
    fn simple_token_is_rejected_if_foreign_expired_or_modified() {
        let here = authenticator(1, HOUR);
        let elsewhere = authenticator(2, HOUR);
        let token = here.token("ann", 7).expect("a token");
        let ann = Ok(Caller::User { name: "ann".into(), since: 7 });
        for _ in 0..2 {
            assert_eq!(here.caller_at(Moment::now, &headers(&token), Some("bob")), ann);
        }
        let invalid = Err(Status::INVALID_TOKEN);
        assert_eq!(elsewhere.caller_at(Moment::now, &headers(&token), None), invalid);
        for minutes in [50, 100] {
            let used = here.caller_at(later(minutes), &headers(&token), None);
            assert_eq!(used, ann, "the token was used within the last hour");
        }
        assert_eq!(here.caller_at(later(161), &headers(&token), None), invalid);
        for other in [token[1..].to_owned(), token.replace('.', ""), "x".repeat(1 << 16)] {
            assert_eq!(here.caller_at(Moment::now, &headers(&other), None), invalid);
        }
        here.set(Identity { enabled: true, secret: "another".into() });
        assert_eq!(
            here.caller_at(Moment::now, &headers(&token), None),
            invalid,
            "re-enabling authentication invalidates tokens"
        );
    }

    #[test]
    fn jwt_is_rejected_by_another_cluster_with_the_same_keys() {
        let [here, elsewhere] = [1, 2].map(|cluster| {
            let sign = Some(EncodingKey::from_secret(b"k").unwrap());
            let verify = DecodingKey::from_secret(b"k").unwrap();
            let keys = Some(JwtKeys { sign, verify, algorithm: Algorithm::HS256 });
            Authenticator { keys, ..authenticator(cluster, HOUR) }
        });
        let token = headers(&here.token("ann", 7).expect("a token"));
        assert!(here.caller_at(Moment::now, &token, None).is_ok());
        assert_eq!(elsewhere.caller_at(Moment::now, &token, None), Err(Status::INVALID_TOKEN));
    }

    #[test]
    fn token_expiry_uses_the_issuers_clock() {
        let issuer = authenticator(1, HOUR).with_clocks(NodeId(7), Arc::default());
        let token = headers(&issuer.token("ann", 7).expect("a token"));
        let is_valid = |issuer_ms, minutes, own_ms| {
            let here = authenticator(1, HOUR);
            here.clocks.report(NodeId(7), issuer_ms);
            here.caller_at(|| Moment { wall_ms: own_ms, ..later(minutes)() }, &token, None).is_ok()
        };
        let now_ms = clock::wall_ms();
        for own_ms in [0, now_ms, 2 * now_ms] {
            assert!(is_valid(now_ms, 50, own_ms) && !is_valid(now_ms, 70, own_ms));
        }
        assert!(!is_valid(now_ms / 2, 0, now_ms), "the issuer's clock was set back");
    }

    #[test]
    fn certificate_identifies_the_user_if_there_is_no_token() {
        let authenticator = authenticator(1, HOUR);
        assert_eq!(
            authenticator.caller_at(Moment::now, &HeaderMap::new(), Some("bob")),
            Ok(Caller::Anonymous)
        );
        let authenticator = authenticator.with_certificate_users(true);
        let bob = Caller::User { name: "bob".into(), since: u64::MAX };
        assert_eq!(authenticator.caller_at(Moment::now, &HeaderMap::new(), Some("bob")), Ok(bob));
        assert_eq!(
            authenticator.caller_at(Moment::now, &HeaderMap::new(), None),
            Ok(Caller::Anonymous)
        );
        authenticator.set(Identity::default());
        assert_eq!(
            authenticator.caller_at(Moment::now, &headers("x"), Some("bob")),
            Ok(Caller::Anonymous)
        );
    }
}
