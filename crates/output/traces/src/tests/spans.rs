//! The spans of runs, as a collector decodes them.

use std::collections::BTreeSet;

use cluster_state::RerunScope;
use domain::Outcome::{Failed, Lost, Skipped, Succeeded};
use domain::{JobForm, NewJob, RerunOptions, RunId, StepResult};
use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::trace::v1::span::SpanKind;
use opentelemetry_proto::tonic::trace::v1::status::StatusCode;
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, Span};
use state_machine::StartRerun;

use super::cluster::{Cluster, decode, job, step};

fn spans(trace: &ResourceSpans) -> &[Span] {
    &trace.scope_spans[0].spans
}

fn named<'a>(trace: &'a ResourceSpans, name: &str) -> &'a Span {
    spans(trace).iter().find(|span| span.name == name).unwrap()
}

fn lines(attributes: &[KeyValue]) -> Vec<String> {
    let line = |pair: &KeyValue| match pair.value.clone().unwrap().value.unwrap() {
        Value::StringValue(text) => format!("{} = {text}", pair.key),
        other => format!("{} = {other:?}", pair.key),
    };
    attributes.iter().map(line).collect()
}

/// Returns a line for each span below `parent`: its name, its times in milliseconds, its result, and `!` for an error.
fn outline(spans: &[Span], parent: &[u8]) -> Vec<String> {
    let mut all = Vec::new();
    for span in spans.iter().filter(|span| span.parent_span_id == parent) {
        let result = lines(&span.attributes).into_iter().find_map(|line| {
            let (_, result) = line.split_once(".result = ")?;
            Some(format!(" {result}"))
        });
        let is_error = span.status.as_ref().is_some_and(|status| status.code() == StatusCode::Error);
        all.push(format!(
            "{} {}..{}{}{}",
            span.name,
            span.start_time_unix_nano / 1_000_000,
            span.end_time_unix_nano / 1_000_000,
            result.unwrap_or_default(),
            if is_error { "!" } else { "" },
        ));
        all.extend(outline(spans, &span.span_id).iter().map(|line| format!("  {line}")));
    }
    all
}

/// A job, then a matrix of which one member fails, then a job that is skipped.
fn failed_run() -> Cluster {
    let mut cluster = Cluster::new();
    let form = JobForm::Group { fail_fast: false, max_parallel: 0 };
    let member = |key| NewJob { group: Some(1), ..NewJob::named(key) };
    let jobs = vec![
        NewJob::named("lint"),
        NewJob { form, needs: vec![0], ..NewJob::named("matrix") },
        member("x86"),
        member("arm"),
        NewJob { needs: vec![1], ..NewJob::named("deploy") },
    ];
    cluster.push(7, jobs);
    cluster.at(1100).start(job(7, 0));
    let evaluated = StepResult { name: "build it".to_owned(), ..step(Some(Succeeded), 1110, 1190) };
    cluster.at(1200).finish(job(7, 0), Succeeded, vec![evaluated]);
    cluster.at(1300).start(job(7, 2));
    cluster.at(1400).start(job(7, 3));
    cluster.at(1500).finish(job(7, 2), Succeeded, Vec::new());
    let failed = StepResult { exit_code: Some(3), ..step(Some(Failed), 1450, 1590) };
    let steps = vec![step(Some(Succeeded), 1410, 1450), failed, step(Some(Skipped), 0, 0)];
    cluster.at(1600).finish(job(7, 3), Failed, steps);
    cluster
}

#[test]
fn run_is_a_tree_of_groups_jobs_attempts_and_steps() {
    let batch = failed_run().export();
    let trace = &decode(&batch)[0];
    let expected = [
        "RUN CI 1000..1600 failure!",
        "  lint 1000..1200 success",
        "    queued 1000..1100",
        "    attempt 1 1100..1200 success",
        "      build it 1110..1190 success",
        "  matrix 1200..1600 failure!",
        "    x86 1200..1500 success",
        "      queued 1200..1300",
        "      attempt 1 1300..1500 success",
        "    arm 1200..1600 failure!",
        "      queued 1200..1400",
        "      attempt 1 1400..1600 failure!",
        "        build 1410..1450 success",
        "        test 1450..1590 failure!",
        "        upload 1590..1590 skip",
        "  deploy 1600..1600 skip",
    ];
    assert_eq!(outline(spans(trace), &[]), expected);
    assert_eq!(batch.spans, expected.len());
    assert_eq!(named(trace, "RUN CI").kind(), SpanKind::Server);
    assert!(!String::from_utf8_lossy(&batch.body).contains("a line of the log"));
}

#[test]
fn attributes_follow_the_conventions() {
    let trace = &decode(&failed_run().export())[0];
    let run = RunId(7);
    let shared = [
        &format!("service.version = {}", env!("CARGO_PKG_VERSION")),
        "service.name = troupe",
        "cicd.pipeline.name = CI",
        &format!("cicd.pipeline.run.id = {run}"),
        &format!("cicd.pipeline.run.url.full = https://ci.example/runs/{run}"),
        "troupe.workflow.path = ci.yml",
        "troupe.run.event = push",
        "troupe.run.purpose = build",
        "troupe.run.number = IntValue(1)",
        "troupe.repository = team/app",
        "vcs.owner.name = team",
        "vcs.repository.name = app",
        "vcs.repository.url.full = https://forge.example/team/app",
        "vcs.ref.head.name = main",
        "vcs.ref.head.type = branch",
        "vcs.ref.head.revision = c0ffee",
    ];
    assert_eq!(lines(&trace.resource.as_ref().unwrap().attributes), shared);
    let of_step = [
        "troupe.span.type = step",
        "cicd.pipeline.task.name = test",
        &format!("cicd.pipeline.task.run.id = {run}.3/1/2"),
        &format!("cicd.pipeline.task.run.url.full = https://ci.example/jobs/{run}.3?attempt=1"),
        "cicd.pipeline.task.run.result = failure",
        "error.type = failed",
        "troupe.step.number = IntValue(2)",
        "process.exit.code = IntValue(3)",
        "cicd.worker.id = 0000000000000001",
        "cicd.worker.name = n1",
    ];
    assert_eq!(lines(&named(trace, "test").attributes), of_step);
}

