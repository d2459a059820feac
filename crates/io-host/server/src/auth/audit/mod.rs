//! The audit log, which has one JSON line per operation with the user, source address, keys and
//! result.
//!
//! The log never contains values, passwords or tokens. Lines are written by a dedicated thread. A
//! line is dropped if that thread's queue is full or if an unauthorized caller has exhausted its
//! budget. The next line reports how many were dropped.

mod budget;

use crate::auth::authenticator::Authenticator;
use crate::error::ServerError;
use crate::os::clock;
use api::etcd::error::{Code, Status};
use base::KeyspaceId;
use budget::{LineBudget, Source};
use bytes::Bytes;
use config::AuditConfig;
use etcd::{AlarmChange, AlarmKind, Command as KvCommand};
use metadata::keyspace::KeyspaceChange;
use metadata::rebuild::{RebuildKind, RebuildUpdate};
use metadata::users::{Access, Permission, Scope, UsersChange, UsersQuery};
use model::contract::{Command as _, Filter as _, Operation as _};
use model::servers::{Leaving, Reconfiguration};
use node::event::{
    Body, Caller, Command, KeyRange, MemberChange, Need, Request, StateQuery, WatchOpen,
};
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::net::IpAddr;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;

/// Maximum number of key ranges listed in one line. `NAME_BYTES_MAX` limits the length of each
/// name.
const KEYS_MAX: usize = 16;
const NAME_BYTES_MAX: usize = 256;

/// The audit policy and the queue to the writer thread.
#[derive(Debug)]
pub(crate) struct Audit {
    policy: AuditConfig,
    authenticator: Arc<Authenticator>,
    /// Bounded by `waiting_bytes`.
    lines: Sender<String>,
    waiting_bytes: Arc<AtomicUsize>,
    /// Lines are dropped while this many bytes are waiting for the disk.
    waiting_bytes_max: usize,
    lost: Arc<Lost>,
    budget: Mutex<LineBudget>,
}

/// Counts the lines that could not be written.
#[derive(Debug)]
struct Lost {
    /// The number of lost lines that have not been reported in a later line yet.
    unreported: AtomicU64,
    all: Counter,
}

impl Lost {
    fn add(&self) {
        self.unreported.fetch_add(1, Ordering::Relaxed);
        self.all.inc();
    }
}

/// The audit record of an operation in progress. If it is dropped, the result is logged as unknown,
/// because a cancelled request may still take effect.
#[derive(Debug)]
pub(crate) struct PendingAudit {
    audit: Arc<Audit>,
    record: Option<Box<AuditRecord>>,
}

impl PendingAudit {
    /// Overrides the operation name. Used when the request is only the permission check for another
    /// operation.
    pub(crate) fn rename(&mut self, verb: &str, target: &str) {
        if let Some(record) = &mut self.record {
            record.operation = format!("{verb} {}", truncate(target.as_bytes())).trim_end().into();
        }
    }

    /// Logs the operation regardless of the audit policy, like all administrative operations.
    pub(crate) fn log_always(&mut self) {
        self.record.iter_mut().for_each(|it| it.wanted = true);
    }

    /// Adds the keys that are deleted by revoking a lease.
    pub(crate) fn add_deleted(&mut self, keys: Vec<Bytes>) {
        if let Some(record) = &mut self.record {
            record.keys.extend(keys.into_iter().map(KeyRange::One));
            record.wanted |= self.audit.selects(&OperationKind::Write, record);
        }
    }

    /// Logs the operation with its result.
    pub(crate) fn end(&mut self, result: Result<(), &Status>) {
        if let Some(record) = self.record.take() {
            self.audit.end(*record, result);
        }
    }
}

impl Drop for PendingAudit {
    fn drop(&mut self) {
        self.end(Err(&Status::new(Code::Canceled, "unknown: the client did not wait")));
    }
}

