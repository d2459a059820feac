//! What the node does with its own rights for ZooKeeper's clients: it creates their keyspace, lists the members in it,
//! counts its znodes, and finds out whether a client is a user.

use super::call::Call;
use super::dispatcher::Dispatcher;
use super::users;
use crate::config::ZOOKEEPER_KEYSPACE;
use api::etcd::error::Status;
use api::zookeeper::{Login, Report};
use base::KeyspaceId;
use base::limits::{REPLICAS_USUAL, VOTERS_MAX};
use metadata::keyspace::{KeyspaceChange, NewKeyspace, Partition, ServiceKind};
use node::event::{Body, Caller, Consistency, Member, Response, ServiceResponse, StateQuery};
use zookeeper::{Command, Outcome, Query, Read};

pub(crate) fn keyspace() -> KeyspaceId {
    KeyspaceId::named(ZOOKEEPER_KEYSPACE)
}

async fn ask(dispatcher: &Dispatcher, keyspace: KeyspaceId, body: Body) -> Option<Response> {
    let level = if matches!(body, Body::Read(_)) {
        Consistency::EVENTUAL
    } else {
        Consistency::LINEARIZABLE
    };
    let response =
        dispatcher.try_request(Call::of_node(keyspace).request(body).with(level), 0).await;
    response.ok().map(|(response, _)| response)
}

async fn read(dispatcher: &Dispatcher, query: Query) -> Option<(u64, Outcome)> {
    match ask(dispatcher, keyspace(), Body::Read(query.into())).await? {
        Response::Service(ServiceResponse::ZooKeeper(mut response)) => {
            response.replies.pop().and_then(|mut it| Some((it.zxid.0, it.outcomes.pop()?)))
        }
        _ => None,
    }
}

async fn members(dispatcher: &Dispatcher) -> Option<Vec<Member>> {
    match ask(dispatcher, KeyspaceId::DEFAULT, Body::Read(StateQuery::Members)).await? {
        Response::Members(members) => Some(members),
        _ => None,
    }
}

/// Creates the keyspace unless it exists. Like an ensemble, it has a replica on each of up to seven members.
pub(crate) async fn ensure_keyspace(dispatcher: &Dispatcher) -> Result<(), &'static str> {
    let of_cluster = async |body| ask(dispatcher, KeyspaceId::DEFAULT, body).await;
    let Some(Response::Keyspaces(all)) = of_cluster(Body::Read(StateQuery::Keyspaces)).await else {
        return Err("the node does not answer");
    };
    match all.iter().find(|it| it.id == keyspace()) {
        Some(it) if it.service == ServiceKind::ZooKeeper => return Ok(()),
        Some(_) => {
            return Err("the keyspace `zookeeper` exists and has another data model; remove it");
        }
        None => {}
    }
    let count = members(dispatcher).await.map_or(0, |all| all.len().min(VOTERS_MAX));
    let new = NewKeyspace {
        name: ZOOKEEPER_KEYSPACE.into(),
        service: ServiceKind::ZooKeeper,
        shards: 1,
        replicas: (count > REPLICAS_USUAL).then_some(count),
        partition: Partition::default(),
        protocol: None,
    };
    match of_cluster(Body::ChangeKeyspaces(KeyspaceChange::Create(new))).await {
        Some(
            Response::Keyspaces(_)
            | Response::KeyspaceUnchanged(metadata::keyspace::KeyspaceError::Exists),
        ) => Ok(()),
        _ => Err("the keyspace `zookeeper` cannot be created now"),
    }
}

/// Makes `/zookeeper/config` list the members. It has no client addresses: Curator would use them in place of those that
/// it was given.
pub(crate) async fn publish_members(dispatcher: &Dispatcher) -> Option<()> {
    let text = |members: Vec<Member>| {
        let line = |(member, number): (&Member, usize)| {
            let address = member.peer_urls.first()?.split_once("://")?.1;
            Some(format!("server.{number}={address}:0:participant\n"))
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

/// What this node knows of the keyspace.
pub(crate) async fn report(dispatcher: &Dispatcher) -> Option<Report> {
    let (zxid, Outcome::Statistics { znodes, ephemerals, sessions, bytes }) =
        read(dispatcher, Query::Statistics).await?
    else {
        return None;
    };
    let (status, header) = dispatcher.status(&Call::of_node(keyspace())).await.ok()?;
    // A node without a replica reports the metadata group, which has no keys.
    let leads = status.leader.map(|leader| leader == header.member_id && status.state.keys > 0);
    let (watches, outstanding) = (status.queues.watches as u64, status.queues.requests as u64);
    Some(Report {
        leads,
        zxid,
        znodes,
        ephemerals,
        sessions,
        data_bytes: bytes,
        watches,
        outstanding,
        ..Report::default()
    })
}

/// The call of the user that a client has proven to be; `None` if it has not. Fails if that cannot be decided now.
pub(crate) async fn log_in(
    dispatcher: &Dispatcher,
    call: &Call,
    Login { name, password }: Login,
) -> Result<Option<Call>, tonic::Status> {
    let granted = |revision| std::future::ready(Ok(revision));
    let since = match password {
        Some(password) => users::with_password(dispatcher, call, (&name, password), granted).await,
        None => Ok(u64::MAX),
    };
    let is_refusal = |why: &tonic::Status| {
        [Status::AUTH_FAILED, Status::NO_PASSWORD_USER].iter().any(|it| it.text == why.message())
    };
    match since {
        Ok(since) => Ok(Some(call.by(Caller::User { name: name.into(), since }))),
        Err(why) if is_refusal(&why) => Ok(None),
        Err(why) => Err(why),
    }
}
