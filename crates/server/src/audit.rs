//! The audit log: one JSON line per operation, with the user, source address, keys and result.
//!
//! It never contains a value, a password or a token. A dedicated thread writes the lines. Lines that do not fit in
//! its queue are counted, and the next line reports how many are missing.

use crate::clock;
use crate::config::AuditConfig;
use crate::error::ServerError;
use base::KeyspaceId;
use bytes::Bytes;
use node::event::{Body, Caller, KeyRange, MemberChange, Need, Request, StateQuery, WatchOpen};
use node::keyspace::KeyspaceChange;
use node::users::{Permission, Scope, UsersChange, UsersQuery};
use prometheus_client::metrics::counter::Counter;
use serde_json::json;
use std::collections::BTreeSet;
use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::net::IpAddr;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel};
use std::thread;

/// Lines that wait to be written.
const LINES_WAITING: usize = 65_536;
/// Limits on the key ranges listed in one line, and on the bytes of each name.
const KEYS_MAX: usize = 16;
const NAME_BYTES_MAX: usize = 256;
/// The least time between two lines about refused handshakes.
const HANDSHAKE_INTERVAL_MS: u64 = 100;

/// The audit policy and the queue to the writer thread.
#[derive(Debug)]
pub(crate) struct Audit {
    policy: AuditConfig,
    lines: SyncSender<String>,
    lost: Arc<Lost>,
    last_handshake_ms: AtomicU64,
}

/// Lines that could not be written.
#[derive(Debug)]
struct Lost {
    /// Lost lines that no later line has reported yet.
    unreported: AtomicU64,
    all: Counter,
}

impl Lost {
    fn add(&self, unreported: u64) {
        self.unreported.fetch_add(unreported + 1, Ordering::Relaxed);
        self.all.inc();
    }
}

/// An operation whose result is not known yet. Dropping it logs an unknown result, because a cancelled request
/// may still take effect.
#[derive(Debug)]
pub(crate) struct PendingAudit {
    audit: Arc<Audit>,
    record: Option<Box<AuditRecord>>,
}

impl PendingAudit {
    /// Logs the operation with its result.
    pub(crate) fn end(&mut self, result: Result<(), &str>) {
        if let Some(record) = self.record.take() {
            self.audit.end(*record, result);
        }
    }
}

impl Drop for PendingAudit {
    fn drop(&mut self) {
        self.end(Err("unknown: the client did not wait"));
    }
}

#[derive(Debug, Default)]
struct AuditRecord {
    user: Option<String>,
    from: Option<IpAddr>,
    operation: String,
    /// The keyspace, unless it is `default`.
    keyspace: Option<KeyspaceId>,
    keys: Vec<KeyRange>,
    leases: Vec<i64>,
    /// Whether it is logged even if it succeeds.
    wanted: bool,
}

impl Audit {
    /// Opens the log and starts its thread. `all` counts the lines that are lost.
    pub(crate) fn open(policy: AuditConfig, all: Counter) -> Result<Self, ServerError> {
        let file = policy.file.as_ref().map(|path| {
            let open = LogFile::open(path.clone());
            open.map_err(|why| ServerError::Audit { path: path.clone(), why })
        });
        let file = file.transpose()?;
        let (lines, written) = sync_channel(LINES_WAITING);
        let lost = Arc::new(Lost { unreported: AtomicU64::new(0), all });
        let counted = Arc::clone(&lost);
        let write = move || match file {
            Some(file) => write(file, &written, &counted),
            None => write(io::stderr(), &written, &counted),
        };
        thread::Builder::new().name("audit".into()).spawn(write).map_err(ServerError::Threads)?;
        Ok(Self { policy, lines, lost, last_handshake_ms: AtomicU64::new(0) })
    }

    /// Describes a request, to be logged once its result is known.
    pub(crate) fn record(self: &Arc<Self>, request: &Request) -> Option<PendingAudit> {
        let caller = (&request.caller, request.from);
        self.begin(caller, request.keyspace, operation(&request.body), |need| match &request.body {
            Body::Write(command) => command.each_need(need),
            Body::Read(StateQuery::Service(query)) => query.each_need(need),
            _ => {}
        })
    }