#[derive(Debug, Default)]
struct AuditRecord {
    user: Option<String>,
    from: Option<IpAddr>,
    operation: String,
    /// The keyspace, or `None` for `default`.
    keyspace: Option<KeyspaceId>,
    keys: Vec<KeyRange>,
    leases: Vec<i64>,
    /// True if the operation is logged even when it succeeds.
    wanted: bool,
    /// True if the caller has not authenticated. In that case, `user` is only the name that it
    /// claimed.
    is_unauthenticated: bool,
}

impl Audit {
    /// Opens the log and starts the writer thread. `all` is the metric that counts lost lines.
    pub(crate) fn open(
        policy: AuditConfig,
        authenticator: Arc<Authenticator>,
        all: Counter,
        waiting_bytes_max: usize,
    ) -> Result<Self, ServerError> {
        let file = policy.file.as_ref().map(|path| {
            let open = LogFile::open(path.clone());
            open.map_err(|why| ServerError::Audit { path: path.clone(), why })
        });
        let file = file.transpose()?;
        let (audit, written) = Self::new(policy, authenticator, all, waiting_bytes_max);
        let lost = Arc::clone(&audit.lost);
        let waiting_bytes = Arc::clone(&audit.waiting_bytes);
        let lines = written.into_iter().inspect(move |line| {
            waiting_bytes.fetch_sub(line.len(), Ordering::Relaxed);
        });
        let write = move || match file {
            Some(file) => write(file, lines, &lost),
            None => write(io::stderr(), lines, &lost),
        };
        thread::Builder::new().name("audit".into()).spawn(write).map_err(ServerError::Threads)?;
        Ok(audit)
    }

    fn new(
        policy: AuditConfig,
        authenticator: Arc<Authenticator>,
        all: Counter,
        waiting_bytes_max: usize,
    ) -> (Self, Receiver<String>) {
        let (lines, written) = channel();
        let lost = Arc::new(Lost { unreported: AtomicU64::new(0), all });
        let waiting_bytes = Arc::default();
        let budget = Mutex::default();
        (
            Self { policy, authenticator, lines, waiting_bytes, waiting_bytes_max, lost, budget },
            written,
        )
    }

    /// Returns the lease that `request` revokes, if the audit record needs the lease's keys.
    /// Returns `None` for unauthenticated callers, so that they cannot make the node read those
    /// keys.
    pub(crate) fn revoked_lease(&self, request: &Request) -> Option<i64> {
        let Body::Write(command) = &request.body else { return None };
        command
            .ended_session()
            .filter(|_| self.policy.writes && !self.is_unauthenticated(&request.caller))
    }

    fn is_unauthenticated(&self, caller: &Caller) -> bool {
        matches!(caller, Caller::Anonymous) && self.authenticator.is_enabled()
    }

    /// Starts the record for a request. It is logged once the result is known.
    pub(crate) fn record(self: &Arc<Self>, request: &Request) -> Option<PendingAudit> {
        let (name, kind) = operation(&request.body);
        self.begin(&request.caller, request.from, request.keyspace, name, kind, |need| {
            match &request.body {
                Body::Write(command) => command.each_need(need),
                Body::Read(StateQuery::Service(query)) => query.each_need(need),
                _ => {}
            }
        })
    }

    /// Starts the record for a request that opens a watch.
    pub(crate) fn record_watch(
        self: &Arc<Self>,
        open: &WatchOpen,
        from: Option<IpAddr>,
    ) -> Option<PendingAudit> {
        self.begin(&open.caller, from, open.keyspace, "Watch".into(), OperationKind::Read, |need| {
            open.filter.each_need(need)
        })
    }

