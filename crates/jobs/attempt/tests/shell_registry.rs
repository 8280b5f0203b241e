//! The input of shells in jobs.

use attempt::internals::shell_registry::{QUEUE_LENGTH, ShellRegistry};
use attempt::shells::{InputResult, ShellInput};
use domain::ShellId;

#[test]
fn input_is_taken_once_and_waits_for_a_slow_program() {
    let registry = ShellRegistry::default();
    let id = ShellId(1);
    let write =
        |sequence| registry.write(id, ShellInput { sequence, size: None, bytes: vec![1], is_last: false });
    assert_eq!(write(0), InputResult::Ended);
    let mut inputs = registry.add_session(id);
    let full = QUEUE_LENGTH as u64;
    for sequence in 0..full {
        assert_eq!([write(sequence), write(sequence)], [InputResult::Taken; 2]);
    }
    assert_eq!(write(full), InputResult::Busy);
    assert_eq!(inputs.try_recv().map(|input| input.sequence), Ok(0));
    assert_eq!(write(full), InputResult::Taken);
    drop(inputs);
    assert_eq!(write(full + 1), InputResult::Ended);
}
