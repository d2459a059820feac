//! The Lock service.

use super::{RecipeRunner, claim, execute};
use crate::auth::call::Call;
use crate::auth::dispatcher::Dispatcher;
use api::etcd::error::Status;
use api::etcd::recipe::lock as etcd_api;
use proto::v3lockpb as wire;

pub(crate) async fn lock(
    dispatcher: &Dispatcher,
    call: &Call,
    request: wire::LockRequest,
) -> Result<wire::LockResponse, Status> {
    let queues = etcd_api::lock(&request)?;
    let (won, header) = claim(RecipeRunner::of(dispatcher, call, &request), queues).await?;
    Ok(etcd_api::locked(won, header))
}

pub(crate) async fn unlock(
    dispatcher: &Dispatcher,
    call: &Call,
    request: wire::UnlockRequest,
) -> Result<wire::UnlockResponse, Status> {
    let runner = RecipeRunner::of(dispatcher, call, &request);
    let deletes = etcd_api::unlock(request)?;
    let (response, header) = execute(runner, deletes).await?;
    etcd_api::unlocked(response, header)
}
