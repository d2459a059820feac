//! Describes ZooKeeper requests, responses and watch events.

use super::{list, optional, value};
use bytes::Bytes;
use zookeeper::{
    Acl, Attachment, Change, Command, Event, Mode, Op, Outcome, Path, Query, Read, Reply, Response,
    Stat, WatchKind,
};

/// Describes a command in the log.
pub(crate) fn command(command: &Command) -> String {
    match command {
        Command::Connect { id: 0, timeout_ms, .. } => {
            format!("create session timeout={timeout_ms}ms")
        }
        Command::Connect { id, .. } => format!("resume session {id}"),
        Command::Close { session: it } => format!("close {}", session(*it)),
        Command::Write { session: it, transactions, .. }
        | Command::WriteQuotas { session: it, transactions, .. }
        | Command::WriteQuotasV4 { session: it, transactions, .. } => {
            format!("{} in {}", list(transactions.iter().map(|it| ops(it))), session(*it))
        }
        Command::Expire { ids } => format!("expire sessions [{}]", list(ids)),
        Command::Renew { ids, .. } => format!("renew sessions [{}]", list(ids)),
        Command::Clean => "clean up container and TTL znodes".to_owned(),
        Command::Configure { .. } => "update the configuration znode".to_owned(),
    }
}

/// Describes a query.
pub(crate) fn query(query: &Query) -> String {
    match query {
        Query::Read { reads, .. } => format!("read [{}]", list(reads.iter().map(read))),
        Query::Renew { id } => format!("renew session {id}"),
        Query::Statistics => "get statistics".to_owned(),
        Query::Sessions { .. } => "list sessions".to_owned(),
    }
}

/// Describes a session and the connection that it is attached to.
pub(crate) fn session(Attachment { id, owner }: Attachment) -> String {
    format!("session {id} (attached at zxid {})", owner.0)
}

/// Describes the operations of one transaction.
pub(crate) fn ops(ops: &[Op]) -> String {
    match ops {
        [only] => op(only),
        _ => format!("multi [{}]", list(ops.iter().map(op))),
    }
}

fn op(op: &Op) -> String {
    match op {
        Op::Create { path: at, data: bytes, mode, is_sequential, .. } => {
            let mode = match mode {
                Mode::Persistent => String::new(),
                Mode::Ephemeral => " ephemeral".to_owned(),
                Mode::Container => " container".to_owned(),
                Mode::Ttl { ms } => format!(" ttl={ms}ms"),
            };
            let sequential = if *is_sequential { " sequential" } else { "" };
            format!("create {}={}{mode}{sequential}", path(at), data(bytes.as_ref()))
        }
        Op::Delete { path: at, version } => format!("delete {} version={version}", path(at)),
        Op::SetData { path: at, data: bytes, version } => {
            format!("setData {}={} version={version}", path(at), data(bytes.as_ref()))
        }
        Op::SetAcl { path: at, acls, version } => {
            format!("setACL {} [{}] version={version}", path(at), list(acls.iter().map(acl)))
        }
        Op::Check { path: at, version } => format!("check {} version={version}", path(at)),
        Op::Fail { code } => format!("fail with {}", code.name()),
    }
}

/// Describes a read, including the watch that it sets.
pub(crate) fn read(read: &Read) -> String {
    let watching = |verb, at, watch: &bool| {
        format!("{verb} {}{}", path(at), if *watch { " with watch" } else { "" })
    };
    match read {
        Read::Exists { path, watch } => watching("exists", path, watch),
        Read::Data { path, watch } => watching("getData", path, watch),
        Read::Children { path, watch } => watching("getChildren", path, watch),
        Read::Acl { path: at } => format!("getACL {}", path(at)),
        Read::ChildPage { path: at, from } => {
            format!("getChildren {} from={}", path(at), from.escape_ascii())
        }
        Read::Descendants { path: at } => format!("getAllChildrenNumber {}", path(at)),
        Read::Ephemerals { prefix } => format!("getEphemerals {}", prefix.escape_ascii()),
        Read::Watch { path: at, kind, since } => {
            format!("watch {} kind={} since={since}", path(at), watch_kind(*kind))
        }
        Read::FindWatch { path: at, kinds, remove } => {
            let verb = if *remove { "removeWatches" } else { "checkWatches" };
            format!("{verb} {} [{}]", path(at), list(kinds.iter().copied().map(watch_kind)))
        }
        Read::Configuration => "getConfig".to_owned(),
        Read::Denied => "a denied read".to_owned(),
    }
}

