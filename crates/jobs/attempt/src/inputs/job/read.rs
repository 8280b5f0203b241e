//! Reads an attempt's inputs from the replicated state.

use std::sync::Arc;
use std::time::Duration;

use cluster_state::JobView;
use cluster_state::options::{DOCKER, KEEP_VOLUMES};
use domain::{
    AttemptId, Container, DockerAccess, Job, JobId, JobSpec, Material, MaterialKind, Repo, RepoId, Resource,
    Run, RunPurpose, Variables,
};
use job_context::contexts::{self, JobFacts, Platform, environment, identity_claims};
use job_protocol::work_wire::{CONTAINER_HOME, CONTAINER_PATHS_VARIABLE};
use job_services::Access;
use workflow::setup::{NoSetup, Setup};
use workflow::steps::StepSequencer;

use super::secrets::OpenedSecrets;
use super::{IDENTITY_SECRET, JobInputs, PASSED_PREFIX, RUNTIME_TOKEN, is_debug_enabled};
use crate::error::AttemptError;
use crate::inputs::containers::{JobContainers, VolumeOwner, docker_host_variable, remove_socket_volume};
use crate::inputs::error::InputsError;
use crate::inputs::network::JobNetwork;
use crate::inputs::notices::{excluded_notice, influence_notice, shadow_notice, warm_up_notice};
use crate::inputs::tokens::Tokens;
use crate::inputs::{mark_rules, setup, variables};
use crate::machine::size::JobSize;
use crate::machine::workspace::{Workspace, github_folder};
use crate::machine::{JobLayout, Machine};
use crate::node::permissions::JobPermissions;
use crate::node::reads::job_reads;
use crate::node::secrets::mask_secrets;
use crate::node::services::NodeServices;
use crate::node::toolkit;

/// The attempt whose inputs are read, with its records.
struct Reader<'a> {
    node: &'a NodeServices,
    machine: &'a dyn Machine,
    state: &'a JobView,
    own_attempt: AttemptId,
    slot: u16,
    purpose: RunPurpose,
    /// The attempt whose contexts the job sees. A side run sees those of the job that it repeats.
    attempt: AttemptId,
    job: &'a Job,
    run: &'a Run,
    repo: Option<(RepoId, &'a Repo)>,
}

impl JobInputs {
    /// `variables` holds the `vars` context. Secrets in the error are masked.
    pub(crate) fn read(
        node: &NodeServices,
        machine: &dyn Machine,
        attempt: AttemptId,
        slot: u16,
        variables: &Variables,
        tokens: Tokens,
    ) -> Result<Self, AttemptError> {
        let state = node.replica.view();
        let mut secrets = Vec::new();
        Reader::new(node, machine, &state, attempt, slot)
            .and_then(|reader| reader.read(variables, tokens, &mut secrets))
            .map_err(|error| AttemptError::job(mask_secrets(&error.to_string(), &secrets)))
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
        self.secrets.insert("identity tokens".to_owned(), storage::logs::IDENTITY_TOKEN_START.to_owned());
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

    /// Finds the set-up, and reduces the job to it if the attempt builds a snapshot. Call this last.
    fn find_setup(&mut self) -> Result<(), NoSetup> {
        if self.spec.expressions {
            self.setup = Setup::find(self.setup_inputs());
        }
        if self.is_builder {
            let steps = self.setup.clone()?.steps;
            Arc::make_mut(&mut self.spec).steps.truncate(steps);
            self.containers.extras.is_traced = true;
            self.env.retain(|name, _| !workflow::setup::names_run(name));
        }
        Ok(())
    }

    /// Ends the set-up before the first step whose lock file is not in the commit's `listing`.
    pub fn end_setup_at_missing_lock_file(&mut self, listing: &git::Listing) {
        let Ok(setup) = &self.setup else { return };
        // The files of a submodule are not listed.
        if listing.values().any(|(kind, _)| *kind == git::TrackedKind::Submodule) {
            return;
        }

        let mut missing = setup.lock_files.clone();
        missing.retain(|file| !listing.keys().any(|path| file.matches(path)));
        if missing.is_empty() {
            return;
        }

        self.setup = Setup::find_without(self.setup_inputs(), missing);
        if self.is_builder
            && let Ok(setup) = &self.setup
        {
            Arc::make_mut(&mut self.spec).steps.truncate(setup.steps);
        }
    }
}

impl<'a> Reader<'a> {
    fn new(
        node: &'a NodeServices,
        machine: &'a dyn Machine,
        state: &'a JobView,
        own_attempt: AttemptId,
        slot: u16,
    ) -> Result<Self, InputsError> {
        let purpose = state.purpose(own_attempt.job.run);
        let attempt = match purpose {
            RunPurpose::Build
            | RunPurpose::Trial
            | RunPurpose::Shadow
            | RunPurpose::WarmUp(_)
            | RunPurpose::Rollback => own_attempt,
            RunPurpose::Snapshot(job) => AttemptId { job, ..own_attempt },
            RunPurpose::Rebuild(original) => original,
        };

        let job = state.jobs().get(&attempt.job).ok_or(InputsError::UnknownJob(attempt.job))?;
        let run = state.runs().get(&attempt.job.run).ok_or(InputsError::UnknownJob(attempt.job))?;
        let repo = run.repo.and_then(|id| Some((id, state.repos().get(&id)?)));
        Ok(Self { node, machine, state, own_attempt, slot, purpose, attempt, job, run, repo })
    }

