//! Builds the API's types from what only a node knows. `api-model` has the conversions that need only the state.

use std::collections::{BTreeMap, BTreeSet};

use actors::health::{Actor, ActorStatus};
use actors::runner::RunnerStatus;
use cluster_state::ClusterState;
use domain::{KeyId, Node, NodeId, Schedule, Timestamp, WorkflowSummary};
use job_context::job_secrets::stored_secrets;
use provenance::files::FilePair;
use provenance::{IndexEntry, Summary};
use raft_store::{Member, Role, Status};
use secrets::sealing_key_id;
use storage::artifacts::Entry;
use storage::artifacts::catalog::ListedArtifact;

use crate::dto::{
    ActorState, ActorView, ArtifactView, ClusterView, ComparedFile, ConnectionCheckView, FileOriginView,
    FileVersion, FindingView, HealthView, InputView, Lag, MemberRole, MemberView, NodeView, RunArtifactView,
    ScheduleView, SecretKeyView, TaskView, WorkflowView, by_name, time,
};
use crate::health::{Condition, Report, last_backup_at, task_reports};

pub(crate) fn health_view(Report { facts, assessment, .. }: &Report) -> HealthView {
    let findings = assessment.findings.iter().map(|(check, finding)| FindingView {
        check: (*check).to_owned(),
        severity: finding.severity.as_str().to_owned(),
        problem: finding.problem.clone(),
        advice: finding.advice.clone(),
        nodes: finding.nodes.clone(),
    });
    let tasks = task_reports(facts).into_iter().map(|(node, report)| TaskView {
        node: node.to_owned(),
        name: report.name.clone(),
        last_success_at: report.succeeded_at.map(|at| at.0),
        failing_since: report.failing_since.map(|at| at.0),
        last_error: report.error.as_ref().map(|(_, text)| text.clone()),
        last_error_at: report.error.as_ref().map(|(at, _)| at.0),
    });
    HealthView {
        well: assessment.is_well(),
        summary: assessment.summary(facts.has_leader),
        tolerated_failures: assessment.tolerated_failures,
        last_backup_at: last_backup_at(facts).map(|at| at.0),
        findings: findings.collect(),
        tasks: tasks.collect(),
    }
}

pub(crate) fn actor_view(actor: Actor) -> ActorView {
    let (state, last) = match actor.status {
        ActorStatus::Running { last, .. } => (ActorState::Running, last),
        ActorStatus::Restarting { last, .. } => (ActorState::Restarting, last),
        ActorStatus::GivenUp { last } => (ActorState::GivenUp, last),
    };
    ActorView {
        name: actor.name.to_owned(),
        kind: actor.kind.to_owned(),
        supervisor: actor.supervisor.map(str::to_owned),
        state,
        since: actor.since.0,
        progress_at: actor.progress_at.map(|at| at.0),
        restarts: actor.restarts,
        waiting: actor.waiting,
        last_error: Some(last).filter(|last| !last.is_empty()),
    }
}

pub(crate) fn runner_view(runner: RunnerStatus) -> ActorView {
    ActorView {
        name: format!("runner {}/{}", runner.attempt.job, runner.attempt.number),
        kind: "Runner".to_owned(),
        supervisor: Some("runners".to_owned()),
        progress_at: None,
        state: ActorState::Running,
        since: runner.since.0,
        restarts: 0,
        waiting: Some(runner.waiting),
        last_error: None,
    }
}

