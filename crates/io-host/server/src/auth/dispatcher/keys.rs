//! Rotates this node's encryption keys at an administrator's request.

use super::{Dispatcher, NodeKeys};
use crate::auth::call::Call;
use crate::lane::item::InboxItem;
use agent_runtime::Store;
use api::etcd::error::{Code, Status};
use config::ServerConfig;
use encryption::MasterKeys;
use ingress::task;
use metadata::users::UsersQuery;
use node::event::{EncryptionStatus, Event, Rotation};
use proto::trimaranpb::EncryptionState;
use std::sync::Arc;

fn rejection(why: impl ToString) -> Status {
    Status::new(Code::FailedPrecondition, format!("trimaran: {}", why.to_string()))
}

fn to_wire(status: &EncryptionStatus) -> EncryptionState {
    EncryptionState {
        master_key: status.master_key.unwrap_or_default().0,
        data_key: status.data_key.0,
        has_plaintext: status.has_plaintext,
        is_rotating: status.is_rotating,
        left_bytes: status.progress.map_or(0, |it| it.left_bytes),
        total_bytes: status.progress.map_or(0, |it| it.total_bytes),
        awaits_repair: status.progress.is_some_and(|it| it.awaits_repair),
    }
}

impl Dispatcher {
    /// Enables key rotation, if the node is encrypted.
    pub(crate) fn with_keys(mut self, config: &ServerConfig, agent_files: Store) -> Self {
        let keys = |source| NodeKeys { source, agent_files, turn: Arc::default() }.into();
        self.keys = config.key_source.clone().map(keys);
        self
    }

    /// Returns the encryption state of this node's files. It contains no secrets, so no permission
    /// is required.
    pub(crate) fn encryption(&self) -> EncryptionState {
        to_wire(&self.node_view.encryption.borrow())
    }

    /// Reloads the master keys, and waits until all files depend only on the first key.
    pub(crate) async fn rotate_keys(
        &self,
        call: &Call,
        renews_data_key: bool,
    ) -> Result<EncryptionState, Status> {
        let rotation = self.rotate_alone(renews_data_key);
        self.administer(call, UsersQuery::Administer, "RotateKeys", "", rotation).await
    }

    async fn rotate_alone(&self, renews_data_key: bool) -> Result<EncryptionState, Status> {
        let advice =
            "encryption is not enabled on this member; restart it with --encryption-key-file";
        let keys = self.keys.clone().ok_or_else(|| rejection(advice))?;
        let turn = Arc::clone(&keys.turn).try_lock_owned();
        let turn =
            turn.map_err(|_| rejection("a key rotation is already in progress on this member"))?;
        let dispatcher = self.clone();
        // The rotation continues even if the caller disconnects.
        let rotation = task::uncancelled(async move {
            let result = dispatcher.rotate(keys, renews_data_key).await;
            drop(turn);
            result
        });
        rotation.await.ok_or(Status::STOPPED)?
    }

    async fn rotate(
        &self,
        keys: Arc<NodeKeys>,
        renews_data_key: bool,
    ) -> Result<EncryptionState, Status> {
        let in_use = self.node_view.encryption.borrow().master_key;
        let prepare = move || {
            let master = keys.source.load().map_err(rejection)?;
            // The key in use must still be listed. Otherwise, a crash during the rotation would
            // leave files that cannot be opened after a restart.
            let MasterKeys { current, former } = &master;
            if let Some(id) =
                in_use.filter(|id| former.iter().chain([current]).all(|it| it.id() != *id))
            {
                return Err(rejection(format!(
                    "master key {id} is still in use but is no longer listed; list it after the \
                     new key"
                )));
            }
            keys.agent_files.seal_under(&master).map_err(rejection)?;
            Ok(Rotation { master: master.current, renews_data_key })
        };
        let rotation = task::blocking(prepare).await.ok_or(Status::STOPPED)??;
        let mut status = self.node_view.encryption.subscribe();
        let before = status.borrow().handled;
        self.inbox.push(InboxItem::Event(Event::RotateKeys(rotation.into())));
        let after = status.wait_for(|it| it.handled > before).await.map_err(rejection)?;
        after.failure.as_ref().map_or_else(|| Ok(to_wire(&after)), |why| Err(rejection(why)))
    }
}
