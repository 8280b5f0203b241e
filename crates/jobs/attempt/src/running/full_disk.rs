//! Ends an attempt during which a disk of its node ran full.

use domain::Outcome;
use traced::blocking;

use crate::attempt_state::RunningAttempt;
use crate::disk::watched::Blame;
use crate::steps::outcome::Conclusion;

/// Corrects the conclusion of an attempt whose machine has ended. One that has filled a disk
/// fails, so that it does not fill the next node too. One that has failed beside it is lost, and so tried again.
pub(super) async fn conclude(running: &mut RunningAttempt, conclusion: Conclusion) -> Conclusion {
    let has_failed =
        matches!(conclusion.outcome, Outcome::Failed | Outcome::Lost) && !running.task.kill.is_cancelled();
    match running.disk.blame().filter(|_| has_failed && running.disk.stop_reason().is_none()) {
        Some(Blame::Suspect(why)) => running.disk.stop(why),
        Some(Blame::Bystander(why)) => {
            running.log.write_message(0, &why).await;
            return conclusion.with_cause(Outcome::Lost, &why);
        }
        None => {}
    }
    let Some(why) = running.disk.stop_reason() else { return conclusion };
    free_space(running).await;
    let step = running.log.driver().map_or(0, |driver| {
        let steps = &driver.progress.steps;
        steps.iter().rposition(|step| step.started_at != domain::Timestamp(0)).unwrap_or(0)
    });
    running.log.write_message(u16::try_from(step).unwrap_or(0), &why).await;
    Conclusion::new(if running.is_cancel_requested() { Outcome::Cancelled } else { Outcome::Failed }, why)
}

/// Deletes all that the attempt has written, except its log. The rest of its output goes there as far as it fits.
async fn free_space(running: &mut RunningAttempt) {
    running.has_files = false;
    running.machine.destroy().await;
    let directories = running.directories.clone();
    let files = blocking(move || directories.delete_job_files()).await;
    while running.node.disk_guard.has_room_for_log(&running.disk) && running.log.pump().await.unwrap_or(false)
    {
    }
    let directories = running.directories.clone();
    if let Err(error) = files.and(blocking(move || directories.empty_spool()).await) {
        tracing::warn!(%error, "cannot delete all files of an attempt that has filled a disk");
    }
}