    /// Describes a request to open a watch.
    pub(crate) fn record_watch(
        self: &Arc<Self>,
        open: &WatchOpen,
        from: Option<IpAddr>,
    ) -> Option<PendingAudit> {
        let watch = ("Watch".to_owned(), OperationKind::Read);
        self.begin((&open.caller, from), open.keyspace, watch, |need| open.filter.each_need(need))
    }

    fn begin(
        self: &Arc<Self>,
        (caller, from): (&Caller, Option<IpAddr>),
        keyspace: KeyspaceId,
        (operation, kind): (String, OperationKind),
        each: impl FnOnce(&mut dyn FnMut(Need)),
    ) -> Option<PendingAudit> {
        let user = match caller {
            Caller::Node => return None,
            Caller::Anonymous => None,
            Caller::User { name, .. } => Some(String::from_utf8_lossy(name).into_owned()),
        };
        let prefix = &self.policy.prefix;
        let (mut ranges, mut leases, mut is_for_root) = (BTreeSet::new(), BTreeSet::new(), false);
        each(&mut |need| match need {
            Need::Keys(range, _) => drop(ranges.insert(range.into_owned())),
            // 0 stands for all leases.
            Need::Lease(id, _) => leases.extend(Some(id).filter(|id| *id != 0)),
            Need::Root => is_for_root = true,
            _ => {}
        });
        let is_audited =
            |range: &KeyRange| range.start().starts_with(prefix) || range.contains(prefix);
        let matches_prefix = prefix.is_empty() || ranges.iter().any(is_audited);
        let users = &self.policy.users;
        let matches_user =
            users.is_empty() || user.as_ref().is_some_and(|user| users.contains(user));
        let wanted = match kind {
            _ if is_for_root => true,
            OperationKind::Administration => true,
            OperationKind::Read => self.policy.reads && matches_prefix && matches_user,
            OperationKind::Write => self.policy.writes && matches_prefix && matches_user,
        };
        let record = Some(Box::new(AuditRecord {
            user,
            from,
            operation,
            keyspace: Some(keyspace).filter(|it| *it != KeyspaceId::DEFAULT),
            keys: Vec::from_iter(ranges),
            leases: Vec::from_iter(leases),
            wanted,
        }));
        Some(PendingAudit { audit: Arc::clone(self), record })
    }

    /// Logs a login attempt.
    pub(crate) fn login(&self, user: &str, from: IpAddr, result: Result<(), &str>) {
        let (user, operation) = (Some(truncate(user.as_bytes())), "login".to_owned());
        let record = AuditRecord {
            user,
            from: Some(from),
            operation,
            wanted: true,
            ..AuditRecord::default()
        };
        self.end(record, result);
    }

    /// Logs a refused TLS handshake. Anybody can cause one, so those beyond a rate count as missing lines.
    pub(crate) fn refused_handshake(&self, from: IpAddr, why: &str) {
        let now_ms = clock::wall_ms();
        let is_due =
            |last_ms: u64| (last_ms.abs_diff(now_ms) >= HANDSHAKE_INTERVAL_MS).then_some(now_ms);
        match self.last_handshake_ms.fetch_update(Ordering::Relaxed, Ordering::Relaxed, is_due) {
            Ok(_) => self.unauthenticated("TLS handshake", from, why),
            Err(_) => self.lost.add(0),
        }
    }

    /// Logs a call or a TLS handshake that was refused before its caller was known.
    pub(crate) fn unauthenticated(&self, operation: &str, from: IpAddr, why: &str) {
        let operation = truncate(operation.as_bytes());
        let record =
            AuditRecord { from: Some(from), operation, wanted: true, ..AuditRecord::default() };
        self.end(record, Err(why));
    }

