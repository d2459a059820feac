//! A client's connection to one node, on which it may pipeline requests. Nothing here depends on a client API.

use base::prng::Prng;

/// The connection of one client. The node receives its requests in the order in which they are sent.
#[derive(Debug)]
pub(super) struct Connection {
    /// How many requests may be in flight. `None`: one, and the connection is closed after it.
    pipeline: Option<usize>,
    /// The other end, while the connection is open.
    node: Option<usize>,
    in_flight: usize,
    /// Whether the client waits for the end of its think time.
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

    /// The node for the next request. A closed connection is opened to one of the nodes that are `up`.
    pub(super) fn connect(&mut self, up: &[usize], prng: &mut Prng) -> Option<usize> {
        let node = self.node.or_else(|| prng.pick(up).copied());
        self.node = self.pipeline.and(node);
        node
    }

    pub(super) const fn on_sent(&mut self) {
        self.in_flight += 1;
    }

    /// A request was answered or given up.
    pub(super) const fn on_completed(&mut self) {
        self.in_flight = self.in_flight.saturating_sub(1);
    }

    /// Begins a pause, and returns `false` if one has already begun.
    ///
    /// The end of a pause fills the pipeline. With a pause of its own for each response, a node that answers at once
    /// would multiply the pauses in every round.
    pub(super) const fn begin_pause(&mut self) -> bool {
        !core::mem::replace(&mut self.is_pausing, true)
    }

    pub(super) const fn end_pause(&mut self) {
        self.is_pausing = false;
    }

    /// Closes the connection if it leads to `node`, which has gone down or does not respond.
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
