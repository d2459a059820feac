//! Imagined machines with the lane's own code, one queue of what happens next,
//! and a time that jumps to it.

mod faults;
mod look;
mod turns;
mod wires;

use crate::applied_log::{AppliedLog, Line};
use crate::check::Violation;
use crate::check::agree::Agree;
use crate::check::copies::Copies;
use crate::check::economy::Economy;
use crate::counts::Counts;
use crate::disk::Crash;
use crate::draw::Draw;
use crate::event_queue::EventQueue;
use crate::history::{At, name};
use crate::host::Host;
use crate::net::{Net, Way};
use crate::recording::{Kind, Recording, Reel, Shot};
use crate::script::{Act, Deed, Step};
use crate::story::Story;
use crate::tcp::{Parcel, Tcp, Wire};
use base::prng::Prng;
use base::{GroupId, Index, NodeId, RequestId, Time, WatchKey};
use bytes::Bytes;
use consensus::quorum::Voters;
use core::time::Duration;
use journal::memory::OpId;
use node::event::{Action, Caller, Event, Request, Response, WatchEvent, WatchOpen};
use node::users::ROOT;
use std::collections::BTreeMap;

/// What will happen.
#[derive(Debug)]
enum Happening {
    Turn { node: usize, process: u64 },
    Deadline { node: usize, process: u64 },
    Disk { node: usize, process: u64, op_id: OpId, fate: Fate, slot: Slot, begun: Time },
    Sync { node: usize, op_id: OpId },
    Frame { way: Way, frame: Bytes, reel: Reel },
    Link { node: usize, peer: usize, up: bool },
    Wire(Wire),
    Crash { node: usize, process: u64, crash: Crash },
    Replace { node: usize, process: u64 },
    Vacate { node: usize, process: u64 },
    Alarm(Alarm),
}

/// For whom a disk operation is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Slot {
    /// The lane's log.
    Log,
    /// The first of its jobs.
    Work,
}

/// How a disk operation ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Fate {
    Well,
    /// It is said to be done and is not.
    Lie,
    Failed,
}

/// What those who play with the world asked to be reminded of.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Alarm {
    /// A caller's pause is over.
    Caller(usize),
    /// A caller has waited long enough for this answer.
    Patience(RequestId),
    /// A watcher looks after its watch.
    Watcher(usize),
    /// Somebody who was refused may ask again.
    Again,
    /// The next fault is due.
    Fault,
    /// A node comes back.
    Restart(usize),
    /// A cut ends.
    Mend(u64),
    /// A disk that is full has room again.
    Free(usize),
    /// A node is to crash in the middle of its next disk operation.
    Doom(usize),
    /// A node is to be cut off.
    Isolate(usize),
    /// The first leader of figure 8 falls for the second time.
    Figure8Turn,
    /// Figure 8 is over.
    Figure8End,
    /// The operator does something.
    Operator,
    /// A node is to lose its disk.
    Loss(usize),
    /// Much is written at a node that nobody hears.
    Flood(usize),
    /// The step of this number of a script is due.
    Step(usize),
    /// A scene of a scenario begins.
    Scene(usize),
    /// Whoever wants to know whether the cluster has settled asks again.
    Settle,
    /// Whoever wants to know whether the cluster goes on looks again.
    Look,
    /// One of those who use the keyspace of several shards goes on.
    Shards(usize),
    /// Whoever changes the members goes on.
    Members,
    /// One of those who make and delete keyspaces goes on.
    Churn(usize),
    /// One of those whose rights come and go goes on, or who gives and takes them.
    Rights(usize),
}

/// What the world tells callers.
#[derive(Debug)]
pub enum Observed {
    /// An answer.
    Answer {
        /// To which ask.
        id: RequestId,
        /// What it says.
        answer: Response,
        /// Whether the node knew all that lives before this one have told.
        whole: bool,
    },
    /// News of a watch.
    Watch {
        /// Which watch.
        key: WatchKey,
        /// What it says.
        event: WatchEvent,
    },
    /// A node says that it leads the default group.
    Leads {
        /// Which node.
        node: usize,
    },
    /// A node takes over a checkpoint.
    Behind {
        /// Which node.
        node: usize,
    },
    /// A node that was asked to leave may be stopped.
    Left {
        /// Which node.
        node: usize,
    },
    /// A node is gone, with all its connections.
    Gone {
        /// Which node.
        node: usize,
    },
    /// A node stopped because it is no member any more, and its machine is empty.
    Removed {
        /// Which node.
        node: usize,
    },
}

/// What is kept of a run beside its counts.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Keep {
    /// Every line of what happens.
    pub story: bool,
    /// What a picture needs.
    pub recording: bool,
    /// What was done to the world, to do it again.
    pub steps: bool,
    /// What the judges looked at.
    pub evidence: bool,
}

