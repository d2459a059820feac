//! Derives a peer's liveness from its connections.
//!
//! The link is up when both directions are open, and down as soon as one direction closes or a dial
//! fails. It is reported as down again when the last incoming connection closes, because frames
//! still in flight from a dead process may have made the peer look alive.

use crate::lane::inbox::Inbox;
use crate::lane::item::InboxItem;
use base::NodeId;
use node::event::{Class, Event};
use parking_lot::Mutex;
use std::sync::Arc;

#[derive(Debug)]
pub(super) struct LinkMonitor {
    peer: NodeId,
    inbox: Arc<Inbox>,
    state: Mutex<LinkState>,
}

#[derive(Debug, Default)]
struct LinkState {
    outgoing: bool,
    /// The number of incoming connections, indexed by [`Class`]. A peer that reconnects may briefly
    /// have two.
    incoming: [usize; Class::COUNT],
    reported: Option<bool>,
}

impl LinkState {
    const fn of(&mut self, class: Class) -> &mut usize {
        let [urgent, bulk, checkpoints] = &mut self.incoming;
        match class {
            Class::Urgent => urgent,
            Class::Bulk => bulk,
            Class::Checkpoints => checkpoints,
        }
    }
}

impl LinkMonitor {
    pub(super) fn new(peer: NodeId, inbox: Arc<Inbox>) -> Self {
        Self { peer, inbox, state: Mutex::default() }
    }

    pub(super) fn outgoing_opened(&self) {
        self.change(|state| {
            state.outgoing = true;
            (*state.of(Class::Urgent) > 0).then_some(true)
        });
    }

    /// Reports that frames of this class may have been lost.
    pub(super) fn lost(&self, class: Class) {
        self.inbox.push(InboxItem::Event(Event::FramesLost { peer: self.peer, class }));
    }

    /// Reports whether the send queue accepts more frames.
    pub(super) fn report_capacity(&self, class: Class, free: bool) {
        self.inbox.push(InboxItem::Event(Event::Capacity { peer: self.peer, class, free }));
    }

    /// Reports that a standby connection is ready.
    pub(super) fn greeted(&self) {
        self.inbox.push(InboxItem::Event(Event::SpareConnected { peer: self.peer }));
    }

    /// Records that the outgoing connection closed or could not be established.
    pub(super) fn outgoing_closed(&self) {
        self.change(|state| {
            state.outgoing = false;
            Some(false)
        });
    }

    pub(super) fn incoming_opened(&self, class: Class) {
        self.change(|state| {
            *state.of(class) += 1;
            (class == Class::Urgent && state.outgoing).then_some(true)
        });
    }

    /// Records that an incoming connection closed. Must be called after all its frames have been
    /// queued for the lane.
    pub(super) fn incoming_closed(&self, class: Class) {
        self.change(|state| {
            let count = state.of(class);
            *count = count.saturating_sub(1);
            if state.incoming == [0; Class::COUNT] {
                state.reported = None;
            }
            (*state.of(Class::Urgent) == 0).then_some(false)
        });
    }

    /// Applies a change and notifies the lane. Both happen under the lock, to keep the
    /// notifications in order.
    fn change(&self, change: impl FnOnce(&mut LinkState) -> Option<bool>) {
        let mut state = self.state.lock();
        if let Some(up) = change(&mut state)
            && state.reported != Some(up)
        {
            state.reported = Some(up);
            self.inbox.push(InboxItem::Event(Event::Link { peer: self.peer, up }));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::VecDeque;

    #[test]
    fn link_is_up_only_while_both_directions_are_connected() {
        let inbox = Arc::new(Inbox::new());
        let link = LinkMonitor::new(NodeId(7), Arc::clone(&inbox));
        link.outgoing_closed();
        link.outgoing_closed();
        assert_eq!(reported(&inbox), [false]);
        link.incoming_opened(Class::Urgent);
        assert_eq!(reported(&inbox), Vec::<bool>::new());
        link.outgoing_opened();
        assert_eq!(reported(&inbox), [true]);
        link.incoming_opened(Class::Urgent);
        link.incoming_opened(Class::Bulk);
        link.incoming_closed(Class::Urgent);
        assert_eq!(reported(&inbox), Vec::<bool>::new());
        link.incoming_closed(Class::Urgent);
        assert_eq!(reported(&inbox), [false]);
        link.outgoing_closed();
        assert_eq!(reported(&inbox), Vec::<bool>::new());
    }

    #[test]
    fn link_down_is_reported_again_when_the_last_incoming_connection_closes() {
        let inbox = Arc::new(Inbox::new());
        let link = LinkMonitor::new(NodeId(7), Arc::clone(&inbox));
        link.outgoing_opened();
        Class::ALL.into_iter().for_each(|class| link.incoming_opened(class));
        link.outgoing_closed();
        assert_eq!(reported(&inbox), [true, false]);
        link.incoming_closed(Class::Urgent);
        assert_eq!(reported(&inbox), Vec::<bool>::new());
        link.incoming_closed(Class::Checkpoints);
        link.incoming_closed(Class::Bulk);
        assert_eq!(reported(&inbox), [false]);
        link.outgoing_closed();
        assert_eq!(reported(&inbox), Vec::<bool>::new());
    }

    fn reported(inbox: &Inbox) -> Vec<bool> {
        let mut batch = VecDeque::new();
        inbox.take(&mut batch);
        let up = |item| match item {
            InboxItem::Event(Event::Link { peer: NodeId(7), up }) => up,
            other => panic!("{other:?}"),
        };
        batch.into_iter().map(up).collect()
    }
}
