//! Runs the node's orders one after the other, within their limits. Must not depend on the encoding of
//! frames, or on the purpose of a step.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use init::wire::{FrameKind, Order, Outcome, Plan, Run, Work};

use crate::detached::Detached;
use crate::files::Files;
use crate::process::Ended;
use crate::shared::{Limit, Shared, State};
use crate::spool::Spool;

pub struct Job {
    pub plan: Plan,
    /// Has the orders, and gets the scripts.
    pub control: PathBuf,
    pub spool: Arc<Spool>,
    pub shared: Arc<Shared>,
    /// The steps' home directory, if the container's cannot be used.
    pub home: Option<&'static str>,
}

/// The current deadline and whether the job is stopping.
struct Course {
    deadline: Option<Limit>,
    /// The job is cancelled or out of time. Until the deadline, only orders with `stopping` are run.
    stopping: bool,
    /// By the number of their order.
    detached: BTreeMap<u32, Detached>,
}

impl Job {
    /// Runs all orders. Returns whether the job succeeded. An error means that the spool or the control
    /// directory failed, or that an order is invalid.
    pub fn run(self: &Arc<Self>) -> io::Result<bool> {
        let deadline = self.shared.after(self.plan.timeout_ms);
        let mut course = Course { deadline, stopping: false, detached: BTreeMap::new() };
        for number in 1.. {
            let order = self.next(number, &mut course)?;
            match order.work {
                Work::Finish { success } => return Ok(success),
                Work::Host => self.obey(number, &order, None, &mut course)?,
                Work::Detach(ref run) => self.obey(number, &order, Some(run), &mut course)?,
                Work::Join { detached, cancel } => {
                    self.join((number, order.step), (detached, cancel), &mut course)?
                }
                Work::Run(ref run) => {
                    let outcome = self.obey(number, &order, Some(run), &mut course)?;
                    if run.last && outcome != Outcome::Skipped {
                        return Ok(outcome == Outcome::Succeeded);
                    }
                    outcome
                }
            };
        }
        Ok(false)
    }

    /// Waits for an order.
    fn next(&self, number: u32, course: &mut Course) -> io::Result<Order> {
        loop {
            self.notice(course)?;
            let (until, heed) = (course.deadline.filter(|_| !course.stopping), !course.stopping);
            let told = |s: &State| s.told >= number;
            self.shared.wait(until, |s| told(s) || (heed && s.cancelled));
            if told(&self.shared.lock()) {
                break;
            }
        }
        let path = self.control.join(Order::file(number));
        let order = Order::decode(&std::fs::read(&path)?).map_err(io::Error::other)?;
        // The order may have secrets, which later steps must not find.
        std::fs::remove_file(&path)?;
        Ok(order)
    }

    /// Starts to stop if the job is cancelled or out of time, and reports that.
    fn notice(&self, course: &mut Course) -> io::Result<()> {
        if course.stopping {
            return Ok(());
        }
        let outcome = if self.shared.lock().cancelled {
            Outcome::Cancelled
        } else if self.shared.is_over(course.deadline) {
            Outcome::TimedOut
        } else {
            return Ok(());
        };
        (course.deadline, course.stopping) = (self.shared.after(self.plan.grace_ms.max(1)), true);
        self.spool.append(0, FrameKind::Stopping { outcome })
    }

    /// Runs even after the job's deadline: the process has ended by then, and its output is still wanted.
    fn join(
        &self,
        (number, step): (u32, u16),
        (of, cancel): (u32, bool),
        course: &mut Course,
    ) -> io::Result<Outcome> {
        let detached = course
            .detached
            .remove(&of)
            .ok_or_else(|| io::Error::other(format!("order {of} is not detached")))?;
        self.shared.change(|s| s.unwanted.extend(cancel.then_some(of)));
        self.spool.append_at(detached.began_ms, step, FrameKind::OrderStarted { order: number })?;
        self.spool.release(of)?;
        let ((exit_code, signal, outcome), files, ended_ms) = detached.join()?;
        let bad_files = files.map_or(Ok(0), |files| files.tell(&self.spool, step))?;
        self.notice(course)?;
        let over = FrameKind::OrderOver { order: number, exit_code, signal, outcome, bad_files };
        self.spool.append_at(ended_ms, step, over)?;
        Ok(outcome)
    }

    fn obey(
        self: &Arc<Self>,
        number: u32,
        order: &Order,
        run: Option<&Run>,
        course: &mut Course,
    ) -> io::Result<Outcome> {
        self.notice(course)?;
        let step = order.step;
        let late = course.stopping && (!order.stopping || self.shared.is_over(course.deadline));
        if late {
            let outcome = Outcome::Skipped;
            let over =
                FrameKind::OrderOver { order: number, exit_code: None, signal: None, outcome, bad_files: 0 };
            self.spool.append(step, over)?;
            return Ok(outcome);
        }
        self.spool.append(step, FrameKind::OrderStarted { order: number })?;
        let until = self.shared.earlier(self.shared.after(order.timeout_ms), course.deadline);
        let mut bad_files = 0;
        let (exit_code, signal, outcome) = match run {
            None => self.host(number, until, course),
            Some(run) if matches!(order.work, Work::Detach(_)) => {
                let limits = (order.timeout_ms, course.deadline, !course.stopping);
                course.detached.insert(number, Detached::start(self, (number, step), run.clone(), limits)?);
                (None, None, Outcome::Succeeded)
            }
            Some(run) => {
                let files = run.files.then(|| Files::make(&self.control, number)).transpose()?;
                let ended = self.process((number, step), run, files.as_ref(), until, !course.stopping)?;
                if let Some(files) = files {
                    bad_files = files.tell(&self.spool, step)?;
                }
                ended
            }
        };
        self.notice(course)?;
        self.spool
            .append(step, FrameKind::OrderOver { order: number, exit_code, signal, outcome, bad_files })?;
        Ok(outcome)
    }

    fn host(&self, number: u32, until: Option<Limit>, course: &Course) -> Ended {
        let heed = !course.stopping;
        let answer = |s: &State| s.host.filter(|(order, _)| *order == number);
        self.shared.wait(until, |s| answer(s).is_some() || (heed && s.cancelled));
        let state = self.shared.lock();
        match answer(&state) {
            Some((_, 0)) => (Some(0), None, Outcome::Succeeded),
            Some((_, code)) => (Some(code), None, Outcome::Failed),
            None if heed && state.cancelled => (None, None, Outcome::Cancelled),
            None => (None, None, Outcome::TimedOut),
        }
    }
}