/// The world.
#[derive(Debug)]
pub struct World {
    now: Time,
    /// Names what was queued, asked and stamped: each gets another number.
    last: u64,
    queue: EventQueue<Happening>,
    hosts: Vec<Host>,
    nodes: BTreeMap<NodeId, usize>,
    net: Net,
    /// The connections between nodes, if they are those of TCP.
    tcp: Option<Tcp>,
    /// What was sent over them, where somebody looks whether it had to be.
    pub(crate) economy: Option<Economy>,
    prng: Prng,
    turn: Duration,
    segment_bytes: u64,
    notice: u64,
    /// Whether disks may fail.
    fails: bool,
    /// Whether all groups change their members, and not only shards that move.
    fluid: bool,
    /// Who asks if nobody else says who it is.
    caller: Caller,
    /// No fault happens any more.
    healed: bool,
    /// Since when, and when messages came after it that were sent before.
    calm: Time,
    strays: Vec<Time>,
    /// Who has lost a disk.
    lost: Option<usize>,
    /// More may go bad than is promised to be survived.
    rotten: bool,
    /// How the nodes vote.
    voters: Voters,
    agree: Agree,
    /// Who holds the shards, if their keyspace keeps its number of replicas.
    copies: Copies,
    /// When the keyspace last had a new leader.
    led: Time,
    /// What the nodes applied.
    applied_log: AppliedLog,
    observed: Vec<Observed>,
    /// What a turn wants done, kept for its room.
    actions: Vec<Action>,
    /// Everything that was done to it before it was healed, if that is kept.
    done: Option<Vec<Step>>,
    /// What can be seen of it.
    pub recording: Recording,
    /// What happened, as a number and as lines.
    pub story: Story,
    /// How much happened.
    pub counts: Counts,
    /// What must not be and was seen to be.
    pub found: Vec<Violation>,
}

impl World {
    /// A world where all nodes are off.
    #[must_use]
    pub fn new(draw: &Draw, mut prng: Prng, keep: Keep) -> Self {
        let hosts: Vec<Host> =
            (0..draw.nodes).map(|node| Host::new(draw, node, &mut prng)).collect();
        let tcp = |wire| Tcp::new(wire, draw.nodes, prng.clone().fork().fork());
        let tcp = draw.wire.clone().map(tcp);
        Self {
            now: Time(1),
            last: 0,
            queue: EventQueue::default(),
            hosts,
            nodes: BTreeMap::new(),
            net: Net::new(draw.net.clone(), draw.faults.cut, prng.fork()),
            tcp,
            economy: draw.is_far().then(Economy::default),
            prng,
            turn: draw.turn,
            segment_bytes: draw.segment_bytes,
            notice: draw.faults.notice,
            fails: draw.disk.fails > 0,
            fluid: draw.faults.members > Duration::ZERO,
            caller: if draw.has_users() {
                Caller::User { name: Bytes::from_static(ROOT), since: u64::MAX }
            } else {
                Caller::Anonymous
            },
            healed: false,
            calm: Time::ZERO,
            strays: Vec::new(),
            lost: None,
            rotten: draw.faults.rotten,
            voters: draw.voters.clone(),
            agree: Agree::default(),
            copies: Copies::default(),
            led: Time::ZERO,
            applied_log: AppliedLog::default(),
            observed: Vec::new(),
            actions: Vec::new(),
            done: keep.steps.then(Vec::new),
            recording: Recording::new(keep.recording, draw.protocol),
            story: Story::new(keep.story),
            counts: Counts::default(),
            found: Vec::new(),
        }
    }

    /// This moment, later than every other that was asked for.
    pub fn at(&mut self) -> At {
        At { time: self.now, order: self.number() }
    }

    /// A node is to stop in good order; it says when it may.
    pub fn leave(&mut self, node: usize) {
        self.done(|| Act::Deed(Deed::Leave { node }));
        self.story.add(self.now, &[17, node as u64], || format!("leave {}", name(node)));
        self.give(node, Event::Leave);
    }

    /// What a node showed of its state at a place of the log is held against the others'.
    pub fn compare(&mut self, node: usize, state: (Index, u64)) {
        self.found.extend(self.agree.state(node, GroupId::DEFAULT, state));
    }

    /// What the nodes applied, taken away: nothing is applied after it.
    #[must_use]
    pub fn take_applied_log(&mut self) -> Vec<Line> {
        self.applied_log.take()
    }

    /// Asks a node; `None` if it is down.
    pub fn ask(&mut self, node: usize, mut request: Request) -> Option<RequestId> {
        self.host(node).lane.as_ref()?;
        if request.caller == Caller::Anonymous {
            request.caller = self.caller.clone();
        }
        let id = RequestId(self.number());
        self.story.add(self.now, &[1, node as u64, id.0], || {
            format!("ask   {} {id} {request:?}", name(node))
        });
        self.give(node, Event::Request { id, request: request.into() });
        Some(id)
    }

