//! Lists the texts of a job's specification.
//!
//! The list decides which secrets a job gets. The patterns here therefore name every field, so that a new field does not
//! compile until it is considered.

use crate::{
    Action, ActionHook, ActionSource, Container, DeferredAction, JobSpec, Program, Runtime, Service,
    StepSpec, Variables,
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SpecText<'a> {
    /// May contain `${{ }}`.
    Template(&'a str),
    /// An expression without `${{ }}`.
    Condition(&'a str),
    /// Is never evaluated, such as an id or the address of an action.
    Literal(&'a str),
}

impl<'a> SpecText<'a> {
    #[must_use]
    pub fn as_str(self) -> &'a str {
        match self {
            Self::Template(text) | Self::Condition(text) | Self::Literal(text) => text,
        }
    }
}

impl JobSpec {
    /// Covers the job's actions too, except those that are read only when the job reaches them.
    #[must_use]
    pub fn texts(&self) -> Vec<SpecText<'_>> {
        let Self {
            id,
            container,
            services,
            env,
            steps,
            outputs,
            environment_url,
            artifacts,
            test_reports,
            computed_container,
            computed_services,
            expressions: _,
            timeout_seconds: _,
            setup_steps: _,
            reproduce: _,
            skips_deployment: _,
        } = self;
        let mut texts = Texts(vec![SpecText::Literal(id), SpecText::Template(environment_url)]);
        texts.add_container(container);
        for Service { name, container } in services {
            texts.add_templates([name]);
            texts.add_container(container);
        }
        for computed in computed_container.iter().chain(computed_services.iter()) {
            texts.0.extend(computed.texts().into_iter().map(SpecText::Template));
        }
        texts.add_variables(env);
        texts.add_variables(outputs);
        texts.add_templates(artifacts.iter().chain(test_reports.iter().flatten()));
        steps.iter().for_each(|step| texts.add_step(step));
        texts.0
    }
}

impl StepSpec {
    /// Like [`JobSpec::texts`], for one step.
    #[must_use]
    pub fn texts(&self) -> Vec<SpecText<'_>> {
        let mut texts = Texts(Vec::new());
        texts.add_step(self);
        texts.0
    }
}

struct Texts<'a>(Vec<SpecText<'a>>);

impl<'a> Texts<'a> {
    fn add_templates(&mut self, texts: impl IntoIterator<Item = &'a String>) {
        self.0.extend(texts.into_iter().map(|text| SpecText::Template(text)));
    }

    fn add_literals(&mut self, texts: impl IntoIterator<Item = &'a String>) {
        self.0.extend(texts.into_iter().map(|text| SpecText::Literal(text)));
    }

    fn add_variables(&mut self, variables: &'a Variables) {
        self.add_templates(variables.iter().flat_map(|(name, value)| [name, value]));
    }

    fn add_container(&mut self, container: &'a Container) {
        let Container {
            image,
            env,
            ports,
            volumes,
            options,
            credentials: (user, password),
            entrypoint,
            command,
        } = container;
        self.add_templates([image, options, user, password, entrypoint, command]);
        self.add_templates(ports.iter().chain(volumes));
        self.add_variables(env);
    }

    fn add_step(&mut self, step: &'a StepSpec) {
        let StepSpec {
            id,
            name,
            action,
            env,
            condition,
            timeout_minutes,
            continue_on_error,
            late,
            at: _,
            background: _,
        } = step;
        self.add_literals([id]);
        self.add_templates([name, timeout_minutes, continue_on_error]);
        self.0.push(SpecText::Condition(condition));
        self.add_variables(env);
        self.add_action(action);
        match late.as_deref() {
            // The lock has the actions of the whole workflow, so it says nothing about this job.
            Some(DeferredAction::InWorkspace { path, with, digest: _, locked: _ }) => {
                self.add_literals([path]);
                self.add_variables(with);
            }
            Some(DeferredAction::Published { uses }) => self.add_literals([uses]),
            None => {}
        }
    }

    fn add_action(&mut self, action: &'a Action) {
        match action {
            Action::Run { script, shell, working_directory } => {
                self.add_templates([script, shell, working_directory]);
            }
            Action::Native { with, what: _, version: _ } => self.add_variables(with),
            Action::Docker { image, with } => {
                self.add_templates([image]);
                self.add_variables(with);
            }
            Action::Composite { inputs, steps, outputs, path, source } => {
                self.add_place(source.as_ref(), path);
                self.add_variables(inputs);
                self.add_variables(outputs);
                steps.iter().for_each(|step| self.add_step(step));
            }
            Action::Program(program) => self.add_program(program),
            Action::Wait { steps: _, cancel: _ } => {}
        }
    }

    fn add_place(&mut self, source: Option<&'a ActionSource>, path: &'a String) {
        if let Some(ActionSource { repository, git_ref, clone_url, commit: _ }) = source {
            self.add_literals([repository, git_ref, clone_url]);
        }
        self.add_literals([path]);
    }

    fn add_program(&mut self, program: &'a Program) {
        let Program { inputs, runtime, pre, main, post, source, path } = program;
        self.add_place(source.as_ref(), path);
        self.add_variables(inputs);
        self.add_templates([main]);
        for ActionHook { program, condition } in [pre, post] {
            self.add_templates([program]);
            self.0.push(SpecText::Condition(condition));
        }
        match runtime {
            Runtime::Container { image, args, env } => {
                self.add_templates(args.iter().flatten().chain([image]));
                self.add_variables(env);
            }
            Runtime::Node { version: _ } => {}
        }
    }
}