    fn begin(
        self: &Arc<Self>,
        caller: &Caller,
        from: Option<IpAddr>,
        keyspace: KeyspaceId,
        operation: String,
        kind: OperationKind,
        each: impl FnOnce(&mut dyn FnMut(Need)),
    ) -> Option<PendingAudit> {
        let user = match caller {
            Caller::Node => return None,
            Caller::Anonymous => None,
            Caller::Administrator => Some("socket:root".into()),
            Caller::User { name, .. } | Caller::Token { name } => {
                Some(shorten(&String::from_utf8_lossy(name)))
            }
        };
        let mut ranges = BTreeMap::new();
        let mut leases = BTreeSet::new();
        let mut is_for_root = false;
        each(&mut |need| match need {
            Need::Keys(range, access) => {
                *ranges.entry(range.into_owned()).or_insert(false) |= access.write
            }
            // Lease ID 0 means all leases.
            Need::Session(id, _) => leases.extend(Some(id).filter(|id| *id != 0)),
            Need::Root => is_for_root = true,
            _ => {}
        });
        // List written keys first, because the list may be truncated for a rejected request.
        let (written, read): (Vec<_>, Vec<_>) = ranges.into_iter().partition(|(_, write)| *write);
        let mut record = Box::new(AuditRecord {
            user,
            from,
            operation,
            keyspace: Some(keyspace).filter(|it| *it != KeyspaceId::DEFAULT),
            keys: written.into_iter().chain(read).map(|(range, _)| range).collect(),
            leases: Vec::from_iter(leases),
            wanted: is_for_root,
            is_unauthenticated: self.is_unauthenticated(caller),
        });
        record.wanted |= self.selects(&kind, &record);
        Some(PendingAudit { audit: Arc::clone(self), record: Some(record) })
    }

    /// Returns true if the policy requires logging this operation even when it succeeds.
    fn selects(&self, kind: &OperationKind, record: &AuditRecord) -> bool {
        let AuditConfig { reads, writes, prefix, .. } = &self.policy;
        let is_audited =
            |range: &KeyRange| range.start().starts_with(prefix) || range.contains(prefix);
        let matches_prefix = prefix.is_empty() || record.keys.iter().any(is_audited);
        match kind {
            OperationKind::Administration => true,
            OperationKind::Read => *reads && matches_prefix,
            OperationKind::Write => *writes && matches_prefix,
        }
    }

    /// Logs a login attempt.
    pub(crate) fn login(&self, user: &str, from: IpAddr, result: Result<(), &Status>) {
        let user = Some(truncate(user.as_bytes()));
        let operation = "login".to_owned();
        let record = AuditRecord {
            user,
            from: Some(from),
            operation,
            wanted: true,
            is_unauthenticated: result.is_err(),
            ..AuditRecord::default()
        };
        self.end(record, result);
    }

    /// Logs a call or TLS handshake that was rejected before the caller was identified.
    pub(crate) fn unauthenticated(&self, operation: &str, from: IpAddr, why: &str) {
        let operation = truncate(operation.as_bytes());
        let record = AuditRecord {
            from: Some(from),
            operation,
            wanted: true,
            is_unauthenticated: true,
            ..AuditRecord::default()
        };
        self.end(record, Err(&Status::new(Code::Unauthenticated, why.to_owned())));
    }

    /// Logs an operation with its result, if the policy selects it or access was denied.
    fn end(&self, record: AuditRecord, result: Result<(), &Status>) {
        let is_rejected = result.is_err_and(|why| why.cause.is_denial());
        if !record.wanted && !is_rejected {
            return;
        }
        let result = shorten(result.err().map_or("ok", |why| &why.text));
        let source = match &record.user {
            Some(user) if !record.is_unauthenticated => {
                is_rejected.then(|| Source::User(user.clone()))
            }
            _ => (is_rejected || record.is_unauthenticated).then(|| Source::address(record.from)),
        };
        // An unauthenticated caller cannot access any key, so one line is enough. For other
        // callers, list every key, so that padding a request cannot hide one.
        let listed = match source {
            Some(Source::Address(_)) => 1,
            _ => record.keys.len().max(record.leases.len()).max(1),
        };
        for skip in (0..listed).step_by(KEYS_MAX) {
            self.queue(source.as_ref(), |missing| Self::line(&record, skip, &result, missing));
        }
    }

