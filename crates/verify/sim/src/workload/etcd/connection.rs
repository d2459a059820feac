//! A client's connection to one node, on which it may pipeline requests. This module does not
//! depend on any particular client API.

use base::prng::Prng;

/// A client connection. The node receives its requests in the order in which they were sent.
#[derive(Debug)]
pub(super) struct Connection {
    /// The maximum number of requests in flight. If `None`, the connection carries a single request
    /// and is then closed.
    pipeline: Option<usize>,
    /// The connected node, or `None` if the connection is closed.
    node: Option<usize>,
    in_flight: usize,
    /// Whether the client is waiting for its think time to end.
    is_pausing: bool,
}

impl Connection {
    pub(super) const fn new(pipeline: Option<usize>) -> Self {
        Self { pipeline, node: None, in_flight: 0, is_pausing: false }
    }

    pub(super) const fn is_idle(&self) -> bool {
        self.in_flight == 0
    }

    pub(super) fn is_full(&self) -> bool {
        self.in_flight >= self.pipeline.unwrap_or(1)
    }

    /// Returns the node for the next request. If the connection is closed, it is reopened to a
    /// random node in `up`.
    pub(super) fn connect(&mut self, up: &[usize], prng: &mut Prng) -> Option<usize> {
        let node = self.node.or_else(|| prng.pick(up).copied());
        self.node = self.pipeline.and(node);
        node
    }

    pub(super) const fn on_sent(&mut self) {
        self.in_flight += 1;
    }

    /// Records that a request has completed or timed out.
    pub(super) const fn on_completed(&mut self) {
        self.in_flight = self.in_flight.saturating_sub(1);
    }

    /// Starts the think time. Returns `false` if it has already started.
    ///
    /// When the think time ends, the client refills its whole pipeline. If each response started
    /// its own timer, a node that responds immediately would multiply the timers in every round.
    pub(super) const fn begin_pause(&mut self) -> bool {
        !core::mem::replace(&mut self.is_pausing, true)
    }

    pub(super) const fn end_pause(&mut self) {
        self.is_pausing = false;
    }

    /// Closes the connection if it is to `node`, which has gone down or is unresponsive.
    pub(super) fn close(&mut self, node: usize) {
        self.node.take_if(|it| *it == node);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connection_keeps_its_node_until_that_node_goes_down() {
        let mut connection = Connection::new(Some(2));
        let mut prng = Prng::new(1);
        assert_eq!(connection.connect(&[1], &mut prng), Some(1));
        connection.close(0);
        assert_eq!(connection.connect(&[0, 2], &mut prng), Some(1));
        connection.close(1);
        assert_eq!(connection.connect(&[2], &mut prng), Some(2));
    }
}