pub(crate) fn node_view(
    state: &ClusterState,
    id: NodeId,
    node: &Node,
    condition: Option<&Condition>,
) -> NodeView {
    let traits = state.node_properties(id);
    let used = state.tally.used(id);
    NodeView {
        id: id.to_string(),
        name: node.name.to_string(),
        http_addr: node.http_addr.clone(),
        cluster_addr: node.cluster_addr.clone(),
        labels: node.labels.iter().map(str::to_owned).collect(),
        cpu_millis: node.capacity.resources.cpu_millis,
        memory_mib: node.capacity.resources.memory_mib,
        slots: node.capacity.slots,
        busy: state.held_jobs(id).count(),
        drain: node.drain,
        drain_until: node.drain_until.map(|until| until.0),
        leaving: node.leave.is_some(),
        lost: node.lost,
        unreachable: condition.is_some_and(|condition| condition.is_unreachable),
        obstacles: condition.iter().flat_map(|it| &it.obstacles).map(ToString::to_string).collect(),
        version: node.version.clone(),
        pool: traits.pool.clone(),
        attributes: traits.attributes.clone(),
        taints: traits.taints.iter().cloned().collect(),
        disk_mib: traits.disk_mib,
        reserved_disk_mib: used.disk_mib as u32,
        devices: by_name(&traits.devices, |ids| ids.iter().map(ToString::to_string).collect()),
        busy_devices: by_name(&used.devices, |count| *count as u32),
        worker: state.is_worker(id),
        linked_to: state.peer_of(id).and_then(|peer| state.last_name_of(peer)).map(ToString::to_string),
    }
}

pub(crate) fn cluster_view(
    state: &ClusterState,
    index: u64,
    status: &Status,
    has_leader: bool,
) -> ClusterView {
    let leader = status.leadership.leader.as_ref().filter(|_| has_leader).map(|(id, _)| NodeId(*id));
    let names = |ids: &[NodeId]| ids.iter().map(ToString::to_string).collect();
    ClusterView {
        id: state.cluster.map(|id| id.to_string()),
        leader: leader.map(|id| id.to_string()),
        is_me: status.leadership.is_me && has_leader,
        term: status.leadership.term,
        last_log: status.last_log,
        applied: index,
        state_hash: format!("{:016x}", state.hash()),
        snapshot: status.snapshot,
        voters: names(&status.voters),
        learners: names(&status.learners),
        lag: status
            .lag
            .iter()
            .filter(|_| has_leader)
            .map(|(id, entries)| Lag { node: id.to_string(), entries: *entries })
            .collect(),
        release: state.release.to_string(),
        secret_keys: secret_key_views(state, leader),
    }
}

/// Lists all keys that encrypt a secret or are in a node's key file. The current key comes first.
pub(crate) fn secret_key_views(state: &ClusterState, leader: Option<NodeId>) -> Vec<SecretKeyView> {
    let current = leader.and_then(|leader| state.keys_of(leader).first().copied());
    let mut used: BTreeMap<KeyId, (usize, BTreeSet<&str>)> = BTreeMap::new();
    for (_, keys) in state.secret_keys.iter() {
        used.extend(keys.iter().map(|key| (*key, Default::default())));
    }
    for one in stored_secrets(state) {
        let Some(key) = sealing_key_id(&one.sealed.0) else { continue };
        let (secrets, repositories) = used.entry(key).or_default();
        *secrets += 1;
        // Until a leader has reported its current key, no key counts as old.
        if current.is_some_and(|current| current != key) {
            repositories.insert(one.name);
        }
    }
    let first_on = |key| {
        let nodes = state.secret_keys.iter().filter(move |(_, keys)| keys.first() == Some(&key));
        nodes.map(|(node, _)| node.to_string()).collect()
    };
    let mut all: Vec<_> = used
        .into_iter()
        .map(|(key, (secrets, repositories))| SecretKeyView {
            id: key.to_string(),
            current: current == Some(key),
            secrets,
            repositories: repositories.into_iter().map(str::to_owned).collect(),
            first_on: first_on(key),
            missing_on: state.nodes_without_key(key).iter().map(ToString::to_string).collect(),
        })
        .collect();
    all.sort_by_key(|key| !key.current);
    all
}

pub(crate) fn member_view(member: &Member) -> MemberView {
    MemberView {
        id: member.id.to_string(),
        name: member.name.clone(),
        cluster_addr: member.cluster_addr.clone(),
        role: match member.role {
            Role::Leader => MemberRole::Leader,
            Role::Voter => MemberRole::Voter,
            Role::Learner => MemberRole::Learner,
            Role::Admitted => MemberRole::Admitted,
        },
        leaving: member.leaving,
        behind: member.behind,
        silent_ms: member.silent.map(|silent| silent.as_millis() as u64),
    }
}

