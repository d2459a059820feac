//! Derives a peer's status from its connections. The peer is reported as up when both directions
//! are open, and as down as soon as either direction closes. It is reported as down once more when
//! the last incoming connection closes.

use node::event::Class;

/// One node's view of its connections to a peer.
#[derive(Debug, Default)]
pub(crate) struct PeerStatus {
    outgoing: bool,
    incoming: [bool; Class::COUNT],
    reported: Option<bool>,
}

impl PeerStatus {
    /// Records the state of an outgoing connection. Returns the status to report to the lane, if
    /// any.
    pub(crate) fn outgoing(&mut self, class: Class, open: bool) -> Option<bool> {
        if class != Class::Urgent {
            return None;
        }
        self.outgoing = open;
        self.report_if_changed(if open { self.urgent().then_some(true) } else { Some(false) })
    }

    /// Records the state of an incoming connection. Returns the status to report to the lane, if
    /// any.
    pub(crate) fn incoming(&mut self, class: Class, open: bool) -> Option<bool> {
        self.incoming.get_mut(class as usize).into_iter().for_each(|it| *it = open);
        if open {
            return self
                .report_if_changed((class == Class::Urgent && self.outgoing).then_some(true));
        }
        if self.incoming == [false; Class::COUNT] {
            self.reported = None;
        }
        self.report_if_changed((!self.urgent()).then_some(false))
    }

    fn urgent(&self) -> bool {
        self.incoming.first() == Some(&true)
    }

    fn report_if_changed(&mut self, up: Option<bool>) -> Option<bool> {
        let change = up.filter(|up| self.reported != Some(*up));
        self.reported = change.or(self.reported);
        change
    }
}
