//! Tests which callers a request for the read index serves.

use std::pin::pin;
use std::task::Poll;

use domain::LogIndex;
use futures::future::join_all;
use futures::poll;
use raft_store::internals::read_index::{ReadIndexSource, ReadQueue};
use tokio::sync::{mpsc, oneshot};

type Question = oneshot::Sender<LogIndex>;

/// Passes each request to the test, which answers it or drops it.
struct Leader(mpsc::UnboundedSender<Question>);

impl ReadIndexSource for Leader {
    async fn ask(&mut self) -> Option<LogIndex> {
        let (question, answer) = oneshot::channel();
        self.0.send(question).expect("the test takes questions");
        answer.await.ok()
    }
}

#[tokio::test]
async fn request_serves_all_earlier_callers_and_no_later_one() {
    let (sender, mut questions) = mpsc::unbounded_channel();
    let queue = ReadQueue::default();
    let mut server = pin!(queue.clone().serve(Leader(sender)));

    let mut early = pin!(join_all((0..20).map(|_| queue.wait())));
    assert!(poll!(&mut early).is_pending());
    assert!(poll!(&mut server).is_pending());
    let first = questions.try_recv().unwrap();

    let mut late = pin!(queue.wait());
    assert!(poll!(&mut late).is_pending());
    assert!(poll!(&mut server).is_pending());
    assert!(questions.is_empty(), "only one request is in flight");

    first.send(5).unwrap();
    assert!(poll!(&mut server).is_pending());
    assert_eq!(poll!(&mut early), Poll::Ready(vec![5; 20]));
    assert!(poll!(&mut late).is_pending());

    questions.try_recv().unwrap().send(6).unwrap();
    assert!(poll!(&mut server).is_pending());
    assert_eq!(poll!(&mut late), Poll::Ready(6));
    assert!(questions.is_empty());
}

#[tokio::test]
async fn failed_request_is_repeated_only_while_a_caller_waits() {
    let (sender, mut questions) = mpsc::unbounded_channel();
    let queue = ReadQueue::default();
    let mut server = pin!(queue.clone().serve(Leader(sender)));
    let mut caller = Box::pin(queue.wait());
    assert!(poll!(&mut caller).is_pending());
    assert!(poll!(&mut server).is_pending());

    drop(questions.try_recv().unwrap());
    assert!(poll!(&mut server).is_pending());
    let second = questions.try_recv().unwrap();

    drop(caller);
    drop(second);
    assert!(poll!(&mut server).is_pending());
    assert!(questions.is_empty());
}
