//! Writes the audit record of a log entry. The record is part of applying the entry, so a change and its record
//! exist together or not at all (docs/adr/0039).

use std::sync::Arc;

use cluster_state::{ClusterState, audited_changes};
use domain::{
    Actor, AttemptId, AuditDetails, AuditRecord, Capability, Grant, JobId, LogIndex, Principal, Reply, Right,
    RunId, Sender, Subject, TokenId, shared_str, split_rule_name,
};

use crate::apply::update_action;
use crate::history_expiry::describe_removal;
use crate::{AcceptTrial, Authority, Command, Entry, PutEnvironment, ReliefStep, RelieveDisk};

/// Long enough for the names of a job's secrets.
const MAX_TEXT_CHARS: usize = 8000;

/// A record whose entry has yet to be applied.
pub(crate) struct AuditDraft {
    record: AuditRecord,
    /// The state before a command that may change settings.
    before: Option<Box<ClusterState>>,
}

/// Describes an entry before it is applied. Returns None for the cluster's own work, such as placing jobs.
pub(crate) fn audit_record(state: &ClusterState, entry: &Entry) -> Option<AuditDraft> {
    if !state.release.has(Capability::AuditLog) {
        return None;
    }
    let command = &*entry.command.in_current_form();
    let actor = match *entry.by {
        Some(token) => token_actor(state, token, entry),
        None => other_actor(state, command)?,
    };
    let (action, target) = describe(state, command, *entry.by)?;
    let refusal = match command {
        Command::RecordAction(record) => record.refusal.as_deref(),
        Command::RecordRefusedSignIn(record) => Some(record.refusal.as_str()),
        _ => None,
    };
    let subject = match (command, command.authority()) {
        (Command::StartRerun(rerun) | Command::RereadRun(crate::RereadRun { rerun, .. }), _) => {
            Subject::Run(rerun.of)
        }
        (Command::RemoveRepo(remove), _) => Subject::Repo(remove.id),
        (Command::UpdateLinkedRepo(update), _) => Subject::Repo(update.repo),
        (Command::CopyEnvironments(copy), _) => Subject::Repo(copy.repo),
        (Command::RecordJobSecrets(record), _) => Subject::Run(record.attempt.job.run),
        (_, Authority::Person(_, subject)) => subject,
        _ => Subject::Cluster,
    };
    let repo = match (command, state.resolve_subject(subject)) {
        (Command::PutRepo(put), _) => Some(put.name.clone()),
        (Command::EnableRepo(enable), _) => Some(enable.facts.name.clone()),
        (Command::ChangeNetworkList(list), _) => list.target.repos.parse().ok(),
        (Command::RecordAction(record), _) => record.repo.clone(),
        (_, Some(Subject::Repo(id))) => state.repos.get(&id).map(|repo| repo.name.clone()),
        _ => None,
    };
    let action = shorten(action);
    let target = shorten(&target);
    let refusal = refusal.map(shorten);
    let prefix = match command {
        Command::StoreSecret(store) => store.scope.prefix(),
        Command::DeleteSecret(delete) => delete.scope.prefix(),
        Command::StoreVariable(store) => store.scope.prefix(),
        Command::DeleteVariable(delete) => delete.scope.prefix(),
        _ => None,
    };
    let prefix = prefix.map(shorten);
    let details = AuditDetails { target_name: name_target(state, &target), ..AuditDetails::default() }.into();
    let may_change_settings = matches!(command.authority(), Authority::Person(Right::Admin, _))
        || matches!(command, Command::UpdateLinkedRepo(_) | Command::CopyEnvironments(_));
    let compares = may_change_settings && state.release.has(Capability::AuditedSettings);
    Some(AuditDraft {
        record: AuditRecord { at: state.now, actor, action, repo, prefix, target, refusal, details },
        before: compares.then(|| Box::new(state.clone())),
    })
}