    /// Logs an operation with its result, if the policy selects it or access was denied.
    fn end(&self, record: AuditRecord, result: Result<(), &str>) {
        let is_refused = result.is_err_and(|why| REFUSALS.iter().any(|text| why.contains(text)));
        if !record.wanted && !is_refused {
            return;
        }
        let result = result.err().unwrap_or("ok");
        // A refused request did nothing, so one line is enough. Any other lists all of its keys.
        let listed = if is_refused { 1 } else { record.keys.len().max(record.leases.len()).max(1) };
        for skip in (0..listed).step_by(KEYS_MAX) {
            self.write_line(&record, skip, result);
        }
    }

    /// Queues a line with the keys and leases from position `skip` on.
    fn write_line(&self, record: &AuditRecord, skip: usize, result: &str) {
        let AuditRecord { user, from, operation, keyspace, keys, leases, .. } = record;
        let more_keys = keys.len().saturating_sub(skip + KEYS_MAX);
        let keys = Vec::from_iter(keys.iter().skip(skip).take(KEYS_MAX).map(format_range));
        let leases =
            Vec::from_iter(leases.iter().skip(skip).take(KEYS_MAX).map(|id| format!("{id:x}")));
        let missing = self.lost.unreported.swap(0, Ordering::Relaxed);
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
        if let Err(TrySendError::Full(_) | TrySendError::Disconnected(_)) =
            self.lines.try_send(line.to_string())
        {
            self.lost.add(missing);
        }
    }
}

/// Errors that are logged regardless of the policy.
const REFUSALS: [&str; 5] = [
    "permission denied",
    "user name is empty",
    "invalid auth token",
    "authentication failed",
    "too many logins",
];

enum OperationKind {
    Administration,
    Read,
    Write,
}

/// The name and kind of a request.
fn operation(body: &Body) -> (String, OperationKind) {
    match body {
        Body::Write(command) => (command.name().to_owned(), OperationKind::Write),
        Body::Read(StateQuery::Service(_)) => ("Read".to_owned(), OperationKind::Read),
        Body::Read(StateQuery::Snapshot { .. }) => {
            ("Snapshot".to_owned(), OperationKind::Administration)
        }
        Body::Read(StateQuery::Users(UsersQuery::Right(_))) => {
            ("Authorize".to_owned(), OperationKind::Read)
        }
        Body::Read(StateQuery::Users(_)) => ("ReadUsers".to_owned(), OperationKind::Read),
        Body::Read(_) | Body::Status | Body::Shards => ("Status".to_owned(), OperationKind::Read),
        Body::ChangeUsers(change) => (describe_users_change(change), OperationKind::Administration),
        Body::ChangeMembers(change) => {
            (describe_member_change(change), OperationKind::Administration)
        }
        Body::ChangeKeyspaces(change) => {
            (describe_keyspace_change(change), OperationKind::Administration)
        }
        Body::MoveLeader(node) => {
            (format!("MoveLeader {:x}", node.0), OperationKind::Administration)
        }
    }
}

/// Escapes and truncates untrusted bytes.
fn truncate(name: &[u8]) -> String {
    match name.get(..NAME_BYTES_MAX) {
        Some(begin) if name.len() > NAME_BYTES_MAX => format!("{}…", begin.escape_ascii()),
        _ => name.escape_ascii().to_string(),
    }
}

fn describe_member_change(change: &MemberChange) -> String {
    let urls = |urls: &[String]| truncate(urls.join(",").as_bytes());
    match change {
        MemberChange::Add { peer_urls, learner: false } => format!("AddMember {}", urls(peer_urls)),
        MemberChange::Add { peer_urls, learner: true } => format!("AddLearner {}", urls(peer_urls)),
        MemberChange::Promote(node) => format!("PromoteMember {:x}", node.0),
        MemberChange::Remove(node) => format!("RemoveMember {:x}", node.0),
        MemberChange::Update { node, peer_urls } => {
            format!("UpdateMember {:x} {}", node.0, urls(peer_urls))
        }
    }
}

