//! The names and stored numbers of the kinds of event.

use domain::EventKind;

#[test]
fn each_kind_has_a_name_of_its_own_and_keeps_its_number() {
    for (number, kind) in EventKind::ALL.iter().enumerate() {
        assert_eq!((*kind as usize, EventKind::from_name(kind.as_str())), (number, Some(*kind)));
    }
    assert_eq!((EventKind::WorkflowRun as u8, EventKind::ProjectColumn as u8), (6, 34));
}
