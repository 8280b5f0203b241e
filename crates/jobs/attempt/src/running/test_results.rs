//! Finds out how the tests of an attempt have ended: from its JUnit reports, or else from its log.

use std::fs::File;
use std::io::{self, BufReader};
use std::path::Path;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use common::encoding::EncodingError;
use diagnosis::junit::{Mask, read_junit};
use domain::{Artifact, AttemptId, Blob, JobSpec, Outcome, StepResult, TEST_RESULTS, TestResults, Timestamp};
use git::{Listing, TrackedKind};
use storage::artifacts::{Error, FoundReports, Selection, find_reports};
use traced::{blocking, spawn_blocking};

use super::test_tally::Tally;
use crate::attempt_state::RunningAttempt;
use crate::inputs::job::JobInputs;
use crate::inputs::listing::{list_changes, list_commit};
use crate::machine::files::{FilesError, REPORT_LIMITS as LIMITS};
use crate::node::services::NodeServices;

const MAX_REPORT_MIB: u64 = 64;
const MAX_WARNINGS: usize = 5;
const CUT_SEARCH: &str =
    "the workspace has too many files to search for all test reports; name them with x-troupe.test-reports";
/// The kernel takes the times of files from a clock that is up to one tick behind.
const FILE_TIME_LAG_MS: u64 = 10;

