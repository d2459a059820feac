//! Checks that the indexes and totals for ordered connections are consistent with the connections
//! themselves.

use super::{Client, Clients};
use alloc::collections::BTreeSet;
use base::invariant;

impl Clients {
    /// Panics if an invariant is violated. Called by tests and the simulator between lane steps.
    pub(crate) fn validate(&self) {
        invariant!(I182, self.unsent == self.all.values().map(|it| it.unsent).sum::<u64>());
        let alarms = self.all.iter().filter_map(|(id, it)| Some((it.alarm?, *id)));
        invariant!(I182, self.alarms == alarms.collect());
        let mut listed = self.leaderless.iter().chain(self.connecting.keys());
        invariant!(I182, listed.all(|id| self.all.contains_key(id)));
        let mut paused = self.all.values().filter(|it| it.pause.is_some());
        invariant!(I182, paused.all(|it| it.uses_feed && it.queue.query().is_some()));
        let has_feed = |it: &Client| self.feeds.contains_key(&it.keyspace);
        invariant!(I182, self.all.values().filter(|it| it.uses_feed).all(has_feed));
        for (keyspace, feed) in &self.feeds {
            let users = self.all.iter().filter(|(_, it)| it.keyspace == *keyspace && it.uses_feed);
            invariant!(I182, feed.users > 0 && feed.users == users.clone().count());
            let places: BTreeSet<_> = users.filter_map(|(id, it)| Some((it.place?, *id))).collect();
            invariant!(I182, feed.places().eq(&places), "{places:?} in {feed:?}");
            feed.subscriptions.validate();
        }
    }
}
