//! The clusters of the matrix, with their histories and entry points.

use super::driver::KEY;
use super::{Client, Keyspace};
use crate::backup_all::{backup, restored};
use crate::encryption::{is_encrypted, master};
use crate::harness::{Cluster, options, plain};
use crate::removal::remove;
use crate::scaling::{grow, id, is_settled, lane, metadata, voters, wait};
use base::GroupId;
use metadata::keyspace::KeyspaceChange;
use node::event::{Body, Consistency, KeyRange, Response};
use node::lane::boot::{BootOptions, ReplacementPolicy};
use std::time::Duration;

/// How long a member may be unresponsive before it is replaced.
pub(super) const REPLACE_AFTER: Duration = Duration::from_secs(10);

/// The quota of every keyspace.
pub(super) const QUOTA: u64 = 120_000;
/// A keyspace's work budget per turn. A small request can exhaust it without exceeding the quota.
pub(super) const WORK_PER_TURN: u64 = 128 << 10;

/// The way in which a cluster reached its current state.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum History {
    /// Bootstrapped with four members.
    Bootstrapped,
    /// The keyspaces were created on one member, and the cluster then grew to nine.
    Grown,
    /// The keyspaces were created on seven members, and the cluster then shrank to five.
    Shrunk,
    /// Restored from a single member's backup to three encrypted members, and then extended with a
    /// fourth.
    Restored,
    /// Bootstrapped with four unencrypted members, and then encrypted with a rolling restart.
    Encrypted,
    /// Bootstrapped with four members. Each named keyspace was then rebuilt with a different
    /// protocol.
    Rebuilt,
}

/// The role that a client's node has in the shard of [`KEY`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum EntryPoint {
    Leader,
    Follower,
    WithoutReplica,
}

impl EntryPoint {
    pub(super) const ALL: [Self; 3] = [Self::Leader, Self::Follower, Self::WithoutReplica];
}

/// A settled cluster with all keyspaces.
pub(super) struct Site {
    pub(super) cluster: Cluster,
}

pub(super) fn site_options(name: &str, seed: u64) -> BootOptions {
    let repair =
        ReplacementPolicy { replace_after: Some(REPLACE_AFTER), ..ReplacementPolicy::default() };
    let options = options(name, seed);
    BootOptions {
        repair,
        quota: Some(QUOTA),
        work_per_turn: WORK_PER_TURN,
        reserve_bytes: base::limits::RESERVE_SEGMENTS * options.segment_bytes,
        ..options
    }
}

/// Returns options with encryption enabled. Nearly all etcd values stay on disk, and the cache
/// holds two of them.
fn encrypted_options(name: &str, seed: u64) -> BootOptions {
    BootOptions {
        master_keys: master(1, &[]),
        large_value_bytes: 2,
        cache_bytes: 300,
        ..site_options(name, seed)
    }
}

impl Site {
    pub(super) fn new(history: History) -> Self {
        let mut site = Self::bootstrapped(match history {
            History::Bootstrapped | History::Encrypted | History::Rebuilt => 4,
            History::Shrunk => 7,
            History::Grown | History::Restored => 1,
        });
        match history {
            History::Bootstrapped => {}
            History::Grown => grow(&mut site.cluster, 9, false),
            History::Shrunk => {
                for at in [6, 5] {
                    let node = id(&site.cluster, at);
                    remove(&mut site.cluster, 0, node);
                    site.cluster.run(|it| it.removed.contains(&at));
                }
            }
            History::Restored => {
                site.restore();
                grow(&mut site.cluster, 4, false);
            }
            History::Encrypted => site.encrypt(),
            History::Rebuilt => super::rebuild::reshape_all(&mut site),
        }
        site.settle();
        site
    }

    pub(super) fn bootstrapped(members: usize) -> Self {
        Self::bootstrapped_with(members, site_options)
    }

    pub(super) fn bootstrapped_with(members: usize, options: fn(&str, u64) -> BootOptions) -> Self {
        let mut site = Self { cluster: Cluster::bootstrapped(members, options) };
        site.cluster.run(Cluster::led);
        for keyspace in Keyspace::ALL {
            if let Some(new) = keyspace.definition() {
                let create = plain(Body::ChangeKeyspaces(KeyspaceChange::Create(new)));
                let made = site.cluster.execute(0, create);
                assert!(matches!(made, Response::Keyspaces(_)), "{made:?}");
            }
            Client { keyspace, at: 0 }.write(&mut site, KEY, "first").unwrap();
        }
        site
    }

