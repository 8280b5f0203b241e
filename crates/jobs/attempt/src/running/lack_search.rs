//! Searches the end of a failed step's log for something that the machine lacks.

use std::io;

use diagnosis::{Difference, Lack, find_lack};
use domain::Reuse;
use machines::LoginRestriction;
use replication::logs::Collector;
use storage::logs::Line;

use crate::attempt_state::RunningAttempt;
use crate::remedy::remedy;

/// How many of a failed step's last lines are searched. A program that the step could do without is further up.
const SEARCHED_LINES: u64 = 200;
/// Longer lines are data, not messages.
const MAX_LINE_BYTES: usize = 4096;
const SNAPSHOT_FOLDERS: &str = "this job has reused its set-up, whose folders outside the workspace cannot be renamed; \
                                use `mv`, or check with `troupe run rerun --fresh` and turn reuse off for this job";

/// Returns the step that has failed and the remedy, if its last lines say that the machine lacks something.
pub(super) async fn find_remedy(running: &RunningAttempt) -> io::Result<Option<(u16, String)>> {
    let RunningAttempt { node, inputs, task, log, .. } = running;
    let has_image = inputs.layout.is_isolated;
    let Some(((_, repo), driver)) = inputs.repo.as_ref().zip(log.driver()) else {
        return Ok(None);
    };
    let failed = domain::decisive_step(&inputs.spec.steps, |step| driver.progress.steps.get(step)?.outcome);
    let outline = node.storage.log_outline(task.attempt).await?;
    let Some((step, section)) = failed.and_then(|step| Some((step, outline.section_of(step)?))) else {
        return Ok(None);
    };
    let lines = section.lines.start.max(section.lines.end.saturating_sub(SEARCHED_LINES))..section.lines.end;
    let possible_restriction = LoginRestriction::from_system(inputs.workspace.system);
    let search = LackSearch { possible_restriction, ..LackSearch::default() };
    let LackSearch { lacks, met_restriction, .. } =
        node.storage.collect_lines(task.attempt, &outline, lines, search).await?;
    let relevant = lacks.iter().filter(|lack| has_image || matches!(lack, Lack::Forge(_)));
    let has_snapshot =
        driver.setup.as_ref().is_some_and(|setup| matches!(setup.report.reuse, Reuse::Hit { .. }));
    let remedy = relevant.rev().find_map(|lack| match lack {
        Lack::Sameness(Difference::MountedWorkspace) if has_snapshot => Some(SNAPSHOT_FOLDERS.to_owned()),
        _ => remedy(lack, inputs, repo),
    });
    let remedy = remedy.or_else(|| met_restriction.map(|met| met.remedy().to_owned()));
    Ok(remedy.map(|remedy| (step as u16, log.masked(&remedy))))
}

#[derive(Default)]
struct LackSearch {
    lacks: Vec<Lack>,
    possible_restriction: Option<LoginRestriction>,
    met_restriction: Option<LoginRestriction>,
}

impl Collector for LackSearch {
    fn take(&mut self, line: Line<'_>) -> bool {
        if line.bytes.len() <= MAX_LINE_BYTES {
            let plain = common::ansi::strip(line.bytes);
            let text = String::from_utf8_lossy(&plain);
            self.lacks.extend(find_lack(&text));
            if self.possible_restriction.is_some_and(|possible| possible.explains(&text)) {
                self.met_restriction = self.possible_restriction;
            }
        }
        true
    }
}
