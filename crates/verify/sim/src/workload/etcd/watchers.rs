//! Simulates watch clients. Each watches a key range across crashes, and resumes after the last
//! revision that it received.

use crate::record::Violation;
use crate::record::history::{History, WatchHistory};
use crate::workload::etcd::wire::codec::Codec;
use crate::workload::etcd::wire::stream::{WatchClient, WatchMessage};
use crate::workload::generate;
use crate::world::{Message, World};
use base::prng::Prng;
use base::{GroupId, Revision, WatchKey};
use core::time::Duration;
use etcd::KeyRange;
use node::event::{Event, WatchEvent, WatchOpen};

/// The interval between a watcher's periodic actions.
const ROUND: Duration = Duration::from_millis(200);

/// An effectively unlimited flow-control credit, in batches.
const UNLIMITED_CREDIT: u32 = 1 << 20;

/// The timer for a watcher's periodic action.
struct WatcherDue(usize);

/// An open watch.
#[derive(Debug)]
struct OpenWatch {
    node: usize,
    key: WatchKey,
    stream: WatchClient,
    /// The number of received batches whose credit has not been returned yet.
    owed: u32,
    /// Whether the watch needs no history, because it was opened at the current revision or has
    /// received a progress notification. A compaction must not cancel such a watch, no matter how
    /// late its credit is returned, unless its node installs a checkpoint.
    caught_up: bool,
}

/// All simulated watchers.
#[derive(Debug)]
pub(crate) struct Watchers {
    prng: Prng,
    codec: Codec,
    open: Vec<Option<OpenWatch>>,
    /// The index of each watcher's current watch history.
    watch_histories: Vec<usize>,
    /// Whether watches now stay open with unlimited credit.
    draining: bool,
}

impl Watchers {
    /// Creates the watchers and schedules their first actions.
    pub(crate) fn new(mut prng: Prng, world: &mut World, history: &mut History) -> Self {
        let params = world.params.load.clone();
        for watcher in 0..params.watchers {
            history.watch_histories.push(watch_history(watcher, params.keys, &mut prng));
            world.set_timer(prng.span(Duration::ZERO, ROUND), WatcherDue(watcher));
        }
        let watch_histories = (0..params.watchers).collect();
        let open = (0..params.watchers).map(|_| None).collect();
        Self { prng, codec: Codec::new(), open, watch_histories, draining: false }
    }

    /// Runs a watcher's periodic action, which opens or closes its watch, returns credit, or
    /// requests a progress notification.
    pub(crate) fn on_message(&mut self, message: &Message, world: &mut World, history: &History) {
        let Some(&WatcherDue(watcher)) = message.get() else { return };
        world.set_timer(ROUND, WatcherDue(watcher));
        let codec = &mut self.codec;
        let Some(slot) = self.open.get_mut(watcher) else { return };
        let watch_history =
            self.watch_histories.get(watcher).and_then(|place| history.watch_histories.get(*place));
        match slot {
            Some(open) if self.draining => {
                grant(world, open.node, open.key, UNLIMITED_CREDIT);
                open.owed = 0;
            }
            Some(_) if self.prng.chance(1, 8) => {
                let closed = slot.take().into_iter();
                closed.for_each(|OpenWatch { node, key, stream, .. }| {
                    stream
                        .close(codec, key)
                        .into_iter()
                        .for_each(|key| world.deliver(node, Event::Unwatch { key }));
                });
            }
            Some(open) if self.prng.chance(1, 4) => {
                let keys = open.stream.request_progress(codec, open.key);
                keys.into_iter()
                    .for_each(|key| world.deliver(open.node, Event::Progress { all: vec![key] }));
            }
            Some(open) => {
                grant(world, open.node, open.key, open.owed);
                open.owed = 0;
            }
            None => {
                let node = self.prng.pick(&world.up()).copied();
                let credit = u32::try_from(self.prng.between(1, 8)).unwrap_or(1);
                *slot = node.zip(watch_history).and_then(|(node, watch_history)| {
                    open(codec, watch_history, node, credit, world)
                });
            }
        }
    }

    /// Opens an extra watch on all keys, starting at the given revision, with unlimited credit.
    /// Returns the index of its history.
    pub(crate) fn watch_all(
        &mut self,
        node: usize,
        from: Revision,
        world: &mut World,
        history: &mut History,
    ) -> usize {
        let watcher = self.open.len();
        let watch_history = WatchHistory::new(watcher, generate::everything(), Some(from));
        self.open.push(open(&mut self.codec, &watch_history, node, UNLIMITED_CREDIT, world));
        self.watch_histories.push(history.watch_histories.len());
        history.watch_histories.push(watch_history);
        history.watch_histories.len() - 1
    }

    /// Stops closing watches, and grants them unlimited credit. Returns the open watches.
    pub(crate) fn settle(&mut self, world: &mut World) -> Vec<WatchKey> {
        self.draining = true;
        let open = self.open.iter().flatten();
        open.clone().for_each(|it| grant(world, it.node, it.key, UNLIMITED_CREDIT));
        open.map(|it| it.key).collect()
    }

