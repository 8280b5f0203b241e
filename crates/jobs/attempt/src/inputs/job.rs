//! Everything that an attempt needs from the replicated state when it starts.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cluster_state::JobView;
use cluster_state::options::DOCKER;
use domain::{
    AttemptId, DockerAccess, Event, JobId, JobSpec, Material, MaterialKind, Repo, RepoId, Resource,
    RunPurpose, Variables,
};
use job_context::contexts::{self, JobFacts, Platform, environment, identity_claims};
use job_context::job_secrets::SecretError;
use job_protocol::work_wire::{CONTAINER_HOME, CONTAINER_PATHS_VARIABLE};
use job_services::Access;
use storage::logs::FilterSettings;
use workflow::expression::Value;
use workflow::setup::{NoSetup, Setup};
use workflow::steps;

use super::containers::{JobContainers, docker_host_variable, remove_socket_volume};
use super::error::InputsError;
use super::forge_tokens::ForgeTokens;
use super::head_checkout::{find_head_ref, without_head_ref};
use super::mark_rules::{self, JobToken};
use super::network::JobNetwork;
use super::notices::{excluded_notice, influence_notice, shadow_notice, warm_up_notice};
use super::setup;
use super::tokens::Tokens;
use crate::error::AttemptError;
use crate::machine::size::JobSize;
use crate::machine::workspace::{Workspace, github_folder};
use crate::machine::{JobLayout, Machine};
use crate::node::permissions::JobPermissions;
use crate::node::reads::job_reads;
use crate::node::secrets::{STEP_DEBUG, mask_secrets};
use crate::node::services::NodeServices;
use crate::node::toolkit;
use crate::steps::marking::MarkRules;

/// Prefix for the names of secrets that were passed to a called workflow.
const PASSED_PREFIX: &str = "given:";
const RUNTIME_TOKEN: &str = "the runtime token";
const IDENTITY_SECRET: &str = "the secret for identity tokens";

pub struct JobInputs {
    pub spec: Arc<JobSpec>,
    pub image: String,
    pub containers: JobContainers,
    /// Environment of the container.
    pub env: BTreeMap<String, String>,
    pub network: JobNetwork,
    /// None unless `github.token` comes from an App.
    pub(crate) forge_tokens: Option<ForgeTokens>,
    pub size: JobSize,
    pub workspace: Workspace,
    /// The part of `env` that `container.env` sets.
    pub container_env: Variables,
    pub setup: Result<Setup, NoSetup>,
    /// Whether the attempt builds a snapshot. `spec` then has only the set-up.
    pub is_builder: bool,
    /// Whether the attempt repeats another one. It then uses nothing that earlier jobs have left.
    pub is_rebuild: bool,
    /// The variables, secrets and permissions that the job uses.
    pub(crate) materials: Vec<Material>,
    /// How long the attempt is kept if it fails. None unless its run is for debugging.
    pub(crate) keep: Option<Duration>,
    /// Log lines that tell the user which secrets, volumes or Docker engine this run is denied.
    pub restriction_notices: Vec<String>,
    /// The names of the secrets that the job gets and appears to use, for the audit log.
    pub(crate) used_secrets: Vec<String>,
    pub(crate) mark_rules: MarkRules,
    pub event: Arc<Event>,
    pub repo: Option<(RepoId, Repo)>,
    /// Whether the job gets the cache and artifact services.
    pub has_toolkit: bool,
    /// Variables that no step can change.
    fixed_variables: Variables,
    contexts: Vec<(String, Value)>,
    secrets: BTreeMap<String, String>,
    /// Path of the workflow file.
    workflow_path: Arc<str>,
    pub(crate) layout: JobLayout,
}

impl JobInputs {
    /// Reads an attempt's inputs from the replicated state. `variables` holds the `vars` context. Secrets
    /// in the error are masked.
    pub(crate) fn read(
        node: &NodeServices,
        machine: &dyn Machine,
        attempt: AttemptId,
        slot: u16,
        variables: &Variables,
        tokens: Tokens,
    ) -> Result<Self, AttemptError> {
        let mut secrets = Vec::new();
        Self::build(node, machine, attempt, slot, variables, tokens, &mut secrets)
            .map_err(|error| AttemptError::job(mask_secrets(&error.to_string(), &secrets)))
    }

