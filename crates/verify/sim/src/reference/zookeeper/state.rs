//! The state of the model: znodes and sessions.

use crate::reference::timers::Timers;
use base::Revision;
use bytes::Bytes;
use std::collections::BTreeMap;
use zookeeper::permission::{ALL, READ};
use zookeeper::{Acl, Acls, Change, Mode, Stat};

pub(super) const FIXED: [&str; 4] = ["/", "/zookeeper", "/zookeeper/config", "/zookeeper/quota"];
pub(super) const CONFIG: &str = "/zookeeper/config";

/// The state of a ZooKeeper keyspace.
#[derive(Clone, Debug)]
pub struct ZooKeeperModel {
    pub(super) znodes: BTreeMap<String, Znode>,
    pub(super) sessions: BTreeMap<i64, Session>,
    pub(super) timers: Timers,
    /// All changes so far. Each transaction that changes something gets the next zxid.
    pub(super) changes: Vec<Change>,
    pub(super) zxid: i64,
    pub(super) log_time: u64,
}

#[derive(Clone, Debug)]
pub(super) struct Znode {
    pub(super) data: Option<Bytes>,
    pub(super) acls: Acls,
    pub(super) mode: Mode,
    /// The stored stat fields. [`ZooKeeperModel::stat`] computes the others.
    pub(super) stat: Stat,
    pub(super) children_created: i32,
    /// The log time after which the znode may be deleted if it has no children.
    pub(super) due: Option<u64>,
}

#[derive(Clone, Debug)]
pub(super) struct Session {
    pub(super) secret: Bytes,
    pub(super) timeout_ms: u64,
    /// The zxid at which the current connection attached to the session.
    pub(super) owner: Revision,
}

impl Default for ZooKeeperModel {
    fn default() -> Self {
        let fixed = |path: &str| Znode {
            data: Some(Bytes::new()),
            acls: [Acl::world(if path == CONFIG { READ } else { ALL })].into(),
            mode: Mode::Persistent,
            stat: Stat::default(),
            children_created: 0,
            due: None,
        };
        Self {
            znodes: FIXED.map(|path| (path.into(), fixed(path))).into(),
            sessions: BTreeMap::new(),
            timers: Timers::default(),
            changes: Vec::new(),
            zxid: 0,
            log_time: 0,
        }
    }
}

impl Znode {
    pub(super) fn length(&self) -> u64 {
        self.data.as_ref().map_or(0, |it| it.len() as u64)
    }
}
