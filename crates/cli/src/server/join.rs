//! Joins an existing cluster through any of its members.

use crate::args::transport;
use crate::failure::Failure;
use client::own::UpgradeStatusRequest;
use client::wire::{Member, MemberAddRequest, MemberListRequest, StatusRequest};
use client::{Client, Transport};
use diagnosis::address::is_loopback;
use futures_util::future::join_all;
use server::config::{self, Joining, ProtocolKind, ServerConfig, Supported, Version};
use std::net::ToSocketAddrs;
use std::time::{Duration, Instant};
use tls::{Files, Options, Role};

/// How long a node tries to reach the cluster.
const TIMEOUT: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(500);
/// How long a node waits to learn whether a cluster runs at an address.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// Records the membership in `config`. With the client addresses `join` the node adds itself; without them, it must
/// have been added. If the join fails while the DNS name `signal` resolves, the node bootstraps the cluster instead.
pub(super) fn prepare(
    join: Option<&str>,
    signal: Option<&str>,
    config: &mut ServerConfig,
) -> Result<(), Failure> {
    // A node that was added and cannot start would stay in the member list.
    server::check_start(config).map_err(super::serve::failure)?;
    config.joining = crate::os::block_on(async {
        match join {
            Some(endpoints) => request_join(endpoints, signal, config).await,
            None => server::join_by_peer_urls(config)
                .await
                .map(Some)
                .map_err(|why| Failure::error(why.to_string())),
        }
    })?;
    Ok(())
}

/// Checks that a cluster with a quorum serves this client address. The inner error says why none seems to.
pub(super) async fn probe(
    endpoint: &str,
    config: &ServerConfig,
) -> Result<Result<(), String>, Failure> {
    let client = Client::builder([endpoint]).transport(transport(config)?).build()?;
    let request = client.send(MemberListRequest { linearizable: true });
    Ok(match tokio::time::timeout(PROBE_TIMEOUT, request).await {
        Ok(Err(why)) if !why.is_denied() => Err(why.to_string()),
        Ok(_) => Ok(()),
        Err(_) => Err(format!("{endpoint} has not named a leader in time")),
    })
}

/// The members, as the server at this client address knows them. `None` if it does not tell.
pub(super) async fn members_at(endpoint: &str, config: &ServerConfig) -> Option<Vec<Member>> {
    list_members(endpoint, config).await?.ok()
}

/// Asks without a login, which would need a quorum. `None` if there is no response in time.
async fn list_members(
    endpoint: &str,
    config: &ServerConfig,
) -> Option<Result<Vec<Member>, client::Error>> {
    let client = Client::builder([endpoint]).transport(transport(config).ok()?).build().ok()?;
    let request = client.send(MemberListRequest { linearizable: false });
    Some(tokio::time::timeout(PROBE_TIMEOUT, request).await.ok()?.map(|it| it.members))
}

/// Retries until the cluster responds, for at most `TIMEOUT`. `None` if `signal` resolves first.
async fn request_join(
    endpoints: &str,
    signal: Option<&str>,
    config: &ServerConfig,
) -> Result<Option<Joining>, Failure> {
    let mut builder = Client::builder([endpoints]).transport(transport(config)?);
    if let Some(password) = config.root_password().map_err(|why| Failure::error(why.to_string()))? {
        builder = builder.user("root", password);
    }
    let client = builder.build()?;
    let until = Instant::now() + TIMEOUT;
    loop {
        match attempt(&client, endpoints, config).await {
            Ok(joining) => return joining.map(Some),
            // Retrying cannot fix a denied request.
            Err(why) if why.is_denied() => return Err(refused(&why)),
            Err(why)
                if signal.is_some_and(resolves) && may_create(endpoints, config, &why).await =>
            {
                tracing::info!(
                    signal,
                    "no cluster can be joined, and the bootstrap signal is given: starting as an initial member"
                );
                return Ok(None);
            }
            Err(why) if Instant::now() >= until => {
                return Err(Failure::from(why).while_doing("join the cluster"));
            }
            Err(why) => {
                tracing::info!(%why, "cannot join the cluster yet; retrying");
                tokio::time::sleep(PAUSE).await;
            }
        }
    }
}

/// Whether to bootstrap after this failure to join. A single initial member would serve an empty store at once, so it does so only if no
/// endpoint accepts a connection. Several initial members confirm to each other that they are new, but do not ask members that joined
/// later. So they do not bootstrap if an endpoint lists such a member or requires a login: both show that a cluster exists.
async fn may_create(endpoints: &str, config: &ServerConfig, why: &client::Error) -> bool {
    if config.initial_cluster.len() <= 1 {
        return matches!(why, client::Error::Unreachable { .. });
    }
    let is_initial = |member: &Member| {
        let mut urls = config.initial_cluster.iter().flat_map(|(_, urls)| urls);
        urls.any(|url| member.peer_urls.contains(url))
    };
    let lists = join_all(endpoints.split(',').map(|it| list_members(it, config))).await;
    lists.iter().flatten().all(|list| match list {
        Ok(members) => members.iter().all(is_initial),
        Err(why) => !why.is_denied(),
    })
}

/// It blocks, which is harmless: nothing else runs yet.
fn resolves(host: &str) -> bool {
    (host, 0).to_socket_addrs().is_ok_and(|mut found| found.next().is_some())
}

