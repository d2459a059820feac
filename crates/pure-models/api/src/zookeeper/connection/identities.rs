//! Collects the identities that a client authenticates as, through its address, its certificate,
//! `auth` requests and SASL.

use super::step::{Login, Peer, Proof};
use crate::zookeeper::auth;
use crate::zookeeper::settings::Settings;
use crate::zookeeper::wire::Input;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use base::checksum::content_id;
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use zookeeper::{Code, Credentials, Identity, Scheme};

/// The limits on a connection's identities, which are included in every write.
const IDENTITIES_MAX: usize = 16;
const IDENTITY_BYTES_MAX: usize = 1024;

const SUPER: Identity = Identity { scheme: Scheme::Super, id: Bytes::new() };

/// The identities of one connection.
#[derive(Debug)]
pub(super) struct Identities {
    pub(super) all: Credentials,
    /// The identities that stand in for the digests of cluster users in an `auth` entry.
    users: Vec<Identity>,
    nonce: [u8; 16],
    sasl: SaslStage,
}

#[derive(Debug)]
enum SaslStage {
    New,
    Challenged,
    /// The nonce has been used. It is only valid for one response, even if the connection stays
    /// open after an incorrect one.
    Responded,
}

/// Returns the scheme that the client has used for an identity.
fn scheme_of(identity: &Identity) -> Scheme {
    if identity.scheme == Scheme::SaltedDigest { Scheme::Digest } else { identity.scheme }
}

impl Identities {
    pub(super) fn new(settings: &Settings, peer: &Peer) -> Self {
        let address = Identity { scheme: Scheme::Ip, id: peer.address.to_string().into() };
        let all = [address].into_iter().chain(settings.skips_acls.then_some(SUPER)).collect();
        let [_, nonce] = peer.random;
        let mut new = Self { all, users: Vec::new(), nonce, sasl: SaslStage::New };
        // Subjects that are too long are ignored.
        for subject in peer.subjects.clone() {
            let _ = new.add(settings, Identity { scheme: Scheme::X509, id: subject.into() });
        }
        new
    }

    /// Handles an `auth` request.
    pub(super) fn on_auth(
        &mut self,
        settings: &Settings,
        input: &mut Input,
    ) -> Result<Option<Login>, Code> {
        let _kind = input.int()?;
        let scheme = input.string()?;
        let secret = input.string()?;
        match &scheme[..] {
            b"digest" => {
                self.add(settings, auth::digest(&secret))?;
                let pair = str::from_utf8(&secret).ok().and_then(|it| it.split_once(':'));
                Ok(pair.map(|(name, word)| Login {
                    name: name.into(),
                    proof: Proof::Password(word.into()),
                }))
            }
            b"ip" => Ok(None),
            b"x509" if self.has(Scheme::X509) => Ok(None),
            _ => Err(Code::AuthFailed),
        }
    }

    /// Records that a digest login has used the password of a cluster user. The digest is replaced
    /// by a salted one, and the client also gets the identity that this user has through SASL.
    pub(super) fn on_user_password(&mut self, name: &str, password: &str) {
        let digest = auth::digest(format!("{name}:{password}").as_bytes());
        let user = Identity { scheme: Scheme::Sasl, id: String::from(name).into() };
        let salted = digest.salted(&self.nonce);
        let mut all = self.all.to_vec();
        all.retain(|it| *it != digest && *it != salted);
        all.push(salted);
        if !all.contains(&user) {
            all.push(user.clone());
            self.users.push(user);
        }
        self.all = all.into();
    }

    /// Handles a SASL token, and returns the token to send back. Sets `login` if the response
    /// specifies a user, whether or not it is correct.
    pub(super) fn on_sasl(
        &mut self,
        settings: &Settings,
        token: &[u8],
        login: &mut Option<Login>,
    ) -> Result<String, Code> {
        let nonce = BASE64_STANDARD.encode(self.nonce);
        if self.has(Scheme::Sasl) {
            return Ok(String::new());
        }
        match self.sasl {
            SaslStage::New => {
                self.sasl = SaslStage::Challenged;
                return Ok(auth::challenge(&nonce));
            }
            SaslStage::Challenged => self.sasl = SaslStage::Responded,
            SaslStage::Responded => return Err(Code::AuthFailed),
        }
        let verified = auth::verify(settings, &nonce, token);
        let proof = Proof::Sasl { is_right: verified.is_some() };
        *login = auth::claimed_user(token).map(|name| Login { name, proof });
        let (name, reply) = verified.ok_or(Code::AuthFailed)?;
        self.add(settings, Identity { scheme: Scheme::Sasl, id: name.into() })?;
        Ok(reply)
    }

    /// Returns the scheme and user name of each identity, for `whoAmI`.
    pub(super) fn pairs(&self) -> Vec<Bytes> {
        let pair = |it: &Identity| {
            let scheme = scheme_of(it);
            let user = if scheme == Scheme::Digest { auth::user_in(&it.id) } else { &it.id };
            [auth::name_of(scheme), user].map(Bytes::copy_from_slice)
        };
        self.all.iter().flat_map(pair).collect()
    }

    /// Returns true if the client has authenticated well enough to send requests other than logins.
    /// Resuming a session does not restore any identities.
    pub(super) fn are_sufficient(&self, settings: &Settings) -> bool {
        let required = &settings.required_schemes;
        required.is_empty() || required.iter().any(|it| self.has(*it))
    }

    fn has(&self, scheme: Scheme) -> bool {
        self.all.iter().any(|it| scheme_of(it) == scheme && !self.users.contains(it))
    }

    fn add(&mut self, settings: &Settings, identity: Identity) -> Result<(), Code> {
        let Settings { super_digest, super_users, .. } = settings;
        let supers =
            if identity.scheme == Scheme::Digest { super_digest.as_slice() } else { super_users };
        // Compare hashes to avoid leaking information through timing.
        let is_super =
            supers.iter().any(|it| content_id(it.as_bytes()) == content_id(&identity.id));
        self.users.retain(|it| *it != identity);
        let mut all = self.all.to_vec();
        let length = identity.id.len();
        let new = [is_super.then_some(SUPER), Some(identity)];
        all.extend(new.into_iter().flatten().filter(|it| !self.all.contains(it)));
        if all.len() > IDENTITIES_MAX || length > IDENTITY_BYTES_MAX {
            return Err(Code::AuthFailed);
        }
        self.all = all.into();
        Ok(())
    }
}