fn describe_keyspace_change(change: &KeyspaceChange) -> String {
    match change {
        KeyspaceChange::Create(new) => {
            let id = format_keyspace(KeyspaceId::named(&new.name));
            format!("CreateKeyspace {id} {}", truncate(new.name.as_bytes()))
        }
        KeyspaceChange::Remove(id) => format!("RemoveKeyspace {}", format_keyspace(*id)),
        KeyspaceChange::Drain { node, on: true } => format!("Drain {:x}", node.0),
        KeyspaceChange::Drain { node, on: false } => format!("Undrain {:x}", node.0),
        KeyspaceChange::Replicate { keyspace, replicas } => {
            format!("SetReplicas {} {replicas}", format_keyspace(*keyspace))
        }
        KeyspaceChange::Place { group, nodes } => {
            let nodes: Vec<String> = nodes.iter().map(|node| format!("{:x}", node.0)).collect();
            format!("PlaceShard {} {}", group.0, truncate(nodes.join(",").as_bytes()))
        }
    }
}

/// Requests carry only the id of a keyspace. The line of its creation has the name too.
fn format_keyspace(id: KeyspaceId) -> String {
    if id == KeyspaceId::DEFAULT { "default".to_owned() } else { format!("{:x}", id.0) }
}

/// Describes a change of users or roles, omitting secrets.
fn describe_users_change(change: &UsersChange) -> String {
    use UsersChange::*;
    let (verb, names): (&str, &[&Bytes]) = match change {
        Enable { .. } => ("Enable", &[]),
        Begin { .. } => ("Begin", &[]),
        SetSecret(_) => ("SetSecret", &[]),
        Disable => ("Disable", &[]),
        AddUser { name, .. } => ("AddUser", &[name]),
        DeleteUser(name) => ("DeleteUser", &[name]),
        ChangePassword { name, .. } => ("ChangePassword", &[name]),
        GrantRole { user, role } => ("GrantRole", &[user, role]),
        RevokeRole { user, role } => ("RevokeRole", &[user, role]),
        AddRole(name) => ("AddRole", &[name]),
        DeleteRole(name) => ("DeleteRole", &[name]),
        GrantPermission { role, permission: Permission { scope, access } } => {
            return format!(
                "GrantPermission {} {access:?} {}",
                truncate(role),
                format_scope(scope)
            );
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
    /// Creates the file readable by its owner only, because it reveals who reads which keys.
    fn open(path: PathBuf) -> io::Result<Self> {
        let file = OpenOptions::new().append(true).create(true).mode(0o600).open(&path)?;
        Ok(Self { path, file })
    }

    fn is_moved(&self) -> bool {
        let which = |metadata: std::fs::Metadata| (metadata.dev(), metadata.ino());
        let (there, own) = (std::fs::metadata(&self.path), self.file.metadata());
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

fn write(mut to: impl Write, lines: &Receiver<String>, lost: &Lost) {
    let mut begin = "";
    while let Ok(line) = lines.recv() {
        // After a partial write, start the next record on a new line.
        let line = format!("{begin}{line}\n");
        begin = match to.write_all(line.as_bytes()) {
            Ok(()) => "",
            Err(_) => {
                lost.add(0);
                "\n"
            }
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kv::touch::Access;
    use kv::watch::WatchFilter;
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
    fn a_line_that_the_disk_does_not_take_is_counted_and_spoils_no_other() {
        let (lines, written) = sync_channel(3);
        for line in ["one", "last", "more"] {
            lines.send(line.to_owned()).unwrap();
        }
        drop(lines);
        let lost = Lost { unreported: AtomicU64::new(0), all: Counter::default() };
        let mut disk = Disk::default();
        write(&mut disk, &written, &lost);
        assert_eq!(disk.has, b"one\nla\nmore\n");
        assert_eq!((lost.unreported.into_inner(), lost.all.get()), (1, 1));
    }

    #[test]
    fn a_file_that_was_moved_away_is_begun_anew() {
        let dir = std::env::temp_dir().join(format!("trimaran-audit-{}", std::process::id()));
        std::fs::create_dir(&dir).unwrap();
        let (path, moved) = (dir.join("log"), dir.join("log.1"));
        let mut file = LogFile::open(path.clone()).unwrap();
        file.write_all(b"old\n").unwrap();
        std::fs::rename(&path, &moved).unwrap();
        file.write_all(b"new\n").unwrap();
        assert_eq!(std::fs::read(&path).unwrap(), b"new\n");
        assert_eq!(std::fs::read(&moved).unwrap(), b"old\n");
        std::fs::remove_dir_all(&dir).unwrap();
    }

    #[test]
    fn a_watch_is_written_down_like_a_read_of_its_keys() {
        let policy = AuditConfig { reads: true, prefix: b"a".to_vec(), ..AuditConfig::default() };
        let audit = Audit::open(policy, Counter::default()).expect("there is a standard error");
        let audit = Arc::new(audit);
        let record = |range| {
            let filter =
                WatchFilter { range, no_put: false, no_delete: false, want_previous: false };
            let (caller, keyspace) = (Caller::Anonymous, KeyspaceId::DEFAULT);
            let filter = Filter::Etcd(filter);
            let open = WatchOpen { caller, keyspace, filter, from: None, credit: 1 };
            let record = audit
                .record_watch(&open, None)
                .and_then(|mut it| it.record.take())
                .expect("a client asks");
            (Vec::from_iter(record.keys.iter().map(format_range)), record.wanted)
        };
        assert_eq!(record(KeyRange::One("a1".into())), (vec!["a1".to_owned()], true));
        assert_eq!(
            record(KeyRange::One("b1".into())),
            (vec!["b1".to_owned()], false),
            "it does not begin so"
        );
        assert!(record(KeyRange::From("0".into())).1, "the range covers the prefix");
    }

    fn audit() -> (Arc<Audit>, Receiver<String>) {
        let (lines, written) = sync_channel(9);
        let lost = Arc::new(Lost { unreported: AtomicU64::new(0), all: Counter::default() });
        let policy = AuditConfig { writes: true, ..AuditConfig::default() };
        (Arc::new(Audit { policy, lines, lost, last_handshake_ms: AtomicU64::new(0) }), written)
    }

    #[test]
    fn refused_handshakes_beyond_the_rate_are_counted_and_not_written() {
        let (audit, written) = audit();
        let begun_ms = clock::wall_ms();
        (0..8).for_each(|_| audit.refused_handshake([192, 0, 2, 1].into(), "no certificate"));
        let allowed = 1 + clock::wall_ms().abs_diff(begun_ms) / HANDSHAKE_INTERVAL_MS;
        let lines = written.try_iter().count() as u64;
        assert!((1..=allowed).contains(&lines), "{lines} lines, {allowed} allowed");
        assert_eq!(lines + audit.lost.all.get(), 8);
    }

    /// Sixteen reads at the beginning of a transaction kept its write out of the line.
    #[test]
    fn padding_hides_no_key() {
        let (audit, written) = audit();
        let key = |name: String| std::borrow::Cow::Owned(KeyRange::One(name.into()));
        let lines = |result| {
            let operation = ("Txn".to_owned(), OperationKind::Write);
            let pending =
                audit.begin((&Caller::Anonymous, None), KeyspaceId(9), operation, |need| {
                    (0..40).for_each(|at| {
                        need(Need::Keys(key(format!("pad{}", at / 2)), Access::WRITE))
                    });
                    need(Need::Keys(key("secret".into()), Access::WRITE));
                });
            pending.unwrap().end(result);
            Vec::from_iter(written.try_iter())
        };
        let done = lines(Ok(()));
        assert!(done[0].contains(r#""more_keys":5"#) && done[0].contains(r#""keyspace":"9""#));
        assert!(done.len() == 2 && done[1].contains("secret") && done[1].contains("continued"));
        assert_eq!(lines(Err("permission denied")).len(), 1);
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
