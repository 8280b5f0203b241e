//! Compares two kinds of work in alternating rounds, so that other load on the machine affects both.

use std::time::{Duration, Instant};

use futures::StreamExt;

/// The accumulated results of one side of a comparison.
#[derive(Debug)]
pub struct Measurements<T> {
    /// One result for each job or `docker run`.
    pub results: Vec<T>,
    /// Total duration of all rounds so far.
    pub elapsed: Duration,
}

impl<T> Default for Measurements<T> {
    fn default() -> Self {
        Self { results: Vec::new(), elapsed: Duration::ZERO }
    }
}

impl<T> Measurements<T> {
    /// Runs one round: calls `one` `count` times, with at most `at_once` calls in flight.
    pub async fn round<F: Future<Output = T>>(
        &mut self,
        count: usize,
        at_once: usize,
        mut one: impl FnMut() -> F,
    ) {
        let begun = Instant::now();
        let mut results = futures::stream::iter(0..count).map(|_| one()).buffer_unordered(at_once);
        while let Some(result) = results.next().await {
            self.results.push(result);
        }
        self.elapsed += begun.elapsed();
    }
}

/// Splits `count` items as evenly as possible and returns each round's size. No round is empty.
#[must_use]
pub fn split_into_rounds(count: usize, rounds: usize) -> Vec<usize> {
    let rounds = rounds.clamp(1, count.max(1));
    (0..rounds).map(|round| count / rounds + usize::from(round < count % rounds)).filter(|n| *n > 0).collect()
}
