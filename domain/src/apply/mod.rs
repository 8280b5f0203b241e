//! Applies commands, with one file for each family of commands. Deterministic in `(state, index, entry)`.
//!
//! Each function checks everything first. It changes the state only when nothing can be refused any more.

mod admit;
mod announcing;
mod approvals;
mod artifacts;
mod attempts;
mod backups;
mod caches;
mod cancel_delivery;
mod cancelling;
mod changes;
mod checking;
mod cluster;
mod copies;
mod deciding;
mod deliveries;
mod environment_rules;
mod environment_secrets;
mod environment_variables;
mod environments;
mod expansions;
mod finishing;
mod groups;
mod jobs;
mod joining;
mod keys;
mod later;
mod logs;
mod lost_output;
mod members;
mod missing_labels;
mod nodes;
mod notifications;
mod numbers;
mod occupying;
mod open_limits;
mod outbox;
mod partial_reruns;
mod pausing;
mod placing;
mod policy;
mod releases;
mod reports;
mod repos;
mod request_keys;
mod rerun_plan;
mod reruns;
mod resealing;
mod reserving;
mod retention;
mod retrying;
mod reviews;
mod rules;
mod runs;
mod secret_limits;
mod secrets;
mod sessions;
mod settings;
mod settling;
mod tokens;
mod triggers;
mod variables;

pub use admit::Hold;
pub use announcing::{AnnounceContents, AnnounceTraits};
pub use artifacts::{DeleteArtifact, ExpireArtifacts, PutArtifact};
pub use backups::RecordBackup;
pub use cancel_delivery::CancelDelivery;
pub use copies::{AddCopies, DropCopies};
pub use environment_secrets::{PutEnvironmentSecret, RemoveEnvironmentSecret};
pub use environment_variables::{PutEnvironmentVariable, RemoveEnvironmentVariable};
pub use finishing::{FinishAttempt, FreeSlot};
pub use keys::AnnounceKeys;
pub use later::LaterCommand;
pub use logs::SealLogs;
pub use lost_output::{ForgetLostOutput, LostOutput};
pub use missing_labels::ExpireJobs;
pub use notifications::{ReportNotification, SendResult};
pub use outbox::{JobStatusSent, RefusedStatus, ReportStatus};
pub use partial_reruns::RerunJobs;
pub use policy::PutPolicy;
pub use releases::RaiseRelease;
pub use repos::is_same_source;
pub use rerun_plan::RerunScope;
pub use resealing::Reseal;
pub use reserving::{EndReservation, Reserve};
pub use rules::{PutRule, RemoveRule, ResealRule};
pub use secret_limits::{PutLimitedSecret, SecretLimits};
pub use sessions::{CloseSession, OpenSession, Session};
pub use settings::{AdoptSettings, AnnounceSettings};

use crate::{
    Change, ClusterState, Command, Effect, Entry, Fence, JobId, LogIndex, Refusal, Release, Reply, Repo,
    RunId, Token, TokenId, shared,
};

/// Maximum number of old keys that one entry removes, so that no entry is slow.
const KEYS_FORGOTTEN_PER_ENTRY: usize = 16;

/// The context in which one entry is applied.
struct Applying<'a> {
    state: &'a mut ClusterState,
    /// This entry's log index.
    fence: Fence,
    effects: Vec<Effect>,
    changes: &'a mut Vec<Change>,
    /// Runs that changed as a side effect of the command. They are settled after the command is done.
    touched: Vec<RunId>,
    /// The API token that asked for the command, if any.
    by: Option<TokenId>,
}

type Answer = Result<Reply, Refusal>;

impl ClusterState {
    /// Applies one committed entry. Deterministic in `(self, index, entry)`. Never fails: a command that
    /// cannot be done returns [`Reply::Refused`]. It then changes only the replicated time and the remembered
    /// keys.
    pub fn apply(&mut self, index: LogIndex, entry: &Entry) -> (Reply, Vec<Effect>) {
        self.apply_with_changes(index, entry, &mut Vec::new())
    }

