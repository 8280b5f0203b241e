//! `actions/checkout`: puts a commit of the run's repository, or of another one, into the workspace.

use std::path::Path;
use std::time::Instant;

use cluster_state::ReadPermission;
use domain::{
    BuiltinAction, CloneCredential, Influence, InfluenceCause, Material, MaterialKind, Merge, Repo, Resource,
    TrustLevel,
};
use egress::Trust;
use futures::FutureExt;
use git::{ActionRepository, CloneUrl, LargeFiles, ResolvedRef, Source, Sparse, Submodules, is_commit_id};
use job_context::contexts::urls;
use workflow::Remote;

use super::credentials::{Credentials, PushConfig};
use super::error::{CheckoutError, InvalidInput};
use super::inputs::{ActionInputs, check_inputs};
use super::{fork_guard, recorded_checkout, source_trust};
use crate::job_files::{self, JobFiles};
use crate::machine::files::CheckoutPlan;
use crate::machine::step::{RawInputs, StepContext};
use crate::steps::results::BuiltinOutput;

/// Maximum number of lines in `sparse-checkout`.
pub(super) const MAX_PATTERNS: usize = 1000;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CheckoutRequest {
    /// The repository to check out, as `OWNER/NAME`. Empty for the run's own repository.
    repository: String,
    /// For fetching submodules or another repository, and for pushing.
    credentials: Credentials,
    /// Whether to keep the credentials in the checkout, so that later steps can push.
    pub persist: bool,
    pub path: String,
    pub git_ref: String,
    pub depth: u32,
    pub tags: bool,
    pub clean: bool,
    pub sparse: Vec<String>,
    pub cone: bool,
    pub submodules: SubmoduleDepth,
    pub lfs: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SubmoduleDepth {
    None,
    Direct,
    All,
}

impl CheckoutRequest {
    /// Parses the action's inputs. `own` holds the names of the run's repository in Troupe and on its forge.
    pub fn from_inputs(inputs: &ActionInputs, own: [&str; 2]) -> Result<Self, CheckoutError> {
        let text = |name| inputs.get(name).to_owned();
        let is_true_or_empty = |name| inputs.get(name).is_empty() || inputs.is_true(name);
        let repository = match inputs.get("repository") {
            name if name.is_empty() || own.iter().any(|own| name.eq_ignore_ascii_case(own)) => "",
            name if Remote::parse(&format!("{name}@x")).is_some_and(|of| of.repository == name) => name,
            name => {
                return Err(InvalidInput {
                    input: "repository",
                    expected: "OWNER/NAME",
                    found: name.to_owned(),
                }
                .into());
            }
        };
        Ok(Self {
            repository: repository.to_owned(),
            credentials: Credentials {
                token: text("token"),
                key: text("ssh-key"),
                user: text("ssh-user"),
                known_hosts: text("ssh-known-hosts"),
                is_lenient: !is_true_or_empty("ssh-strict"),
            },
            persist: persists_credentials(inputs.0.iter().map(|(name, value)| (name, value))),
            path: text("path"),
            git_ref: text("ref"),
            depth: match inputs.get("fetch-depth") {
                "" => 1,
                // Like the published action, treat a negative number or a word as 0, which fetches all
                // commits.
                depth => depth.parse::<f64>().unwrap_or_default() as u32,
            },
            tags: inputs.is_true("fetch-tags"),
            clean: is_true_or_empty("clean"),
            sparse: parse_sparse_patterns(inputs.get("sparse-checkout"))?,
            cone: is_true_or_empty("sparse-checkout-cone-mode"),
            submodules: match inputs.get("submodules").to_ascii_lowercase().as_str() {
                "true" => SubmoduleDepth::Direct,
                "recursive" => SubmoduleDepth::All,
                _ => SubmoduleDepth::None,
            },
            lfs: inputs.is_true("lfs"),
        })
    }

    /// Returns the name under which the checkout is recorded, such as `self` or `acme/lib@v1`.
    fn source_name(&self) -> String {
        let repository = if self.repository.is_empty() { Material::OWN_REPOSITORY } else { &self.repository };
        if self.git_ref.is_empty() { repository.to_owned() } else { format!("{repository}@{}", self.git_ref) }
    }

    /// Returns the credentials to leave for later steps. They are empty if `persist-credentials` is off.
    pub fn persisted_credentials(&self) -> Credentials {
        if self.persist { self.credentials.clone() } else { Credentials::default() }
    }
}

/// Returns whether a checkout with these inputs leaves its token or key for later steps.
pub(crate) fn persists_credentials<'a>(inputs: impl IntoIterator<Item = (&'a String, &'a String)>) -> bool {
    let stated = inputs.into_iter().find(|(name, _)| name.eq_ignore_ascii_case("persist-credentials"));
    stated.is_none_or(|(_, value)| value.trim().eq_ignore_ascii_case("true"))
}

