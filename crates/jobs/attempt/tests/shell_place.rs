//! Which step a shell in a job starts from.

use attempt::internals::shell_place::ShellPlaces;
use common::system::System;
use domain::{Outcome, ShellProgram};
use workflow::steps::{Mode, StepOrder, StepWork};

#[test]
fn shell_gets_the_running_order_and_in_the_end_the_one_that_failed_the_job() {
    let mut places = ShellPlaces::default();
    for (step, cwd, is_succeeding, outcome) in [
        (0, "may fail", true, Outcome::Failed),
        (1, "passes", true, Outcome::Succeeded),
        (1, "fails", true, Outcome::Failed),
        (1, "cleans up in the action", true, Outcome::Succeeded),
        (2, "cleans up and fails", false, Outcome::Failed),
    ] {
        let (argv, script, env, path) = Default::default();
        let what = StepWork::Run { argv, script, cwd: cwd.to_owned(), env, path };
        let order = StepOrder {
            number: 1,
            step,
            stopping: false,
            timeout_ms: 0,
            last: false,
            outlasts_cancel: false,
            mode: Mode::Foreground,
            what,
        };
        places.order_given(&order, is_succeeding);
        assert_eq!(places.place(&ShellProgram::default(), false, System::Linux).1.cwd, cwd);
        places.order_ended(outcome);
    }
    let (step, run) = places.place(&ShellProgram::default(), true, System::Linux);
    assert_eq!((step, run.cwd.as_str()), (1, "fails"));
}
