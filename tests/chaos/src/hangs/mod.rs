//! Lets one part of a cluster hang, and checks that health names it and that accepted work ends meanwhile
//! (docs/internals/chaos.md). Measures both times, but asserts neither.

mod checks;
mod stage;
mod truth;
mod work;

pub use truth::{Hang, Role, Row};
pub use work::long_text;

use std::fs;
use std::path::Path;
use std::time::Duration;

use fixtures::wait::Wait;

use self::checks::Checks;
use self::stage::{SOUND, Stage};
use crate::prometheus::Prometheus;

/// The pause between two looks. Health asks every node, so the usual pace would be a load of its own.
const PAUSE: Duration = Duration::from_millis(250);

/// The error says what is wrong. A check does not panic, so that a row that fails is in the table too.
type Checked<T = ()> = Result<T, String>;

async fn look<T>(wait: Wait, find: impl AsyncFnMut() -> Option<T>) -> Checked<T> {
    wait.every(PAUSE).try_until(find).await.map_err(|timed_out| timed_out.to_string())
}

/// The cells of a row of the table, and what has failed.
#[derive(Default)]
struct Results {
    named: Option<(Duration, String)>,
    worked_around: Option<Duration>,
    alert: Option<String>,
    failures: Vec<(&'static str, String)>,
}

impl Results {
    fn note<T>(&mut self, check: &'static str, result: Checked<T>) -> Option<T> {
        result.map_err(|why| self.failures.push((check, why))).ok()
    }

    /// Returns a row for the table whose head `scripts/test-long.sh` prints.
    fn markdown(&self, row: Row) -> String {
        let seconds = |time: Option<Duration>| {
            time.map_or("-".to_owned(), |time| format!("{:.1} s", time.as_secs_f64()))
        };
        let failed = Vec::from_iter(self.failures.iter().map(|(check, _)| *check)).join(", ");
        let cells = [
            format!("{:?}", row.hang).replace('"', ""),
            format!("{:?}", row.role).to_lowercase(),
            seconds(self.named.as_ref().map(|(after, _)| *after)),
            seconds(self.worked_around),
            self.alert.clone().unwrap_or("-".to_owned()),
            if failed.is_empty() { "passed".to_owned() } else { format!("FAILED: {failed}") },
            self.named.as_ref().map_or("-".to_owned(), |(_, cause)| cause.replace(['|', '\n'], " ")),
        ];
        format!("| {} |\n", cells.join(" | "))
    }
}

/// Runs a row, prints its line of the table, and writes that to a file in the folder `table`. Panics if a check fails.
///
/// With `TROUPE_ALERTS=firing`, and always for [`Hang::CutOff`], a real Prometheus must fire an alert for the cause.
pub async fn run(row: Row, table: &Path) {
    let (mut stage, work) = Stage::start(row).await;
    let has_alerts =
        row.hang == Hang::CutOff || std::env::var("TROUPE_ALERTS").is_ok_and(|state| state == "firing");
    let prometheus = has_alerts.then(|| Prometheus::impatient(&stage.cluster));
    let checks = Checks::new(row, &stage, work, prometheus);

    // Each node that has slots shows that it can run jobs, so that the fault is the only reason if it does not.
    checks.every_node_works().await.unwrap();
    let leader = if row.role == Role::Leader { stage.hit } else { SOUND[0] };
    Wait::long("the cluster is well under the chosen leader")
        .until(async || {
            stage.cluster.let_lead(leader).await;
            checks.is_well().await.unwrap();
            checks.no_alert_fires().await.unwrap();
            (stage.cluster.leader().await == leader).then_some(())
        })
        .await;

    let mut results = Results::default();
    check_fault(row, &mut stage, &checks, &mut results).await;
    if results.failures.is_empty() {
        stage.heal();
        results.note("once", stage.during(checks.all_ran_once()).await);
        results.note("healing", stage.during(checks.recovers()).await);
    }
    if stage.exits > 0 && !matches!(row.hang, Hang::StalledActor(_)) {
        results.failures.push(("process", format!("it has ended {} times", stage.exits)));
    }

    let line = results.markdown(row);
    print!("{line}");
    fs::create_dir_all(table).unwrap();
    fs::write(table.join(format!("{:?}-{:?}.md", row.hang, row.role).replace('"', "")), line).unwrap();

    let failures = Vec::from_iter(results.failures.iter().map(|(check, why)| format!("{check}: {why}")));
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

async fn check_fault(row: Row, stage: &mut Stage, checks: &Checks, results: &mut Results) {
    let began = stage.begin();
    let named =
        async { checks.cause_is_named().await.map(|cause| cause.map(|cause| (began.elapsed(), cause))) };
    let worked = async { checks.work_ends(true).await.map(|()| began.elapsed()) };
    let all = async {
        tokio::join!(named, worked, checks.count_is_true(), checks.readiness_is_true(), checks.alert_fires())
    };
    let (named, worked, count, readiness, alert) = stage.during(all).await;
    results.named = results.note("cause", named).flatten();
    results.worked_around = results.note("work", worked);
    results.note("count", count);
    results.note("readiness", readiness);
    results.alert = results.note("alert", alert).flatten();

    if results.failures.is_empty() {
        let more = async { tokio::join!(checks.work_ends(false), checks.health_stays_true()) };
        let (worked, steady) = stage.during(more).await;
        results.note("later work", worked);
        results.note("steady health", steady);
    }

    // Only a failure shows that one is tolerated. The leader's also needs an election, in which the node that is hit votes.
    if results.worked_around.is_some() && row.tolerated_failures() > 0 && row.role != Role::All {
        let killed = usize::from(stage.cluster.leader().await == SOUND[1]);
        stage.cluster.nodes[SOUND[killed]].kill();
        results.note("loss of a peer", stage.during(checks.changes_go_on(SOUND[1 - killed])).await);
    }
}
