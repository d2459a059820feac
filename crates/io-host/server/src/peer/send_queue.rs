//! The bounded send queue of a peer connection.
//!
//! Under light load, the calling thread writes frames directly. Under heavy load, or when the
//! socket is full, frames are queued, and are dropped if the queue overflows. The node is notified
//! of both backpressure and loss.

use super::frame::FrameQueue;
use super::link::LinkMonitor;
use crate::bounds::{PEER_QUEUE_BYTES_MAX, PEER_QUEUE_FREE_BYTES, PEER_QUEUE_FULL_BYTES};
use crate::lane::event_loop::Execution;
use crate::metrics::PeerMeter;
use bytes::Bytes;
use node::event::Class;
use parking_lot::Mutex;
use std::io;
use std::sync::Arc;
use tls::Sending;
use tokio::sync::Notify;

#[derive(Debug)]
pub(super) struct SendQueue {
    class: Class,
    /// Receives loss and capacity notifications, in order.
    link: Arc<LinkMonitor>,
    waiting: Mutex<SendState>,
    /// Notified when a frame is queued.
    waker: Notify,
    meter: PeerMeter,
}

#[derive(Debug, Default)]
struct SendState {
    queue: FrameQueue,
    connection: Option<Arc<Sending>>,
    /// The number of frames dropped since the connection was opened.
    lost: u64,
    /// True if a frame loss has not been reported to the node yet.
    gap: bool,
    /// True if the node has been notified that the queue is full.
    full: bool,
}

impl SendQueue {
    pub(super) fn new(class: Class, link: Arc<LinkMonitor>, meter: PeerMeter) -> Self {
        Self { class, link, waiting: Mutex::default(), waker: Notify::new(), meter }
    }

    /// Sends a frame, or drops it if the queue is full or closed. With inline execution and an
    /// empty queue, the frame is written immediately. Otherwise, [`Self::send_loop`] writes it as
    /// part of a batch.
    pub(super) fn push(&self, execution: Execution, frame: Bytes) {
        let mut waiting = self.waiting.lock();
        let bytes = waiting.queue.bytes().saturating_add(frame.len());
        if waiting.connection.is_none() || bytes > PEER_QUEUE_BYTES_MAX {
            waiting.lost += 1;
            waiting.gap = true;
            self.meter.lost(1);
            return;
        }
        let first = waiting.queue.is_empty();
        waiting.queue.push(frame);
        if first && execution == Execution::Inline && self.write(&mut waiting).is_ok() {
            return;
        }
        let bytes = waiting.queue.bytes();
        self.meter.waits(bytes);
        if bytes > PEER_QUEUE_FULL_BYTES && !waiting.full {
            waiting.full = true;
            self.link.report_capacity(self.class, false);
        }
        drop(waiting);
        if first {
            self.waker.notify_one();
        }
    }

    /// Writes as much as the connection accepts without blocking.
    fn write(&self, waiting: &mut SendState) -> io::Result<()> {
        let SendState { queue, connection: Some(connection), .. } = waiting else { return Ok(()) };
        let before = queue.bytes();
        let outcome = queue.write(|slices| connection.try_write_vectored(slices));
        let outcome = outcome.and_then(|()| connection.try_flush());
        self.meter.sent(before - queue.bytes());
        if waiting.full && waiting.queue.bytes() < PEER_QUEUE_FREE_BYTES {
            self.report_free(waiting);
        }
        outcome
    }

    /// Reports any frame loss, and then reports free capacity. This happens under the lock, so
    /// every lost frame was pushed before the node receives the notification.
    fn report_free(&self, waiting: &mut SendState) {
        if std::mem::take(&mut waiting.gap) {
            self.link.lost(self.class);
        }
        waiting.full = false;
        self.link.report_capacity(self.class, true);
    }

    /// Attaches a new connection and discards frames queued for the previous one.
    pub(super) fn open(&self, connection: &Arc<Sending>) {
        let mut waiting = self.waiting.lock();
        *waiting = SendState {
            connection: Some(Arc::clone(connection)),
            gap: true,
            ..SendState::default()
        };
        self.report_free(&mut waiting);
    }

    /// Detaches the connection. Returns how many frames were lost since it was opened.
    pub(super) fn close(&self) -> u64 {
        let gone = std::mem::take(&mut *self.waiting.lock());
        let unsent = gone.queue.len() as u64;
        self.meter.lost(unsent);
        self.meter.waits(0);
        gone.lost + unsent
    }

    /// Writes queued frames until the connection breaks.
    pub(super) async fn send_loop(&self, connection: &Sending) -> io::Error {
        loop {
            self.waker.notified().await;
            if let Err(why) = self.write_out(connection).await {
                return why;
            }
        }
    }

