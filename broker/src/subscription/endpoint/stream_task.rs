//! The task that runs all senders of one stream.
//!
//! Its senders share a socket, so separate tasks would gain them nothing. In one task, a commit or a frame of results causes one
//! wakeup. Every ready partition then has its turn before the stream's writer runs, so their pushes share a frame.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use hqueue_protocol::client::{Deadline, FutureSet};
use parking_lot::Mutex;
use tokio::task::coop;
use tokio_util::sync::CancellationToken;

/// The task waits this long for another sender. For rarer ones, the cost of a new task does not matter.
const LINGER: Duration = Duration::from_secs(1);

/// `T` is what a sender starts with.
#[derive(Debug)]
pub struct StreamTask<T>(Mutex<State<T>>);

#[derive(Debug)]
struct State<T> {
    /// The scheduler's limit on connections bounds this.
    starting: VecDeque<T>,
    /// Set while the task waits.
    waker: Option<Waker>,
    is_running: bool,
}

struct Senders<'a, F: Future> {
    /// It lives in the task itself, so that a stream with one call at a time allocates nothing for it.
    first: Pin<&'a mut Option<F>>,
    others: FutureSet<F>,
}

impl<T> StreamTask<T> {
    pub const fn new() -> Self {
        Self(Mutex::new(State { starting: VecDeque::new(), waker: None, is_running: false }))
    }

    /// Asks for another sender. Returns true if the caller has to spawn [`run`](Self::run).
    pub fn add(&self, start: T) -> bool {
        let mut state = self.0.lock();
        state.starting.push_back(start);
        let was_running = std::mem::replace(&mut state.is_running, true);
        let waker = state.waker.take();
        drop(state);
        if let Some(waker) = waker {
            waker.wake();
        }
        !was_running
    }

    /// Ends once no sender is left, and either none has come for a while or the endpoint is `closed`.
    pub async fn run<F: Future<Output = ()>>(&self, closed: &CancellationToken, sender: impl Fn(T) -> F) {
        let mut senders = Senders { first: pin!(None), others: FutureSet::default() };
        let mut deadline = Deadline::default();
        let mut closed = pin!(closed.cancelled());
        let mut is_closed = false;
        loop {
            poll_fn(|cx| self.poll_senders(&mut senders, &sender, cx)).await;
            let idle = poll_fn(|cx| {
                if self.has_starting(cx) {
                    return Poll::Ready(());
                }
                is_closed = is_closed || closed.as_mut().poll(cx).is_ready();
                if is_closed { Poll::Ready(()) } else { Poll::Pending }
            });
            deadline.within(LINGER, idle).await;
            if self.end_if_idle() {
                return;
            }
        }
    }

    /// Is ready when every sender has ended.
    fn poll_senders<F: Future<Output = ()>>(
        &self,
        senders: &mut Senders<'_, F>,
        sender: impl Fn(T) -> F,
        cx: &mut Context<'_>,
    ) -> Poll<()> {
        let mut is_first_due = true;
        loop {
            // Senders start each other, which must not keep the thread from other tasks for long.
            ready!(coop::poll_proceed(cx)).made_progress();
            while let Some(start) = self.take_starting() {
                if senders.first.is_none() {
                    senders.first.set(Some(sender(start)));
                    is_first_due = true;
                } else {
                    senders.others.push(sender(start));
                }
            }
            if is_first_due && let Some(first) = senders.first.as_mut().as_pin_mut() {
                is_first_due = false;
                if first.poll(cx).is_ready() {
                    senders.first.set(None);
                }
            }
            while senders.others.poll_next(cx).is_ready() {}
            if !self.has_starting(cx) {
                return if senders.first.is_none() && senders.others.is_empty() { Poll::Ready(()) } else { Poll::Pending };
            }
        }
    }

    /// The task is awake, so it also stops asking to be woken.
    fn take_starting(&self) -> Option<T> {
        let mut state = self.0.lock();
        state.waker = None;
        state.starting.pop_front()
    }

    /// If there is no sender to start, the next one wakes the task.
    fn has_starting(&self, cx: &Context<'_>) -> bool {
        let mut state = self.0.lock();
        if state.starting.is_empty() && state.waker.is_none() {
            state.waker = Some(cx.waker().clone());
        }
        !state.starting.is_empty()
    }

    fn end_if_idle(&self) -> bool {
        let mut state = self.0.lock();
        if state.starting.is_empty() {
            *state = State { starting: VecDeque::new(), waker: None, is_running: false };
        }
        !state.is_running
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio::task::JoinHandle;
    use tokio::time::{Instant, sleep};

    use super::*;

    #[derive(Clone)]
    struct Fixture {
        task: Arc<StreamTask<u64>>,
        closed: CancellationToken,
        ended: Arc<Mutex<Vec<u64>>>,
    }

    impl Fixture {
        fn new() -> Self {
            Self { task: Arc::new(StreamTask::new()), closed: CancellationToken::new(), ended: Arc::default() }
        }

        /// Each sender takes as many seconds as its number says.
        fn spawn(&self) -> JoinHandle<()> {
            let Self { task, closed, ended } = self.clone();
            tokio::spawn(async move {
                let ended = &ended;
                let sender = |seconds| async move {
                    sleep(Duration::from_secs(seconds)).await;
                    ended.lock().push(seconds);
                };
                task.run(&closed, sender).await;
            })
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_sender_holds_up_no_other_and_an_idle_task_ends() {
        let fixture = Fixture::new();
        let began = Instant::now();
        assert!(fixture.task.add(60));
        let task = fixture.spawn();
        sleep(Duration::from_secs(10)).await;
        assert!(!fixture.task.add(2) && !fixture.task.add(1));
        sleep(Duration::from_secs(50) + LINGER / 2).await;
        assert!(!fixture.task.add(3));
        task.await.unwrap();
        assert_eq!(*fixture.ended.lock(), [1, 2, 60, 3]);
        assert_eq!(began.elapsed(), Duration::from_secs(63) + LINGER / 2 + LINGER);
        assert!(fixture.task.add(1));
    }

    #[tokio::test(start_paused = true)]
    async fn the_task_of_a_closed_endpoint_ends_with_its_last_sender() {
        let fixture = Fixture::new();
        let began = Instant::now();
        assert!(fixture.task.add(5));
        fixture.closed.cancel();
        fixture.spawn().await.unwrap();
        assert_eq!(began.elapsed(), Duration::from_secs(5));
    }

    #[tokio::test]
    async fn senders_that_keep_starting_each_other_let_other_tasks_run() {
        let task = Arc::new(StreamTask::new());
        task.add(());
        let endless = tokio::spawn(async move {
            let task = &task;
            task.run(&CancellationToken::new(), |()| async move { _ = task.add(()) }).await;
        });
        tokio::task::yield_now().await;
        endless.abort();
        assert!(endless.await.unwrap_err().is_cancelled());
    }
}