pub(crate) fn file_origin_view(entry: IndexEntry, summary: Summary) -> FileOriginView {
    FileOriginView {
        repo: summary.repository,
        run: entry.attempt.job.run.to_string(),
        run_number: summary.run_number,
        workflow: summary.workflow,
        job: summary.job,
        attempt: entry.attempt.to_string(),
        git_ref: summary.git_ref,
        commit: summary.commit,
        artifact: entry.artifact,
        path: entry.path,
        built_at: summary.built_at,
        rebuild: summary.is_rebuild,
        reproduced: entry.is_reproduced,
        untrusted: summary.doubt,
    }
}

pub(crate) fn compared_file(job: &str, artifact: &str, path: String, pair: FilePair<'_>) -> ComparedFile {
    let same = pair.is_same();
    let [before, after] = pair.0.map(|side| {
        side.map(|(of, file)| FileVersion { attempt: of.attempt.to_string(), file: artifact_view(of, file) })
    });
    ComparedFile { job: job.to_owned(), artifact: artifact.to_owned(), path, same, before, after }
}

pub(crate) fn connection_check_view(result: forge_sync::CheckResult) -> ConnectionCheckView {
    let outcome = match result.outcome {
        forge_sync::CheckOutcome::Passed => "passed",
        forge_sync::CheckOutcome::Warning => "warning",
        forge_sync::CheckOutcome::Failed => "failed",
    };
    ConnectionCheckView { name: result.name, outcome: outcome.to_owned(), detail: result.detail }
}

/// Builds the view of a workflow. `schedules` may include the schedules of other workflows, which are
/// ignored.
pub(crate) fn workflow_view(
    workflow: &WorkflowSummary,
    schedules: &[Schedule],
    disabled: bool,
    now: Timestamp,
) -> WorkflowView {
    let own = schedules.iter().filter(|schedule| schedule.path == workflow.path);
    let view = |schedule| {
        let view = schedule_view(schedule, now);
        ScheduleView { next_at: view.next_at.filter(|_| !disabled), ..view }
    };
    WorkflowView {
        result: None,
        path: workflow.path.clone(),
        name: workflow.name.clone(),
        events: workflow.events.clone(),
        schedules: own.map(view).collect(),
        dispatch: workflow.has_dispatch(),
        inputs: workflow.inputs.iter().map(InputView::from_input).collect(),
        inputs_omitted: workflow.inputs_omitted,
        disabled,
    }
}

pub(crate) fn schedule_view(schedule: &Schedule, now: Timestamp) -> ScheduleView {
    ScheduleView {
        cron: schedule.cron.clone(),
        zone: if schedule.zone.is_empty() { "UTC" } else { &schedule.zone }.to_owned(),
        next_at: actors::queue::next_time(schedule, now).map(|at| at.0),
    }
}

pub(crate) fn artifact_view(artifact: &ListedArtifact, file: Entry) -> ArtifactView {
    let sha256 = hex::encode(file.digest);
    let mode = artifact.entry.map(|_| file.mode);
    ArtifactView { name: artifact.name.clone(), path: file.path, size: file.size, sha256, mode }
}

pub(crate) fn run_artifact_view(state: &ClusterState, artifact: ListedArtifact) -> RunArtifactView {
    let (files, size) = artifact.contents.totals();
    let id = artifact.id();
    let ListedArtifact { attempt, name, entry, .. } = artifact;
    RunArtifactView {
        id,
        name,
        job: attempt.job.to_string(),
        job_name: state.jobs.get(&attempt.job).map(|job| job.name.to_string()).unwrap_or_default(),
        attempt: attempt.to_string(),
        files,
        size,
        stored_size: entry.map_or(size, |entry| entry.pack.stored_bytes()),
        digest: entry.map(|entry| hex::encode(entry.pack.manifest.digest)),
        expires_at: entry.and_then(|entry| time(entry.expires_at?)),
    }
}