    /// Does the work of [`JobInputs::read`]. Adds secrets to `secrets_to_mask` as soon as they are known, because
    /// an error may quote values computed from them.
    fn build(
        node: &NodeServices,
        machine: &dyn Machine,
        attempt: AttemptId,
        slot: u16,
        variables: &Variables,
        tokens: Tokens,
        secrets_to_mask: &mut Vec<String>,
    ) -> Result<Self, InputsError> {
        let state = node.replica.view();
        let own_attempt = attempt;
        let purpose = state.purpose(own_attempt.job.run);
        // A side run sees the contexts of the job that it repeats.
        let attempt = match purpose {
            RunPurpose::Build
            | RunPurpose::Trial
            | RunPurpose::Shadow
            | RunPurpose::WarmUp(_)
            | RunPurpose::Rollback => own_attempt,
            RunPurpose::Snapshot(job) => AttemptId { job, ..own_attempt },
            RunPurpose::Rebuild(original) => original,
        };
        let is_builder = purpose.builds_snapshot();
        let is_rebuild = purpose.rebuild_origin().is_some();
        let debug_seconds = state.rerun_options(own_attempt.job.run).debug_seconds;
        let keep = debug_seconds.map(|seconds| Duration::from_secs(seconds.into()));
        let unknown = || InputsError::UnknownJob(attempt.job);
        let job = state.jobs().get(&attempt.job).ok_or_else(unknown)?;
        let run = state.runs().get(&attempt.job.run).ok_or_else(unknown)?;
        let spec: Arc<JobSpec> = state
            .job_spec(attempt.job)
            .map_err(|source| InputsError::Specification { job: attempt.job, source })?
            .map(Arc::new)
            .ok_or_else(unknown)?;
        let spec = if is_builder { setup::without_surroundings(&spec) } else { spec };
        let repo = run.repo.and_then(|id| Some((id, state.repos().get(&id)?.clone())));

        let github_folder = github_folder(run, repo.as_ref().map(|(_, repo)| repo));
        if let Some(containers) = machine.containers() {
            containers.choose_temp_path(github_folder.as_deref());
        }
        let layout = machine.layout(github_folder.as_deref());
        // A machine of a driver has only one path for the workspace, and none of the features of containers.
        let is_remote = layout.is_remote();
        let github_folder = github_folder.filter(|_| !is_remote);
        let workspace = Workspace { path: layout.workspace.clone(), system: layout.system, github_folder };
        let [native_workspace, event_path, temp, tool_cache] =
            [&layout.workspace, &layout.event, &layout.temp, &layout.tool_cache]
                .map(|path| layout.system.native_path(path));
        let capacity = state.nodes().get(&node.options.node).map(|node| node.capacity).unwrap_or_default();
        let mut size =
            JobSize::on_node(job, capacity, std::thread::available_parallelism().map_or(1, usize::from));
        size.reserved_cpu_millis = state.cpu_weight_millis(own_attempt.job.run, job);
        let may_borrow = run.event.may_use(Resource::IdleMemory);
        if job.sizing.borrows_memory() && may_borrow && !is_remote {
            size = size.with_idle_memory(capacity);
        }
        let id = if spec.id.is_empty() { &job.key } else { spec.id.as_str() };
        let mut job_secrets = tokens.secrets;
        let has_forge_token = tokens.forge.is_some();
        let has_stored_token = job_secrets.all().contains_key(contexts::TOKEN);
        if let Some(token) = tokens.forge {
            // A stored secret of this name takes precedence.
            job_secrets
                .repository
                .entry(contexts::TOKEN.to_owned())
                .or_insert(token.map_err(SecretError::Token));
        }
        let value = |(name, value): (&String, &Result<String, _>)| Some((name.clone(), value.clone().ok()?));
        let mut secrets: BTreeMap<String, String> = job_secrets.all().iter().filter_map(value).collect();
        // Also mask repository secrets that an environment secret of the same name hides: a caller may have
        // passed them on.
        let hidden =
            job_secrets.repository.iter().filter(|(name, _)| job_secrets.environment.contains_key(*name));
        secrets.extend(
            hidden
                .filter_map(value)
                .map(|(name, value)| (format!("{PASSED_PREFIX}{PASSED_PREFIX}{name}"), value)),
        );
        secrets_to_mask.extend(secrets.values().cloned());
        let forge_api = toolkit::forge_api_url(&state, own_attempt.job.run).filter(|_| spec.expressions);
        let api_url = tokens.toolkit.as_ref().zip(forge_api).map(|(access, url)| access.api_url_for(&url));
        let facts = JobFacts {
            api_url: api_url.as_deref(),
            state: &state,
            run,
            first: state.first_runs().get(&attempt.job.run),
            job: id,
            attempt,
            repo: repo.as_ref().map(|(_, repo)| repo),
            node: node.options.name.as_str(),
            platform: Platform {
                system: layout.system,
                architecture: &layout.architecture,
                tool_cache: &tool_cache,
            },
            workspace: &native_workspace,
            event_path: &event_path,
            temp: &temp,
            debug: keep.is_some() || is_debug_enabled(&secrets),
        };
        let (fixed_variables, contexts) = if spec.expressions {
            let contexts = contexts::job_contexts(&state, attempt.job, &facts, &job_secrets, variables)?;
            // Values passed to a called workflow must be masked too.
            for (name, value) in contexts::secret_values(&contexts) {
                secrets_to_mask.push(value.clone());
                secrets.entry(format!("{PASSED_PREFIX}{name}")).or_insert(value);
            }
            (environment::fixed_variables(facts).into_iter().collect(), contexts)
        } else {
            (Variables::new(), Vec::new())
        };
        let has_secrets = !secrets.is_empty() || !job_secrets.excluded.is_empty();
        let reads = if has_secrets { job_reads(&state, attempt.job) } else { Default::default() };
        let token = match secrets.get(contexts::TOKEN).cloned() {
            None => JobToken::None,
            Some(token) if has_stored_token => JobToken::Stored(token),
            Some(token) => JobToken::Issued(token),
        };
        let mut inputs = Self {
            mark_rules: mark_rules::read(&state, own_attempt.job, &spec, &contexts, token),
            env: environment::job_environment(&spec, facts),
            image: String::new(),
            containers: JobContainers::default(),
            network: JobNetwork::default(),
            forge_tokens: tokens.renewed,
            size,
            workspace: workspace.clone(),
            container_env: Variables::new(),
            setup: Err(NoSetup::InstallsNothing { end: None }),
            is_builder,
            is_rebuild,
            materials: super::variables::materials(&state, attempt.job, variables),
            keep,
            restriction_notices: job_secrets
                .excluded
                .iter()
                .filter(|name| reads.names("secrets", name))
                .map(excluded_notice)
                .collect(),
            used_secrets: job_secrets
                .all()
                .into_keys()
                .filter(|name| reads.may_read("secrets", name))
                .collect(),
            event: Arc::clone(&run.event),
            repo: repo.clone(),
            has_toolkit: false,
            fixed_variables,
            contexts,
            secrets,
            workflow_path: Arc::clone(&run.path),
            layout: layout.clone(),
            spec: Arc::clone(&spec),
        };
        inputs.restriction_notices.extend(tokens.notices);
        let sequencer = steps::StepSequencer::new(inputs.sequencer_inputs());
        let mut container = sequencer.evaluate_container()?;
        let mut services = sequencer.evaluate_services()?;
        inputs.mark_rules.add_containers(&container, &services);
        let of_services = services.iter_mut().map(|service| &mut service.container);
        of_services.chain([&mut container]).for_each(containers::options::add_volumes_and_ports);
        let notices = state.influences_on(own_attempt).iter().map(|one| influence_notice(one, &run.event));
        inputs.restriction_notices.extend(notices);
        let volumes = repo.as_ref().map(|(id, _)| (*id, state.volumes_for(own_attempt, node.options.node)));
        let docker = repo
            .as_ref()
            .filter(|_| !is_builder && !is_remote)
            .map(|(_, repo)| cluster_state::docker_access(repo, &run.event));
        let has_engine = docker == Some(DockerAccess::Rootful);
        let is_denied = matches!(docker, Some(DockerAccess::Denied(_)));
        if docker.is_some() && !is_denied {
            remove_socket_volume(&mut container);
        }
        inputs.network = JobNetwork::new(&services, &temp);
        inputs.restriction_notices.extend(inputs.network.warning());
        for (name, value) in inputs.network.variables() {
            inputs.env.entry(name).or_insert(value);
        }
        inputs.env.extend(has_engine.then(docker_host_variable));
        inputs.containers = JobContainers::new(&container, &services, size, &workspace, volumes, has_engine)?;
        inputs.containers.docker = docker;
        let level = run.event.trust();
        inputs.containers.grant(containers::Rights::for_run(level));
        if is_denied && repo.as_ref().is_some_and(|(_, repo)| DOCKER.get(repo)) {
            inputs
                .restriction_notices
                .push(format!("no Docker engine: runs of the trust level `{level}` get none"));
        }
        inputs.restriction_notices.extend(run.event.shadow().map(shadow_notice));
        inputs.restriction_notices.extend(run.event.warm_up.is_some().then(|| warm_up_notice(&run.event)));
        if run.event.is_trial() && !run.event.may_use(Resource::Secrets) {
            inputs
                .restriction_notices
                .push("this trial gets no secrets; `--with-secrets` asks for them".to_owned());
        }
        let why = match run.event.is_trial() {
            _ if is_rebuild => "this run is a rebuild",
            _ if run.event.warm_up.is_some() => "this run is a warm-up",
            _ if state.isolates_shadow(&run.event) => "this run is in shadow",
            _ if state.foreign_influence(own_attempt).is_some() => "this job is less trusted than its run",
            true => "this run is a trial",
            false => "this run's trust level is too low",
        };
        let temporary = |name| format!("volume {name} is empty and ends with the job: {why}");
        inputs.restriction_notices.extend(inputs.containers.temporary_volumes.iter().map(temporary));
        inputs.restriction_notices.extend(inputs.containers.option_warnings());
        inputs.size.memory_option = inputs.containers.extras.options.memory;
        if let Some(names) = machine.containers().and_then(|containers| containers.names(slot)) {
            let context = inputs.containers.job_context(names);
            contexts::extend_job_context(&mut inputs.contexts, &context);
        }
        let has_own_image = !container.image.is_empty() && spec.expressions;
        let is_container = machine.containers().is_some_and(|containers| containers.names(slot).is_some());
        let sets_home =
            container.env.iter().chain(&inputs.containers.extras.options.env).any(|(name, _)| name == "HOME");
        if has_own_image && is_container {
            container.env.push((CONTAINER_PATHS_VARIABLE.to_owned(), "true".to_owned()));
            container.env.extend((!sets_home).then(|| ("HOME".to_owned(), CONTAINER_HOME.to_owned())));
        }
        inputs.image = match container.image.is_empty() {
            true if is_remote => String::new(),
            true => node.image_for_job(&state, repo.as_ref().map(|(_, repo)| repo), &job.labels),
            false => container.image,
        };
        // Offer the services only to jobs that use expressions. Other jobs' logs are not masked and could
        // leak the token.
        let caches = contexts::cache_access(&state, own_attempt.job).filter(|_| spec.expressions);
        if let Some((access, caches)) = tokens.toolkit.zip(caches) {
            inputs.has_toolkit = true;
            inputs.env.extend(access.variables(own_attempt, &caches));
            inputs.add_identity(node, &state, own_attempt, &access);
            // Register the token for masking, under a name that no repository secret can have.
            inputs.secrets.insert(RUNTIME_TOKEN.to_owned(), access.secret);
        }
        inputs.record_credentials(&state, own_attempt.job, has_forge_token);
        inputs.env.retain(|name, _| !is_builder || !workflow::setup::names_run(name));
        inputs.containers.extras.is_traced = is_builder;
        inputs.env.extend(container.env.clone());
        inputs.container_env = container.env;
        if spec.expressions {
            inputs.setup = Setup::find(inputs.setup_inputs());
        }
        if is_builder {
            let steps = inputs.setup.clone()?.steps;
            Arc::make_mut(&mut inputs.spec).steps.truncate(steps);
        }
        Ok(inputs)
    }