    /// Builds a line and queues it for writing, charging it to `source`. The closure receives the
    /// number of lines lost since the previous line.
    fn queue(&self, source: Option<&Source>, line: impl FnOnce(u64) -> String) {
        if self.waiting_bytes.load(Ordering::Relaxed) >= self.waiting_bytes_max {
            return self.lost.add();
        }
        let line = || line(self.lost.unreported.swap(0, Ordering::Relaxed));
        let budget = || self.budget.lock();
        let line = match source {
            Some(source) => budget().spend(source, clock::now(), line),
            None => Some(line()),
        };
        let Some(line) = line else { return self.lost.add() };
        self.waiting_bytes.fetch_add(line.len(), Ordering::Relaxed);
        if self.lines.send(line).is_err() {
            self.lost.add();
        }
    }

    /// Formats one line of a record, omitting the first `skip` keys and leases.
    fn line(record: &AuditRecord, skip: usize, result: &str, missing: u64) -> String {
        let AuditRecord { user, from, operation, keyspace, keys, leases, .. } = record;
        let more_keys = keys.len().saturating_sub(skip + KEYS_MAX);
        let keys = Vec::from_iter(keys.iter().skip(skip).take(KEYS_MAX).map(format_range));
        let leases =
            Vec::from_iter(leases.iter().skip(skip).take(KEYS_MAX).map(|id| format!("{id:x}")));
        let mut line = json!({
            "ts_ms": clock::wall_ms(),
            "user": user,
            "from": from.map(|from| from.to_string()),
            "operation": operation,
            "keys": keys,
            "result": result,
        });
        let optional = [
            ("keyspace", keyspace.map(|id| json!(format_keyspace(id)))),
            ("continued", (skip > 0).then_some(json!(true))),
            ("more_keys", (more_keys > 0).then(|| json!(more_keys))),
            ("leases", (!leases.is_empty()).then(|| json!(leases))),
            ("missing_before", (missing > 0).then(|| json!(missing))),
        ];
        if let Some(line) = line.as_object_mut() {
            line.extend(
                optional.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))),
            );
        }
        line.to_string()
    }
}

enum OperationKind {
    Administration,
    Read,
    Write,
}

/// Returns the operation name and kind of a request.
fn operation(body: &Body) -> (String, OperationKind) {
    use OperationKind::{Administration, Read, Write};
    match body {
        Body::Write(Command::Consul(command)) if command.changes_acl() => {
            (command.name().to_owned(), Administration)
        }
        Body::Write(command) => (describe_command(command), Write),
        Body::Fence(_) => ("Fence".to_owned(), Administration),
        Body::Rebuild(_) => ("Rebuild".to_owned(), Administration),
        Body::Upload(upload) => (format!("Upload {}", upload.rebuild.0), Write),
        Body::AllowLocks(keyspace) => {
            (format!("AllowLocks {}", format_keyspace(*keyspace)), Administration)
        }
        Body::Poll(_) => ("Poll".to_owned(), Administration),
        Body::Read(StateQuery::Service(_)) => ("Read".to_owned(), Read),
        Body::Read(StateQuery::Snapshot { .. }) => ("Snapshot".to_owned(), Administration),
        Body::Read(StateQuery::Users(UsersQuery::Administer)) => {
            ("Authorize".to_owned(), Administration)
        }
        Body::Read(StateQuery::Users(UsersQuery::Right(_))) => ("Authorize".to_owned(), Read),
        Body::Read(StateQuery::Users(UsersQuery::User(name) | UsersQuery::Role(name, _))) => {
            (format!("ReadUsers {}", truncate(name)), Read)
        }
        Body::Read(StateQuery::Users(_)) => ("ReadUsers".to_owned(), Read),
        Body::Read(_)
        | Body::Status
        | Body::KeyspaceStatus
        | Body::Shards { .. }
        | Body::Load
        | Body::Watches { .. } => ("Status".to_owned(), Read),
        Body::ChangeUsers(change) => (describe_users_change(change), Administration),
        Body::ChangeMembers(change) => (describe_member_change(change), Administration),
        Body::ChangeKeyspaces(change) => (describe_keyspace_change(change), Administration),
        Body::Defragment => ("Defragment".to_owned(), Administration),
        Body::MoveLeader(node) => (format!("MoveLeader {:x}", node.0), Administration),
    }
}

