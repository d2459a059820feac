//! The Lock service.

use super::{RecipeRunner, ask, claim};
use crate::auth::dispatcher::Dispatcher;
use crate::auth::status::refusal;
use api::etcd::recipe::lock as etcd_api;
use proto::v3lockpb as wire;
use tonic::{Request, Response, Status};

pub(crate) struct LockService {
    pub(crate) dispatcher: Dispatcher,
}

impl LockService {
    pub(crate) async fn lock(
        &self,
        request: Request<wire::LockRequest>,
    ) -> Result<Response<wire::LockResponse>, Status> {
        let queues = etcd_api::lock(request.get_ref()).map_err(refusal)?;
        let (won, header) = claim(RecipeRunner::of(&self.dispatcher, &request)?, queues).await?;
        Ok(Response::new(etcd_api::locked(won, header)))
    }

    pub(crate) async fn unlock(
        &self,
        request: Request<wire::UnlockRequest>,
    ) -> Result<Response<wire::UnlockResponse>, Status> {
        let runner = RecipeRunner::of(&self.dispatcher, &request)?;
        let deletes = etcd_api::unlock(request.into_inner()).map_err(refusal)?;
        let (response, header) = ask(runner, deletes).await?;
        etcd_api::unlocked(response, header).map(Response::new).map_err(refusal)
    }
}
