//! Results that are stored until the cluster has them.

use std::io;

use attempt::report::{read_stored, remove_stored, store};
use domain::{AttemptId, Fence, JobId, NodeId, Outcome, RunId};
use state_machine::{AttemptReport, Progress};

use crate::golden;

#[test]
fn result_is_stored_until_removed() -> io::Result<()> {
    let dir = tempfile::tempdir()?;
    let attempt = AttemptId { job: JobId { run: RunId(1), index: 2 }, number: 3 };
    let what = Progress::Finished {
        outcome: Outcome::Failed,
        reason: "x".to_owned(),
        steps: Vec::new(),
        artifacts: Vec::new(),
        log_bytes: 9,
        outputs: Vec::new(),
        annotations: Vec::new(),
        details: None.into(),
    };
    let report = AttemptReport { attempt, fence: Fence(4), node: NodeId(5), what };
    assert_eq!(read_stored(&dir.path().join("none"))?, (vec![], 0));
    store(dir.path(), &report)?;
    assert_eq!(read_stored(dir.path())?, (vec![report], 0));
    remove_stored(dir.path(), attempt);
    remove_stored(dir.path(), attempt);
    assert_eq!(read_stored(dir.path())?, (vec![], 0));
    Ok(())
}

#[test]
fn stored_results_match_the_first_release() -> io::Result<()> {
    let dir = tempfile::tempdir()?;
    let golden = fixtures::golden::file("result")?;
    std::fs::create_dir(dir.path().join("a"))?;
    std::fs::write(dir.path().join("a/result"), &golden)?;
    let (reports, unread) = read_stored(dir.path())?;
    let [report] = &reports[..] else { return Err(io::Error::other(format!("{reports:?}"))) };
    assert_eq!((unread, report.attempt, report.fence), (0, golden::attempt(), Fence(9)));
    let Progress::Finished { outcome, steps, artifacts, annotations, log_bytes, .. } = &report.what else {
        return Err(io::Error::other(format!("{report:?}")));
    };
    let names: Vec<_> = steps.iter().map(|step| step.name.as_str()).collect();
    assert_eq!(names, ["", "", "waits with b", "Run echo \"last b\""]);
    assert_eq!((*outcome, *log_bytes, artifacts[0].name.as_str()), (Outcome::Succeeded, 113, "notes"));
    assert_eq!((annotations[0].message.as_str(), annotations[0].line), ("hello", 3));
    assert_eq!(codec::encode(report)?, golden);

    std::fs::write(dir.path().join("a/result"), [&[255][..], &golden[1..]].concat())?;
    assert_eq!(read_stored(dir.path())?, (vec![], 1), "a result of a later release is not read");
    Ok(())
}