/// Escapes and truncates untrusted bytes.
fn truncate(name: &[u8]) -> String {
    match name.get(..NAME_BYTES_MAX) {
        Some(begin) if name.len() > NAME_BYTES_MAX => format!("{}…", begin.escape_ascii()),
        _ => name.escape_ascii().to_string(),
    }
}

/// Truncates untrusted text.
fn shorten(text: &str) -> String {
    match text.char_indices().nth(NAME_BYTES_MAX) {
        Some((end, _)) => format!("{}…", text.split_at(end).0),
        None => text.to_owned(),
    }
}

/// Returns the name of a command and its target. Keys and leases are omitted, because they have
/// their own fields.
fn describe_command(command: &Command) -> String {
    match command {
        Command::Etcd(KvCommand::Compact(compact)) => format!("Compact {}", compact.revision.0),
        Command::Etcd(KvCommand::Alarm(AlarmChange { alarm, raise })) => {
            let verb = if *raise { "raise" } else { "disarm" };
            let kind = if alarm.kind == AlarmKind::NoSpace { "NOSPACE" } else { "CORRUPT" };
            format!("Alarm {verb} {kind} {:x}", alarm.member)
        }
        _ => command.name().to_owned(),
    }
}

fn describe_member_change(change: &MemberChange) -> String {
    let urls = |urls: &[String]| truncate(urls.join(",").as_bytes());
    match change {
        MemberChange::Add { peer_urls, learner: false }
        | MemberChange::Join { peer_urls }
        | MemberChange::AddIfHealthy { peer_urls } => format!("AddMember {}", urls(peer_urls)),
        MemberChange::Add { peer_urls, learner: true } => format!("AddLearner {}", urls(peer_urls)),
        MemberChange::Admit(it) => format!("AddMember {}", truncate(it.peer_url.as_bytes())),
        MemberChange::Reconfigure(Reconfiguration { joining, leaving, .. }) => {
            let joining = joining.iter().map(|it| format!("{}={}", it.number, it.peer_url));
            let leaving = truncate(format_leaving(leaving).as_bytes());
            format!("Reconfigure joining {} leaving {leaving}", urls(&Vec::from_iter(joining)))
        }
        MemberChange::Drain(node) => format!("Drain {:x}", node.0),
        MemberChange::Promote(node) => format!("PromoteMember {:x}", node.0),
        MemberChange::RaiseVersion(version) => format!("RaiseVersion {version}"),
        MemberChange::Remove(node) => format!("RemoveMember {:x}", node.0),
        MemberChange::Evict(node) => format!("EvictMember {:x}", node.0),
        MemberChange::Retire { node, .. } => format!("RetireMember {:x}", node.0),
        MemberChange::Readmit { former, .. } => format!("ReadmitMember {:x}", former.0),
        MemberChange::Update { node, peer_urls } => {
            format!("UpdateMember {:x} {}", node.0, urls(peer_urls))
        }
    }
}

/// Formats the servers that a reconfiguration removes, as `All` or like `These([2, 3])`.
fn format_leaving(leaving: &Leaving) -> String {
    match leaving {
        Leaving::All => "All".to_owned(),
        Leaving::These(numbers) => {
            let numbers: Vec<String> = numbers.iter().map(u64::to_string).collect();
            format!("These([{}])", numbers.join(", "))
        }
    }
}

