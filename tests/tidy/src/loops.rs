//! Finds background loops whose errors would stay out of health.

use crate::patterns::regex;
use crate::source::{code_only, line_of, without_tests};
use crate::tree::File;
use crate::violation::Violation;

/// The beginnings of paths whose loops need no task, by who learns of their errors instead.
const REPORTED_ELSEWHERE: &[&str] = &[
    // These are no part of a node.
    "scripts/",
    "tests/",
    "node/src/cli/",
    // The loop serves one attempt, which fails or times out.
    "actors/src/runner/execution.rs",
    "crates/jobs/container-executor/src/adopt.rs",
    "crates/jobs/container-executor/src/docker_server.rs",
    "crates/jobs/container-executor/src/machine.rs",
    "crates/jobs/container-executor/src/requests.rs",
    "crates/jobs/container-executor/src/services.rs",
    "crates/jobs/container-executor/src/work_link.rs",
    "crates/jobs/attempt/src/disk/guard.rs",
    "crates/jobs/attempt/src/inputs/",
    "crates/jobs/attempt/src/published/",
    "crates/jobs/attempt/src/report.rs",
    "crates/jobs/attempt/src/running/",
    "crates/jobs/containers/src/docker/images.rs",
    "crates/jobs/containers/src/docker/memory_gauge.rs",
    "crates/jobs/job-services/src/server.rs",
    // A caller gets the error, or gets no answer.
    "crates/interfaces/api/src/auth.rs",
    "crates/output/replication/src/bulk/",
    "node/src/http/",
    "raft-store/src/client.rs",
    "raft-store/src/proposer.rs",
    "raft-store/src/read_index.rs",
    // The checks `quorum`, `nodes`, `workers` and `quarantine` find the outcome.
    "actors/src/gateway/sessions.rs",
    "actors/src/leader/supervisor.rs",
    "workers/src/hub/links.rs",
    "workers/src/uplink/mod.rs",
    "raft-store/src/bootstrap.rs",
    "raft-store/src/members/link_filter.rs",
    "raft-store/src/quarantine/",
    "raft-store/src/snapshot_trigger.rs",
    // The checks `disk`, `copies` and `backup_failures` find the outcome.
    "crates/output/replication/src/finish.rs",
    "crates/output/replication/src/logs/pull.rs",
    "node/src/backups/",
    "node/src/disk_fitness.rs",
    "raft-store/src/members/hand_over.rs",
    // systemd restarts the node.
    "node/src/watchdog.rs",
    // The module beside it records the result.
    "actors/src/forges/outbox/mod.rs",
    "crates/jobs/container-executor/src/prepared/warm_directory.rs",
];

/// Reports a file that loops, waits and logs an error, but names no `Task`.
pub fn unreported(file: &File) -> Vec<Violation> {
    let is_exempt = REPORTED_ELSEWHERE.iter().any(|start| file.path.starts_with(start));
    if !file.is_rust() || file.is_test_code() || is_exempt || !file.text.contains("tracing") {
        return Vec::new();
    }
    let code = without_tests(&code_only(&file.text));
    let has_any = |words: &[&str]| words.iter().any(|word| code.contains(word));
    let repeats = has_any(&["loop {", "while "]) && has_any(&["sleep(", "sleep_until(", ".tick()"]);
    // The first character keeps types such as `LogTask` from counting.
    if !repeats || has_any(&["(Task::", " Task::", ": Task;"]) {
        return Vec::new();
    }
    let logged_error = regex(r"\b(debug|info|warn|error)!\([^;)]*\b(error|why)\b");
    let what =
        "record this error on the node's `TaskBoard`, or say in tests/tidy/src/loops.rs who learns of it";
    Vec::from_iter(
        logged_error.find(&code).map(|found| Violation::new(&file.path, line_of(&code, found.start()), what)),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loop_that_only_logs_is_reported() {
        let count = |path, code: &str| unreported(&File::sample(path, code)).len();
        let logs = "if let Err(error) = &done { tracing::warn!(%error, \"failed\"); }";
        let silent = format!("loop {{ {logs} sleep(PAUSE).await; }}");
        assert_eq!(count("actors/src/a.rs", &silent), 1);
        assert_eq!(
            count("actors/src/a.rs", &silent.replace("sleep", "tasks.record(Task::A, &done); sleep")),
            0
        );
        assert_eq!(count("actors/src/a.rs", logs), 0);
        assert_eq!(count("node/src/cli/a.rs", &silent), 0);
    }
}