#[test]
fn ids_are_distinct_and_follow_from_the_run() {
    let trace = &decode(&failed_run().export())[0];
    assert!(spans(trace).iter().all(|span| span.trace_id == 7_u128.to_be_bytes()));
    let distinct = BTreeSet::from_iter(spans(trace).iter().map(|span| &span.span_id));
    assert_eq!(distinct.len(), spans(trace).len());
    // The start of `printf 00000000000000000000000007 | sha256sum`.
    assert_eq!(named(trace, "RUN CI").span_id, 0x519e_f856_0f5e_e0d6_u64.to_be_bytes());
}

#[test]
fn lost_attempt_ends_its_running_step_and_is_followed_by_the_next() {
    let mut cluster = Cluster::new();
    cluster.push(7, vec![NewJob::named("job")]);
    cluster.at(1100).start(job(7, 0));
    let steps = vec![step(Some(Succeeded), 1110, 1120), step(None, 1120, 0), step(None, 0, 0)];
    cluster.at(1200).finish(job(7, 0), Lost, steps);
    cluster.at(1300).start(job(7, 0));
    // This node's clock has jumped back.
    cluster.at(1400).finish(job(7, 0), Succeeded, vec![step(Some(Succeeded), 1350, 1340)]);
    let expected = [
        "RUN CI 1000..1400 success",
        "  job 1100..1400 success",
        "    queued 1200..1300",
        "    attempt 1 1100..1200 error!",
        "      build 1110..1120 success",
        "      test 1120..1200 error!",
        "    attempt 2 1300..1400 success",
        "      build 1350..1350 success",
    ];
    assert_eq!(outline(spans(&decode(&cluster.export())[0]), &[]), expected);
}

#[test]
fn rerun_links_to_its_original_and_to_the_jobs_that_it_reuses() {
    let mut cluster = failed_run();
    cluster.at(2000).apply(StartRerun {
        id: RunId(8),
        of: RunId(7),
        scope: Some(RerunScope::Failed),
        options: RerunOptions::default(),
        sender: "ada".to_owned(),
        is_from_forge: false,
        key: String::new(),
    });
    let rerun = *cluster.state.runs.iter().map(|(id, _)| id).max().unwrap();
    cluster.at(2100).start(job(rerun.0, 3));
    cluster.at(2200).finish(job(rerun.0, 3), Failed, Vec::new());
    let [original, rerun] = &decode(&cluster.export())[..] else { panic!("expected two traces") };
    let expected = [
        "RUN CI 2000..2200 failure!",
        "  lint 2000..2000 success",
        "  matrix 2000..2200 failure!",
        "    x86 2000..2000 success",
        "    arm 2000..2200 failure!",
        "      queued 2000..2100",
        "      attempt 1 2100..2200 failure!",
        "  deploy 2200..2200 skip",
    ];
    assert_eq!(outline(spans(rerun), &[]), expected);
    for name in ["RUN CI", "lint", "x86"] {
        let [link] = &named(rerun, name).links[..] else { panic!("{name} must have one link") };
        assert_eq!(link.trace_id, named(original, name).trace_id);
        assert_eq!(link.span_id, named(original, name).span_id);
    }
    assert_eq!(named(rerun, "arm").links, []);
}

#[test]
fn large_run_is_split_without_losing_or_repeating_a_span() {
    const JOBS: u16 = 40;
    const STEPS: usize = 200;
    let mut cluster = Cluster::new();
    cluster.push(7, (0..JOBS).map(|index| NewJob::named(&format!("job-{index}"))).collect());
    for index in 0..JOBS {
        cluster.start(job(7, index));
        cluster.finish(job(7, index), Succeeded, vec![step(Some(Succeeded), 1000, 1000); STEPS]);
    }
    cluster.finish_small_run(8);
    let mut ids = Vec::new();
    while cluster.backlog.waiting_runs() > 0 {
        let batch = cluster.export();
        assert!(batch.body.len() < 1_000_000, "{} bytes", batch.body.len());
        ids.extend(decode(&batch).iter().flat_map(spans).map(|span| span.span_id.clone()));
    }
    assert_eq!(ids.len(), 1 + usize::from(JOBS) * (3 + STEPS) + 4);
    assert_eq!(BTreeSet::from_iter(&ids).len(), ids.len());
}

#[test]
fn run_that_was_removed_is_counted_and_blocks_nothing() {
    let mut cluster = Cluster::new();
    cluster.finish_small_run(7);
    cluster.state.runs.remove(&RunId(7));
    let batch = cluster.export();
    assert_eq!(batch.removed_runs, 1);
    assert!(batch.body.is_empty());
    assert_eq!(cluster.backlog.waiting_runs(), 0);
}
