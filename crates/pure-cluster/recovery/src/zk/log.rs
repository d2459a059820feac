//! Replays a ZooKeeper transaction log.
//!
//! ```text
//! log          "ZKLG" | 2 | database id | records | zeros
//! record       Adler-32 | length | transaction | "B"
//! transaction  session | xid | zxid | time | type | fields | digest of the tree, since 3.6
//! ```
//!
//! ZooKeeper snapshots are fuzzy, so the snapshot may already include the effects of a transaction
//! or of later ones. Replaying it is still safe: transactions record resulting values rather than
//! deltas, a create replaces the whole znode, and changes to a missing znode are skipped.

use super::database::{CONTAINER, COUNTER_BITS, TTL, Znode, ZooKeeperDatabase};
use super::error::{ZkError, check};
use super::jute::{self, File};
use zookeeper::jute::Input;
use zookeeper::{Path, Stat};

const CREATE: i32 = 1;
const DELETE: i32 = 2;
const SET_DATA: i32 = 5;
const SET_ACL: i32 = 7;
const CHECK: i32 = 13;
const MULTI: i32 = 14;
const CREATE2: i32 = 15;
const RECONFIG: i32 = 16;
const CREATE_CONTAINER: i32 = 19;
const DELETE_CONTAINER: i32 = 20;
const CREATE_TTL: i32 = 21;
const ERROR: i32 = -1;
const CREATE_SESSION: i32 = -10;
const CLOSE_SESSION: i32 = -11;

/// The last byte of a record.
const END: u8 = b'B';

const DIGEST_VERSION: i32 = 2;
const DIGEST_BYTES: usize = 12;

/// The fields shared by all operations in a transaction.
#[derive(Clone, Copy)]
struct Header {
    session: i64,
    zxid: i64,
    time: i64,
}

/// The fixed-size prefix of a log record. It allows a reader to find the last transaction in a log
/// without decoding the others.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RecordHead {
    /// The zxid of the record's transaction.
    pub zxid: i64,
    /// The number of bytes between this prefix and the record's last byte.
    pub rest: u32,
}

impl RecordHead {
    /// The size of the prefix, in bytes.
    pub const BYTES: usize = 32;
    /// The offset of the first record in a log.
    pub const FIRST_AT: u64 = 16;
    /// The byte that terminates a completely written record.
    pub const END: u8 = END;

    /// Parses a record prefix, or returns `None` if these bytes cannot start a record. The checksum
    /// is not verified.
    #[must_use]
    pub fn parse(bytes: &[u8; Self::BYTES]) -> Option<Self> {
        let mut input = Input(bytes.as_slice());
        let _checksum = input.long().ok()?;
        let length = usize::try_from(input.int().ok()?).ok()?;
        let rest = u32::try_from(length.checked_sub(input.0.len())?).ok()?;
        let _session = input.long().ok()?;
        let _xid = input.int().ok()?;
        Some(Self { zxid: input.long().ok()?, rest })
    }
}

impl ZooKeeperDatabase {
    /// Applies the transactions in a log that come after [`Self::zxid`]. Logs must be passed in
    /// order.
    ///
    /// # Errors
    /// Fails if the file is damaged, or if there is a gap in the transactions before or within it.
    pub fn replay(&mut self, file: &[u8]) -> Result<(), ZkError> {
        let mut input = Input(file);
        if !is_blank(file) {
            jute::header(&mut input, *b"ZKLG")?;
        }
        while !is_blank(input.0) {
            match record(&mut input) {
                Ok(transaction) => self.on_transaction(transaction).map_err(|why| match why {
                    ZkError::Short => ZkError::Damaged("a transaction"),
                    why => why,
                })?,
                Err(ZkError::Short) => {
                    self.has_torn_record = true;
                    break;
                }
                Err(why) => return Err(why),
            }
        }
        Ok(())
    }

    fn on_transaction(&mut self, mut input: File<'_>) -> Result<(), ZkError> {
        let session = input.long()?;
        let _xid = input.int()?;
        let zxid = input.long()?;
        let time = input.long()?;
        if zxid <= self.zxid {
            return Ok(());
        }
        if zxid - 1 != self.zxid && zxid & COUNTER_BITS != 1 {
            return Err(ZkError::Gap(self.zxid));
        }
        self.apply(Header { session, zxid, time }, input.int()?, &mut input)?;
        let has_digest = input.0.len() == DIGEST_BYTES && input.int()? == DIGEST_VERSION;
        self.digest = if has_digest { Some(input.long()?.cast_unsigned()) } else { None };
        self.zxid = zxid;
        Ok(())
    }