/// Converts a relative or absolute `path` to a normalized path relative to the workspace. Fails if the path
/// is outside the workspace.
pub fn relative_to_workspace(workspace: &str, path: &str) -> Result<String, CheckoutError> {
    let whole = safe_fs::normalized(&Path::new(workspace).join(path));
    let rest = whole.strip_prefix(workspace).map_err(|_| CheckoutError::OutsideWorkspace(path.to_owned()))?;
    Ok(rest.to_string_lossy().into_owned())
}

/// Parses the `sparse-checkout` input, which has one pattern per line.
fn parse_sparse_patterns(text: &str) -> Result<Vec<String>, CheckoutError> {
    let all: Vec<String> =
        text.lines().map(str::trim).filter(|line| !line.is_empty()).map(str::to_owned).collect();
    if all.len() > MAX_PATTERNS || all.iter().any(|pattern| pattern.len() > 1024) {
        return Err(CheckoutError::TooManyPatterns);
    }
    match all.iter().find(|pattern| pattern.starts_with('-')) {
        Some(bad) => {
            Err(InvalidInput { input: "sparse-checkout", expected: "no leading -", found: bad.clone() }
                .into())
        }
        None => Ok(all),
    }
}

fn is_cloned_with_credentials(repo: &Repo) -> bool {
    !matches!(repo.access.clone, CloneCredential::Nobody)
        || CloneUrl::parse(&repo.clone_url).is_ok_and(|url| url.embedded_token().is_some())
}

