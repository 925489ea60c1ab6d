//! Breaks a worker's stream at a chosen step of the protocol, which a random time rarely hits.

use tokio::sync::oneshot;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// A broker has sent a push, which is lost.
    PushSent,
    /// A job is running, and the report of its push's progress is lost.
    JobStarted,
    /// A push has ended, and its result is lost.
    ResultReady,
    /// A result has been written.
    ResultSent,
    /// A broker has the registration, but not the results of the jobs that it names.
    Attached,
}

impl Step {
    pub const ALL: [Self; 5] = [Self::PushSent, Self::JobStarted, Self::ResultReady, Self::ResultSent, Self::Attached];
}

#[derive(Default)]
pub(super) struct Cut(Option<(Step, oneshot::Sender<()>)>);

impl Cut {
    pub(super) fn aim(&mut self, step: Step) -> oneshot::Receiver<()> {
        let (sender, receiver) = oneshot::channel();
        self.0 = Some((step, sender));
        receiver
    }

    /// Whether the stream has to break now.
    pub(super) fn strikes(&mut self, step: Step) -> bool {
        self.0.take_if(|(aimed, _)| *aimed == step).is_some_and(|(_, sender)| sender.send(()).is_ok())
    }
}
