//! The page that answers "is this safe to deploy?", before somebody approves a job, reruns it or rolls back to it.

use api::dto::{CommitList, DeploymentPreview};
use api::operations::deployments::PreviewDeployment;
use api::query::RunQueries;
use api::{Answer, Code, Problem};
use cluster_state::RerunScope;
use common::text::{count, shorten};
use domain::{JobId, Right, Run};
use maud::{Markup, html};

use super::{describe, describe_rules, record_values, url_of};
use crate::actions;
use crate::fragments::{cause, inputs, job_status, repo_name, run_link, run_title, short_commit, short_ref};
use crate::html::text::capitalized;
use crate::html::widgets::{answer, card, omitted_count};
use crate::html::{Page, Section, Status};
use crate::repos::{RepoVisit, checks};
use crate::visit::{Form, Visit, parse};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Decision {
    Approve,
    /// A rerun of the job, so the environment's rules apply as they are now.
    DeployAgain,
    RollBack,
}

struct Review<'a> {
    repo: RepoVisit<'a>,
    queries: RunQueries,
    job: JobId,
    run: Run,
    decision: Decision,
    preview: DeploymentPreview,
}

pub(crate) async fn page(visit: &Visit, job: &str, decision: Decision) -> Result<Page, Problem> {
    match Box::pin(Review::load(visit, job, decision)).await? {
        Some(review) => Ok(review.render(None).await),
        None => actions::confirmation(visit).await,
    }
}

/// Asks again if the environment has changed, or a warning has come, since the form was shown.
pub(crate) async fn submit(visit: &Visit, job: &str, decision: Decision, form: &Form) -> Answer {
    if form.is_checked("seen")
        && let Some(review) = Box::pin(Review::load(visit, job, decision)).await?
        && review.obstacle().is_none()
        && !review.facts().iter().all(|fact| form.list("seen").iter().any(|seen| seen == fact))
    {
        let problem = Problem::new(Code::Conflict, "the deployment's preview has changed");
        return Ok(visit.show_refusal(&review.render(Some(form)).await, &problem));
    }
    actions::perform(visit, form).await
}

impl<'a> Review<'a> {
    /// Returns None if the job has no environment.
    async fn load(visit: &'a Visit, job: &str, decision: Decision) -> Result<Option<Self>, Problem> {
        let job: JobId = parse("job", job)?;
        let queries =
            visit.runs().find(job.run.into()).await?.runs(&visit.api).for_reviews(Some(job.run)).await;
        let has_environment = queries.job_with_environment(job).is_some();
        let Some(run) = queries.run(job.run).filter(|_| has_environment).cloned() else { return Ok(None) };
        let Some(name) = repo_name(&queries, &run) else { return Ok(None) };
        let repo = RepoVisit::open(visit, name).await?;
        // If a rollback would be refused, the page says why, above the job's ordinary preview.
        let rollback = (decision == Decision::RollBack && queries.plan_rollback(job).is_ok()).then_some(true);
        let preview = visit.get(PreviewDeployment { job: job.to_string(), rollback }).await?;
        Ok(Some(Self { repo, queries, job, run, decision, preview }))
    }

    /// Returns what a decision rests on: the environment's deployment, and the codes of the warnings.
    fn facts(&self) -> Vec<&str> {
        let current = self.preview.current.as_ref().map_or("nothing", |current| &current.job);
        self.preview.warnings.iter().map(|warning| warning.code.as_str()).chain([current]).collect()
    }