pub(super) async fn run(
    ctx: &StepContext,
    files: &JobFiles,
    version: u16,
    with: &RawInputs,
) -> Result<BuiltinOutput, CheckoutError> {
    let (id, repo) = ctx.repo.as_ref().ok_or(CheckoutError::NoRepository)?;
    let named = ctx.env.iter().rev().find(|(name, _)| name == "GITHUB_REPOSITORY");
    let inputs = check_inputs(ctx, BuiltinAction::Checkout, with).await;
    let mut request =
        CheckoutRequest::from_inputs(&inputs, [repo.name.as_str(), named.map_or("", |(_, name)| name)])?;
    request.path = relative_to_workspace(&ctx.workspace.path, &request.path)?;
    let allows_forks = inputs.is_true(fork_guard::ALLOW_UNSAFE_INPUT);
    if !request.repository.is_empty() {
        if !allows_forks {
            fork_guard::check_repository(
                &ctx.node.replica.view(),
                &ctx.event,
                &request.repository,
                &request.git_ref,
            )?;
        }
        return check_out_other_repository(ctx, files, version, request).await;
    }
    if is_cloned_with_credentials(repo) {
        let given = [request.credentials.token.as_str(), request.credentials.key.as_str()];
        ctx.require(ReadPermission::Contents, &given).await?;
    }
    let url = ctx.node.mirrors.clone_url(repo)?;
    let web = if url.is_http() { None } else { web_url(repo) };
    let PushConfig { origin, config } = request
        .persisted_credentials()
        .prepare(ctx, files, version, web.as_ref().unwrap_or(&url), &request.path)
        .await?;
    let name = request.source_name();
    let recorded = recorded_checkout::find(ctx, &name)?;
    let asked_ref = request.git_ref.clone();
    let CheckoutRequest { path, git_ref, depth, tags, .. } = request;
    // Fetch a commit by its id, so that one that is no longer on a branch is found too.
    let commit = git_ref.to_ascii_lowercase();
    let (built_ref, built_commit) = ctx.event.ref_and_commit();
    // Use the merge stored with the event. The forge may lack that commit, or may have replaced it since.
    let names_merge = |merge: &Merge| {
        commit == merge.commit
            || git_ref == merge.git_ref && (!merge.object.is_empty() || ctx.event.warm_up.is_some())
    };
    let merge = ctx.event.merge.as_deref().filter(|merge| git_ref.is_empty() || names_merge(merge));
    let (wanted_ref, wanted_commit) = match (git_ref.is_empty() || merge.is_some(), is_commit_id(&commit)) {
        (true, _) => (ctx.event.git_ref.clone(), ctx.event.commit.clone()),
        (false, true) => (String::new(), commit),
        (false, false) => recorded.clone().map_or((git_ref, String::new()), |at| (at.git_ref, at.commit)),
    };
    let node = &ctx.node;
    let credential_scope = repo.credential_scope(&ctx.event, &url.repository());
    let sparse =
        (!request.sparse.is_empty()).then_some(Sparse { patterns: request.sparse, cone: request.cone });
    let submodules = match request.submodules {
        SubmoduleDepth::None => None,
        nesting => Some(Submodules {
            mirrors: node.mirrors.clone(),
            repo: *id,
            url: url.clone(),
            credential_scope: credential_scope.clone(),
            // Mirrors fetched with credentials are shared between jobs, so a fork's job must not fetch even
            // with its own credentials.
            job_url: request
                .credentials
                .fetch_url(web.as_ref().unwrap_or(&url))?
                .filter(|_| ctx.event.may_use(Resource::Submodules)),
            recursive: nesting == SubmoduleDepth::All,
        }),
    };
    let large_files = request.lfs.then(|| LargeFiles { url: url.clone(), credential_scope });
    let source = Source { repo: *id, url, git_ref: wanted_ref, commit: wanted_commit };
    let since = Instant::now();
    // The mirror may have been made again since the job's start.
    node.mirrors.ensure_trial(node.replica.view().trial_pack(&ctx.event), &ctx.event, source.clone()).await?;
    let ResolvedRef { git_ref, commit } = match merge {
        Some(merge) => {
            node.mirrors.ensure_merge(&source, merge).await?;
            ResolvedRef { git_ref: built_ref.to_owned(), commit: built_commit.to_owned() }
        }
        None => node
            .mirrors
            .ensure_commit(&source)
            .await
            .map_err(|error| fetch_error(error, recorded.as_ref()))?,
    };
    // An earlier job may have pushed a tag after this node fetched the commit.
    if (depth == 0 || tags)
        && let Err(error) = node.mirrors.refresh(&source, since).await
    {
        ctx.output.warn(&format!("branches and tags may be out of date: {error}")).await;
    }
    if merge.is_none() {
        // Otherwise whoever may start a trial could have a trusted workflow check their code out.
        if commit != built_commit
            && node.mirrors.is_trial(*id, &commit).await
            && !node.mirrors.is_on_branch_or_tag(&source, &commit).await?
        {
            return Err(CheckoutError::TrialCommit(commit));
        }
        fork_guard::check_commit(&node.mirrors, &ctx.event, &source, &commit, allows_forks).await?;
        let found = ResolvedRef { git_ref: git_ref.clone(), commit: commit.clone() };
        if let Some(influence) = source_trust::judge(&node.mirrors, repo, &ctx.event, &source, &found).await?
        {
            let trusted_ref = inputs.get(source_trust::TRUSTED_REF_INPUT);
            source_trust::record(ctx, influence, &git_ref, trusted_ref).await?;
        }
    }
    record_source(ctx, name, &source.url, &git_ref, &commit).await?;
    // Like the published action, output the ref exactly as the step wrote it.
    let spelled = if merge.is_some() || source.git_ref.is_empty() || asked_ref.is_empty() {
        &git_ref
    } else {
        &asked_ref
    };
    let outputs = [("ref", spelled), ("commit", &commit)];
    let outputs = outputs.map(|(name, value)| (name.to_owned(), value.clone())).into();
    let plan = CheckoutPlan {
        own_repo: Some(*id),
        mirror: node.mirrors.dir(*id),
        origin,
        config,
        path,
        git_ref,
        commit,
        depth,
        tags,
        sparse,
        submodules,
        large_files,
        removes_untracked: request.clean,
    };
    write(ctx, files, repo.name.as_str(), plan).await?;
    Ok(BuiltinOutput { outputs, ..BuiltinOutput::default() })
}

