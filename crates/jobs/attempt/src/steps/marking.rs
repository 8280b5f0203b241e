//! Decides whether an order can act outside the cluster, and so needs the attempt's mark (docs/adr/0054). Pure.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_state::has_deploying_words;
use domain::{BuiltinAction, Container, JobSpec, MarkCause, Service, SpecText, StepSpec, Variables};
use workflow::ContextReads;
use workflow::steps::{Args, StepOrder, StepWork};

use crate::builtin::checkout::persists_credentials;

/// `fromJSON`, `toJSON` or `format` may change a secret that has one of these, so that its value is not recognized.
const SYNTAX: [char; 6] = ['"', '\'', '\\', '{', '}', '['];

/// What a job has that lets its steps act outside the cluster.
#[derive(Debug, Default)]
pub struct MarkRules {
    pub spec: Arc<JobSpec>,
    /// Marks the job at its first step, whatever that is.
    pub from_start: Option<MarkCause>,
    /// Whether a service gets a credential. The mark must then precede the containers' start.
    pub has_acting_service: bool,
    /// Marks the first step that runs a program, since each gets the variables with which it can ask.
    pub has_identity: bool,
    /// The `secrets` context, without the job's token.
    pub secrets: BTreeMap<String, String>,
    /// The value of `github.token`, if it may write.
    pub token: Option<(String, MarkCause)>,
    /// Whether the job's definition has words such as "deploy". Text from its event must not mark it.
    pub has_words: bool,
}

impl MarkRules {
    /// Returns whether any step of the job may need the mark.
    #[must_use]
    pub fn may_mark(&self) -> bool {
        if self.from_start.is_some() || self.has_identity || self.has_words || self.token.is_some() {
            return true;
        }
        !self.secrets.is_empty() && {
            let reads = ContextReads::from_job(&self.without_logins());
            self.secrets.keys().any(|name| reads.may_pass_on("secrets", name))
        }
    }

    /// Returns None if the order can only change the job's own files and results.
    #[must_use]
    pub fn cause_for(&self, order: &StepOrder) -> Option<MarkCause> {
        let of_order = match &order.what {
            StepWork::Run { argv, script, cwd, env, .. } => {
                self.cause_for_program(order, script, argv.iter().chain([cwd]), env)
            }
            StepWork::Docker { entrypoint, args, with, env, .. } => {
                let command = match args {
                    Args::Text(text) => format!("{entrypoint} {text}"),
                    Args::List(list) => format!("{entrypoint} {}", list.join(" ")),
                };
                self.cause_for_program(order, &command, with.values(), env)
            }
            // The later steps find the checkout's token or key in their workspace.
            StepWork::Native { what: BuiltinAction::Checkout, with, post: None, .. }
                if persists_credentials(with) =>
            {
                let is_credential =
                    |name: &String| ["token", "ssh-key"].contains(&&*name.to_ascii_lowercase());
                let credentials = with.iter().filter(|(name, _)| is_credential(name));
                self.credential_in(&Vec::from_iter(credentials.map(|(_, value)| value.as_str())), order)
            }
            // The node itself runs these, and keeps their inputs from the job.
            StepWork::Native { .. } => None,
        };
        self.from_start.or(of_order)
    }

    fn cause_for_program<'a>(
        &self,
        order: &StepOrder,
        command: &'a str,
        inputs: impl Iterator<Item = &'a String>,
        env: &'a Variables,
    ) -> Option<MarkCause> {
        let values = inputs.chain(env.iter().map(|(_, value)| value));
        let texts = Vec::from_iter(values.map(String::as_str).chain([command]));
        let has_words =
            || self.has_words && self.step(order).is_some_and(|step| has_deploying_words(step, command));

        let identity = self.has_identity.then_some(MarkCause::IdentityToken);
        let credential = identity.or_else(|| self.credential_in(&texts, order));
        credential.or_else(|| has_words().then_some(MarkCause::Words))
    }

    fn step(&self, order: &StepOrder) -> Option<&StepSpec> {
        self.spec.steps.get(usize::from(order.step))
    }

    /// Only a workflow's own expressions see `secrets`, so a step has none but those that it or the job's `env` names.
    fn credential_in(&self, texts: &[&str], order: &StepOrder) -> Option<MarkCause> {
        let reads = || {
            let of_step = self.step(order).into_iter().flat_map(StepSpec::texts);
            let of_job = self.spec.env.iter().map(|(_, value)| SpecText::Template(value));
            ContextReads::from_texts(of_step.chain(of_job))
        };
        self.credential_among(texts, reads)
    }

    /// Looks for credentials in the evaluated containers. Only the node uses their logins for registries.
    pub fn add_containers(&mut self, own: &Container, services: &[Service]) {
        let of_services = self.credential_of(services.iter().map(|service| &service.container));
        self.has_acting_service = of_services.is_some();
        self.from_start = self.from_start.or(of_services).or(self.credential_of([own]));
    }

    fn credential_of<'a>(&self, containers: impl IntoIterator<Item = &'a Container>) -> Option<MarkCause> {
        let mut texts = Vec::new();
        for container in containers {
            texts.extend(container.env.iter().map(|(_, value)| value.as_str()));
            texts.extend([&container.options, &container.entrypoint, &container.command].map(String::as_str));
        }

        // Most jobs give their containers nothing, and need no copy of their specification.
        if texts.iter().all(|text| text.is_empty()) {
            return None;
        }
        let without_steps = || JobSpec { steps: Vec::new(), outputs: Vec::new(), ..self.without_logins() };
        self.credential_among(&texts, || ContextReads::from_job(&without_steps()))
    }

    fn without_logins(&self) -> JobSpec {
        let mut spec = JobSpec::clone(&self.spec);
        let of_services = spec.services.iter_mut().map(|service| &mut service.container);
        for container in of_services.chain([&mut spec.container]) {
            container.credentials = Default::default();
        }
        spec
    }

    /// A secret counts if an expression may pass it on, and its value arrives. The first alone would mark
    /// `inputs.live && secrets.KEY` in every run, and the second alone a user name that is also in the repository's name.
    fn credential_among(&self, texts: &[&str], reads: impl FnOnce() -> ContextReads) -> Option<MarkCause> {
        let arrives = |value: &str| !value.is_empty() && texts.iter().any(|text| text.contains(value));
        let is_plain = |c: char| (c == ' ' || c.is_ascii_graphic()) && !SYNTAX.contains(&c);
        let may_arrive = |value: &str| arrives(value.trim()) || !value.trim().chars().all(is_plain);
        let mut candidates = self.secrets.iter().filter(|(_, value)| may_arrive(value)).peekable();

        let has_secret = candidates.peek().is_some() && {
            let reads = reads();
            candidates.any(|(name, _)| reads.may_pass_on("secrets", name))
        };
        if has_secret {
            return Some(MarkCause::Secret);
        }
        // Actions can read the token too, so only its value shows where it goes.
        self.token.as_ref().filter(|(token, _)| arrives(token)).map(|(_, cause)| *cause)
    }
}