    /// As [`Self::apply`], and appends the changes of runs, jobs and nodes to `changes`.
    pub fn apply_with_changes(
        &mut self,
        index: LogIndex,
        entry: &Entry,
        changes: &mut Vec<Change>,
    ) -> (Reply, Vec<Effect>) {
        self.now = self.now.max(entry.at);
        let (fence, by) = (Fence(index), *entry.by);
        let mut applying =
            Applying { state: self, fence, effects: Vec::new(), changes, touched: Vec::new(), by };
        applying.forget_old_keys(KEYS_FORGOTTEN_PER_ENTRY);
        let allowed = applying.state.still_allows(entry);
        let reply = allowed.and_then(|()| applying.command(&entry.command)).unwrap_or_else(Reply::Refused);
        while let Some(run) = applying.touched.pop() {
            applying.settle(run);
        }
        let effects = applying.effects;
        (reply, effects)
    }
}

impl Applying<'_> {
    /// Whether features of the second release may be used.
    fn is_second(&self) -> bool {
        self.state.release >= Release::SECOND
    }

    /// Whether features of the third release may be used.
    fn is_third(&self) -> bool {
        self.state.release >= Release::THIRD
    }

    /// Records why a job did not succeed, unless a reason is already recorded.
    fn because(&mut self, id: JobId, why: &str) {
        if self.is_second() && !why.is_empty() && !self.state.reasons.contains(&id) {
            self.state.reasons.insert(id, clipped(why));
        }
    }

    fn command(&mut self, command: &Command) -> Answer {
        match command {
            Command::InitCluster { cluster, token, token_hash } => {
                self.init_cluster(*cluster, *token, *token_hash)
            }
            Command::CreateToken { id, name, hash, right, expires_at } => {
                let (name, created_at) = (name.clone(), self.state.now);
                let token = Token { name, hash: *hash, right: *right, created_at, expires_at: *expires_at };
                self.create_token(*id, token)
            }
            Command::RevokeToken { id } => self.revoke_token(*id),
            Command::RegisterNode(facts) => self.register_node(facts),
            Command::SetDrain { node, drain, until, life } => self.set_drain(*node, *drain, *until, *life),
            Command::LoseNode { node, boot } => self.lose_node(*node, *boot),
            Command::PutRepo {
                id,
                name,
                clone_url,
                webhook_secret,
                labels,
                access,
                approve_forks,
                docker,
                shares_actions,
                public_badges,
                checks,
                trust,
                renamed,
                over,
            } => {
                let (webhook_secret, access) = (webhook_secret.clone(), access.clone());
                let (name, clone_url, labels) = (name.clone(), clone_url.clone(), labels.clone());
                let (next_number, created_at) = (1, self.state.now);
                let (approve_forks, docker, shares_actions) = (*approve_forks, *docker, *shares_actions);
                let repo = Repo {
                    name,
                    clone_url,
                    webhook_secret,
                    access,
                    approve_forks,
                    labels,
                    next_number,
                    created_at,
                    version: self.fence,
                    docker,
                    shares_actions,
                    public_badges: *public_badges,
                    checks: *checks,
                    trust: trust.clone(),
                };
                self.put_repo(*id, repo, *over, **renamed)
            }
            Command::RemoveRepo { id } => self.remove_repo(*id),
            Command::AcceptDelivery { id, repo, key, digest, event, only_path } => {
                self.accept_delivery(*id, *repo, key, *digest, event, only_path)
            }
            Command::AssignExpansion { delivery, node } => self.assign_expansion(*delivery, *node),
            Command::ExpandDelivery {
                delivery,
                fence,
                commit,
                git_ref,
                payload,
                runs,
                reason,
                triggers,
                numbers_from,
                merge,
                verified,
            } => {
                let found = expansions::Found { commit, git_ref, payload, merge, verified };
                let made = (runs.as_slice(), reason.as_str(), *numbers_from);
                self.expand_delivery(*delivery, *fence, found, made, triggers.as_ref())
            }
            Command::DeferDelivery { delivery, fence, reason, not_before } => {
                self.defer_delivery(*delivery, *fence, reason, *not_before)
            }
            Command::SubmitRun { key, digest, sender, run, max_open_jobs } => {
                self.submit_run(key, *digest, sender, run, *max_open_jobs)
            }
            Command::Rerun { id, of, sender, key } => self.rerun_once(*id, (*of, None), sender, key),
            Command::CancelRun { run, force } => self.cancel_run(*run, *force),
            Command::Place { placements } => self.place(placements),
            Command::Unplace { attempt, fence, reason } => self.unplace(*attempt, *fence, reason),
            Command::Report(report) => self.report(report),
            Command::NoticeSent { run, fence } => self.notice_sent(*run, *fence),
            Command::ForgetRuns { runs } => self.forget_runs(runs),
            Command::CreateJoinToken { id, name, hash, expires_at } => {
                self.create_join_token(*id, name, *hash, *expires_at)
            }
            Command::Join { token_hash, node, name, cluster_addr, request } => {
                let joining = joining::Joining { node: *node, name, cluster_addr, request: *request };
                self.join(*token_hash, &joining)
            }
            Command::RemoveMember { node, name } => self.remove_member(*node, name),
            Command::PauseRun { run, sender } => self.pause_run(*run, sender),
            Command::ResumeRun { run } => self.resume_run(*run),
            Command::DecideJob { job, verdict } => self.decide_job(*job, verdict),
            Command::ApproveRun { run, sender } => self.approve_run(*run, sender),
            Command::PutSecret { repo, name, value } => self.put_secret(*repo, name, value),
            Command::RemoveSecret { repo, name } => self.remove_secret(*repo, name),
            Command::PutCache { repo, entry, most_bytes } => self.put_cache(*repo, entry, *most_bytes),
            Command::UseCache { repo, scope, key, version } => {
                self.use_cache(&(*repo, shared(scope), shared(key), *version))
            }
            Command::RemoveCaches { repo, scope, key_prefix } => self.remove_caches(*repo, scope, key_prefix),
            Command::Tick { id, repo, path, cron, zone, due } => {
                self.tick(*id, *repo, (path, cron, zone), *due)
            }
            Command::PutVariable { repo, name, value } => self.put_variable(*repo, name, value),
            Command::RemoveVariable { repo, name } => self.remove_variable(*repo, name),
            Command::PutEnvironment { repo, name, approval, prevent_self_review, refs, wait_seconds } => {
                let rules = environments::NewRules {
                    approval: *approval,
                    prevent_self_review: **prevent_self_review,
                    refs: refs.as_deref(),
                    wait_seconds: **wait_seconds,
                };
                self.put_environment(*repo, name, rules)
            }
            Command::RemoveEnvironment { repo, name } => self.remove_environment(*repo, name),
            Command::ReviewJob { job, approve, sender } => self.review_job(*job, *approve, sender),
            Command::EndBackoff { job } => self.end_backoff(*job),
            Command::Later(later) => later.apply(self),
        }
    }
}

fn not_found(what: &str, id: impl std::fmt::Display) -> Refusal {
    Refusal::NotFound { what: what.to_owned(), id: id.to_string() }
}

fn invalid(field: &str, why: impl Into<String>) -> Refusal {
    Refusal::Invalid { field: field.to_owned(), why: why.into() }
}

fn wrong_state(what: impl std::fmt::Display, state: impl std::fmt::Display, wanted: &str) -> Refusal {
    Refusal::WrongState { what: what.to_string(), state: state.to_string(), wanted: wanted.to_owned() }
}

/// Cuts a reason to the 2,000 characters that are kept.
fn clipped(reason: &str) -> std::sync::Arc<str> {
    crate::shared(&reason.chars().take(2000).collect::<String>())
}
