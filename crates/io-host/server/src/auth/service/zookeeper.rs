//! Operations that the node performs for ZooKeeper clients with its own permissions: publishing and
//! changing the membership, reporting keyspace statistics, and authenticating clients as users.

use super::setup::{KeyspaceSetup, MemberList};
use super::{ZOOKEEPER, execute, members, servers};
use crate::auth::authenticator::logins::{Attempt, LoginError, Memory};
use crate::auth::call::Call;
use crate::auth::dispatcher::Dispatcher;
use crate::auth::status::{blocked_status, member_status};
use crate::auth::users;
use crate::os::process::{files_max, files_open};
use crate::transport::identity::Origin;
use api::etcd::error::Status;
use api::zookeeper::{
    Followers, KeyspaceReport, Login, Proof, RECONFIG_WAIT_MAX, Report, config_text,
};
use base::KeyspaceId;
use metadata::member::{Member, Role};
use model::servers::Reconfiguration;
use tracing::warn;

use metadata::users::{Need, UsersQuery, UsersResponse};
use node::event::{
    Body, Caller, Consistency, MemberChange, MemberError, RequestError, Response, ServiceResponse,
    StateQuery,
};
use std::net::IpAddr;
use std::time::Duration;
use tokio::time::{sleep, timeout};
use zookeeper::{
    Code, Command, Identity, Outcome, Query, Read, Scheme, SessionSummary, WatchReport,
};

/// How long a metrics scrape or monitoring command waits for the keyspace. After a restart, even a
/// local read may need a leader.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// How often a `reconfig` polls for completion.
const RECONFIG_POLL: Duration = Duration::from_millis(50);

pub(crate) fn keyspace() -> KeyspaceId {
    ZOOKEEPER.id()
}

async fn read(dispatcher: &Dispatcher, query: Query) -> Option<(u64, Outcome)> {
    match execute(dispatcher, keyspace(), Body::Read(query.into()), Consistency::EVENTUAL)
        .await
        .ok()?
    {
        Response::Service(ServiceResponse::ZooKeeper(mut response)) => {
            response.replies.pop().and_then(|mut it| Some((it.zxid.0, it.outcomes.pop()?)))
        }
        _ => None,
    }
}

/// Returns the setup for the ZooKeeper keyspace, which lists the members in `/zookeeper/config`.
pub(crate) fn setup(dispatcher: &Dispatcher) -> KeyspaceSetup {
    let list = MemberList {
        query: || {
            let reads = vec![Read::Data { path: zookeeper::CONFIG.into(), watch: false }];
            // The ACL of this znode may hide it from anonymous clients.
            let credentials = [Identity { scheme: Scheme::Super, id: Default::default() }].into();
            Query::Read { session: None, credentials, reads }.into()
        },
        members: StateQuery::Servers,
        update: |stored, list| {
            let (ServiceResponse::ZooKeeper(stored), Response::Servers(list)) = (stored, list)
            else {
                return None;
            };
            let Outcome::Data { data, stat } = stored.outcomes().last()? else { return None };
            let text = config_text(list).into();
            let is_current = data.as_ref() == Some(&text);
            (!is_current)
                .then(|| vec![Body::Write(Command::Configure { text, after: stat.mzxid }.into())])
        },
        interval: Duration::from_secs(1),
    };
    KeyspaceSetup::new(dispatcher, ZOOKEEPER, list)
}

/// The outcome of a `reconfig`.
#[derive(Debug)]
pub(crate) enum Reconfigured {
    /// The change has completed or was rejected, and this server is still running.
    Finished(Result<(), Code>),
    /// The change has completed and removed this server. Contains the new configuration.
    Removed(String),
    /// The change may still take effect.
    Unknown,
}