    /// An answer is no longer wanted.
    pub fn forget(&mut self, node: usize, id: RequestId) {
        self.give(node, Event::Forget { id });
    }

    /// A name for a watch; `None` if the node is down.
    pub fn watch_key(&mut self, node: usize) -> Option<WatchKey> {
        self.host(node).lane.as_ref()?;
        Some(WatchKey(self.number()))
    }

    /// Opens a watch.
    pub fn watch(&mut self, node: usize, key: WatchKey, open: WatchOpen) {
        let open = WatchOpen { caller: self.caller.clone(), ..open };
        self.give(node, Event::Watch { key, open });
    }

    /// Gives a watch room for more.
    pub fn credit(&mut self, node: usize, key: WatchKey, batches: u32) {
        self.give(node, Event::Credit { keys: vec![key], batches });
    }

    /// Asks how far a watch is.
    pub fn progress(&mut self, node: usize, key: WatchKey) {
        self.give(node, Event::Progress { key, all: vec![key] });
    }

    /// Closes a watch.
    pub fn unwatch(&mut self, node: usize, key: WatchKey) {
        self.give(node, Event::Unwatch { key });
    }

    /// What callers were told since this was last asked.
    pub fn take_observed(&mut self) -> Vec<Observed> {
        core::mem::take(&mut self.observed)
    }

    /// Reminds of something later.
    pub fn remind(&mut self, after: Duration, alarm: Alarm) {
        self.queue(after, Happening::Alarm(alarm));
    }

    /// Reminds of something then, behind all that happens at that time.
    pub fn remind_at(&mut self, at: Time, alarm: Alarm) {
        let last = (1 << 63) + self.number();
        self.queue.add(at.max(self.now), last, Happening::Alarm(alarm));
    }

    /// Something is done that a script can do again.
    pub fn done(&mut self, act: impl FnOnce() -> Act) {
        if let Some(done) = self.done.as_mut().filter(|_| !self.healed) {
            done.push(Step { at: self.now, place: done.len(), act: act() });
        }
    }

    /// What was done before the healing, if it was kept.
    pub fn take_done(&mut self) -> Vec<Step> {
        self.done.take().unwrap_or_default()
    }

    /// Something can be seen at a node.
    pub(crate) fn show(&mut self, kind: Kind, node: usize, content: impl FnOnce() -> String) {
        let now = self.now;
        self.recording.add(|| Shot::new(kind, now, Some(node), content()));
    }

    /// Lets the next thing happen, unless it is later than `end`; says whether
    /// it did, and of what it reminds.
    pub fn step(&mut self, end: Time) -> Option<Option<Alarm>> {
        let (at, happening) = self.queue.next(end)?;
        self.now = at;
        match happening {
            Happening::Turn { node, process } => self.on_turn(node, process),
            Happening::Deadline { node, process } => self.on_deadline(node, process),
            Happening::Disk { node, process, op_id, fate, slot, begun } => {
                self.on_disk(node, process, (op_id, fate, slot), begun);
            }
            Happening::Sync { node, op_id } => drop(self.host_mut(node).disk.finish(op_id)),
            Happening::Frame { way, frame, reel } if self.tcp.is_some() => {
                self.on_parcel(Parcel { way, frame, reel });
            }
            Happening::Frame { way, frame, reel } => self.on_frame(way, frame, reel),
            Happening::Wire(wire) => self.on_wire(wire),
            Happening::Link { node, peer, up } => {
                let peer = self.host(peer).id;
                self.give(node, Event::Link { peer, up });
            }
            Happening::Crash { node, process, crash } => {
                if self.host(node).process == process && !self.healed {
                    self.crash_now(node, crash);
                }
            }
            Happening::Replace { node, process } => {
                if self.host(node).process == process {
                    self.replace(node);
                }
            }
            Happening::Vacate { node, process } => {
                if self.host(node).process == process {
                    self.vacate(node);
                }
            }
            Happening::Alarm(alarm) => return Some(Some(alarm)),
        }
        Some(None)
    }

    fn host(&self, node: usize) -> &Host {
        self.hosts.get(node).expect("a world knows its nodes")
    }

    fn host_mut(&mut self, node: usize) -> &mut Host {
        self.hosts.get_mut(node).expect("a world knows its nodes")
    }

    const fn number(&mut self) -> u64 {
        self.last += 1;
        self.last
    }

    fn queue(&mut self, after: Duration, happening: Happening) {
        let number = self.number();
        self.queue.add(self.now + after, number, happening);
    }

    fn queue_at(&mut self, at: Time, happening: Happening) {
        self.queue(at.since(self.now), happening);
    }
}
