//! The queue before a connection. It is empty while little is to be sent: whoever has a frame
//! writes it. Under load, and when the connection does not take it at once, a frame waits here,
//! bounded; what finds no room is lost, and the node hears of both.

use super::frame::Train;
use super::link::Link;
use crate::bounds::{PEER_QUEUE_BYTES_MAX, PEER_QUEUE_FREE_BYTES, PEER_QUEUE_FULL_BYTES};
use crate::event_loop::Hand;
use crate::metrics::PeerMeter;
use bytes::Bytes;
use node::event::Class;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tls::Sending;
use tokio::sync::Notify;

#[derive(Debug)]
pub(super) struct Outbox {
    class: Class,
    /// Hears in which order things were lost, and when there is room.
    link: Arc<Link>,
    waiting: Mutex<Waiting>,
    /// Rung when something waits.
    waker: Notify,
    meter: PeerMeter,
}

#[derive(Debug, Default)]
struct Waiting {
    train: Train,
    line: Option<Arc<Sending>>,
    /// Frames since the connection was opened.
    lost: u64,
    /// Some of them found no room, and the node does not know it.
    gap: bool,
    /// The node was told that there is no room.
    full: bool,
}

impl Outbox {
    pub(super) fn new(class: Class, link: Arc<Link>, meter: PeerMeter) -> Self {
        Self { class, link, waiting: Mutex::default(), waker: Notify::new(), meter }
    }

    /// A frame to send, or to lose. A free hand writes it at once if nothing is before
    /// it; what cannot be is the matter of [`Self::carry`], which takes several at once.
    pub(super) fn push(&self, hand: Hand, frame: Bytes) {
        let mut waiting = self.lock();
        let bytes = waiting.train.bytes().saturating_add(frame.len());
        if waiting.line.is_none() || bytes > PEER_QUEUE_BYTES_MAX {
            waiting.lost += 1;
            waiting.gap = true;
            self.meter.lost(1);
            return;
        }
        let first = waiting.train.is_empty();
        waiting.train.push(frame);
        if first && hand == Hand::Free && self.write(&mut waiting).is_ok() {
            return;
        }
        let bytes = waiting.train.bytes();
        self.meter.waits(bytes);
        if bytes > PEER_QUEUE_FULL_BYTES && !waiting.full {
            waiting.full = true;
            self.link.room(self.class, false);
        }
        drop(waiting);
        if first {
            self.waker.notify_one();
        }
    }

    /// Writes as much as the connection takes now.
    fn write(&self, waiting: &mut Waiting) -> io::Result<()> {
        let Waiting { train, line: Some(line), .. } = waiting else { return Ok(()) };
        let before = train.bytes();
        let outcome = train.write(|slices| line.try_write_vectored(slices));
        let outcome = outcome.and_then(|()| line.try_flush());
        self.meter.sent(before - train.bytes());
        if waiting.full && waiting.train.bytes() < PEER_QUEUE_FREE_BYTES {
            self.tell_free(waiting);
        }
        outcome
    }

    /// What is sent from now on arrives. The node hears it before anybody else can send: whatever it
    /// gave this queue before and was lost, it gave before it hears this.
    fn tell_free(&self, waiting: &mut Waiting) {
        if std::mem::take(&mut waiting.gap) {
            self.link.lost(self.class);
        }
        waiting.full = false;
        self.link.room(self.class, true);
    }

    /// A connection is there. What was meant for an older one is not sent.
    pub(super) fn open(&self, line: &Arc<Sending>) {
        let mut waiting = self.lock();
        *waiting = Waiting { line: Some(Arc::clone(line)), gap: true, ..Waiting::default() };
        self.tell_free(&mut waiting);
    }

    /// The connection is gone. Says how many frames were lost since it was opened.
    pub(super) fn close(&self) -> u64 {
        let gone = std::mem::take(&mut *self.lock());
        let unsent = gone.train.len() as u64;
        self.meter.lost(unsent);
        self.meter.waits(0);
        gone.lost + unsent
    }

    /// Writes what waits whenever something does, until the connection breaks.
    pub(super) async fn carry(&self, line: &Sending) -> io::Error {
        loop {
            self.waker.notified().await;
            if let Err(why) = self.write_out(line).await {
                return why;
            }
        }
    }