/// Changes the membership for a client that the ACL of `/zookeeper/config` has authorized. Waits
/// until that znode shows the result and the servers with the peer URLs in `running` have joined.
pub(crate) async fn reconfigure(
    dispatcher: &Dispatcher,
    setup: &KeyspaceSetup,
    call: Call,
    change: Reconfiguration,
    running: &[String],
) -> Reconfigured {
    let call = call.about(KeyspaceId::DEFAULT).permitted_by_acl();
    let request = call.request(Body::ChangeMembers(MemberChange::Reconfigure(change.clone())));
    let (code, why) = match dispatcher.try_request(request, 0).await {
        Ok((Response::Unchanged(why), _)) if why != MemberError::UnderWay => {
            (code_of(why), member_status(why))
        }
        Ok((Response::Blocked(blocked), _)) if blocked.why != MemberError::UnderWay => {
            (code_of(blocked.why), blocked_status(&blocked))
        }
        Err(why @ RequestError::Forbidden(_)) => (Code::NoAuth, why.into()),
        Err(why @ RequestError::Bad(_)) => (Code::BadArguments, why.into()),
        Err(_) => return Reconfigured::Unknown,
        Ok((Response::Servers(list), _)) => return Reconfigured::Removed(config_text(&list)),
        Ok((response, _)) => {
            if let Response::Blocked(blocked) = response {
                warn!(why = &*blocked_status(&blocked).text, "reconfig is blocked");
            }
            return timeout(RECONFIG_WAIT_MAX, reconfigured(dispatcher, setup, &change, running))
                .await
                .map_or(Reconfigured::Unknown, |()| Reconfigured::Finished(Ok(())));
        }
    };
    // The client only receives the error code, so log the reason.
    warn!(why = &*why.text, "rejected reconfig");
    Reconfigured::Finished(Err(code))
}

const fn code_of(why: MemberError) -> Code {
    match why {
        MemberError::ListChanged => Code::BadVersion,
        MemberError::ListChanging => Code::ReconfigInProgress,
        MemberError::ListWithoutQuorum => Code::NewConfigNoQuorum,
        _ => Code::BadArguments,
    }
}

async fn reconfigured(
    dispatcher: &Dispatcher,
    setup: &KeyspaceSetup,
    change: &Reconfiguration,
    running: &[String],
) {
    // The metadata cannot distinguish a stopped server from one that is running and waiting for
    // this change, so rely on `running`.
    let is_awaited =
        |it: &Member| !it.has_started() && it.peer_urls.iter().any(|url| running.contains(url));
    loop {
        let members = members(dispatcher, Consistency::EVENTUAL).await;
        let have_joined = members.is_ok_and(|all| !all.iter().any(is_awaited));
        let list = servers(dispatcher, Consistency::EVENTUAL).await;
        let is_listed = setup.list_members(Consistency::LINEARIZABLE).await == Some(true);
        if have_joined && is_listed && list.is_ok_and(|it| it.has_completed(change)) {
            return;
        }
        sleep(RECONFIG_POLL).await;
    }
}

