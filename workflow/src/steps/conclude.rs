//! The end of a job's course: its outcome, its outputs, and the URL of its environment.

use std::sync::Arc;

use domain::{Annotation, Outcome};

use super::Course;
use super::end::End;
use crate::expression::Environment;

/// In bytes, for the URL of an environment.
const MAX_URL: usize = 2048;
/// Outputs that contain a secret are not passed to later jobs. Shorter secrets are ignored here, because they
/// occur in too many values.
const MIN_SECRET: usize = 4;

impl Course {
    pub(super) fn conclude(&mut self, files: &dyn Environment) -> End {
        let spec = Arc::clone(&self.given.spec);
        let (mut outcome, mut reason) = self.first.clone().unwrap_or((Outcome::Succeeded, String::new()));
        let last = (spec.steps.len().max(1) - 1) as u16;
        let computed =
            self.evaluator(&self.env, files, self.given.path.clone()).variables("outputs", &spec.outputs);
        let outputs = computed.unwrap_or_else(|why| {
            self.say(last, &why);
            if outcome == Outcome::Succeeded {
                (outcome, reason) = (Outcome::Failed, why);
            }
            Vec::new()
        });
        let (mut kept, mut bytes) = (Vec::new(), 0);
        for (name, value) in outputs {
            let secret = self.holds_secret(&value);
            bytes += name.len() + value.len();
            if secret {
                self.say(
                    last,
                    &format!("the output {name} is not passed to later jobs: it may contain a secret"),
                );
            } else if bytes > domain::limits::MAX_OUTPUT_BYTES {
                let why = format!("outputs: more than {} bytes in total", domain::limits::MAX_OUTPUT_BYTES);
                self.say(last, &why);
                return End { outcome: Outcome::Failed, reason: why, outputs: Vec::new() };
            } else {
                kept.push((name, value));
            }
        }
        self.tell_of_environment(last, files);
        End { outcome, reason, outputs: kept }
    }

    /// Adds an annotation with the URL of the job's environment.
    fn tell_of_environment(&mut self, step: u16, files: &dyn Environment) {
        let evaluator = self.evaluator(&self.env, files, self.given.path.clone());
        match evaluator.text("environment.url", &self.given.spec.environment_url) {
            Ok(url) if url.is_empty() => {}
            Ok(url) if self.holds_secret(&url) => {
                self.say(step, "environment.url is not shown: it may contain a secret");
            }
            Ok(url) if url.len() > MAX_URL => {
                self.say(step, &format!("environment.url is not shown: it is longer than {MAX_URL} bytes"))
            }
            Ok(url) => self.annotations.put(Annotation {
                level: domain::Level::Notice,
                title: "Environment".to_owned(),
                message: url,
                file: String::new(),
                line: 0,
                column: 0,
                step,
            }),
            Err(why) => self.say(step, &why),
        }
    }

    pub(super) fn holds_secret(&self, text: &str) -> bool {
        self.given.secrets.iter().any(|secret| secret.len() >= MIN_SECRET && text.contains(secret.as_str()))
    }
}