    /// Notes what the job could deploy with. For a token of the forge, its permissions say that.
    fn record_credentials(&mut self, state: &JobView, job: JobId, has_forge_token: bool) {
        let secrets = self.used_secrets.iter().filter(|name| !has_forge_token || *name != contexts::TOKEN);
        let writes = JobPermissions::of(state, job).into_writes(has_forge_token);
        let names = secrets
            .map(|name| format!("the secret {name}"))
            .chain(writes.map(|name| format!("the permission {name}: write")));
        self.materials.extend(names.map(|name| Material::named(MaterialKind::Credential, name)));
    }

    /// Lets the job ask for identity tokens if it may, and tells it which permissions it lacks.
    fn add_identity(&mut self, node: &NodeServices, state: &JobView, attempt: AttemptId, access: &Access) {
        let permissions = JobPermissions::of(state, attempt.job);
        self.restriction_notices.extend(permissions.violations.iter().map(|one| one.message.clone()));
        if !permissions.asks_for_identity {
            return;
        }
        // Masked in any case, because the answer may differ after a restart of the node.
        self.secrets.insert(IDENTITY_SECRET.to_owned(), access.identity_secret.clone());
        let allowed = permissions.check_identity(state, attempt.job, &*node.peer);
        let subject = || identity_claims::subject(state, attempt).ok_or("the job or its repository is gone");
        self.restriction_notices.push(match allowed.and_then(|()| subject()) {
            Ok(subject) => {
                self.env.extend(access.identity_variables());
                self.mark_rules.has_identity = true;
                format!("the subject of this job's identity tokens is {subject}")
            }
            Err(why) => format!("no identity token: {why}"),
        });
    }