/// Returns this node's ZooKeeper statistics and its first `clients_max` connections.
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
    // ZooKeeper monitoring tools assume that every follower can vote.
    let is_ready = !status.cannot_vote && !status.is_out_of_space;
    let leads = status.leader.filter(|_| is_ready).map(|leader| leader == me);
    let followers = status
        .followers
        .map(|it| Followers { reached: it.reached as u64, synced: it.synced as u64 });
    let quorum_size = status.voters.len() as u64;
    let members = members(dispatcher, Consistency::EVENTUAL).await.ok()?;
    Some(KeyspaceReport {
        is_observer: members.iter().any(|it| it.id == me && it.role == Role::Learner),
        is_only_member: members.len() == 1,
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

async fn watches(dispatcher: &Dispatcher, bytes_max: usize) -> WatchReport {
    match execute(dispatcher, keyspace(), Body::Watches { bytes_max }, Consistency::LINEARIZABLE)
        .await
    {
        Ok(Response::Watches(report)) => report,
        _ => WatchReport::default(),
    }
}

/// Access to keyspace information that is restricted to root. Holding this value proves that the
/// caller was authorized.
#[derive(Debug)]
pub(crate) struct RootView<'a>(&'a Dispatcher);

impl<'a> RootView<'a> {
    /// Authorizes the caller of a four-letter word. If authentication is disabled, only the list of
    /// enabled words restricts access. Four-letter words have no login step, so a user can only be
    /// identified by a client certificate.
    pub(crate) async fn of(
        dispatcher: &'a Dispatcher,
        origin: &Origin,
        word: &str,
    ) -> Option<Self> {
        let call = dispatcher.gate.authenticate(origin, &http::HeaderMap::new()).ok()?;
        let call = call.about(KeyspaceId::DEFAULT).permitted_by_acl();
        dispatcher.permit(&call, Need::Root, "ZooKeeper word", word).await.ok()?;
        Some(Self(dispatcher))
    }

    /// Counts the watches of this node's clients, and lists as many as fit in `bytes_max` bytes of
    /// memory.
    pub(crate) async fn watches(&self, bytes_max: usize) -> WatchReport {
        watches(self.0, bytes_max).await
    }

    /// Lists up to `most` sessions and their ephemeral znodes, ignoring ACLs.
    pub(crate) async fn sessions(&self, most: usize) -> Vec<SessionSummary> {
        let credentials = [Identity { scheme: Scheme::Super, id: Default::default() }].into();
        let most = most as u64;
        let query = Query::Sessions { from: 0, sessions_max: most, paths_max: most, credentials };
        match read(self.0, query).await {
            Some((_, Outcome::SessionPage { sessions, .. })) => sessions,
            _ => Vec::new(),
        }
    }
}

/// Returns true unless the cluster may still have members that do not give a user the identity that
/// replaces its digest in ACLs.
pub(crate) async fn knows_user_identities(dispatcher: &Dispatcher) -> bool {
    let versions = Body::Read(StateQuery::Versions);
    let response = execute(dispatcher, KeyspaceId::DEFAULT, versions, Consistency::EVENTUAL).await;
    !matches!(response, Ok(Response::Versions(it)) if it.cluster < model::Version::V4)
}

/// Returns true if a user with this name may have a password. The local copy of the users can lag, so it
/// is only consulted while authentication is disabled, when logins must not need a quorum.
async fn may_be_user(dispatcher: &Dispatcher, name: &str) -> bool {
    if dispatcher.gate.requires_users() {
        return true;
    }
    let login = Body::Read(StateQuery::Users(UsersQuery::Password(name.to_owned().into())));
    let response = execute(dispatcher, KeyspaceId::DEFAULT, login, Consistency::EVENTUAL).await;
    matches!(response, Ok(Response::Users(Ok(UsersResponse::Login { password: Some(_), .. }))))
}

/// Authenticates a client as a user, and returns the call with that user as its caller. Returns
/// `None` if the credentials do not authenticate a user, or an error if they cannot be checked at
/// the moment.
pub(crate) async fn log_in(
    dispatcher: &Dispatcher,
    call: &Call,
    Login { name, proof }: Login,
    from: IpAddr,
) -> Result<Option<Call>, Status> {
    if let Proof::Sasl { is_right } = proof {
        dispatcher.gate.logins.limit_proof(&name, from, is_right).await?;
    }
    // A user's password must be recognized even if the client does not need to log in with it.
    let has_password = matches!(proof, Proof::Password(_));
    if !(dispatcher.gate.is_unauthenticated(call)
        || has_password && may_be_user(dispatcher, &name).await)
    {
        return Ok(None);
    }
    let granted = |revision| std::future::ready(Ok(revision));
    let since = match proof {
        Proof::Password(password) => {
            let attempt = Attempt { name: &name, password, memory: Memory::Remember };
            users::with_password(dispatcher, call, UsersQuery::Password, attempt, granted).await
        }
        Proof::Sasl { is_right: true } => Ok(u64::MAX),
        Proof::Sasl { is_right: false } => Err(LoginError::WrongPassword),
    };
    match since {
        Ok(since) => Ok(Some(call.by(Caller::User { name: name.into(), since }))),
        Err(LoginError::WrongPassword | LoginError::NoPassword) => Ok(None),
        Err(LoginError::Undecided(why)) => Err(why),
    }
}