/// Describes all replies in a response.
pub(crate) fn response(response: &Response) -> String {
    list(response.replies.iter().map(reply))
}

/// Describes the reply to one request.
pub(crate) fn reply(reply: &Reply) -> String {
    format!("[{}] at zxid {}", list(reply.outcomes.iter().map(outcome)), reply.zxid.0)
}

/// Describes the result of one operation or read.
pub(crate) fn outcome(outcome: &Outcome) -> String {
    let names = |all: &zookeeper::Names| list(all.iter().map(<[u8]>::escape_ascii));
    match outcome {
        Outcome::Done => "ok".to_owned(),
        Outcome::Failed { code } => format!("error {}", code.name()),
        Outcome::Created { path, stat: it } => {
            format!("created {} {}", path.escape_ascii(), stat(it))
        }
        Outcome::Stat { stat: it } => format!("stat {}", stat(it)),
        Outcome::Data { data: bytes, stat: it } => {
            format!("data {} {}", data(bytes.as_ref()), stat(it))
        }
        Outcome::Children { names: all, stat: it } => {
            format!("children [{}] {}", names(all), stat(it))
        }
        Outcome::Acl { acls, stat: it } => {
            format!("ACL [{}] {}", list(acls.iter().map(acl)), stat(it))
        }
        Outcome::Paths { paths } => format!("paths [{}]", names(paths)),
        Outcome::Count { count } => format!("count {count}"),
        Outcome::Missed { path: at, event: it } => format!("missed {} {}", event(*it), path(at)),
        Outcome::Connected { id, timeout_ms } => {
            format!("connected session={id} timeout={timeout_ms}ms")
        }
        Outcome::ChildPage { children, .. } => {
            format!("children [{}]", list(children.iter().map(|it| it.name.escape_ascii())))
        }
        Outcome::SessionPage { sessions, .. } => format!("{} sessions", sessions.len()),
        Outcome::Statistics { znodes, ephemerals, sessions, bytes } => {
            format!("znodes={znodes} ephemerals={ephemerals} sessions={sessions} bytes={bytes}")
        }
    }
}

/// Describes a change to a znode or a session.
pub(crate) fn change(change: &Change) -> String {
    format!("{} {} at zxid {}", event(change.event), path(&change.path), change.zxid.0)
}

fn event(event: Event) -> String {
    let name = match event {
        Event::Created => "NodeCreated",
        Event::Deleted => "NodeDeleted",
        Event::Data => "NodeDataChanged",
        Event::Children => "NodeChildrenChanged",
        Event::Other => "other change",
        Event::Detached { id } => return format!("session {id} detached"),
    };
    name.to_owned()
}

const fn watch_kind(kind: WatchKind) -> &'static str {
    match kind {
        WatchKind::Data => "data",
        WatchKind::Exists => "exists",
        WatchKind::Children => "children",
        WatchKind::Persistent => "persistent",
        WatchKind::Recursive => "recursive",
    }
}

/// Lists every field, because any of them can be the one that differs from the reference model.
fn stat(stat: &Stat) -> String {
    let Stat {
        czxid,
        mzxid,
        pzxid,
        ctime,
        mtime,
        version,
        cversion,
        aversion,
        ephemeral_owner,
        data_length,
        num_children,
    } = stat;
    format!(
        "(czxid={czxid} mzxid={mzxid} pzxid={pzxid} ctime={ctime} mtime={mtime} \
         version={version} cversion={cversion} aversion={aversion} owner={ephemeral_owner} \
         length={data_length} children={num_children})"
    )
}

fn acl(acl: &Acl) -> String {
    let scheme = api::zookeeper::scheme_name(acl.identity.scheme).escape_ascii();
    format!("{scheme}:{}:{}", acl.identity.id.escape_ascii(), acl.permissions)
}

fn data(bytes: Option<&Bytes>) -> String {
    optional(bytes.map(|it| value(it)))
}

fn path(path: &Path) -> String {
    path.bytes().escape_ascii().to_string()
}
