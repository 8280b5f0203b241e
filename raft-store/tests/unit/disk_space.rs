//! Tests which commands a disk with little space accepts.

use domain::{RunId, TokenId};
use raft_store::Space;
use state_machine::Command;

#[test]
fn low_space_refuses_new_work_and_a_full_disk_without_a_reserve_everything() {
    const LEAST: u64 = 4096;
    let submit = Command::from(state_machine::Rerun {
        id: RunId(2),
        of: RunId(1),
        sender: "me".to_owned(),
        key: String::new(),
    });
    let others = [
        Command::from(state_machine::RevokeToken { id: TokenId(1) }),
        Command::from(state_machine::CancelRun { run: RunId(1), force: false }),
    ];
    for (free, work, rest) in [
        (4096, true, true),
        (4095, false, true),
        (1024, false, true),
        (1023, false, false),
        (0, false, false),
    ] {
        assert!(others.iter().all(|other| Space::from_free_bytes(free, LEAST, true).allows(other)));
        let space = Space::from_free_bytes(free, LEAST, false);
        assert_eq!(space.allows(&submit), work, "{free} bytes free");
        assert!(others.iter().all(|other| space.allows(other) == rest), "{free} bytes free");
    }
}