    pub(crate) fn sequencer_inputs(&self) -> steps::SequencerInput {
        if self.is_builder { self.setup_inputs() } else { self.whole_job_inputs() }
    }

    /// Returns the inputs with which a snapshot is built.
    pub fn setup_inputs(&self) -> steps::SequencerInput {
        let mut inputs = self.whole_job_inputs();
        if let Some(index) = self.head_ref() {
            inputs.spec = Arc::new(without_head_ref(&self.spec, index));
        }
        setup::builder_inputs(inputs)
    }

    /// Returns whether the set-up gets the event's own commit, even if the run builds a merge.
    pub(crate) fn checks_out_head(&self) -> bool {
        !self.is_builder && self.head_ref().is_some()
    }

    fn head_ref(&self) -> Option<usize> {
        find_head_ref(&self.spec, &self.event)
    }

    /// Returns whether `github.token` has a value.
    pub(crate) fn has_forge_token(&self) -> bool {
        self.secrets.contains_key(contexts::TOKEN)
    }

    /// Returns all values that `github.token` has had.
    pub(crate) fn job_tokens(&self) -> Vec<String> {
        let renewed = self.forge_tokens.iter().flat_map(|tokens| tokens.texts().map(str::to_owned));
        renewed.chain(self.secrets.get(contexts::TOKEN).cloned()).collect()
    }