/// Names the run, job or attempt whose id is the target's first word.
fn name_target(state: &ClusterState, target: &str) -> Option<Arc<str>> {
    let id = target.split(' ').next().filter(|_| state.release.has(Capability::AuditedSettings))?;
    let job = id.parse::<JobId>().ok().or_else(|| id.parse::<AttemptId>().ok().map(|attempt| attempt.job));
    let run = state.runs.get(&job.map(|job| job.run).or_else(|| id.parse::<RunId>().ok())?)?;
    let name = match job {
        Some(job) => &state.jobs.get(&job)?.name,
        None => &run.name,
    };
    Some(shorten(&format!("#{} {name}", run.number)))
}

pub(crate) fn store_audit_record(
    state: &mut ClusterState,
    index: LogIndex,
    AuditDraft { mut record, before }: AuditDraft,
    reply: &Reply,
) {
    match reply {
        // The first request has its record already.
        Reply::Run { duplicate: true, .. } | Reply::Delivery { duplicate: true, .. } => return,
        Reply::Refused(refusal) => record.refusal = Some(shorten(&refusal.to_string())),
        _ => {}
    }
    // A submitted run exists only now.
    let target_name = record.details.target_name.take().or_else(|| name_target(state, &record.target));
    let changes = before.map(|before| audited_changes(&before, state)).unwrap_or_default();
    *record.details = AuditDetails { target_name, ..changes };
    state.audit.insert(index, Arc::new(record));
}

fn token_actor(state: &ClusterState, token: TokenId, entry: &Entry) -> Actor {
    Actor {
        name: state.holder_name(token).unwrap_or_else(|| Sender::Token(token).to_string().into()),
        person: state.tokens.get(&token).and_then(|token| token.person()),
        token: Some(token),
        address: *entry.from,
    }
}

/// Returns who is behind a command that came without a token.
fn other_actor(state: &ClusterState, command: &Command) -> Option<Actor> {
    let named = |name: String| Some(Actor { name: shorten(&name), ..Actor::default() });
    match command {
        Command::SignIn(sign_in) => Some(Actor {
            name: shorten(&sign_in.profile.name),
            person: Some(sign_in.person),
            token: Some(sign_in.token),
            address: sign_in.address,
        }),
        Command::RecordRefusedSignIn(record) => {
            Some(Actor { name: shorten(&record.name), address: record.address, ..Actor::default() })
        }
        Command::StartRerun(rerun) | Command::RereadRun(crate::RereadRun { rerun, .. })
            if rerun.is_from_forge =>
        {
            named(rerun.sender.clone())
        }
        Command::EnableRepo(enable) => named(format!("connection:{}", enable.connection)),
        Command::UpdateLinkedRepo(update) if update.facts.is_some() => {
            named(format!("connection:{}", state.repo_status(update.repo).link?.connection))
        }
        Command::CopyEnvironments(copy) => {
            named(format!("connection:{}", state.repo_status(copy.repo).link?.connection))
        }
        Command::RecordJobSecrets(record) => named(format!("node:{}", state.member_name(record.node)?)),
        Command::CreateLocalToken(create) => {
            let name = state.member_name(create.node).map(ToString::to_string);
            named(format!("node:{}", name.unwrap_or_else(|| create.node.to_string())))
        }
        Command::RelieveDisk(RelieveDisk { node, step: ReliefStep::ShortenHistory(_) }) => {
            named(format!("node:{}", state.member_name(*node)?))
        }
        Command::Join(join) => named(format!("node:{}", join.name)),
        _ => None,
    }
}