    async fn write_out(&self, line: &Sending) -> io::Result<()> {
        loop {
            line.writable().await?;
            let mut waiting = self.lock();
            let outcome = self.write(&mut waiting);
            self.meter.waits(waiting.train.bytes());
            match outcome {
                Err(why) if why.kind() == io::ErrorKind::WouldBlock => {}
                outcome => return outcome,
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, Waiting> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::super::frame;
    use super::*;
    use crate::inbox::Inbox;
    use crate::item::Item;
    use base::NodeId;
    use base::limits::FRAME_BYTES_MAX;
    use node::event::Event;
    use std::collections::VecDeque;
    use tls::Stream;
    use tokio::net::{TcpListener, TcpStream};

    /// What the node hears of a connection.
    #[derive(PartialEq, Eq, Debug)]
    enum Heard {
        Lost,
        Room(bool),
    }

    fn outbox() -> (Outbox, Arc<Inbox>) {
        let inbox = Arc::new(Inbox::new());
        let link = Arc::new(Link::new(NodeId(7), Arc::clone(&inbox)));
        (Outbox::new(Class::Bulk, link, PeerMeter::default()), inbox)
    }

    fn heard(inbox: &Inbox) -> Vec<Heard> {
        let mut batch = VecDeque::new();
        inbox.take(&mut batch);
        let heard = |item| match item {
            Item::Event(Event::Lost { peer: NodeId(7), class: Class::Bulk }) => Heard::Lost,
            Item::Event(Event::Capacity { peer: NodeId(7), class: Class::Bulk, free }) => {
                Heard::Room(free)
            }
            other => panic!("{other:?}"),
        };
        batch.into_iter().map(heard).collect()
    }

    async fn pair() -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let near = TcpStream::connect(listener.local_addr().unwrap());
        let (near, far) = tokio::join!(near, listener.accept());
        (near.unwrap(), far.unwrap().0)
    }

    #[tokio::test]
    async fn what_a_connection_does_not_take_waits_and_what_finds_no_room_is_lost() {
        let (outbox, inbox) = outbox();
        outbox.push(Hand::Free, Bytes::from_static(b"before"));
        assert_eq!(heard(&inbox), []);
        let (near, mut far) = pair().await;
        near.writable().await.unwrap();
        let line = Arc::new(Stream::Plain(near).one_way().1);
        outbox.open(&line);
        assert_eq!(heard(&inbox), [Heard::Lost, Heard::Room(true)], "what was sent before");
        outbox.push(Hand::Free, Bytes::from_static(b"first"));
        assert!(outbox.lock().train.is_empty(), "written by who had it");
        let large = Bytes::from(vec![7; FRAME_BYTES_MAX]);
        // More than the system keeps for a connection that is not read.
        let mut pushed = 0;
        while outbox.lock().lost == 0 {
            outbox.push(Hand::Free, large.clone());
            pushed += 1;
        }
        assert_eq!(heard(&inbox), [Heard::Room(false)]);
        let reading = async {
            assert_eq!(frame::read(&mut far).await.unwrap(), "first");
            for _ in 1..pushed {
                assert_eq!(frame::read(&mut far).await.unwrap(), large);
            }
        };
        tokio::select! {
            why = outbox.carry(&line) => panic!("{why}"),
            () = reading => {}
        }
        assert!(outbox.lock().train.is_empty());
        assert_eq!(heard(&inbox), [Heard::Lost, Heard::Room(true)]);
        assert_eq!(outbox.close(), 1);
        outbox.push(Hand::Free, Bytes::from_static(b"behind"));
        assert!(outbox.lock().train.is_empty());
    }

    #[tokio::test]
    async fn a_connection_that_breaks_is_noticed_by_who_carries() {
        let (outbox, _inbox) = outbox();
        let (near, far) = pair().await;
        near.writable().await.unwrap();
        let line = Arc::new(Stream::Plain(near).one_way().1);
        outbox.open(&line);
        drop(far);
        let pushing = async {
            loop {
                outbox.push(Hand::Free, Bytes::from_static(b"anybody?"));
                tokio::task::yield_now().await;
            }
        };
        tokio::select! {
            why = outbox.carry(&line) => assert_ne!(why.kind(), io::ErrorKind::WouldBlock),
            () = pushing => {}
        }
        assert!(outbox.close() > 0);
    }
}