fn refused(why: &client::Error) -> Failure {
    // The member's own error names the remedy for a cluster without users.
    if why.to_string().starts_with("trimaran: ") {
        return Failure::error(format!("cannot join the cluster: {why}"));
    }
    Failure::error(format!(
        "cannot join the cluster: {why}\n  \
         try: --root-password-file, with the current password of the cluster's root user"
    ))
}

/// The transport to a member, with this node's own certificates. An address without a scheme is taken to be served like
/// this node's client port.
fn transport(config: &ServerConfig) -> Result<Transport, Failure> {
    let all = [&config.client_tls, &config.peer_tls].into_iter().flatten();
    let files: Vec<&Files> = all.map(|options| &options.files).collect();
    let own = files.iter().find_map(|files| files.own.clone());
    let authorities = files.iter().find_map(|files| files.authorities.clone());
    // The list for peers comes last, and is the one that names nodes.
    let revoked = files.iter().rev().find_map(|files| files.revoked.clone());
    if own.is_none() {
        return Ok(Transport::default());
    }
    let secure = config.listen_client.iter().any(|listen| listen.secure);
    let rules = config.peer_tls.as_ref().map(|it| it.rules.clone()).unwrap_or_default();
    let files = Files { own, authorities, revoked };
    let options = Options { files, rules, role: Role::Client { verify: true } };
    Ok(Transport { secure, ..transport::from_options(options)? })
}

/// One attempt. The inner error is permanent; the outer one may be retried.
async fn attempt(
    client: &Client,
    endpoints: &str,
    config: &ServerConfig,
) -> Result<Result<Joining, Failure>, client::Error> {
    let response = client.send(MemberListRequest { linearizable: true }).await?;
    let spoken = client.send(StatusRequest {}).await?.protocol;
    let Some(protocol) = spoken.as_deref().and_then(ProtocolKind::named) else {
        return Ok(Err(Failure::error("cannot join: the endpoint is not a trimaran cluster")));
    };
    // Before this node is added, so that a refusal leaves no member behind.
    if let Some(fault) = unsupported(client).await? {
        return Ok(Err(fault));
    }
    let cluster = response.header.map_or(0, |header| header.cluster_id);
    let here = |member: &&Member| {
        member.peer_urls.iter().any(|url| config.initial_advertise_peer_urls.contains(url))
    };
    let (me, members) = match response.members.iter().find(here) {
        // It was added and never started, or it has lost its disk, and the node will have it replaced.
        Some(member) if member.name.is_empty() || member.name == config.name => {
            (member.id, response.members.clone())
        }
        Some(member) => return Ok(Err(known(member, "has this node's peer URL", endpoints))),
        None => {
            if let Some(fault) = unreachable(&response.members, &config.initial_advertise_peer_urls)
            {
                return Ok(Err(fault));
            }
            if let Some(member) = response.members.iter().find(|member| member.name == config.name)
            {
                return Ok(Err(known(member, "has this node's name", endpoints)));
            }
            let peer_urls = config.initial_advertise_peer_urls.clone();
            let request = MemberAddRequest { peer_urls, is_learner: false, is_running: true };
            let added = client.send(request).await?;
            (added.member.map_or(0, |member| member.id), added.members)
        }
    };
    tracing::info!(
        member = format!("{me:x}"),
        cluster = format!("{cluster:x}"),
        "joined the cluster"
    );
    Ok(Ok(Joining::new(cluster, me, protocol, members.into_iter().map(to_node).collect())))
}

/// Rejects a cluster whose version this build does not support.
async fn unsupported(client: &Client) -> Result<Option<Failure>, client::Error> {
    let version = client.send(UpgradeStatusRequest {}).await?.cluster_version;
    let checked = Supported::BUILD.check(Version(u16::try_from(version).unwrap_or(u16::MAX)));
    Ok(checked.err().map(|why| Failure::error(format!("cannot join the cluster: {why}"))))
}

/// A node takes the place of a member that has run before only with both its name and its peer URL.
fn known(member: &Member, what: &str, endpoints: &str) -> Failure {
    let Member { id, name, .. } = member;
    Failure::error(format!(
        "member {name:?} {what} and has already been started\n  \
         try: trimaran --endpoints {endpoints} member remove {id:x}, if it is permanently lost; otherwise another \
         --name and address for this node"
    ))
}

/// Rejects a mix of loopback and other peer URLs: such a member would count in quorums but be unreachable.
fn unreachable(members: &[Member], own: &[String]) -> Option<Failure> {
    let local = |urls: &[String]| urls.iter().all(|url| is_loopback(url));
    let here = local(own);
    let there = members.iter().find(|member| !local(&member.peer_urls));
    match (here, there, members.first()) {
        (true, Some(_), _) => Some(Failure::arguments(format!(
            "the members would look for this node at {}, which is a loopback address\n  \
             try: --insecure --listen-peer-urls http://ADDRESS:2380 --listen-client-urls \
             http://ADDRESS:2379, with an address of this machine",
            own.join(",")
        ))),
        (false, None, Some(Member { id, name, peer_urls, .. })) => {
            Some(Failure::arguments(format!(
                "this node would look for member {name:?} at {}, which is a loopback address\n  \
                 try: start {name} with --insecure --listen-peer-urls http://ADDRESS:2380, its \
                 machine's address, then there: trimaran member update {id:x} --peer-urls \
                 http://ADDRESS:2380",
                peer_urls.join(",")
            )))
        }
        _ => None,
    }
}

fn to_node(member: Member) -> config::Member {
    let known = config::Member::new(config::NodeId(member.id), member.name, member.peer_urls);
    config::Member { client_urls: member.client_urls, ..known }
}