    /// Adds secrets to `secrets_to_mask` as soon as they are known, because an error may quote values computed from them.
    fn read(
        &self,
        variables: &Variables,
        tokens: Tokens,
        secrets_to_mask: &mut Vec<String>,
    ) -> Result<JobInputs, InputsError> {
        let mut secrets = OpenedSecrets::new(tokens.secrets, tokens.forge);
        secrets_to_mask.extend(secrets.values.values().cloned());

        let mut inputs = self.without_contexts(variables)?;
        inputs.forge_tokens = tokens.renewed;
        self.add_contexts(&mut inputs, &secrets, variables, tokens.toolkit.as_ref())?;
        // Values passed to a called workflow must be masked too.
        for (name, value) in contexts::secret_values(&inputs.contexts) {
            secrets_to_mask.push(value.clone());
            secrets.values.entry(format!("{PASSED_PREFIX}{name}")).or_insert(value);
        }
        self.add_secrets(&mut inputs, &secrets);
        inputs.restriction_notices.extend(tokens.notices);

        let container = self.add_containers(&mut inputs)?;
        self.add_notices(&mut inputs);
        self.add_own_container(&mut inputs, container);
        if let Some(access) = tokens.toolkit {
            self.add_toolkit(&mut inputs, access);
        }
        inputs.record_credentials(self.state, self.own_attempt.job, secrets.has_forge_token);

        inputs.find_setup()?;
        inputs.env.extend(inputs.container_env.clone());
        Ok(inputs)
    }

    fn repo(&self) -> Option<&'a Repo> {
        self.repo.map(|(_, repo)| repo)
    }

    fn spec(&self) -> Result<Arc<JobSpec>, InputsError> {
        let job = self.attempt.job;
        let spec = self.state.job_spec(job).map_err(|source| InputsError::Specification { job, source })?;
        let spec = spec.ok_or(InputsError::UnknownJob(job))?;
        Ok(if self.purpose.builds_snapshot() { setup::without_surroundings(&spec) } else { Arc::new(spec) })
    }

    /// Returns the inputs that need no expression and no secret.
    fn without_contexts(&self, variables: &Variables) -> Result<JobInputs, InputsError> {
        let spec = self.spec()?;
        let github_folder = github_folder(self.run, self.repo());
        if let Some(containers) = self.machine.containers() {
            containers.choose_temp_path(github_folder.as_deref());
        }
        let layout = self.machine.layout(github_folder.as_deref());
        // A machine of a driver has only one path for the workspace, and none of the features of containers.
        let github_folder = github_folder.filter(|_| !layout.is_remote());
        let debug_seconds = self.state.rerun_options(self.own_attempt.job.run).debug_seconds;

        Ok(JobInputs {
            spec,
            image: String::new(),
            containers: JobContainers::default(),
            env: Default::default(),
            network: JobNetwork::default(),
            forge_tokens: None,
            size: self.size(&layout),
            workspace: Workspace { path: layout.workspace.clone(), system: layout.system, github_folder },
            container_env: Variables::new(),
            setup: Err(NoSetup::InstallsNothing { end: None }),
            is_builder: self.purpose.builds_snapshot(),
            is_rebuild: self.purpose.rebuild_origin().is_some(),
            materials: variables::materials(self.state, self.attempt.job, variables),
            keep: debug_seconds.map(|seconds| Duration::from_secs(seconds.into())),
            restriction_notices: Vec::new(),
            used_secrets: Vec::new(),
            mark_rules: Default::default(),
            event: Arc::clone(&self.run.event),
            repo: self.repo.map(|(id, repo)| (id, repo.clone())),
            has_toolkit: false,
            fixed_variables: Variables::new(),
            contexts: Vec::new(),
            secrets: Default::default(),
            workflow_path: Arc::clone(&self.run.path),
            layout,
        })
    }

