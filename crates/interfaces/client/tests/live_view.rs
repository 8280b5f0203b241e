//! A job's line in the live view of a run.

use api_model::dto::JobView;
use client::internals::live_view::job_line;

fn job(state: &str, outcome: Option<&str>) -> JobView {
    JobView {
        id: "x.0".to_owned(),
        key: "te\u{1b}st".to_owned(),
        name: String::new(),
        group: None,
        needs: Vec::new(),
        reused_from: None,
        form: String::new(),
        state: state.to_owned(),
        outcome: outcome.map(str::to_owned),
        attempts: 2,
        node: Some("0000000000000001".to_owned()),
        reason: (state == "queued").then(|| "no room\u{7}".to_owned()),
        cancel_requested: false,
        environment: None,
        approved_by: None,
        retry_at: None,
        priority: 0,
        labels: Vec::new(),
        queued_at: Some(1_000),
        placed_at: Some(2_000),
        started_at: Some(3_000),
        finished_at: outcome.map(|_| 6_500),
        ..JobView::default()
    }
}

#[test]
fn line_of_a_slow_job_names_its_usual_time() {
    let overrun = Some(api_model::dto::OverrunView { usual_millis: 40_000, limit_millis: 120_000 });
    let line = job_line(&JobView { overrun, ..job("running", None) }, 6, 200_000, str::to_owned);
    assert!(line.ends_with("unusually slow: it usually takes 40s"), "{line}");
}

#[test]
fn a_line_says_key_state_node_and_time() {
    let line = |job: &JobView| job_line(job, 6, 5_000, str::to_owned);
    let queued = "te\u{fffd}st   queued     -             4s      attempt 2  no room\u{fffd}";
    assert_eq!(line(&job("queued", None)), queued, "the node that lost it is not where it is");
    assert!(line(&job("running", None)).contains("running    0000000000000001  2s"));
    assert!(line(&job("finished", Some("failed"))).contains("failed     0000000000000001  3.5s"));
}
