//! Short runs of the chaos suite, each with some of the fault classes. `scripts/dev/chaos.sh` runs it for longer
//! (docs/internals/chaos.md).

use std::path::Path;
use std::time::Duration;

use chaos::faults::Class;
use chaos::report::{Conclusion, Report, Round, write_round};
use chaos::round::{Settings, run};

/// With these seeds and this length, each class of faults occurs at least once.
const LENGTH: Duration = Duration::from_secs(22);

/// Runs a seed. Checks that every guarantee held and that each class of faults had an effect.
async fn holds(seed: u64, classes: &[Class]) {
    let out = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("chaos-{seed}"));
    let settings = Settings {
        seed,
        nodes: 3,
        workers: 0,
        length: LENGTH,
        classes: classes.to_vec(),
        people: 8,
        keep: Some(out.clone()),
    };
    let ended = run(&settings).await;
    write_round(&ended, &out).unwrap();
    let mut report = Report::new(classes);
    report.rounds.push(Round::of(seed, &ended));
    report.write(&out).unwrap();
    let names: Vec<_> = classes.iter().map(|class| class.name()).collect();
    assert_eq!(
        report.conclusion(),
        Conclusion::Clean,
        "{}\nthe report is in {}; to reproduce it: scripts/dev/chaos.sh --seed {seed} --seeds 1 --seconds {} --people 8 --faults {}",
        report.markdown(),
        out.display(),
        LENGTH.as_secs(),
        names.join(",")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_survives_killed_processes_and_cut_links() {
    use Class::{FarClock, Freeze, Kill, KillAll, OneWay, SlowDisk, Split};
    holds(561, &[Kill, KillAll, Freeze, Split, OneWay, SlowDisk, FarClock]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_survives_lost_leaders_bad_links_and_a_stopped_engine() {
    use Class::{CutLeader, Engine, FullDisk, KillLeader, LossyLinks, Restart, SlowLinks};
    let all = [KillLeader, Restart, Engine, CutLeader, SlowLinks, LossyLinks, FullDisk];
    holds(96, &all).await;
}