    fn size(&self, layout: &JobLayout) -> JobSize {
        let capacity =
            self.state.nodes().get(&self.node.options.node).map(|node| node.capacity).unwrap_or_default();
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        let mut size = JobSize::on_node(self.job, capacity, processors);
        size.reserved_cpu_millis = self.state.cpu_weight_millis(self.own_attempt.job.run, self.job);

        let may_borrow = self.run.event.may_use(Resource::IdleMemory) && !layout.is_remote();
        if self.job.sizing.borrows_memory() && may_borrow { size.with_idle_memory(capacity) } else { size }
    }

    /// Adds the contexts of expressions, and the variables that say the same.
    fn add_contexts(
        &self,
        inputs: &mut JobInputs,
        secrets: &OpenedSecrets,
        variables: &Variables,
        toolkit: Option<&Access>,
    ) -> Result<(), InputsError> {
        let spec = &inputs.spec;
        let layout = &inputs.layout;
        let [workspace, event_path, temp, tool_cache] =
            [&layout.workspace, &layout.event, &layout.temp, &layout.tool_cache]
                .map(|path| layout.system.native_path(path));
        let forge_api =
            toolkit::forge_api_url(self.state, self.own_attempt.job.run).filter(|_| spec.expressions);
        let api_url = toolkit.zip(forge_api).map(|(access, url)| access.api_url_for(&url));

        let facts = JobFacts {
            api_url: api_url.as_deref(),
            state: self.state,
            run: self.run,
            first: self.state.first_runs().get(&self.attempt.job.run),
            job: if spec.id.is_empty() { &self.job.key } else { spec.id.as_str() },
            attempt: self.attempt,
            repo: self.repo(),
            node: self.node.options.name.as_str(),
            platform: Platform {
                system: layout.system,
                architecture: &layout.architecture,
                tool_cache: &tool_cache,
            },
            workspace: &workspace,
            event_path: &event_path,
            temp: &temp,
            debug: inputs.keep.is_some() || is_debug_enabled(&secrets.values),
        };
        if spec.expressions {
            inputs.contexts =
                contexts::job_contexts(self.state, self.attempt.job, &facts, &secrets.of_job, variables)?;
            inputs.fixed_variables = environment::fixed_variables(facts).into_iter().collect();
        }
        inputs.env = environment::job_environment(spec, facts);
        Ok(())
    }

    fn add_secrets(&self, inputs: &mut JobInputs, secrets: &OpenedSecrets) {
        let has_secrets = !secrets.values.is_empty() || !secrets.of_job.excluded.is_empty();
        let reads = if has_secrets { job_reads(self.state, self.attempt.job) } else { Default::default() };
        let missed = secrets.of_job.excluded.iter().filter(|name| reads.names("secrets", name));
        inputs.restriction_notices.extend(missed.map(excluded_notice));
        inputs.used_secrets =
            secrets.of_job.all().into_keys().filter(|name| reads.may_read("secrets", name)).collect();

        inputs.mark_rules = mark_rules::read(
            self.state,
            self.own_attempt.job,
            &inputs.spec,
            &inputs.contexts,
            secrets.token(),
        );
        inputs.secrets = secrets.values.clone();
    }

    /// Adds the services, volumes, network and Docker engine. Returns the job's own container.
    fn add_containers(&self, inputs: &mut JobInputs) -> Result<Container, InputsError> {
        let event = &self.run.event;
        let sequencer = StepSequencer::new(inputs.sequencer_inputs());
        let mut container = sequencer.evaluate_container()?;
        let mut services = sequencer.evaluate_services()?;
        inputs.mark_rules.add_containers(&container, &services);
        let of_services = services.iter_mut().map(|service| &mut service.container);
        of_services.chain([&mut container]).for_each(containers::options::add_volumes_and_ports);

        let may_have_docker = !inputs.is_builder && !inputs.layout.is_remote();
        let docker =
            self.repo().filter(|_| may_have_docker).map(|repo| cluster_state::docker_access(repo, event));
        let has_engine = docker == Some(DockerAccess::Rootful);
        if !matches!(docker, None | Some(DockerAccess::Denied(_))) {
            remove_socket_volume(&mut container);
        }

        inputs.network = JobNetwork::new(&services, &inputs.layout.system.native_path(&inputs.layout.temp));
        for (name, value) in inputs.network.variables() {
            inputs.env.entry(name).or_insert(value);
        }
        inputs.env.extend(has_engine.then(docker_host_variable));

        let volumes = self.repo.map(|(repo, _)| VolumeOwner {
            repo,
            attempt: self.own_attempt,
            set: self.volume_set(),
            is_fresh: self.is_fresh_rerun() || self.expects_new_machine(),
        });
        inputs.containers =
            JobContainers::new(&container, &services, inputs.size, &inputs.workspace, volumes, has_engine)?;
        inputs.containers.docker = docker;
        inputs.containers.grant(containers::Rights::for_run(event.trust()));
        inputs.size.memory_option = inputs.containers.extras.options.memory;
        Ok(container)
    }

