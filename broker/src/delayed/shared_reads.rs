//! Equal reads that wait for the same step of a releaser share one answer.
//!
//! Every worker of a deployment asks for the same schedules, and the partition releases nothing until all of them are answered.

use super::mailbox::Reply;
use crate::refusal::Refusal;

/// The questions of one step, each with those who have asked it.
pub(super) struct SharedReads<Q, T>(Vec<(Q, Vec<Reply<T>>)>);

impl<Q: PartialEq, T: Clone> SharedReads<Q, T> {
    pub(super) const fn new() -> Self {
        Self(Vec::new())
    }

    pub(super) fn add(&mut self, question: Q, reply: Reply<T>) {
        match self.0.iter_mut().find(|(asked, _)| *asked == question) {
            Some((_, replies)) => replies.push(reply),
            None => self.0.push((question, vec![reply])),
        }
    }

    pub(super) async fn answer<F: Future<Output = Result<T, Refusal>>>(self, read: impl Fn(Q) -> F) {
        for (question, replies) in self.0 {
            let answers = std::iter::repeat_n(read(question).await, replies.len());
            for (reply, answer) in replies.into_iter().zip(answers) {
                drop(reply.send(answer));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::future::ready;

    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn each_question_is_read_once_and_answered_for_all_who_asked() {
        let mut reads = SharedReads::new();
        let results = [1, 2, 1, 1].map(|question| {
            let (reply, result) = oneshot::channel();
            reads.add(question, reply);
            result
        });
        let asked = RefCell::new(Vec::new());
        let read = |question| {
            asked.borrow_mut().push(question);
            ready(Ok(question * 10))
        };
        reads.answer(read).await;
        assert_eq!(asked.into_inner(), [1, 2]);
        assert_eq!(results.map(|mut result| result.try_recv().unwrap().unwrap()), [10, 20, 10, 10]);
    }
}
