//! The Election service.

use super::{RecipeRunner, claim, execute};
use crate::auth::call::Call;
use crate::auth::dispatcher::Dispatcher;
use api::etcd::error::Status;
use api::etcd::recipe::election as etcd_api;
use api::etcd::recipe::observer::Observer;
use ingress::task;
use proto::v3electionpb as wire;
use tokio::sync::mpsc;

/// Maximum number of responses buffered per stream.
const RESPONSES_WAITING: usize = 16;

type Observed = Result<wire::LeaderResponse, Status>;

pub(crate) async fn campaign(
    dispatcher: &Dispatcher,
    call: &Call,
    request: wire::CampaignRequest,
) -> Result<wire::CampaignResponse, Status> {
    let queues = etcd_api::campaign(&request)?;
    let (won, header) = claim(RecipeRunner::of(dispatcher, call, &request), queues).await?;
    Ok(etcd_api::elected(won, header))
}

pub(crate) async fn proclaim(
    dispatcher: &Dispatcher,
    call: &Call,
    request: wire::ProclaimRequest,
) -> Result<wire::ProclaimResponse, Status> {
    let puts = etcd_api::proclaim(&request)?;
    let (response, header) = execute(RecipeRunner::of(dispatcher, call, &request), puts).await?;
    etcd_api::proclaimed(response, header)
}

pub(crate) async fn leader(
    dispatcher: &Dispatcher,
    call: &Call,
    request: wire::LeaderRequest,
) -> Result<wire::LeaderResponse, Status> {
    let looks = etcd_api::leader(&request);
    let (response, header) = execute(RecipeRunner::of(dispatcher, call, &request), looks).await?;
    etcd_api::leads(response, header)
}

pub(crate) async fn observe(
    dispatcher: &Dispatcher,
    call: &Call,
    request: wire::LeaderRequest,
) -> Result<mpsc::Receiver<Observed>, Status> {
    let (responses, receiver) = mpsc::channel(RESPONSES_WAITING);
    let runner = RecipeRunner::of(dispatcher, call, &request);
    let observer = Observer::new(&request.name);
    let closing = dispatcher.closing();
    task::spawn(async move {
        let end = tokio::select! {
            end = send_leaders(runner, observer, &responses) => end,
            () = responses.closed() => return,
            () = closing => Status::STOPPED,
        };
        // If the channel is full, the client still sees the stream end.
        let _ = responses.try_send(Err(end));
    });
    Ok(receiver)
}

pub(crate) async fn resign(
    dispatcher: &Dispatcher,
    call: &Call,
    request: wire::ResignRequest,
) -> Result<wire::ResignResponse, Status> {
    let deletes = etcd_api::resign(&request)?;
    let (response, header) = execute(RecipeRunner::of(dispatcher, call, &request), deletes).await?;
    etcd_api::resigned(response, header)
}

/// Streams leader changes until an error occurs, and returns it. A slow client applies backpressure
/// to the recipe and its watch.
async fn send_leaders(
    mut runner: RecipeRunner,
    mut observer: Observer,
    responses: &mpsc::Sender<Observed>,
) -> Status {
    let mut next = observer.begin();
    let mut seen = Vec::new();
    loop {
        let result = match runner.perform(next).await {
            Ok(result) => result,
            Err(Err(why)) => return why,
        };
        next = observer.step(result, &mut seen);
        for leader in seen.drain(..) {
            let response = etcd_api::seen(leader, runner.header);
            if responses.send(Ok(response)).await.is_err() {
                return Status::STOPPED;
            }
        }
    }
}
