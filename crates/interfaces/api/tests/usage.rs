//! The periods of the usage report, and its CSV file.

use api::dto::UsageRow;
use api::internals::usage::{parse_period, to_csv};
use domain::Timestamp;
use domain::limits::DAY_MILLIS;

#[test]
fn period_is_a_month_a_year_or_the_last_days() {
    let days = |month: &str| {
        parse_period(month, Timestamp(100 * DAY_MILLIS))
            .map(|period| period.start.0 / DAY_MILLIS..period.end.0 / DAY_MILLIS)
    };
    assert_eq!(["1970-02", "1971", "", "1900"].map(days), [31..59, 365..730, 70..101, 0..0].map(Some));
    assert_eq!(["1970-13", "1970-2"].map(days), [None, None]);
}

#[test]
fn names_stay_text_in_a_spreadsheet() {
    let row = |repo: &str, workflow: &str| UsageRow {
        month: "2026-03".to_owned(),
        repo: repo.to_owned(),
        workflow: workflow.to_owned(),
        attempts: 1,
        succeeded: 1,
        failed: 0,
        machine_seconds: 2,
        waiting_seconds: 3,
        processor_seconds: 4,
    };
    let table = to_csv(vec![row("1/2", "=A1"), row("a/b", ".github/a,\"b\";=1\n.yml"), row("", "")]).unwrap();
    let lines = Vec::from_iter(str::from_utf8(&table).unwrap().lines().skip(1));
    let expected = [
        "2026-03,'1/2,'=A1,1,2,3,4",
        "2026-03,a/b,\".github/a,\"\"b\"\" =1 .yml\",1,2,3,4",
        "2026-03,,,1,2,3,4",
    ];
    assert_eq!(lines, expected);
}