    /// `outdated` is a form that was sent for other facts.
    async fn render(&self, outdated: Option<&Form>) -> Page {
        let Self { repo, queries, run, preview, .. } = self;
        let environment = shorten(&preview.environment, 60);
        let commit = short_commit(&preview.verdict.commit);
        let title = match self.decision {
            _ if queries.job_with_environment(self.job).is_none_or(|job| !queries.is_deploying_job(job)) => {
                format!("Run {commit} with the secrets of {environment}?")
            }
            _ if preview.rollback.is_some() && self.goes_back() => {
                format!("Roll {environment} back to {commit}?")
            }
            Decision::Approve => format!("Deploy {commit} to {environment}?"),
            Decision::DeployAgain | Decision::RollBack => format!("Deploy {commit} to {environment} again?"),
        };
        let checks = checks::cards(repo, queries, &preview.verdict).await;
        let body = html! {
            p.crumbs.muted {
                a href={ "/repos/" (repo.name) } { (repo.name) } " / " a href=(url_of(repo.name.as_str(), "")) { "Deployments" }
            }
            div.heading { h1 { (title) } }
            @if outdated.is_some() {
                p.notice.held role="alert" { "Nothing was started, because something has changed since you opened this page. Read it, and decide again." }
            }
            // The preview of a refused rollback is that of a rerun, which nobody has asked for.
            @if self.decision != Decision::RollBack || !preview.starts.is_empty() { (self.summary()) }
            div.card.change {
                div {
                    h2 { "Now in " (environment) }
                    @if let Some(current) = &preview.current { (describe(repo, current)) } @else { "No successful deployment is on record." }
                }
                div {
                    h2 { "After the job “" (shorten(&preview.record.full_name, 120)) "”" }
                    b { (run_title(run)) }
                    div.muted {
                        (repo.commit_link(&preview.verdict.commit)) " " span.tag { (shorten(short_ref(&run.event.git_ref), 40)) }
                        " · " (run_link(queries, self.job.run)) " · " (cause(queries, run)) " · " (repo.visit.time(run.created_at.0))
                    }
                    (record_values(&preview.record))
                }
            }
            (inputs(&preview.record.inputs))
            @if let Some(why) = self.obstacle() { p #obstacle.notice.waiting { span { (why) } } }
            @else { (self.form(outdated)) }
            div.columns {
                (checks)
                @if let Some(changes) = preview.changes.as_ref().filter(|all| all.added.total + all.removed.total > 0) {
                    div #commits { (self.commits("Removes", &changes.removed)) (self.commits("Adds", &changes.added)) }
                }
            }
        };
        // Only then, because each refresh asks git, and may ask the forge.
        let is_live = outdated.is_none()
            && self.facts().contains(&"checks_unfinished")
            && !self.facts().contains(&"changes_unknown");
        Page { is_live, ..Page::new(Section::Repos, title, body) }
    }

    fn goes_back(&self) -> bool {
        let DeploymentPreview { changes, current, record, .. } = &self.preview;
        let is_earlier_build = current.as_ref().is_some_and(|current| {
            (record.build, record.attempt) < (current.record.build, current.record.attempt)
        });
        changes
            .as_ref()
            .is_none_or(|changes| changes.removed.total > 0 || changes.added.total == 0 && is_earlier_build)
    }

    fn summary(&self) -> Markup {
        let DeploymentPreview { environment, warnings, changes, rollback, .. } = &self.preview;
        let (status, title) = match warnings.first() {
            None => (Status::Succeeded, "Looks safe: the checks have passed"),
            Some(worst) if worst.is_serious => (Status::Failed, "This may not be safe"),
            Some(_) => (Status::Held, "Look before you deploy"),
        };
        let details = html! {
            @for warning in warnings { p { (capitalized(&warning.message)) "." } }
            @match changes.as_ref().map(|changes| (changes.added.total, changes.removed.total)) {
                Some((0, 0)) => p { "This commit is in " (environment) " already, but inputs and files may differ." },
                Some((added, 0)) => p { "This moves " (environment) " forward by " (count(added as usize, "commit")) "." },
                Some((0, removed)) if rollback.is_some() => p { "This rollback removes " (count(removed as usize, "commit")) " from " (environment) "." },
                _ => {},
            }
            @if let Some(rollback) = rollback.as_ref().filter(|it| !it.reason.is_empty()) { p { "Its reason: “" (rollback.reason) "”" } }
        };
        answer(status, title, details)
    }

    fn rules(&self) -> Markup {
        let rules = self.queries.environment(self.repo.id, &self.preview.environment);
        html! { @if let Some(rules) = rules { (describe_rules(&self.queries.environment_view(self.repo.id, rules))) } }
    }

    /// Says why the visitor cannot decide anything here.
    fn obstacle(&self) -> Option<Markup> {
        let queries = &self.queries;
        let job = queries.job(self.job)?;
        if !self.repo.has_right(Right::Submit) {
            return Some(html! { "Your role lets you read this, but not decide it. " (self.rules()) });
        }
        if self.decision != Decision::Approve {
            let refusal = match self.decision {
                Decision::RollBack => queries.plan_rollback(self.job).err()?,
                _ => queries.jobs_to_rerun(self.job.run, RerunScope::Job(self.job.index)).err()?,
            };
            return Some(html! { (capitalized(&refusal.detail)) ". " (run_link(queries, self.job.run)) });
        }
        if !queries.needs_review(self.job) {
            return Some(
                html! { "This job does not wait for approval. " (job_status(queries, self.job, job).pill()) },
            );
        }
        queries
            .check_reviewer(self.job, false)
            .is_err()
            .then(|| html! { "You are not one of its reviewers. " (self.rules()) })
    }

    fn form(&self, outdated: Option<&Form>) -> Markup {
        let typed = |field: &str| outdated.map_or("", |form| form.get(field));
        let is_risky = self.preview.warnings.iter().any(|warning| warning.is_serious);
        html! {
            form #decision.card.padded.stack method="post" {
                (self.repo.visit.hidden_fields())
                input type="hidden" name="seen" value=(self.facts().join("\n"));
                @if self.decision == Decision::Approve {
                    @let refusal = self.queries.check_reviewer(self.job, true).err();
                    @if let Some(refusal) = &refusal { div { "You cannot approve it: " (refusal.detail) "." } }
                    (actions::comment_field(typed("comment")))
                    div.actions {
                        @if refusal.is_none() { button.primary[!is_risky].risky[is_risky] { "Approve job" @if is_risky { " anyway" } } }
                        // The address is relative, so that it also works below a path.
                        button.danger formaction="reject" { "Reject job" }
                    }
                } @else if self.decision == Decision::RollBack {
                    (actions::rollback_consequences(&self.queries, self.job, typed("reason")).unwrap_or_default())
                    (actions::fork_warning(&self.run))
                    div.actions { button.primary { @if self.goes_back() { "Roll back" } @else { "Deploy again" } } span.muted { (self.rules()) } }
                } @else {
                    (actions::rerun_consequences(&self.queries, self.job.run, RerunScope::Job(self.job.index)).unwrap_or_default())
                    (actions::fork_warning(&self.run))
                    div.actions { button.primary { "Deploy again" } span.muted { (self.rules()) } }
                }
            }
        }
    }

    fn commits(&self, verb: &str, list: &CommitList) -> Markup {
        let rows = html! {
            ul.rows {
                @for one in &list.items {
                    li.row { (self.repo.commit_link(&one.id)) div.grow { (one.title) span.muted { " · " (one.author) } } }
                }
            }
            (omitted_count(list.total as usize, list.items.len()))
        };
        html! { @if list.total > 0 { (card(&format!("{verb} {}", count(list.total as usize, "commit")), rows)) } }
    }
}