    pub(super) fn restore(&mut self) {
        let shards = metadata(&self.cluster).keyspaces().shards().map(|it| it.group);
        let groups: Vec<_> =
            [GroupId::METADATA, GroupId::DEFAULT].into_iter().chain(shards).collect();
        let backups: Vec<_> = groups.into_iter().map(|it| backup(&mut self.cluster, it)).collect();
        self.cluster = restored(&backups, None, encrypted_options);
        self.cluster.run(Cluster::led);
    }

    /// Performs a rolling restart with a key, and waits until no plaintext is left.
    pub(super) fn encrypt(&mut self) {
        self.cluster.options = encrypted_options;
        for at in self.running() {
            self.cluster.kill(at);
            self.cluster.start(at);
            self.wait(Duration::from_secs(2));
        }
        self.cluster.run(is_encrypted);
    }

    /// Waits until no vote or shard has moved for several seconds, which also gives the planned
    /// leaders time to take over.
    pub(super) fn settle(&mut self) {
        for _ in 0..20 {
            self.cluster.run(is_settled);
            let before = metadata(&self.cluster).applied();
            self.wait(Duration::from_secs(4));
            if metadata(&self.cluster).applied() == before {
                return;
            }
        }
        panic!("the metadata keeps changing:{}", self.cluster.summary());
    }

    pub(super) fn wait(&mut self, time: Duration) {
        wait(&mut self.cluster, time);
    }

    /// Returns the running nodes.
    pub(super) fn running(&self) -> Vec<usize> {
        (0..self.cluster.nodes.len()).filter(|at| self.cluster.nodes[*at].is_some()).collect()
    }

    /// Returns the group that holds [`KEY`].
    pub(super) fn group(&self, keyspace: Keyspace) -> GroupId {
        let Some(it) = metadata(&self.cluster).keyspaces().get(keyspace.id()) else {
            return GroupId::DEFAULT;
        };
        it.shards[it.spread().of_range(&KeyRange::One(KEY.into())).unwrap()].group
    }

    /// Returns the number of voters in the group that holds [`KEY`].
    pub(super) fn voters(&self, keyspace: Keyspace) -> usize {
        voters(&self.cluster, self.group(keyspace)).expect("the group has a leader").len()
    }

    /// Returns the running nodes that have this role.
    pub(super) fn nodes(&self, keyspace: Keyspace, way: EntryPoint) -> Vec<usize> {
        let group = self.group(keyspace);
        let way_at = |at: usize| match lane(&self.cluster, at) {
            lane if lane.leads(group) => EntryPoint::Leader,
            lane if lane.holds(group) => EntryPoint::Follower,
            _ => EntryPoint::WithoutReplica,
        };
        self.running().into_iter().filter(|at| way_at(*at) == way).collect()
    }

    /// Returns a client on the first node with this role. If the role does not apply because every
    /// member has a replica, prints a note and returns `None`.
    pub(super) fn client(&self, keyspace: Keyspace, way: EntryPoint) -> Option<Client> {
        let at = self.nodes(keyspace, way).first().copied();
        if at.is_none() {
            assert_eq!(way, EntryPoint::WithoutReplica, "{keyspace:?}{}", self.cluster.summary());
            println!("{keyspace:?} {way:?} does not apply: every member has a replica");
        }
        at.map(|at| Client { keyspace, at })
    }

    /// Returns a client for each keyspace and each applicable entry point.
    pub(super) fn clients(&self) -> Vec<Client> {
        let cells = Keyspace::ALL
            .into_iter()
            .flat_map(|it| EntryPoint::ALL.map(|way| self.client(it, way)));
        cells.flatten().collect()
    }

    /// Asserts that every keyspace accepts a write on every running node, and that the write can be
    /// read back.
    pub(super) fn assert_serves(&mut self) {
        for at in self.running() {
            for keyspace in Keyspace::ALL {
                let client = Client { keyspace, at };
                let value = format!("{at} at {}", self.cluster.now.0);
                assert_eq!(client.write(self, KEY, &value), Ok(()), "{client:?}");
                let read = client.read(self, KEY, Consistency::LINEARIZABLE);
                assert_eq!(read, Ok(Some(value.into())), "{client:?}");
            }
        }
    }
}
