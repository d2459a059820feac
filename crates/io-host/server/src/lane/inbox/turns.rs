//! Decides which thread runs the event loop: the calling thread if the loop is idle and the request
//! is small, and otherwise the lane thread.

use super::{EventLoopState, INLINE_TURNS_MAX, Inbox, InboxState, Sleep};
use crate::error::ServerError;
use crate::lane::event_loop::{EventLoop, Execution, LoopControl};
use crate::os::clock;
use base::Time;
use parking_lot::MutexGuard;
use std::collections::VecDeque;
use std::sync::Arc;
use std::thread::panicking;
use std::time::Duration;
use tokio::sync::Semaphore;

impl Inbox {
    /// Handles a newly queued item. If the event loop is idle, this runs a turn inline or wakes the
    /// lane thread. Later items of the same batch find the loop busy and do neither.
    pub(super) fn added<'a>(&'a self, mut queue: MutexGuard<'a, InboxState>, execution: Execution) {
        queue.has_deferred |= execution == Execution::Deferred;
        if queue.running || queue.asleep.is_none() {
            return;
        }
        for _ in 0..INLINE_TURNS_MAX {
            if queue.items.is_empty() || queue.exit.is_some() || !queue.can_run_inline() {
                break;
            }
            queue.running = true;
            drop(queue);
            queue = self.turn(Execution::Inline);
        }
        self.wake_lane_thread(queue);
    }

    /// Wakes the lane thread if it has work to do before its next scheduled wakeup.
    fn wake_lane_thread(&self, mut queue: MutexGuard<'_, InboxState>) {
        let Some(Sleep { until }) = queue.asleep else { return };
        let is_due_sooner = queue.deadline.is_some_and(|due| until.is_none_or(|it| due < it));
        if !queue.items.is_empty() || queue.exit.is_some() || is_due_sooner {
            queue.asleep = None;
            drop(queue);
            self.waker.notify_one();
        }
    }

    /// Runs one turn and releases the event loop.
    fn turn(&self, execution: Execution) -> MutexGuard<'_, InboxState> {
        let panic_guard = PanicGuard(self);
        let mut driven = self.event_loop.lock();
        let Some(EventLoopState { event_loop, batch }) = &mut *driven else {
            return self.queue.lock();
        };
        self.take(batch);
        let outcome = event_loop.turn(execution, batch);
        let deadline = event_loop.deadline();
        let under_load = event_loop.is_under_load();
        drop(driven);
        drop(panic_guard);
        self.release_loop(outcome, deadline, under_load)
    }

    fn release_loop(
        &self,
        outcome: Result<LoopControl, ServerError>,
        deadline: Option<Time>,
        under_load: bool,
    ) -> MutexGuard<'_, InboxState> {
        let mut queue = self.queue.lock();
        queue.running = false;
        queue.deadline = deadline;
        queue.under_load = under_load;
        queue.exit = match outcome {
            Ok(LoopControl::Turn) => None,
            Ok(LoopControl::Stop) => Some(Ok(())),
            Err(why) => Some(Err(why)),
        };
        queue
    }

    /// Blocks until an item is queued or the deadline passes, and then claims the event loop.
    /// Returns the loop's result if it has exited.
    fn wait(&self) -> Option<Result<(), ServerError>> {
        let mut queue = self.queue.lock();
        loop {
            if let Some(exit) = queue.exit.take() {
                return Some(exit);
            }
            let until = queue.deadline.filter(|_| !queue.running);
            let longest = until.map(|due| due.since(clock::now()));
            if !queue.running && (!queue.items.is_empty() || longest == Some(Duration::ZERO)) {
                queue.running = true;
                return None;
            }
            queue.asleep = Some(Sleep { until });
            if let Some(longest) = longest {
                self.waker.wait_for(&mut queue, longest);
            } else {
                self.waker.wait(&mut queue);
            }
            queue.asleep = None;
        }
    }

    /// Closes the queue and drops the event loop.
    fn close(&self) {
        *self.queue.lock() = InboxState { closed: true, ..InboxState::default() };
        self.frame_capacity.iter().for_each(Semaphore::close);
        // Dropping the event loop fails all pending requests.
        let driven = self.event_loop.lock().take();
        drop(driven);
    }
}

/// Forwards a panic during a turn to the lane thread, which reports it.
struct PanicGuard<'a>(&'a Inbox);

impl Drop for PanicGuard<'_> {
    fn drop(&mut self) {
        if panicking() {
            let queue = self.0.release_loop(Err(ServerError::ThreadPanicked("lane")), None, false);
            self.0.wake_lane_thread(queue);
        }
    }
}

/// The lane's end of the queue. Dropping it closes the queue, so no caller is left waiting no
/// matter how the lane thread exits.
#[derive(Debug)]
pub(crate) struct LaneEnd(Arc<Inbox>);

