//! The standard lock recipe (ZooKeeper Recipes and Solutions, "Locks"). A client creates an
//! ephemeral sequential znode, and holds the lock once that znode has the lowest number. Until
//! then, it watches the znode just before its own.

use super::requests::create;
use crate::check::zookeeper::{LockHold, Requested};
use base::Time;
use zookeeper::{Code, Mode, Op, Outcome, Path, Read};

const PARENT: &str = "/lock";

/// The state of one client's attempts to acquire the lock.
#[derive(Default, Debug)]
pub(super) struct LockRecipe {
    stage: Stage,
    /// Whether the request for the current stage is still in flight.
    is_querying: bool,
    /// The periods during which the client believed that it held the lock.
    pub(super) holds: Vec<LockHold>,
}

#[derive(Default, Debug)]
enum Stage {
    #[default]
    Idle,
    CreateParent,
    Create,
    /// Lists the contenders. This also reveals the outcome of a write whose response was lost.
    List,
    Watch(Path),
    Wait(Path),
    Hold {
        own: Path,
        session: i64,
        from: Time,
    },
    Release(Path),
}

impl LockRecipe {
    pub(super) const fn is_idle(&self) -> bool {
        matches!(self.stage, Stage::Idle)
    }

    /// Starts an attempt to acquire the lock, unless one is already in progress.
    pub(super) fn acquire(&mut self) {
        if self.is_idle() {
            self.stage = Stage::Create;
        }
    }

    /// Releases the lock, if it is held.
    pub(super) fn release(&mut self, now: Time) {
        if let Stage::Hold { own, session, from } = &self.stage {
            self.holds.push(LockHold { session: *session, from: *from, until: now });
            self.stage = Stage::Release(own.clone());
        }
    }

    /// Returns the next request to send, if any.
    pub(super) fn next_request(&mut self, session: i64) -> Option<Requested> {
        let write = |op| Requested::Write(vec![op]);
        let requested = match &self.stage {
            _ if self.is_querying => return None,
            Stage::Idle | Stage::Wait(_) | Stage::Hold { .. } => return None,
            Stage::CreateParent => write(create(PARENT, Mode::Persistent, false)),
            Stage::Create => write(create(format!("{PARENT}/{session}-"), Mode::Ephemeral, true)),
            Stage::List => {
                Requested::Read(vec![Read::Children { path: PARENT.into(), watch: false }])
            }
            Stage::Watch(path) => {
                Requested::Read(vec![Read::Data { path: path.clone(), watch: true }])
            }
            Stage::Release(own) => write(Op::Delete { path: own.clone(), version: -1 }),
        };
        self.is_querying = true;
        Some(requested)
    }

    /// Handles the outcome of the pending request, which is `None` if the node rejected it.
    pub(super) fn on_outcome(&mut self, outcome: Option<&Outcome>, session: i64, now: Time) {
        self.is_querying = false;
        self.stage = match (core::mem::take(&mut self.stage), outcome) {
            (Stage::Create | Stage::CreateParent, None) | (Stage::Release(_), Some(_)) => {
                Stage::Idle
            }
            (Stage::Create | Stage::List, Some(Outcome::Failed { code: Code::NoNode })) => {
                Stage::CreateParent
            }
            (Stage::List, Some(Outcome::Children { names, .. })) => rank(names, session, now),
            (Stage::Watch(path), Some(Outcome::Data { .. })) => Stage::Wait(path),
            _ => Stage::List,
        };
    }

    /// Handles a watch event for this znode.
    pub(super) fn on_event(&mut self, path: &Path) {
        if matches!(&self.stage, Stage::Wait(watched) if watched == path) {
            self.stage = Stage::List;
        }
    }

    /// Records that the client stopped trusting its connection at `at`. A client that is waiting
    /// for the lock relies on its watch being re-registered.
    pub(super) fn on_disconnected(&mut self, at: Time) {
        self.release(at);
        self.is_querying = false;
        if !matches!(self.stage, Stage::Idle | Stage::Wait(_)) {
            self.stage = Stage::List;
        }
    }

    /// Records that the client's session has ended, or is about to be closed.
    pub(super) fn on_session_ended(&mut self, now: Time) {
        self.on_disconnected(now);
        self.stage = Stage::Idle;
    }
}

/// Returns a session's next stage, given the znode names of all contenders. Each name consists of a
/// session ID, a hyphen and a sequence number.
fn rank(names: &zookeeper::Names, session: i64, now: Time) -> Stage {
    let names = names.iter().filter_map(|it| str::from_utf8(it).ok()?.split_once('-'));
    let mut queue: Vec<(&str, &str)> = names.collect();
    queue.sort_by_key(|(_, number)| *number);
    let id = session.to_string();
    let mut before = None;
    for (owner, number) in queue {
        let path = Path::from(format!("{PARENT}/{owner}-{number}"));
        if owner == id {
            return before.map_or(Stage::Hold { own: path, session, from: now }, Stage::Watch);
        }
        before = Some(path);
    }
    Stage::Create
}