fn describe_keyspace_change(change: &KeyspaceChange) -> String {
    match change {
        KeyspaceChange::Create(new) => {
            let id = format_keyspace(KeyspaceId::named(&new.name));
            format!("CreateKeyspace {id} {}", truncate(new.name.as_bytes()))
        }
        KeyspaceChange::BeginRebuild(new, _, check) if check.is_dry_run => {
            format!("CheckRebuild {}", truncate(new.name.as_bytes()))
        }
        KeyspaceChange::BeginRebuild(new, plan, _) => {
            let removed: Vec<String> =
                plan.removed.iter().map(|node| format!(" RemoveMember {:x}", node.0)).collect();
            let verb = match plan.kind {
                RebuildKind::Reshape => "ReshapeKeyspace",
                RebuildKind::Restore => "RestoreKeyspace",
                RebuildKind::Recover => "RecoverKeyspace",
            };
            format!(
                "{verb} {}{}",
                truncate(new.name.as_bytes()),
                truncate(removed.concat().as_bytes())
            )
        }
        KeyspaceChange::UpdateRebuild(rebuild, RebuildUpdate::Cancel(_)) => {
            format!("CancelRebuild {}", rebuild.0)
        }
        KeyspaceChange::UpdateRebuild(rebuild, _) => format!("UpdateRebuild {}", rebuild.0),
        KeyspaceChange::RememberAcls(_) => "RememberAcls".into(),
        KeyspaceChange::Remove(id) => format!("RemoveKeyspace {}", format_keyspace(*id)),
        KeyspaceChange::Offline { node, on: true } => format!("Offline {:x}", node.0),
        KeyspaceChange::Offline { node, on: false } => format!("Online {:x}", node.0),
        KeyspaceChange::Drain { node, on: true } => format!("Drain {:x}", node.0),
        KeyspaceChange::Drain { node, on: false } => format!("Undrain {:x}", node.0),
        KeyspaceChange::Replicate { keyspace, replicas } => {
            format!("SetReplicas {} {replicas}", format_keyspace(*keyspace))
        }
        KeyspaceChange::SetQuota { keyspace, quota } => {
            format!("SetQuota {} {}", format_keyspace(*keyspace), quota.unwrap_or(0))
        }
        KeyspaceChange::Place { group, nodes } => {
            let nodes: Vec<String> = nodes.iter().map(|node| format!("{:x}", node.0)).collect();
            format!("PlaceShard {} {}", group.0, truncate(nodes.join(",").as_bytes()))
        }
    }
}

/// Formats a keyspace ID. Requests do not carry the keyspace name, but the `CreateKeyspace` line
/// maps the ID to it.
fn format_keyspace(id: KeyspaceId) -> String {
    if id == KeyspaceId::DEFAULT { "default".to_owned() } else { format!("{:x}", id.0) }
}

/// Describes a change to users or roles, omitting secrets.
fn describe_users_change(change: &UsersChange) -> String {
    use UsersChange::*;
    let (verb, names): (&str, &[&Bytes]) = match change {
        Enable { .. } => ("Enable", &[]),
        Begin { .. } => ("Begin", &[]),
        SetSecret(_) => ("SetSecret", &[]),
        Disable => ("Disable", &[]),
        UsersChange::Open => ("Open", &[]),
        UsersChange::Close => ("Close", &[]),
        AddUser { name, .. } => ("AddUser", &[name]),
        DeleteUser(name) => ("DeleteUser", &[name]),
        ChangePassword { name, .. } => ("ChangePassword", &[name]),
        GrantRole { user, role } => ("GrantRole", &[user, role]),
        RevokeRole { user, role } => ("RevokeRole", &[user, role]),
        AddRole(name) => ("AddRole", &[name]),
        DeleteRole(name) => ("DeleteRole", &[name]),
        GrantPermission { role, permission: Permission { scope, access } } => {
            let access = match access {
                Access::Read => "Read",
                Access::Write => "Write",
                Access::ReadWrite => "ReadWrite",
            };
            return format!("GrantPermission {} {access} {}", truncate(role), format_scope(scope));
        }
        RevokePermission { role, scope } => {
            return format!("RevokePermission {} {}", truncate(role), format_scope(scope));
        }
    };
    names.iter().fold(verb.to_owned(), |text, name| text + " " + &truncate(name))
}

