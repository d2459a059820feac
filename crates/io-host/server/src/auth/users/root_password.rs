//! Applies a changed `--root-password-file`.
//!
//! A file that differs from the cluster's password may be new, or may be outdated. To tell which,
//! each member records the password hash that its file has last matched. If that hash is still the
//! cluster's, the file must have changed since, and the member changes the password. Otherwise,
//! the member must not touch it, and reports the mismatch to `doctor`.

use super::{PAUSE, password_of};
use crate::auth::call::Call;
use crate::auth::dispatcher::Dispatcher;
use base::KeyspaceId;
use base::checksum::content_id;
use bytes::Bytes;
use metadata::users::{Caller, ROOT, UsersChange};
use node::event::Body;
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::sleep;
use tracing::{info, warn};

/// How often to check whether the cluster's password has changed.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The contents of `--root-password-file`.
pub(crate) struct RootPassword {
    pub(crate) password: String,
    /// The file that identifies the hash that `password` or its predecessor has last matched.
    pub(crate) record: PathBuf,
}

impl std::fmt::Debug for RootPassword {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("RootPassword")
    }
}

impl RootPassword {
    /// Brings the cluster's password up to date with the file if that is safe, and then keeps the
    /// record up to date.
    pub(crate) async fn follow(self, dispatcher: Dispatcher) {
        let is_mismatched = &dispatcher.exposure.has_other_root_password;
        let mut checked = loop {
            match self.reconcile(&dispatcher).await {
                Some(hash) => break hash,
                None => sleep(PAUSE).await,
            }
        };
        loop {
            sleep(CHECK_INTERVAL).await;
            let Some((Some(hash), _)) = password_of(&dispatcher, ROOT, false).await else {
                continue;
            };
            if checked.as_ref() != Some(&hash) && self.maybe_record(&dispatcher, &hash).await {
                is_mismatched.store(false, Ordering::Relaxed);
            }
            checked = Some(hash);
        }
    }

    /// Compares the file with the cluster's password once, and returns the hash that it used.
    /// Returns `None` if the comparison must be repeated.
    async fn reconcile(&self, dispatcher: &Dispatcher) -> Option<Option<Bytes>> {
        let (hash, revision) = password_of(dispatcher, ROOT, true).await?;
        // Without a password, root only logs in with a certificate.
        let Some(hash) = hash else { return Some(None) };
        if self.maybe_record(dispatcher, &hash).await {
            return Some(Some(hash));
        }
        if std::fs::read(&self.record).is_ok_and(|it| it == identify(&hash)) {
            let password = dispatcher.gate.logins.hash(self.password.clone()).await.ok()?;
            let change = UsersChange::ChangePassword { name: ROOT.into(), password };
            // As a login from that revision, the change fails if the password has changed since.
            let root = Caller::User { name: ROOT.into(), since: revision };
            let request =
                Call::of_node(KeyspaceId::DEFAULT).by(root).request(Body::ChangeUsers(change));
            if dispatcher.users(request).await.is_ok() {
                info!("changed the root password, because --root-password-file has changed");
            }
            return None;
        }
        warn!(
            "--root-password-file does not contain the current root password, and was not applied; \
             correct the file, or run `trimaran auth user passwd root`"
        );
        dispatcher.exposure.has_other_root_password.store(true, Ordering::Relaxed);
        Some(Some(hash))
    }

    /// Records `hash` if the file's password matches it, and returns whether it does.
    async fn maybe_record(&self, dispatcher: &Dispatcher, hash: &Bytes) -> bool {
        let matches = dispatcher.gate.logins.is_password(self.password.clone(), hash.clone()).await;
        // A lost or torn record only prevents the next automatic change.
        if matches && let Err(why) = std::fs::write(&self.record, identify(hash)) {
            warn!(%why, "failed to record that --root-password-file is current");
        }
        matches
    }
}

/// Identifies a password hash. The result omits the salt, so it does not help to guess the password.
fn identify(hash: &[u8]) -> Vec<u8> {
    format!("{:?}\n", content_id(hash)).into_bytes()
}
