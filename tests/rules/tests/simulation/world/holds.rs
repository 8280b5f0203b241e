//! What holds a job that could begin: the wait for its next try, and the review for its environment.

use domain::{JobId, Retry};

use super::{Command, Move, REPO, Reply, Timestamp, World, pick};

/// Derives settings for retries from random bits.
pub(super) fn retry(bits: u64) -> Retry {
    let field = |lowest_bit: u32, width: u32| (bits >> lowest_bit) & ((1 << width) - 1);
    let attempts = 1 + (bits % 3) as u16;

    Retry {
        failed: field(4, 1) == 0,
        timed_out: field(5, 1) == 0,
        // Seven times in eight.
        lost: field(6, 3) != 0,
        backoff_seconds: field(9, 2) as u32,
        ..Retry::only_on_loss(attempts)
    }
}

impl World {
    pub(super) fn end_backoff(&mut self, one: Move) -> Result<(), String> {
        let open: Vec<_> = self.state.backoffs.iter().map(|(id, until)| (*id, *until)).collect();
        let Some((job, until)) = pick(&open, one.a).copied() else { return Ok(()) };

        let is_early = self.state.now.max(Timestamp(self.clock)) < until;
        match self.apply(state_machine::EndBackoff { job })? {
            Reply::Refused(_) if is_early => Ok(()),
            Reply::Done if !is_early => {
                self.seen.tried_again += 1;
                Ok(())
            }
            other => Err(format!("{job} waits until {until:?}, and the end of that was answered {other:?}")),
        }
    }

    pub(super) fn review(&mut self, one: Move) -> Result<(), String> {
        let open: Vec<JobId> =
            self.state.reviews.iter().filter(|(_, review)| review.is_open()).map(|(id, _)| *id).collect();
        let Some(job) = pick(&open, one.a).copied() else { return Ok(()) };

        let approve = one.b.is_multiple_of(2);
        let reply = self.apply(state_machine::ReviewJob::new(job, approve, "someone".to_owned()))?;
        self.seen.reviewed += u64::from(reply == Reply::Done);
        Ok(())
    }

    /// Changes whether an environment requires reviews, or removes it.
    pub(super) fn change_environment(&mut self, one: Move) -> Result<(), String> {
        let name = format!("env{}", one.a % 2);
        // One time in four the environment is removed. Otherwise it requires reviews three times in four.
        let removes = one.b.is_multiple_of(4);
        let approval = !(one.b / 4).is_multiple_of(4);

        let command = if removes {
            Command::from(state_machine::RemoveEnvironment { repo: REPO, name })
        } else {
            Command::from(state_machine::PutEnvironment {
                repo: REPO,
                name,
                approval,
                prevent_self_review: None.into(),
                refs: None.into(),
                wait_seconds: None.into(),
                reviewers: None.into(),
            })
        };
        self.apply(command).map(drop)
    }

    /// Ends all waits for retries and reviews.
    pub(super) fn hold_nothing(&mut self) -> Result<(), String> {
        for name in ["env0", "env1"] {
            self.apply(state_machine::RemoveEnvironment { repo: REPO, name: name.to_owned() })?;
        }

        if let Some(last) = self.state.backoffs.iter().map(|(_, until)| *until).max() {
            self.clock = self.clock.max(last.0);
        }
        for id in self.state.backoffs.iter().map(|(id, _)| *id).collect::<Vec<_>>() {
            self.apply(state_machine::EndBackoff { job: id })?;
        }
        Ok(())
    }
}
