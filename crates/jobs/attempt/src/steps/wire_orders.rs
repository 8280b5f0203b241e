//! Converts between the sequencer's orders and the init's messages. Pure.

use domain::Outcome;
use job_protocol::wire;
use workflow::steps::{Mode, StepOrder, StepWork};

pub(super) fn to_wire(order: &StepOrder, files: bool) -> wire::Order {
    let work = match (&order.what, order.mode) {
        (_, Mode::Join { detached, cancel }) => wire::Work::Join { detached, cancel },
        (StepWork::Run { argv, script, cwd, env, path }, mode) => {
            let run = wire::Run {
                argv: argv.clone(),
                script: script.clone().into_bytes(),
                cwd: cwd.clone(),
                env: env.clone(),
                path: path.clone(),
                files,
                last: order.last,
            };
            if mode == Mode::Detach { wire::Work::Detach(run) } else { wire::Work::Run(run) }
        }
        (StepWork::Native { .. } | StepWork::Docker { .. }, _) => wire::Work::Host,
    };
    wire::Order { step: order.step, stopping: order.stopping, timeout_ms: order.timeout_ms, work }
}

pub(super) fn outcome_from_wire(outcome: wire::Outcome) -> Outcome {
    match outcome {
        wire::Outcome::Succeeded => Outcome::Succeeded,
        wire::Outcome::Failed => Outcome::Failed,
        wire::Outcome::Cancelled => Outcome::Cancelled,
        wire::Outcome::TimedOut => Outcome::TimedOut,
        wire::Outcome::Skipped => Outcome::Skipped,
    }
}