    fn apply(&mut self, header: Header, kind: i32, input: &mut File<'_>) -> Result<(), ZkError> {
        match kind {
            CREATE | CREATE2 | CREATE_CONTAINER | CREATE_TTL => self.create(header, kind, input)?,
            DELETE | DELETE_CONTAINER => self.delete(&jute::path(input)?, header.zxid),
            SET_DATA | RECONFIG => {
                let path = jute::path(input)?;
                let data = input.buffer()?;
                let version = input.int()?;
                if let Some(Znode { data: old, stat, .. }) = self.znodes.get_mut(&path) {
                    *old = data;
                    stat.version = version;
                    stat.mzxid = header.zxid;
                    stat.mtime = header.time;
                }
            }
            SET_ACL => {
                let path = jute::path(input)?;
                let acl = jute::acl(input)?;
                let version = input.int()?;
                if let Some(znode) = self.znodes.get_mut(&path) {
                    znode.acl = Some(acl);
                    znode.stat.aversion = version;
                }
            }
            MULTI => self.multi(header, input)?,
            CREATE_SESSION => {
                let _timeout = input.int()?;
                self.sessions.insert(header.session);
            }
            CLOSE_SESSION => self.close_session(header, input),
            CHECK => _ = (jute::path(input)?, input.int()?),
            ERROR => _ = input.int()?,
            other => return Err(ZkError::Transaction(other)),
        }
        Ok(())
    }

    /// Applies a `multi` transaction. A failed `multi` is logged with the operations that preceded
    /// the failure, but has no effect.
    fn multi(&mut self, header: Header, input: &mut File<'_>) -> Result<(), ZkError> {
        let operations = input.list(|it| Ok((it.int()?, it.string()?)))?;
        if operations.iter().any(|(kind, _)| *kind == ERROR) {
            return Ok(());
        }
        operations.into_iter().try_for_each(|(kind, fields)| {
            check(kind != MULTI, "a multi transaction")?;
            self.apply(header, kind, &mut Input(&fields[..]))
        })
    }

    fn create(&mut self, header: Header, kind: i32, input: &mut File<'_>) -> Result<(), ZkError> {
        let Header { session, zxid, time } = header;
        let path = jute::path(input)?;
        let data = input.buffer()?;
        let acl = Some(jute::acl(input)?);
        let is_ephemeral = matches!(kind, CREATE | CREATE2) && input.boolean()?;
        let created = input.int()?;
        let ephemeral_owner = match kind {
            CREATE_CONTAINER => CONTAINER,
            CREATE_TTL => TTL | input.long()?,
            _ if is_ephemeral => session,
            _ => 0,
        };
        let parent = self.znodes.get_mut(&path.parent());
        if let Some(Znode { stat, .. }) = parent.filter(|it| it.stat.cversion < created) {
            stat.cversion = created;
            stat.pzxid = zxid;
        }
        let mut stat = Stat { ctime: time, mtime: time, ephemeral_owner, ..Stat::default() };
        stat.czxid = zxid;
        stat.mzxid = zxid;
        stat.pzxid = zxid;
        self.insert(path, Znode { data, acl, stat });
        Ok(())
    }

    fn delete(&mut self, path: &Path, zxid: i64) {
        self.znodes.remove(path);
        if let Some(Znode { stat, .. }) = self.znodes.get_mut(&path.parent()) {
            stat.pzxid = stat.pzxid.max(zxid);
        }
    }

    /// Closes a session and deletes its ephemeral znodes. Since ZooKeeper 3.6, the transaction may
    /// list those znodes, which can only be detected from its length.
    fn close_session(&mut self, Header { session, zxid, .. }: Header, input: &mut File<'_>) {
        let mut ahead = *input;
        let listed = ahead.list(jute::path).ok();
        if let Some(paths) = listed.filter(|_| matches!(ahead.0.len(), 0 | DIGEST_BYTES)) {
            paths.iter().for_each(|path| self.delete(path, zxid));
            *input = ahead;
        }
        for path in self.owned.remove(&session).unwrap_or_default() {
            if self.znodes.get(&path).is_some_and(|it| it.stat.ephemeral_owner == session) {
                self.delete(&path, zxid);
            }
        }
        self.sessions.remove(&session);
    }
}

/// Reads the next record and returns its transaction. Returns [`ZkError::Short`] if the record is
/// incomplete and is the last in the file.
fn record<'a>(input: &mut File<'a>) -> Result<File<'a>, ZkError> {
    let checksum = input.long()?;
    let length = input.int()?;
    let length = usize::try_from(length).map_err(|_| ZkError::Damaged("a record length"))?;
    if is_blank(input.0.get(length..).unwrap_or_default()) {
        // This looks like a torn write, but it could also be a damaged length that extends past the
        // remaining records. In that case, the transaction itself is complete.
        let mut sum = adler2::Adler32::new();
        let is_complete = input.0.iter().take(length).any(|byte| {
            let ends = *byte == END && checksum == sum.checksum().into();
            sum.write_slice(&[*byte]);
            ends
        });
        return Err(if is_complete { ZkError::Damaged("a record length") } else { ZkError::Short });
    }
    let transaction = input.0.split_off(..length).ok_or(ZkError::Short)?;
    let is_intact = checksum == adler2::adler32_slice(transaction).into();
    check(is_intact && input.0.split_off_first() == Some(&END), "a transaction checksum")?;
    Ok(Input(transaction))
}

/// Returns true if the bytes are all zero, meaning that they were preallocated but never written.
fn is_blank(bytes: &[u8]) -> bool {
    const ZEROS: &[u8] = &[0; 4096];
    bytes.chunks(ZEROS.len()).all(|chunk| ZEROS.starts_with(chunk))
}
