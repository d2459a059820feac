//! The Election service.

use super::{RecipeRunner, ask, claim};
use crate::auth::dispatcher::Dispatcher;
use crate::auth::status::{refusal, refused};
use api::etcd::recipe::election as etcd_api;
use api::etcd::recipe::observer::Observer;
use ingress::task;
use model::UnknownOutcome;
use node::event::RequestError;
use proto::v3electionpb as wire;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

/// Responses buffered per stream.
const RESPONSES_WAITING: usize = 16;

pub(crate) struct ElectionService {
    pub(crate) dispatcher: Dispatcher,
}

type Observed = Result<wire::LeaderResponse, Status>;

impl ElectionService {
    pub(crate) async fn campaign(
        &self,
        request: Request<wire::CampaignRequest>,
    ) -> Result<Response<wire::CampaignResponse>, Status> {
        let queues = etcd_api::campaign(request.get_ref()).map_err(refusal)?;
        let (won, header) = claim(RecipeRunner::of(&self.dispatcher, &request)?, queues).await?;
        Ok(Response::new(etcd_api::elected(won, header)))
    }

    pub(crate) async fn proclaim(
        &self,
        request: Request<wire::ProclaimRequest>,
    ) -> Result<Response<wire::ProclaimResponse>, Status> {
        let puts = etcd_api::proclaim(request.get_ref()).map_err(refusal)?;
        let (response, header) = ask(RecipeRunner::of(&self.dispatcher, &request)?, puts).await?;
        etcd_api::proclaimed(response, header).map(Response::new).map_err(refusal)
    }

    pub(crate) async fn leader(
        &self,
        request: Request<wire::LeaderRequest>,
    ) -> Result<Response<wire::LeaderResponse>, Status> {
        let looks = etcd_api::leader(request.get_ref());
        let (response, header) = ask(RecipeRunner::of(&self.dispatcher, &request)?, looks).await?;
        etcd_api::leads(response, header).map(Response::new).map_err(refusal)
    }

    pub(crate) async fn observe(
        &self,
        request: Request<wire::LeaderRequest>,
    ) -> Result<Response<ReceiverStream<Observed>>, Status> {
        let (responses, receiver) = mpsc::channel(RESPONSES_WAITING);
        let runner = RecipeRunner::of(&self.dispatcher, &request)?;
        let observer = Observer::new(&request.get_ref().name);
        let closing = self.dispatcher.closing();
        task::spawn(async move {
            let end = tokio::select! {
                end = observe(runner, observer, &responses) => end,
                () = responses.closed() => return,
                () = closing => refused(RequestError::Unknown(UnknownOutcome::Stopped)),
            };
            // If the channel is full, the client still sees the stream end.
            let _ = responses.try_send(Err(end));
        });
        Ok(Response::new(ReceiverStream::new(receiver)))
    }

    pub(crate) async fn resign(
        &self,
        request: Request<wire::ResignRequest>,
    ) -> Result<Response<wire::ResignResponse>, Status> {
        let deletes = etcd_api::resign(request.get_ref()).map_err(refusal)?;
        let (response, header) =
            ask(RecipeRunner::of(&self.dispatcher, &request)?, deletes).await?;
        etcd_api::resigned(response, header).map(Response::new).map_err(refusal)
    }
}

/// Streams leader changes until an error occurs, and returns it. A slow client applies backpressure to the recipe and
/// its watch.
async fn observe(
    mut runner: RecipeRunner,
    mut observer: Observer,
    responses: &mpsc::Sender<Observed>,
) -> Status {
    let mut next = observer.begin();
    let mut seen = Vec::new();
    loop {
        let result = match runner.perform(next).await {
            Ok(result) => result,
            Err(Err(why)) => return refusal(why),
        };
        next = observer.step(result, &mut seen);
        for leader in seen.drain(..) {
            let response = etcd_api::seen(leader, runner.header);
            if responses.send(Ok(response)).await.is_err() {
                return refused(RequestError::Unknown(UnknownOutcome::Stopped));
            }
        }
    }
}
