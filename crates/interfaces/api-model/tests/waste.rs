//! The sentences that describe wasted machine time.

use api_model::dto::{FailingScheduleView, WaitingHourView, WasteView};

#[test]
fn failing_schedules_and_hours_of_waiting_are_described() {
    let schedule = FailingScheduleView {
        repo: "team/app".to_owned(),
        workflow: "nightly.yml".to_owned(),
        cron: "0 3 * * *".to_owned(),
        runs: 4,
        machine_seconds: 7200,
        last_run: String::new(),
    };
    let waste = WasteView {
        failing_schedules: vec![schedule],
        waiting_hours: vec![WaitingHourView { hour: 9, runs: 1, waiting_seconds: 600 }],
        ..WasteView::default()
    };
    assert_eq!(
        waste.describe(),
        [
            "schedule \"0 3 * * *\" of nightly.yml in team/app has failed 4 times in a row, which took 2h00m of \
             machine time; fix or remove it",
            "from 09:00 to 09:59 UTC, people waited 10m00s for a machine, in 1 run",
        ]
    );
}