    /// Returns the history indexes of the watches in `keys` that are still open.
    pub(crate) fn still_open<'a>(
        &'a self,
        keys: &'a [WatchKey],
    ) -> impl Iterator<Item = usize> + 'a {
        let open = self.open.iter().zip(&self.watch_histories);
        let ours =
            |open: &Option<OpenWatch>| open.as_ref().is_some_and(|it| keys.contains(&it.key));
        open.filter(move |(open, _)| ours(open)).map(|(_, watch_history)| *watch_history)
    }

    /// Returns true if any watch is open.
    pub(crate) fn any_open(&self) -> bool {
        self.open.iter().any(Option::is_some)
    }

    /// Handles a watch event from a lane.
    pub(crate) fn on_event(
        &mut self,
        key: WatchKey,
        event: &WatchEvent,
        world: &mut World,
        history: &mut History,
    ) {
        let is = |open: &Option<OpenWatch>| open.as_ref().is_some_and(|open| open.key == key);
        let Some(watcher) = self.open.iter().position(is) else { return };
        let Some(Some(open)) = self.open.get_mut(watcher) else { return };
        if matches!(event, WatchEvent::Changes { .. }) {
            world.counts.batches += 1;
            open.owed += 1;
        }
        match open.stream.translate_response(&mut self.codec, key, event.clone()) {
            Ok(received) => received
                .into_iter()
                .for_each(|it| self.on_watch_message(watcher, it, world, history)),
            Err(what) => world.violations.push(Violation::new("api", what)),
        }
    }

    /// Handles a message received by a watcher.
    fn on_watch_message(
        &mut self,
        watcher: usize,
        received: WatchMessage,
        world: &mut World,
        history: &mut History,
    ) {
        let Some(slot) = self.open.get_mut(watcher) else { return };
        let Some(place) = self.watch_histories.get_mut(watcher) else { return };
        let Some(watch_history) = history.watch_histories.get_mut(*place) else { return };
        let Some(open) = slot.as_mut() else { return };
        match received {
            WatchMessage::Created(revision) => {
                open.caught_up = watch_history.resume().is_none_or(|from| from > revision);
                watch_history.from = watch_history.from.or(Some(revision.next()))
            }
            WatchMessage::Events(batches) => watch_history.batches.extend(batches),
            WatchMessage::Bookmark(revision) => {
                open.caught_up = true;
                watch_history.progress.push((revision, watch_history.batches.len()))
            }
            WatchMessage::Compacted(oldest) => {
                // A relay that has switched to another replica depends on that replica's history.
                let lane = world.hosts.at(open.node).lane.as_ref();
                if open.caught_up && !lane.is_some_and(|it| it.is_relaying(GroupId::DEFAULT)) {
                    let what = format!(
                        "watcher {watcher} was up to date, but was cancelled as compacted \
                             at revision {oldest}"
                    );
                    world.violations.push(Violation::new("watch", what));
                }
                watch_history.compacted = Some((oldest, world.applied()));
                let next = watch_history.after(oldest);
                *slot = None;
                *place = history.watch_histories.len();
                history.watch_histories.push(next);
            }
            WatchMessage::Ended => *slot = None,
        }
    }

    /// Records that a node has installed a checkpoint. Its watches may miss the skipped changes if
    /// those have been compacted.
    pub(crate) fn on_installed(&mut self, node: usize) {
        let of_node = self.open.iter_mut().flatten().filter(|open| open.node == node);
        of_node.for_each(|open| open.caught_up = false);
    }

    /// Closes the watches on a node that went down.
    pub(crate) fn on_node_down(&mut self, node: usize) {
        for slot in &mut self.open {
            slot.take_if(|open| open.node == node);
        }
    }
}

/// Grants flow-control credit to a watch.
fn grant(world: &mut World, node: usize, key: WatchKey, batches: u32) {
    world.deliver(node, Event::Credit { keys: vec![key], batches });
}

fn watch_history(watcher: usize, keys: u64, prng: &mut Prng) -> WatchHistory {
    let range = some_keys(generate::key_range(prng, keys));
    WatchHistory {
        no_put: prng.chance(1, 8),
        no_delete: prng.chance(1, 8),
        want_previous: prng.chance(1, 2),
        ..WatchHistory::new(watcher, range, prng.chance(1, 2).then_some(Revision(2)))
    }
}

/// Avoids empty ranges, because etcd rejects a watch that can never match a key.
fn some_keys(range: KeyRange) -> KeyRange {
    match range {
        KeyRange::Span { start, end } if start == end => KeyRange::One(start),
        KeyRange::Span { start, end } if start > end => KeyRange::Span { start: end, end: start },
        range => range,
    }
}

fn open(
    codec: &mut Codec,
    watch_history: &WatchHistory,
    node: usize,
    credit: u32,
    world: &mut World,
) -> Option<OpenWatch> {
    world.hosts.at(node).lane.as_ref()?;
    let key = WatchKey(world.number());
    match WatchClient::open(codec, watch_history, world.hosts.at(node).id, key, credit) {
        Ok((stream, open)) => {
            let open = WatchOpen { caller: world.default_caller(), ..open };
            world.deliver(node, Event::Watch { key, open });
            Some(OpenWatch { node, key, stream, owed: 0, caught_up: false })
        }
        Err(what) => {
            world.violations.push(Violation::new("api", what));
            None
        }
    }
}