    /// Adds the lines that say what the job is denied.
    fn add_notices(&self, inputs: &mut JobInputs) {
        let event = &self.run.event;
        let notices = &mut inputs.restriction_notices;
        notices.extend(
            self.state.influences_on(self.own_attempt).iter().map(|one| influence_notice(one, event)),
        );
        notices.extend(inputs.network.warning());
        if let Some(mapping) = &*self.job.mapping {
            let [asked, given] =
                [&mapping.asked, &self.job.labels].map(|all| Vec::from_iter(all.iter()).join(", "));
            notices.push(format!("labels: the queue's policy maps [{asked}] to [{given}]"));
        }

        let is_denied = matches!(inputs.containers.docker, Some(DockerAccess::Denied(_)));
        if is_denied && self.repo().is_some_and(|repo| DOCKER.get(repo)) {
            notices.push(format!("no Docker engine: runs of the trust level `{}` get none", event.trust()));
        }
        notices.extend(event.shadow().map(shadow_notice));
        notices.extend(event.warm_up.is_some().then(|| warm_up_notice(event)));
        if event.is_trial() && !event.may_use(Resource::Secrets) {
            notices.push("this trial gets no secrets; `--with-secrets` asks for them".to_owned());
        }

        for name in &inputs.containers.temporary_volumes {
            notices.push(format!("volume {name} is empty and ends with the job: {}", self.why_volumes_end()));
        }
        notices.extend(inputs.containers.option_warnings());
    }

    fn volume_set(&self) -> domain::VolumeSet {
        self.state.volumes_for(self.own_attempt, self.node.options.node)
    }

    fn is_fresh_rerun(&self) -> bool {
        self.state.rerun_options(self.own_attempt.job.run).is_fresh
    }

    /// Until the cluster has the capability, nobody can set the option.
    fn expects_new_machine(&self) -> bool {
        self.state.release().has(domain::Capability::EmptyVolumes)
            && self.job.asked_labels().asks_for_hosted_runner()
            && !self.repo().is_some_and(|repo| KEEP_VOLUMES.get(repo))
    }

    fn why_volumes_end(&self) -> &'static str {
        let event = &self.run.event;
        let may_keep = self.volume_set() != domain::VolumeSet::OF_JOB;
        match event.is_trial() {
            _ if may_keep && self.is_fresh_rerun() => "this rerun is fresh",
            _ if may_keep => {
                "GitHub's hosted runners keep none; `troupe repo edit REPO --keep-volumes true` keeps it"
            }
            _ if self.purpose.rebuild_origin().is_some() => "this run is a rebuild",
            _ if event.warm_up.is_some() => "this run is a warm-up",
            _ if self.state.isolates_shadow(event) => "this run is in shadow",
            _ if self.state.foreign_influence(self.own_attempt).is_some() => {
                "this job is less trusted than its run"
            }
            true => "this run is a trial",
            false => "this run's trust level is too low",
        }
    }

    /// Adds the image and the variables of the job's own container.
    fn add_own_container(&self, inputs: &mut JobInputs, mut container: Container) {
        if let Some(names) = self.machine.containers().and_then(|containers| containers.names(self.slot)) {
            let context = inputs.containers.job_context(names);
            contexts::extend_job_context(&mut inputs.contexts, &context);

            if !container.image.is_empty() && inputs.spec.expressions {
                let of_options = &inputs.containers.extras.options.env;
                let sets_home = container.env.iter().chain(of_options).any(|(name, _)| name == "HOME");
                container.env.push((CONTAINER_PATHS_VARIABLE.to_owned(), "true".to_owned()));
                container.env.extend((!sets_home).then(|| ("HOME".to_owned(), CONTAINER_HOME.to_owned())));
            }
        }

        inputs.container_env = container.env;
        inputs.image = match container.image.is_empty() {
            true if inputs.layout.is_remote() => String::new(),
            true => self.node.image_for_job(self.state, self.repo(), &self.job.labels),
            false => container.image,
        };
    }

    /// Offers the services only to jobs that use expressions. Other jobs' logs are not masked and could leak the token.
    fn add_toolkit(&self, inputs: &mut JobInputs, access: Access) {
        let caches = contexts::cache_access(self.state, self.own_attempt.job);
        let Some(caches) = caches.filter(|_| inputs.spec.expressions) else { return };

        inputs.has_toolkit = true;
        inputs.env.extend(access.variables(self.own_attempt, &caches));
        inputs.add_identity(self.node, self.state, self.own_attempt, &access);
        // Register the token for masking, under a name that no repository secret can have.
        inputs.secrets.insert(RUNTIME_TOKEN.to_owned(), access.secret);
    }
}
