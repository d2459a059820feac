//! What the node does with its own rights for ZooKeeper's clients: it lists the members in their keyspace,
//! reports on it, and finds out whether a client is a user.

use super::{ZOOKEEPER, ask, members};
use crate::auth::authenticator::logins::{Attempt, LoginError, Memory};
use crate::auth::call::Call;
use crate::auth::dispatcher::Dispatcher;
use crate::auth::users;
use crate::os::process::{files_max, files_open};
use api::etcd::error::Status;
use api::zookeeper::{Followers, KeyspaceReport, Login, Report};
use base::KeyspaceId;
use metadata::member::Role;
use node::event::{Body, Caller, Member, Response, ServiceResponse, StateQuery};
use std::time::Duration;
use tokio::time::timeout;
use zookeeper::{Command, Identity, Outcome, Query, Read, Scheme, SessionSummary, WatchReport};

/// A scrape or a monitor waits no longer for the keyspace. After a restart, even a local read may need a leader.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) fn keyspace() -> KeyspaceId {
    ZOOKEEPER.id()
}

async fn read(dispatcher: &Dispatcher, query: Query) -> Option<(u64, Outcome)> {
    match ask(dispatcher, keyspace(), Body::Read(query.into())).await? {
        Response::Service(ServiceResponse::ZooKeeper(mut response)) => {
            response.replies.pop().and_then(|mut it| Some((it.zxid.0, it.outcomes.pop()?)))
        }
        _ => None,
    }
}

/// Makes `/zookeeper/config` list the members. It has no client addresses: Curator would use them in place of those that
/// it was given.
pub(crate) async fn publish_members(dispatcher: &Dispatcher) -> Option<()> {
    let text = |members: Vec<Member>| {
        let line = |(member, number): (&Member, usize)| {
            let address = member.peer_urls.first()?.split_once("://")?.1;
            let role = if member.role == Role::Standby { "observer" } else { "participant" };
            Some(format!("server.{number}={address}:0:{role}\n"))
        };
        members.iter().zip(1..).filter_map(line).chain(["version=0".into()]).collect::<String>()
    };
    let reads = vec![Read::Data { path: zookeeper::CONFIG.into(), watch: false }];
    let stored =
        read(dispatcher, Query::Read { session: None, credentials: [].into(), reads }).await?.1;
    let known = text(members(dispatcher).await?);
    if matches!(stored, Outcome::Data { data: Some(data), .. } if data == known) {
        return Some(());
    }
    // This node's list may be the one that is old.
    let current =
        dispatcher.try_request(Call::of_node(KeyspaceId::DEFAULT).read(StateQuery::Members), 0);
    let Response::Members(current) = current.await.ok()?.0 else { return None };
    let configure = Command::Configure { text: text(current).into() };
    ask(dispatcher, keyspace(), Body::Write(configure.into())).await.map(drop)
}

/// The figures of this node, and its first `clients_max` connections.
pub(crate) async fn report(dispatcher: &Dispatcher, clients_max: usize) -> Report {
    let keyspace = timeout(REPORT_TIMEOUT, keyspace_report(dispatcher)).await.ok().flatten();
    let watches = watches(dispatcher, 0).await;
    let files = (files_open(), files_max());
    Report { keyspace, watches, files, ..dispatcher.metrics().zookeeper.report(clients_max) }
}

async fn keyspace_report(dispatcher: &Dispatcher) -> Option<KeyspaceReport> {
    let status = dispatcher.keyspace_status(keyspace()).await.ok()?;
    let (zxid, Outcome::Statistics { znodes, ephemerals, sessions, bytes: data_bytes }) =
        read(dispatcher, Query::Statistics).await?
    else {
        return None;
    };
    let me = dispatcher.header().member_id;
    // ZooKeeper's monitors take every follower for a voter.
    let leads = status.leader.filter(|_| !status.lacks_vote).map(|leader| leader == me);
    let followers = status
        .followers
        .map(|it| Followers { reached: it.reached as u64, synced: it.synced as u64 });
    let quorum_size = status.voters.len() as u64;
    Some(KeyspaceReport {
        leads,
        zxid,
        znodes,
        ephemerals,
        sessions,
        data_bytes,
        quorum_size,
        followers,
    })
}

/// Counts the watches of this node's clients, and lists those that take the first `bytes_max` of memory.
pub(crate) async fn watches(dispatcher: &Dispatcher, bytes_max: usize) -> WatchReport {
    match ask(dispatcher, keyspace(), Body::Watches { bytes_max }).await {
        Some(Response::Watches(report)) => report,
        _ => WatchReport::default(),
    }
}

/// The first sessions and their first ephemeral znodes, whatever their ACLs say. Only root may see them.
pub(crate) async fn sessions(dispatcher: &Dispatcher, most: usize) -> Option<Vec<SessionSummary>> {
    let credentials = [Identity { scheme: Scheme::Super, id: Default::default() }].into();
    let sessions_max = most as u64;
    let paths_max = most as u64;
    match read(dispatcher, Query::Sessions { from: 0, sessions_max, paths_max, credentials })
        .await?
    {
        (_, Outcome::SessionPage { sessions, .. }) => Some(sessions),
        _ => None,
    }
}

/// The call of the user that a client has proven to be; `None` if it has not. Fails if that cannot be decided now.
pub(crate) async fn log_in(
    dispatcher: &Dispatcher,
    call: &Call,
    Login { name, password }: Login,
) -> Result<Option<Call>, Status> {
    let granted = |revision| std::future::ready(Ok(revision));
    let since = match password {
        Some(password) => {
            let attempt = Attempt { name: &name, password, memory: Memory::Remember };
            users::with_password(dispatcher, call, attempt, granted).await
        }
        None => Ok(u64::MAX),
    };
    match since {
        Ok(since) => Ok(Some(call.by(Caller::User { name: name.into(), since }))),
        Err(LoginError::WrongPassword | LoginError::NoPassword) => Ok(None),
        Err(LoginError::Undecided(why)) => Err(why),
    }
}