async fn record_source(
    ctx: &StepContext,
    name: String,
    url: &CloneUrl,
    git_ref: &str,
    commit: &str,
) -> std::io::Result<()> {
    let resolved = format!("{}@{}", url.redacted(), if git_ref.is_empty() { commit } else { git_ref });
    ctx.node
        .record(
            ctx.attempt,
            Material { kind: MaterialKind::Source, name, digest: commit.to_owned(), resolved },
        )
        .await
}

fn fetch_error(source: git::Error, recorded: Option<&ResolvedRef>) -> CheckoutError {
    match recorded {
        Some(recorded) => CheckoutError::RecordedCommit { commit: recorded.commit.clone(), source },
        None => source.into(),
    }
}

/// Says which commit the job gets, and writes its files.
async fn write(
    ctx: &StepContext,
    files: &JobFiles,
    repository: &str,
    plan: CheckoutPlan,
) -> Result<(), CheckoutError> {
    let at = if plan.git_ref.is_empty() { String::new() } else { format!(" ({})", plan.git_ref) };
    ctx.output.write_line(&format!("Checking out commit {} of {repository}{at}", plan.commit)).await;
    Ok(job_files::checkout::write(ctx, files, plan).boxed().await?)
}

/// Returns the repository's web URL on its forge, if known.
fn web_url(repo: &Repo) -> Option<CloneUrl> {
    let server = urls::forge_urls(repo).server;
    CloneUrl::parse(&format!("{}/{}", server.trim_end_matches('/'), urls::repository_name(repo))).ok()
}

/// Checks out a commit of another repository of the same forge. Reads only what the step's `token`
/// or `ssh-key` allows: the job has no right to the credentials of the run's repository.
async fn check_out_other_repository(
    ctx: &StepContext,
    files: &JobFiles,
    version: u16,
    request: CheckoutRequest,
) -> Result<BuiltinOutput, CheckoutError> {
    // Do not take the server from environment variables: the job could name any server there.
    let server =
        ctx.repo.as_ref().map(|(_, repo)| urls::forge_urls(repo).server).filter(|server| !server.is_empty());
    let server = server.ok_or(CheckoutError::NoServer)?;
    if request.submodules != SubmoduleDepth::None || request.lfs {
        return Err(CheckoutError::OnlyForOwnRepository);
    }
    let url = CloneUrl::parse(&format!("{}/{}", server.trim_end_matches('/'), request.repository));
    let url = url.map_err(|source| CheckoutError::Url { input: "repository", source })?;
    let url = request.credentials.fetch_url(&url)?.unwrap_or(url);
    let repository = ActionRepository::new(url.clone(), Trust::Registered);
    let pinned = recorded_checkout::find(ctx, &request.source_name())?;
    let fetched = ctx.node.mirrors.fetch_other_repository(
        &repository,
        pinned.as_ref().map_or(&request.git_ref, |at| &at.commit),
        request.depth != 1 || request.tags,
    );
    let (mirror, ResolvedRef { git_ref, commit }) = fetched.await.map_err(|error| match error {
        git::Error::NoSuchCommit { wanted: None, .. } if request.credentials == Credentials::default() => {
            CheckoutError::NeedsCredentials(error)
        }
        error => fetch_error(error, pinned.as_ref()),
    })?;
    let git_ref = pinned.map_or(git_ref, |at| at.git_ref);
    if fork_guard::is_fork_of_event(&ctx.node.replica.view(), &ctx.event, &request.repository) {
        let cause = InfluenceCause::Source(request.repository.as_str().into());
        ctx.add_influences(vec![Influence { cause, level: TrustLevel::Fork }]).await?;
    }
    record_source(ctx, request.source_name(), &url, &git_ref, &commit).await?;
    let PushConfig { origin, config } =
        request.persisted_credentials().prepare(ctx, files, version, &url, &request.path).await?;
    let outputs = [("ref", &request.git_ref), ("commit", &commit)];
    let outputs = outputs.map(|(name, value)| (name.to_owned(), value.clone())).into();
    let sparse =
        (!request.sparse.is_empty()).then_some(Sparse { patterns: request.sparse, cone: request.cone });
    let plan = CheckoutPlan {
        own_repo: None,
        mirror,
        origin,
        config,
        path: request.path,
        git_ref,
        commit,
        depth: request.depth,
        tags: request.tags,
        sparse,
        submodules: None,
        large_files: None,
        removes_untracked: request.clean,
    };
    write(ctx, files, &request.repository, plan).await?;
    Ok(BuiltinOutput { outputs, ..BuiltinOutput::default() })
}