/// Returns a command's action and target. Programs depend on the actions (docs/operations/audit.md).
fn describe<'a>(
    state: &ClusterState,
    command: &'a Command,
    by: Option<TokenId>,
) -> Option<(&'a str, String)> {
    use Command as C;
    let node = |id| state.member_name(id).map_or_else(|| format!("{id}"), ToString::to_string);
    let token = |id: TokenId| format!("{id} {}", state.tokens.get(&id).map_or("", |token| &token.name));
    Some(match command {
        C::SubmitRun(submit) => ("run.submit", submit.run.id.to_string()),
        C::AcceptDelivery(accept) => ("run.dispatch", format!("{} {}", accept.id, accept.only_path)),
        C::AcceptTrial(AcceptTrial { trial, path, .. }) => {
            ("run.trial", format!("{} {path} secrets={}", trial.delivery, trial.has_secrets))
        }
        C::CancelDelivery(cancel) => ("delivery.cancel", cancel.delivery.to_string()),
        C::CancelRun(cancel) => ("run.cancel", cancel.run.to_string()),
        C::PauseRun(pause) => ("run.pause", pause.run.to_string()),
        C::PrioritizeRun(prioritize) => ("run.prioritize", prioritize.run.to_string()),
        C::ResumeRun(resume) => ("run.resume", resume.run.to_string()),
        C::DeleteRun(delete) => {
            let runs = state.runs_deleted_with(delete.run).into_iter().filter(|run| *run != delete.run);
            ("run.delete", runs.fold(delete.run.to_string(), |all, run| format!("{all} {run}")))
        }
        C::DeleteLogs(crate::DeleteLogs { run, job }) => {
            ("log.delete", job.map_or_else(|| run.to_string(), |job| format!("{run}.{job}")))
        }
        C::DeleteRunArtifact(delete) => ("artifact.delete", format!("{} {}", delete.run, delete.name)),
        C::ChooseMail(choose) => ("notification.choose", choose.address.clone().unwrap_or_default()),
        C::ApproveRun(approve) => ("run.approve", approve.run.to_string()),
        C::StartRollback(rollback) => ("job.rollback", rollback.to.to_string()),
        C::ReleaseJob(release) => ("job.release", release.job.to_string()),
        C::EnterJob(enter) => ("job.shell", format!("{} {}", enter.attempt, enter.program.command.join(" "))),
        C::StartRerun(rerun) | C::RereadRun(crate::RereadRun { rerun, .. }) => (
            if rerun.options.debug_seconds.is_some() { "run.debug" } else { "run.rerun" },
            rerun.of.to_string(),
        ),
        C::ReviewJob(review) => {
            (if review.approve { "job.approve" } else { "job.reject" }, review.job.to_string())
        }
        C::RecordJobSecrets(record) => {
            ("job.secrets", format!("{} {}", record.attempt, record.names.join(" ")))
        }
        C::PutRepo(put) => {
            let rootless = put.rootless_docker.map(|who| format!(" rootless_docker={}", who.as_str()));
            let retries = if *put.retries_flaky { " retry_flaky=true" } else { "" };
            let cancels = if *put.cancels_replaced { " cancel_replaced=true" } else { "" };
            (
                "repo.put",
                format!(
                    "{} docker={}{}{retries}{cancels}",
                    put.clone_url,
                    *put.docker,
                    rootless.unwrap_or_default()
                ),
            )
        }
        C::SwitchPreset(switch) => switch.describe(state),
        C::PutJobSchedule(put) => ("schedule.put", format!("{} {}", put.name, put.cron)),
        C::RemoveJobSchedule(remove) => ("schedule.remove", remove.name.to_string()),
        C::RefreshImages(_) => ("image.refresh", String::new()),
        C::SetRepoOptions(_) => ("repo.options", String::new()),
        C::RemoveRepo(_) => ("repo.remove", String::new()),
        C::EnableRepo(enable) => ("repo.enable", enable.connection.to_string()),
        C::DisableRepo(_) => ("repo.disable", String::new()),
        C::SwitchRepo(switch) => {
            (if switch.is_enabled { "repo.enable" } else { "repo.disable" }, String::new())
        }
        C::SwitchWorkflow(switch) => {
            (if switch.is_enabled { "workflow.enable" } else { "workflow.disable" }, switch.path.to_string())
        }
        C::UpdateLinkedRepo(update) => {
            let facts = update.facts.as_ref()?;
            (update_action(state, update.repo, facts)?, facts.name.to_string())
        }
        C::SetShadow(set) => match set.shadow {
            Some(shadow) => ("repo.shadow", format!("secrets={}", shadow.has_secrets)),
            None => ("repo.unshadow", String::new()),
        },
        C::ContinueRunNumbers(_) => ("repo.run_numbers", String::new()),
        C::SetPublic(set) => (if set.is_public { "repo.publish" } else { "repo.unpublish" }, String::new()),
        C::StoreSecret(store) => ("secret.put", store.scope.qualify(&store.name)),
        C::DeleteSecret(delete) => ("secret.remove", delete.scope.qualify(&delete.name)),
        C::StoreVariable(store) => ("variable.put", store.scope.qualify(&store.name)),
        C::DeleteVariable(delete) => ("variable.remove", delete.scope.qualify(&delete.name)),
        C::PutEnvironment(put) => ("environment.put", describe_environment(state, put)),
        C::CopyEnvironments(copy) if !copy.environments.is_empty() => {
            let all = Vec::from_iter(copy.environments.iter().map(|put| describe_environment(state, put)));
            ("environment.put", all.join("; "))
        }
        C::RemoveEnvironment(remove) => ("environment.remove", remove.name.clone()),
        C::RemoveCaches(remove) => ("cache.remove", format!("{} {}", remove.scope, remove.key_prefix)),
        C::PutRule(put) => ("notification.put", split_rule_name(&put.name).1.to_owned()),
        C::RemoveRule(remove) => ("notification.remove", split_rule_name(&remove.name).1.to_owned()),
        C::CreateToken(create) | C::CreateOwnToken(crate::CreateOwnToken(create)) => {
            let repos = create.grant.as_deref().map_or_else(String::new, describe_grant);
            ("token.create", format!("{} {} right={} {repos}", create.id, create.name, create.right.as_str()))
        }
        C::CreateLocalToken(crate::CreateLocalToken { token, .. }) => {
            ("token.create", format!("{} {} right={} local", token.id, token.name, token.right.as_str()))
        }
        C::CreateJoinToken(create) => ("token.create", format!("{} {} right=join", create.id, create.name)),
        C::RevokeToken(revoke) => ("token.revoke", token(revoke.id)),
        C::RevokeOwnToken(revoke) => ("token.revoke", token(revoke.id)),
        C::PutRole(put) => {
            let role = put.role.as_str();
            let who = state.principal_name(&put.principal);
            ("role.put", format!("{who} {role} {}", describe_grant(&put.grant)))
        }
        C::RemoveRole(remove) => {
            ("role.remove", format!("{} {}", state.principal_name(&remove.principal), remove.role.as_str()))
        }
        C::RemovePerson(remove) => ("person.remove", state.principal_name(&Principal::Person(remove.person))),
        C::PutConnection(put) => {
            let name = &put.name;
            let url = &put.settings.url;
            let [groups, all] = [&put.settings.groups, &put.settings.enable_all].map(|list| list.join(","));
            ("connection.put", format!("{name} {url} groups={groups} enable_all={all}"))
        }
        C::StoreConfig(store) => ("config.set", store.describe()),
        C::RemoveConnection(remove) => ("connection.remove", remove.name.to_string()),
        C::SignIn(sign_in) => ("sign_in", sign_in.connection.to_string()),
        C::RecordRefusedSignIn(record) => ("sign_in", record.connection.to_string()),
        C::OpenSession(open) => {
            let is_of_sign_in =
                by.and_then(|id| state.tokens.get(&id)).is_some_and(|token| token.is_sign_in());
            match (open.link_until, open.from) {
                // A retry, the second half of a person's sign-in, and a page's link for a failover.
                _ if state.sessions.contains(&open.key) => return None,
                (None, None) if is_of_sign_in => return None,
                (Some(_), Some(_)) => return None,
                (Some(_), None) => ("sign_in_link.create", String::new()),
                (None, _) => ("sign_in", String::new()),
            }
        }
        C::CloseSession(_) => ("sign_out", String::new()),
        C::SetDrain(set) => (if set.drain { "node.drain" } else { "node.undrain" }, node(set.node)),
        C::CreateWorkerToken(crate::CreateWorkerToken { token, grant }) => (
            "token.create",
            format!(
                "{} {} right=worker pool={} reusable={}",
                token.id, token.name, grant.pool, grant.is_reusable
            ),
        ),
        C::PutPool(put) => (
            "pool.put",
            format!(
                "{} provider={} max={}",
                put.0.name(),
                put.0.provider.as_deref().unwrap_or_default(),
                put.0.max
            ),
        ),
        C::RemovePool(remove) => ("pool.remove", remove.name.clone()),
        C::Join(join) => ("node.join", join.cluster_addr.clone()),
        C::RemoveMember(remove) => ("node.remove", remove.name.to_string()),
        C::PutPolicy(put) => {
            let pools =
                put.policy.pool_repos.iter().map(|(pool, repos)| format!("{pool}={}", repos.join(",")));
            ("policy.put", Vec::from_iter(pools).join(" "))
        }
        C::PutWorkflowPolicy(put) => {
            ("workflow_policy.put", format!("{} enforced={}", put.repos, put.policy.is_enforced))
        }
        C::RemoveWorkflowPolicy(remove) => ("workflow_policy.remove", remove.repos.clone()),
        C::ChangeNetworkList(list) if list.change == domain::ListChange::Remove => {
            ("network_list.remove", list.target.to_string())
        }
        C::ChangeNetworkList(list) => ("network_list.put", list.target.to_string()),
        C::RotateIdentityKey(rotate) => ("identity.rotate", format!("revoke={}", rotate.revokes)),
        C::RotateProvenanceKey(_) => ("provenance.rotate", String::new()),
        C::RebuildJob(rebuild) => {
            ("job.rebuild", format!("{} secrets={}", rebuild.job, rebuild.with_secrets))
        }
        C::RelieveDisk(RelieveDisk { step: ReliefStep::ShortenHistory(removal), .. }) => {
            ("storage.shorten_history", describe_removal(state, removal))
        }
        C::ForgetLostOutput(_) => ("storage.forget_lost", String::new()),
        C::RecordAction(record) => (&record.action, record.target.clone()),
        // A new command gets a record even if nobody has described it here.
        other => (other.name(), String::new()),
    })
}

/// Lists the rules that the command sets.
fn describe_environment(state: &ClusterState, put: &PutEnvironment) -> String {
    let names =
        |all: &Vec<Principal>| Vec::from_iter(all.iter().map(|one| state.principal_name(one))).join(",");
    let rules = [
        Some(format!("{} approval={}", put.name, put.approval)),
        put.prevent_self_review.map(|is_on| format!("prevent_self_review={is_on}")),
        put.reviewers.as_ref().map(|all| format!("reviewers={}", names(all))),
        put.refs.as_ref().map(|refs| format!("refs={}", refs.join(","))),
        put.wait_seconds.map(|seconds| format!("wait_seconds={seconds}")),
    ];
    Vec::from_iter(rules.into_iter().flatten()).join(" ")
}

fn describe_grant(grant: &Grant) -> String {
    let names = grant.repos.iter().map(String::as_str).chain(grant.ad_hoc.then_some("(ad hoc)"));
    Vec::from_iter(names).join(",")
}

fn shorten(text: &str) -> Arc<str> {
    let text = text.trim();
    shared_str(text.char_indices().nth(MAX_TEXT_CHARS).map_or(text, |(end, _)| &text[..end]))
}
