//! The inputs of built-in actions.

use attempt::internals::action_inputs::parse_bool;
use attempt::internals::step_errors::InvalidInput;

#[test]
fn flag_is_true_false_or_empty() -> Result<(), InvalidInput> {
    assert_eq!((parse_bool("a", "TRUE")?, parse_bool("a", "")?), (true, false));
    assert!(parse_bool("a", "yes").is_err());
    Ok(())
}
