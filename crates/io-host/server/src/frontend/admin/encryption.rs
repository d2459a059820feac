//! The Encryption service, which rotates the keys of the node that receives the call.

use crate::auth::call::Call;
use crate::auth::dispatcher::Dispatcher;
use api::etcd::error::Status;
use proto::trimaranpb as wire;

pub(crate) async fn rotate(
    dispatcher: &Dispatcher,
    call: &Call,
    request: wire::RotateKeysRequest,
) -> Result<wire::EncryptionState, Status> {
    dispatcher.rotate_keys(call, request.renews_data_key).await
}