fn format_scope(Scope { keyspace, key, range_end }: &Scope) -> String {
    let end =
        if range_end.is_empty() { String::new() } else { format!("..{}", truncate(range_end)) };
    format!("{}{end} in {}", truncate(key), format_keyspace(*keyspace))
}

fn format_range(range: &KeyRange) -> String {
    let text = truncate;
    match range {
        KeyRange::One(key) => text(key),
        KeyRange::Span { start, end } => format!("{}..{}", text(start), text(end)),
        KeyRange::From(start) => format!("{}..", text(start)),
    }
}

/// A file that is reopened after it has been rotated.
struct LogFile {
    path: PathBuf,
    file: File,
}

impl LogFile {
    /// Opens the file. A new file is readable only by its owner, because it reveals which users
    /// access which keys.
    fn open(path: PathBuf) -> io::Result<Self> {
        let file = OpenOptions::new().append(true).create(true).mode(0o600).open(&path)?;
        Ok(Self { path, file })
    }

    fn is_moved(&self) -> bool {
        let which = |metadata: std::fs::Metadata| (metadata.dev(), metadata.ino());
        let there = std::fs::metadata(&self.path);
        let own = self.file.metadata();
        there.map(which).ok() != own.map(which).ok()
    }
}

impl Write for LogFile {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        if self.is_moved() {
            *self = Self::open(self.path.clone())?;
        }
        self.file.write(line)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

fn write(mut to: impl Write, lines: impl IntoIterator<Item = String>, lost: &Lost) {
    let mut begin = "";
    for line in lines {
        // After a partial write, start the next record on a new line.
        let line = format!("{begin}{line}\n");
        begin = match to.write_all(line.as_bytes()) {
            Ok(()) => "",
            Err(_) => {
                lost.add();
                "\n"
            }
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use etcd::WatchFilter;
    use model::Access;
    use node::event::Filter;

    /// A disk that fills up after one and a half lines, and then has space again.
    #[derive(Default)]
    struct Disk {
        writes: usize,
        has: Vec<u8>,
    }

    impl Write for &mut Disk {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.writes += 1;
            let count = if self.writes == 2 { bytes.len() / 2 } else { bytes.len() };
            if self.writes == 3 {
                return Err(io::ErrorKind::StorageFull.into());
            }
            self.has.extend(&bytes[..count]);
            Ok(count)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn failed_audit_write_is_counted_and_does_not_corrupt_the_next_line() {
        let lost = Lost { unreported: AtomicU64::new(0), all: Counter::default() };
        let mut disk = Disk::default();
        write(&mut disk, ["one", "last", "more"].map(String::from), &lost);
        assert_eq!(disk.has, b"one\nla\nmore\n");
        assert_eq!((lost.unreported.into_inner(), lost.all.get()), (1, 1));
    }

    #[test]
    fn audit_file_is_reopened_after_rotation() {
        let dir = std::env::temp_dir().join(format!("trimaran-audit-{}", std::process::id()));
        std::fs::create_dir(&dir).unwrap();
        let path = dir.join("log");
        let moved = dir.join("log.1");
        let mut file = LogFile::open(path.clone()).unwrap();
        file.write_all(b"old\n").unwrap();
        std::fs::rename(&path, &moved).unwrap();
        file.write_all(b"new\n").unwrap();
        assert_eq!(std::fs::read(&path).unwrap(), b"new\n");
        assert_eq!(std::fs::read(&moved).unwrap(), b"old\n");
        std::fs::remove_dir_all(&dir).unwrap();
    }

    #[test]
    fn watch_is_audited_as_a_read_of_its_key_range() {
        let policy = AuditConfig { reads: true, prefix: b"a".to_vec(), ..AuditConfig::default() };
        let (audit, _written) = audit_with(policy);
        let record = |range| {
            let filter =
                WatchFilter { range, no_put: false, no_delete: false, want_previous: false };
            let caller = Caller::Anonymous;
            let keyspace = KeyspaceId::DEFAULT;
            let filter = Filter::Etcd(filter);
            let open = WatchOpen { caller, keyspace, shard: None, filter, from: None, credit: 1 };
            let record = audit
                .record_watch(&open, None)
                .and_then(|mut it| it.record.take())
                .expect("client requests are audited");
            (Vec::from_iter(record.keys.iter().map(format_range)), record.wanted)
        };
        assert_eq!(record(KeyRange::One("a1".into())), (vec!["a1".to_owned()], true));
        assert_eq!(
            record(KeyRange::One("b1".into())),
            (vec!["b1".to_owned()], false),
            "the key does not have the prefix"
        );
        assert!(record(KeyRange::From("0".into())).1, "the range covers the prefix");
    }

    fn audit_with(policy: AuditConfig) -> (Arc<Audit>, Receiver<String>) {
        let authenticator = Authenticator::new(base::ClusterId(7), &Default::default()).unwrap();
        let (audit, written) = Audit::new(
            policy,
            Arc::new(authenticator),
            Counter::default(),
            crate::bounds::AUDIT_BYTES_MAX,
        );
        (Arc::new(audit), written)
    }

    fn audit() -> (Arc<Audit>, Receiver<String>) {
        audit_with(AuditConfig { writes: true, ..AuditConfig::default() })
    }

    #[test]
    fn rejected_handshakes_and_logins_over_the_budget_are_counted_but_not_written() {
        let (audit, written) = audit();
        let from = [192, 0, 2, 1].into();
        for number in 0..5_000 {
            audit.unauthenticated("TLS handshake", from, "no certificate");
            audit.login(&format!("guess{number}"), from, Err(&Status::AUTH_FAILED));
        }
        let lines = written.try_iter().count() as u64;
        assert!((1..5_000).contains(&lines), "{lines} lines");
        assert_eq!(lines + audit.lost.all.get(), 10_000);
        audit.login("ann", from, Ok(()));
        assert!(written.try_recv().unwrap().contains("ann"), "a successful login is never dropped");
    }

    /// Regression test: 16 reads at the start of a transaction pushed its write out of the audit
    /// line.
    #[test]
    fn txn_with_many_keys_is_audited_on_continuation_lines() {
        let (audit, written) = audit();
        let key = |name: String| std::borrow::Cow::Owned(KeyRange::One(name.into()));
        let lines = |result| {
            let pending = audit.begin(
                &Caller::Anonymous,
                None,
                KeyspaceId(9),
                "Txn".into(),
                OperationKind::Write,
                |need| {
                    (0..40).for_each(|at| {
                        need(Need::Keys(key(format!("pad{}", at / 2)), Access::WRITE))
                    });
                    need(Need::Keys(key("secret".into()), Access::WRITE));
                },
            );
            pending.unwrap().end(result);
            Vec::from_iter(written.try_iter())
        };
        let done = lines(Ok(()));
        assert!(done[0].contains(r#""more_keys":5"#) && done[0].contains(r#""keyspace":"9""#));
        assert!(done.len() == 2 && done[1].contains("secret") && done[1].contains("continued"));
        assert_eq!(
            lines(Err(&Status::PERMISSION_DENIED)).len(),
            1,
            "the caller is unauthenticated"
        );
    }

    #[test]
    fn a_cancelled_request_is_logged_once_with_an_unknown_result() {
        let (audit, written) = audit();
        let request =
            Request::new(Caller::Anonymous, KeyspaceId::DEFAULT, Body::MoveLeader(base::NodeId(1)));
        drop(audit.record(&request));
        audit.record(&request).unwrap().end(Ok(()));
        let written: Vec<String> = written.try_iter().collect();
        assert!(
            matches!(&written[..], [a, b] if a.contains("unknown") && b.contains("\"ok\"")),
            "{written:?}"
        );
    }
}