    async fn write_out(&self, connection: &Sending) -> io::Result<()> {
        loop {
            connection.writable().await?;
            let mut waiting = self.waiting.lock();
            let outcome = self.write(&mut waiting);
            self.meter.waits(waiting.queue.bytes());
            match outcome {
                Err(why) if why.kind() == io::ErrorKind::WouldBlock => {}
                outcome => return outcome,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::frame;
    use super::*;
    use crate::lane::inbox::Inbox;
    use crate::lane::item::InboxItem;
    use base::NodeId;
    use base::limits::FRAME_BYTES_MAX;
    use node::event::Event;
    use std::collections::VecDeque;
    use tls::Stream;
    use tokio::net::{TcpListener, TcpStream};

    /// A notification to the node about a connection.
    #[derive(PartialEq, Eq, Debug)]
    enum Notification {
        Lost,
        Capacity(bool),
    }

    fn send_queue() -> (SendQueue, Arc<Inbox>) {
        let inbox = Arc::new(Inbox::new());
        let link = Arc::new(LinkMonitor::new(NodeId(7), Arc::clone(&inbox)));
        (SendQueue::new(Class::Bulk, link, PeerMeter::default()), inbox)
    }

    fn notifications(inbox: &Inbox) -> Vec<Notification> {
        let mut batch = VecDeque::new();
        inbox.take(&mut batch);
        let notifications = |item| match item {
            InboxItem::Event(Event::FramesLost { peer: NodeId(7), class: Class::Bulk }) => {
                Notification::Lost
            }
            InboxItem::Event(Event::Capacity { peer: NodeId(7), class: Class::Bulk, free }) => {
                Notification::Capacity(free)
            }
            other => panic!("{other:?}"),
        };
        batch.into_iter().map(notifications).collect()
    }

    async fn pair() -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let near = TcpStream::connect(listener.local_addr().unwrap());
        let (near, far) = tokio::join!(near, listener.accept());
        (near.unwrap(), far.unwrap().0)
    }

    #[tokio::test]
    async fn send_queue_buffers_unsent_frames_and_drops_them_when_full() {
        let (send_queue, inbox) = send_queue();
        send_queue.push(Execution::Inline, Bytes::from_static(b"before"));
        assert_eq!(notifications(&inbox), []);
        let (near, mut far) = pair().await;
        near.writable().await.unwrap();
        let connection = Arc::new(Stream::Plain(near).one_way().1);
        send_queue.open(&connection);
        assert_eq!(
            notifications(&inbox),
            [Notification::Lost, Notification::Capacity(true)],
            "the frame pushed before opening is reported as lost"
        );
        send_queue.push(Execution::Inline, Bytes::from_static(b"first"));
        assert!(send_queue.waiting.lock().queue.is_empty(), "the caller writes it inline");
        let large = Bytes::from(vec![7; FRAME_BYTES_MAX]);
        // Push more than the kernel buffers for a connection that is not being read.
        let mut pushed = 0;
        while send_queue.waiting.lock().lost == 0 {
            send_queue.push(Execution::Inline, large.clone());
            pushed += 1;
        }
        assert_eq!(notifications(&inbox), [Notification::Capacity(false)]);
        let reading = async {
            assert_eq!(frame::read(&mut far, || {}).await.unwrap(), "first");
            for _ in 1..pushed {
                assert_eq!(frame::read(&mut far, || {}).await.unwrap(), large);
            }
        };
        tokio::select! {
            why = send_queue.send_loop(&connection) => panic!("{why}"),
            () = reading => {}
        }
        assert!(send_queue.waiting.lock().queue.is_empty());
        assert_eq!(notifications(&inbox), [Notification::Lost, Notification::Capacity(true)]);
        assert_eq!(send_queue.close(), 1);
        send_queue.push(Execution::Inline, Bytes::from_static(b"behind"));
        assert!(send_queue.waiting.lock().queue.is_empty());
    }

    #[tokio::test]
    async fn send_loop_returns_when_the_connection_breaks() {
        let (send_queue, _inbox) = send_queue();
        let (near, far) = pair().await;
        near.writable().await.unwrap();
        let connection = Arc::new(Stream::Plain(near).one_way().1);
        send_queue.open(&connection);
        drop(far);
        let pushing = async {
            loop {
                send_queue.push(Execution::Inline, Bytes::from_static(b"anybody?"));
                tokio::task::yield_now().await;
            }
        };
        tokio::select! {
            why = send_queue.send_loop(&connection) => assert_ne!(why.kind(), io::ErrorKind::WouldBlock),
            () = pushing => {}
        }
        assert!(send_queue.close() > 0);
    }
}
