//! Everything that an attempt needs from the replicated state when it starts.

mod read;
mod secrets;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use domain::{Event, JobSpec, Material, Repo, RepoId, Variables};
use job_context::contexts;
use storage::logs::FilterSettings;
use workflow::expression::Value;
use workflow::setup::{NoSetup, Setup};
use workflow::steps;

use super::containers::JobContainers;
use super::forge_tokens::ForgeTokens;
use super::head_checkout::{find_head_ref, without_head_ref};
use super::network::JobNetwork;
use super::setup;
use crate::machine::JobLayout;
use crate::machine::size::JobSize;
use crate::machine::workspace::Workspace;
use crate::node::secrets::STEP_DEBUG;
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