impl LaneEnd {
    /// Installs the event loop in the inbox.
    pub(crate) fn new(inbox: &Arc<Inbox>, event_loop: impl EventLoop + 'static) -> Self {
        inbox.queue.lock().deadline = event_loop.deadline();
        let driven = EventLoopState { event_loop: Box::new(event_loop), batch: VecDeque::new() };
        *inbox.event_loop.lock() = Some(driven);
        Self(Arc::clone(inbox))
    }

    /// The main function of the lane thread. Runs all turns that are not run inline, until the
    /// event loop exits.
    pub(crate) fn serve(self) -> Result<(), ServerError> {
        loop {
            if let Some(exit) = self.0.wait() {
                return exit;
            }
            drop(self.0.turn(Execution::Deferred));
        }
    }
}

impl Drop for LaneEnd {
    fn drop(&mut self) {
        self.0.close();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lane::inbox::tests::request;
    use crate::lane::inbox::{INLINE_BYTES_MAX, INLINE_ITEMS_MAX};
    use crate::lane::item::InboxItem;
    use crate::lane::responses::{LaneResponse, Responder};
    use base::limits::FRAME_BYTES_MAX;
    use base::{KeyspaceId, NodeId, RequestId};
    use bytes::Bytes;
    use node::event::{Body, Caller, Class, Request};
    use std::panic::{AssertUnwindSafe, catch_unwind};
    use std::sync::mpsc::{Receiver, Sender, channel};
    use std::thread::{JoinHandle, ThreadId, current, spawn};
    use tokio::sync::oneshot;

    #[tokio::test]
    async fn stopped_lane_fails_requests_and_does_not_block_frames() {
        let inbox = Arc::new(Inbox::new());
        let requests: Vec<_> = (0..2).map(|_| oneshot::channel::<LaneResponse>()).collect();
        let mut end = Some(LaneEnd::new(&inbox, script([]).0));
        for (sender, responded) in requests {
            let responder = Responder::Caller(sender);
            let request = Request::new(Caller::Node, KeyspaceId::DEFAULT, Body::Status).into();
            let item = InboxItem::Request {
                id: RequestId(1),
                request,
                bytes: 1,
                responder,
                queued: Time::ZERO,
            };
            assert_eq!(inbox.push_request(item), Ok(()));
            drop(end.take());
            assert!(responded.await.is_err());
        }
        let large = Bytes::from(vec![0; FRAME_BYTES_MAX]);
        for _ in 0..4 {
            inbox.push_frame(NodeId(1), Class::Bulk, large.clone()).await;
        }
    }

    /// The action that [`Script`] performs in one turn.
    #[derive(Debug)]
    enum Then {
        Due(Time),
        Crowd(bool),
        Bring(Arc<Inbox>, Execution),
        Stop,
        Panic,
    }

    /// A scripted event loop that reports the thread and batch size of each turn.
    #[derive(Debug)]
    struct Script {
        then: VecDeque<Then>,
        /// The thread that submits the items.
        caller: ThreadId,
        reports: Sender<(ThreadId, usize)>,
        deadline: Option<Time>,
        under_load: bool,
    }

    impl EventLoop for Script {
        fn turn(
            &mut self,
            execution: Execution,
            batch: &mut VecDeque<InboxItem>,
        ) -> Result<LoopControl, ServerError> {
            assert_eq!(execution == Execution::Inline, current().id() == self.caller);
            let _ = self.reports.send((current().id(), batch.drain(..).count()));
            self.deadline = None;
            match self.then.pop_front() {
                Some(Then::Due(due)) => self.deadline = Some(due),
                Some(Then::Crowd(under_load)) => self.under_load = under_load,
                Some(Then::Bring(inbox, execution)) => {
                    inbox.push_with(execution, InboxItem::Forget(RequestId(2)))
                }
                Some(Then::Stop) => return Ok(LoopControl::Stop),
                Some(Then::Panic) => panic!("scripted panic"),
                None => {}
            }
            Ok(LoopControl::Turn)
        }

        fn deadline(&self) -> Option<Time> {
            self.deadline
        }

        fn is_under_load(&self) -> bool {
            self.under_load
        }
    }

    fn script(then: impl IntoIterator<Item = Then>) -> (Script, Receiver<(ThreadId, usize)>) {
        let (reports, turns) = channel();
        (
            Script {
                then: then.into_iter().collect(),
                caller: current().id(),
                reports,
                deadline: None,
                under_load: false,
            },
            turns,
        )
    }

    /// A lane whose thread is asleep, and the reports of its turns.
    struct Sleeping {
        inbox: Arc<Inbox>,
        turns: Receiver<(ThreadId, usize)>,
        lane: JoinHandle<Result<(), ServerError>>,
    }

    impl Sleeping {
        fn with(then: impl FnOnce(&Arc<Inbox>) -> Vec<Then>) -> Self {
            let inbox = Arc::new(Inbox::new());
            let (event_loop, turns) = script(then(&inbox));
            let end = LaneEnd::new(&inbox, event_loop);
            let sleeping = Self { inbox, turns, lane: spawn(move || end.serve()) };
            sleeping.settle();
            sleeping
        }

        fn settle(&self) {
            while self.inbox.queue.lock().asleep.is_none() {
                std::thread::yield_now();
            }
        }

        /// Waits for the next turn. Returns whether it ran on the lane thread, and its batch size.
        fn next(&self) -> (bool, usize) {
            let (who, count) = self.turns.recv().unwrap();
            (who == self.lane.thread().id(), count)
        }

        fn bring(&self, execution: Execution) {
            self.inbox.push_with(execution, InboxItem::Forget(RequestId(1)));
        }
    }

    #[test]
    fn small_requests_run_inline_and_large_or_deferred_ones_on_the_lane_thread() {
        let lane = Sleeping::with(|_| Vec::new());
        lane.bring(Execution::Inline);
        assert_eq!(
            lane.turns.try_recv(),
            Ok((current().id(), 1)),
            "the turn runs before the push returns"
        );
        lane.bring(Execution::Deferred);
        assert_eq!(lane.next(), (true, 1));
        lane.settle();
        let mut requests: Vec<_> = (0..=INLINE_ITEMS_MAX).map(|_| request(1)).collect();
        lane.inbox.push_requests(Execution::Inline, &mut requests);
        assert_eq!(lane.next(), (true, INLINE_ITEMS_MAX + 1));
        lane.settle();
        lane.inbox.push_requests(Execution::Inline, &mut vec![request(INLINE_BYTES_MAX + 1)]);
        assert_eq!(lane.next(), (true, 1));
    }

    #[test]
    fn requests_run_on_the_lane_thread_under_load() {
        let lane = Sleeping::with(|_| vec![Then::Crowd(true), Then::Crowd(false)]);
        lane.bring(Execution::Inline);
        lane.bring(Execution::Inline);
        assert_eq!([lane.next(), lane.next()], [(false, 1), (true, 1)]);
        lane.settle();
        lane.bring(Execution::Inline);
        assert_eq!(lane.next(), (false, 1));
    }

    #[test]
    fn due_timers_and_postponed_work_run_on_the_lane_thread() {
        let lane = Sleeping::with(|_| Vec::new());
        lane.inbox.queue.lock().deadline = Some(Time::ZERO);
        lane.bring(Execution::Inline);
        assert!(lane.next().0);
    }

    #[test]
    fn small_items_that_arrive_during_an_inline_turn_get_one_more_inline_turn() {
        let bring = |inbox: &Arc<Inbox>| Then::Bring(Arc::clone(inbox), Execution::Inline);
        let lane = Sleeping::with(|inbox| vec![bring(inbox), bring(inbox)]);
        lane.bring(Execution::Inline);
        assert_eq!([lane.next(), lane.next(), lane.next()], [(false, 1), (false, 1), (true, 1)]);
    }

    #[test]
    fn deferred_items_that_arrive_during_an_inline_turn_run_on_the_lane_thread() {
        let lane =
            Sleeping::with(|inbox| vec![Then::Bring(Arc::clone(inbox), Execution::Deferred)]);
        lane.bring(Execution::Inline);
        assert_eq!([lane.next(), lane.next()], [(false, 1), (true, 1)]);
    }

    #[test]
    fn deadline_set_by_an_inline_turn_wakes_the_lane_thread() {
        let lane = Sleeping::with(|_| vec![Then::Due(Time::ZERO)]);
        lane.bring(Execution::Inline);
        assert_eq!([lane.next(), lane.next()], [(false, 1), (true, 0)]);
        let (mut event_loop, turns) = script([]);
        event_loop.deadline = Some(Time::ZERO);
        let inbox = Arc::new(Inbox::new());
        let end = LaneEnd::new(&inbox, event_loop);
        let _serving = spawn(move || end.serve());
        assert_eq!(
            turns.recv().map(|(_, count)| count),
            Ok(0),
            "the initial deadline also triggers a turn"
        );
    }

    #[test]
    fn stop_or_panic_in_an_inline_turn_ends_the_lane_thread() {
        let lane = Sleeping::with(|_| vec![Then::Stop]);
        lane.bring(Execution::Inline);
        assert!(lane.lane.join().unwrap().is_ok());
        assert!(lane.inbox.event_loop.lock().is_none());
        let lane = Sleeping::with(|_| vec![Then::Panic]);
        let broken = catch_unwind(AssertUnwindSafe(|| lane.bring(Execution::Inline)));
        assert!(broken.is_err());
        let result = lane.lane.join().unwrap();
        assert!(matches!(result, Err(ServerError::ThreadPanicked("lane"))), "{result:?}");
    }
}
