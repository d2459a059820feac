//! Rotates the keys of this node's files at an administrator's request.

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

fn refusal(why: impl ToString) -> Status {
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
    /// Lets it rotate the node's keys, if there are any.
    pub(crate) fn with_keys(mut self, config: &ServerConfig, agent_files: Store) -> Self {
        let keys = |source| NodeKeys { source, agent_files, turn: Arc::default() }.into();
        self.keys = config.key_source.clone().map(keys);
        self
    }

    /// The encryption of this node's files. It shows no secret, so every front end may ask.
    pub(crate) fn encryption(&self) -> EncryptionState {
        to_wire(&self.node_view.encryption.borrow())
    }

    /// Reads the master keys again, and returns once no file needs another than the first.
    pub(crate) async fn rotate_keys(
        &self,
        call: &Call,
        renews_data_key: bool,
    ) -> Result<EncryptionState, Status> {
        let rotation = self.rotate_alone(renews_data_key);
        self.administer(call, UsersQuery::Administer, "RotateKeys", "", rotation).await
    }

    async fn rotate_alone(&self, renews_data_key: bool) -> Result<EncryptionState, Status> {
        let advice = "this member is not encrypted; restart it with --encryption-key-file";
        let keys = self.keys.clone().ok_or_else(|| refusal(advice))?;
        let turn = Arc::clone(&keys.turn).try_lock_owned();
        let turn = turn.map_err(|_| refusal("this member is changing its keys already"))?;
        let dispatcher = self.clone();
        // It goes on if the caller hangs up.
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
            let master = keys.source.load().map_err(refusal)?;
            // Otherwise a crash before the end would leave files that a start cannot open.
            let MasterKeys { current, former } = &master;
            if let Some(id) =
                in_use.filter(|id| former.iter().chain([current]).all(|it| it.id() != *id))
            {
                return Err(refusal(format!(
                    "the keys lack {id}, which is in use; put it after the new one"
                )));
            }
            keys.agent_files.seal_under(&master).map_err(refusal)?;
            Ok(Rotation { master: master.current, renews_data_key })
        };
        let rotation = task::blocking(prepare).await.ok_or(Status::STOPPED)??;
        let mut status = self.node_view.encryption.subscribe();
        let before = status.borrow().handled;
        self.inbox.push(InboxItem::Event(Event::RotateKeys(rotation.into())));
        let after = status.wait_for(|it| it.handled > before).await.map_err(refusal)?;
        after.failure.as_ref().map_or_else(|| Ok(to_wire(&after)), |why| Err(refusal(why)))
    }
}