#[derive(Debug, thiserror::Error)]
enum ReportsError {
    #[error("there are more than {} files or {} MiB", LIMITS.files, LIMITS.bytes >> 20)]
    TooLarge,
    #[error(transparent)]
    Files(#[from] Error),
    #[error(transparent)]
    Machine(#[from] FilesError),
    #[error(transparent)]
    Log(#[from] storage::logs::Error),
    #[error(transparent)]
    Panic(#[from] tokio::task::JoinError),
}

/// What a job's reports say. A report never fails its job, so faults are only warnings.
#[derive(Default)]
pub(super) struct Reports {
    pub tally: Tally,
    /// Warnings that tests may be missing from the tally.
    pub gaps: Vec<String>,
    /// Warnings about reports whose tests have all been counted.
    pub flaws: Vec<String>,
}

/// Reads the reports in the workspace.
pub(super) async fn read_reports(running: &mut RunningAttempt, outcome: Outcome) -> Reports {
    let steps = running.log.driver().into_iter().flat_map(|driver| driver.progress.steps.iter());
    let Some(start) = steps.map(|step| step.started_at).filter(|at| at.0 > 0).min() else {
        return Default::default();
    };
    let read = read_selected(running, start, outcome).await;
    read.unwrap_or_else(|why| Reports {
        gaps: vec![format!("cannot read the test reports: {why}")],
        ..Reports::default()
    })
}

async fn read_selected(
    running: &mut RunningAttempt,
    start: Timestamp,
    outcome: Outcome,
) -> Result<Reports, ReportsError> {
    let files = Arc::clone(&running.files);
    let workspace = running.inputs.workspace.clone();
    let (is_named, FoundReports { paths, is_cut }) = match running.inputs.spec.test_reports.0.clone() {
        Some(paths) => (true, FoundReports { paths, is_cut: false }),
        None => (false, search(running, start).await?),
    };
    // A large job that has passed without any report probably writes none.
    let may_lack_reports = is_cut && (outcome.is_failure() || !paths.is_empty());
    let cut_warning = may_lack_reports.then(|| CUT_SEARCH.to_owned());
    if paths.is_empty() {
        return Ok(Reports { gaps: Vec::from_iter(cut_warning), ..Reports::default() });
    }

    let read = running.log.with_mask(move |mask| {
        let reports = if is_named {
            Selection::from_patterns(files.open_after_job()?, &paths, LIMITS)
        } else {
            Selection::from_paths(files.open_new_reports(&workspace, start)?.0, paths, LIMITS)
        }?;
        let mut read = tally(&reports, is_named, mask);
        read.gaps.extend(cut_warning);
        // A job that has failed may not have come as far as its tests.
        if is_named && reports.is_empty() && outcome == Outcome::Succeeded {
            read.gaps.push("no file matches x-troupe.test-reports".to_owned());
        }
        Ok(read)
    });
    read.await?.map_err(|error| match error {
        ReportsError::Files(Error::LimitExceeded { .. }) => ReportsError::TooLarge,
        other => other,
    })
}

/// Finds the reports that the job has written.
async fn search(running: &RunningAttempt, start: Timestamp) -> Result<FoundReports, ReportsError> {
    let files = Arc::clone(&running.files);
    let workspace = running.inputs.workspace.clone();
    let found = spawn_blocking(move || {
        let (view, lacks_files) = files.open_new_reports(&workspace, start)?;
        let found = find_reports(&view, start)?;
        Ok::<_, ReportsError>(FoundReports { is_cut: found.is_cut || lacks_files, ..found })
    });
    let mut found = found.await??;

    // Without a listing, as for an ad hoc job, nothing is checked in.
    if !found.paths.is_empty()
        && let Ok((_, tracked)) = list_commit(&running.node, &running.inputs).await
    {
        found.paths.retain(|path| !is_test_data(path, &tracked));
    }
    Ok(found)
}

/// Returns whether a file is checked in, or in a submodule. The checkout may be in any folder of the workspace.
fn is_test_data(path: &str, tracked: &Listing) -> bool {
    let is_submodule =
        |folder: &Path| tracked.get(folder).is_some_and(|(kind, _)| *kind == TrackedKind::Submodule);
    let mut tails = std::iter::successors(Some(path), |path| Some(path.split_once('/')?.1)).map(Path::new);
    tails.any(|tail| tracked.contains_key(tail) || tail.ancestors().any(is_submodule))
}

fn tally(reports: &Selection, is_named: bool, mask: Mask<'_>) -> Reports {
    let mut tally = Tally::default();
    let mut gaps = reports.warnings.clone();
    let mut flaws = Vec::new();
    // A pattern may name a directory, in which runners leave other files, too.
    let is_report =
        |path: &str| Path::new(path).extension().is_some_and(|end| end.eq_ignore_ascii_case("xml"));
    let has_xml = reports.paths().any(is_report);
    for (path, size, file) in reports.readers().filter(|(path, ..)| is_report(path) || !has_xml) {
        let why = match file {
            _ if size > MAX_REPORT_MIB << 20 => format!("it is larger than {MAX_REPORT_MIB} MiB"),
            Err(error) => error.to_string(),
            Ok(file) => {
                let written_at = written_at(file.get_ref());
                match read_junit(BufReader::new(file), mask, |case| tally.add(case, written_at)) {
                    Ok(()) => continue,
                    Err(diagnosis::ReportError::NotJunit) if !is_named => continue,
                    Err(error @ diagnosis::ReportError::Encoding(EncodingError::InvalidBytes { .. })) => {
                        flaws.push(format!("in the test report {path:?}: {error}"));
                        continue;
                    }
                    Err(error) => error.to_string(),
                }
            }
        };
        gaps.push(format!("cannot read the test report {path:?}: {why}"));
    }
    if gaps.len() > MAX_WARNINGS {
        let more = gaps.split_off(MAX_WARNINGS).len();
        gaps.push(format!("cannot read {more} more test reports"));
    }
    flaws.truncate(MAX_WARNINGS);
    Reports { tally, gaps, flaws }
}

/// Returns the latest time at which a file can have been written.
fn written_at(file: &File) -> Timestamp {
    let since_epoch = file.metadata().and_then(|about| about.modified()).ok();
    let since_epoch = since_epoch.and_then(|at| at.duration_since(UNIX_EPOCH).ok());
    Timestamp(since_epoch.map_or(u64::MAX, |time| time.as_millis() as u64 + FILE_TIME_LAG_MS))
}

/// Turns to the closed log of a failed attempt, unless the step that failed has written a report with failures.
pub(super) async fn add_log(
    tally: &mut Tally,
    node: &NodeServices,
    attempt: AttemptId,
    spec: &JobSpec,
    steps: &[StepResult],
) -> io::Result<()> {
    let step = domain::decisive_step(&spec.steps, |step| steps.get(step)?.outcome);
    let Some(step) = step.filter(|step| !tally.has_failure_since(steps[*step].started_at)) else {
        return Ok(());
    };
    let outline = node.storage.log_outline(attempt).await?;
    // A step without an error of its own may only pass on that earlier tests have failed.
    if let Some(section) = outline.section_of(step).filter(|section| section.first_error().is_some()) {
        tally.take_cause_from_log(node.storage.failed_tests(attempt, &outline, section).await?);
    }
    Ok(())
}

/// Notes which failed tests point to a changed file. Returns false if those files cannot be listed.
pub(super) async fn compare_with_change(tally: &mut Tally, node: &NodeServices, inputs: &JobInputs) -> bool {
    let listed = list_changes(node, inputs).await;
    match &listed {
        Ok(Some(files)) => tally.compare_with_change(files),
        Ok(None) => {}
        Err(error) => tracing::warn!(%error, "cannot compare failed tests with the changed files"),
    }
    listed.is_ok()
}

/// Stores the results as a blob. Returns its entry for the attempt's list of files.
pub(super) async fn store(node: &NodeServices, results: TestResults) -> io::Result<Artifact> {
    let blobs = node.blobs.clone();
    let Blob { size, digest } = blocking(move || blobs.put(&codec::encode(&results)?[..])).await?;
    Ok(Artifact { name: TEST_RESULTS.to_owned(), path: String::new(), size, digest })
}
