//! Computes the result of a job: its outcome, its outputs, and the URL of its environment.

use std::sync::Arc;

use domain::{Annotation, Outcome};

use super::StepSequencer;
use super::report::JobResult;
use crate::expression::Environment;

/// Maximum length of `environment.url`.
const MAX_URL_BYTES: usize = 2048;
/// Shorter secrets are ignored when checking outputs, step names and URLs for secrets. They would match too
/// many values by chance.
const MIN_SECRET_BYTES: usize = 4;

impl StepSequencer {
    pub(super) fn conclude(&mut self, files: &dyn Environment) -> JobResult {
        let spec = Arc::clone(&self.input.spec);
        let (mut outcome, mut reason) =
            self.first_failure.clone().unwrap_or((Outcome::Succeeded, String::new()));
        let last = (spec.steps.len().max(1) - 1) as u16;
        let computed =
            self.evaluator(&self.env, files, self.input.path.clone()).variables("outputs", &spec.outputs);
        let outputs = computed.unwrap_or_else(|error| {
            let why = error.to_string();
            self.log_message(last, &why);
            if outcome == Outcome::Succeeded {
                outcome = Outcome::Failed;
                reason = why;
            }
            Vec::new()
        });
        let mut passed_on = Vec::new();
        let mut bytes = 0;
        for (name, value) in outputs {
            let secret = self.contains_secret(&value);
            bytes += name.len() + value.len();
            if secret {
                self.log_message(
                    last,
                    &format!("the output {name} is not passed to later jobs: it may contain a secret"),
                );
            } else if bytes > domain::limits::MAX_OUTPUT_BYTES {
                let why = format!("outputs: more than {} bytes in total", domain::limits::MAX_OUTPUT_BYTES);
                self.log_message(last, &why);
                return JobResult { outcome: Outcome::Failed, reason: why, outputs: Vec::new() };
            } else {
                passed_on.push((name, value));
            }
        }
        self.annotate_environment_url(last, files);
        JobResult { outcome, reason, outputs: passed_on }
    }

    /// Adds an annotation with the URL of the job's environment.
    fn annotate_environment_url(&mut self, step: u16, files: &dyn Environment) {
        let evaluator = self.evaluator(&self.env, files, self.input.path.clone());
        match evaluator.text("environment.url", &self.input.spec.environment_url) {
            Ok(url) if url.is_empty() => {}
            Ok(url) if self.contains_secret(&url) => {
                self.log_message(step, "environment.url is not shown: it may contain a secret");
            }
            Ok(url) if url.len() > MAX_URL_BYTES => self.log_message(
                step,
                &format!("environment.url is not shown: it is longer than {MAX_URL_BYTES} bytes"),
            ),
            Ok(url) => self.annotations.add_unchecked(Annotation {
                level: domain::AnnotationLevel::Notice,
                title: Annotation::ENVIRONMENT_URL_TITLE.to_owned(),
                message: url,
                file: String::new(),
                line: 0,
                column: 0,
                step,
            }),
            Err(error) => self.log_message(step, &error.to_string()),
        }
    }

    pub(super) fn contains_secret(&self, text: &str) -> bool {
        self.input
            .secrets
            .iter()
            .any(|secret| secret.len() >= MIN_SECRET_BYTES && text.contains(secret.as_str()))
    }
}