    /// Returns the token for the cache and artifact services. Empty if the job has none.
    pub fn runtime_token(&self) -> &str {
        self.secrets.get(RUNTIME_TOKEN).map_or("", String::as_str)
    }

    fn whole_job_inputs(&self) -> steps::SequencerInput {
        steps::SequencerInput {
            spec: Arc::clone(&self.spec),
            path: self.workflow_path.to_string(),
            system: self.layout.system,
            workspace: self.workspace.native_path(),
            actions: self.layout.actions.clone(),
            node: format!("{}/node", self.layout.runtimes),
            contexts: self.contexts.clone(),
            fixed_env: self.fixed_variables.clone(),
            secrets: self.secrets.values().cloned().collect(),
        }
    }

    /// Returns the settings for scanning the job's output for workflow commands and secrets. Returns `None`
    /// for an ad hoc job.
    pub(crate) fn log_filter_settings(&self) -> Option<FilterSettings> {
        let debug = self.keep.is_some() || is_debug_enabled(&self.secrets);
        let named = |(name, value): (&String, &String)| {
            (name.trim_start_matches(PASSED_PREFIX).to_owned(), value.clone())
        };
        let renewed = || self.forge_tokens.iter().flat_map(ForgeTokens::texts).skip(1);
        let secrets = || {
            let renewed = renewed().map(|token| (contexts::TOKEN.to_owned(), token.to_owned()));
            self.secrets.iter().map(named).chain(renewed).collect()
        };
        let directories = self.layout.readable.clone();
        let remote = self.layout.remote.clone();
        self.spec.expressions.then(|| FilterSettings { secrets: secrets(), debug, directories, remote })
    }

    /// Returns a line for the start of the log.
    pub fn describe_token(&self) -> String {
        format!("token: {}", if self.has_forge_token() { "github.token is set" } else { "none" })
    }

    /// Returns the job's registry credentials for an image, if any. The name may begin with `docker://`.
    pub(crate) fn credentials_for(&self, image: &str) -> Option<(String, String)> {
        let image = image_name(image);
        match self.image == image {
            true => self.containers.credentials.clone(),
            false => self.containers.service_credentials(image),
        }
    }
}

/// Returns `IMAGE` from `docker://IMAGE`.
pub fn image_name(uses: &str) -> &str {
    uses.strip_prefix("docker://").unwrap_or(uses)
}

fn is_debug_enabled(secrets: &BTreeMap<String, String>) -> bool {
    secrets.get(STEP_DEBUG).is_some_and(|value| value == "true")
}
