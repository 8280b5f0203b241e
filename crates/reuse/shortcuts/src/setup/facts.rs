//! Named digests of what a set-up depends on, so that a miss can say what has changed. Pure.

use std::collections::BTreeMap;
use std::fmt::Debug;

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use workflow::steps::{StepOrder, StepWork};

use super::error::Difference;

/// Only the orders that the init runs have this fact.
pub(super) const SCRIPT_FACT: &str = "the script";

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Facts(BTreeMap<String, [u8; 32]>);

impl Facts {
    /// `name` completes the sentence "... has changed". A later value replaces an earlier one.
    pub fn add(&mut self, name: impl Into<String>, value: &dyn Debug) {
        self.0.insert(name.into(), Sha256::digest(format!("{value:?}")).into());
    }

    pub fn add_variables<'a>(&mut self, variables: impl IntoIterator<Item = &'a (String, String)>) {
        for (name, value) in variables {
            match name.strip_prefix("INPUT_") {
                Some(input) => self.add(format!("the input {}", input.to_lowercase()), value),
                None => self.add(format!("the variable {name}"), value),
            }
        }
    }

    pub fn of_order(order: &StepOrder) -> Self {
        let mut facts = Self::default();
        match &order.what {
            StepWork::Run { argv, script, cwd, env, path } => {
                // The path of an action's program contains its commit.
                facts.add("the action or shell", argv);
                facts.add(SCRIPT_FACT, script);
                facts.add("the working directory", cwd);
                facts.add("the search path", path);
                facts.add_variables(env);
            }
            StepWork::Native { what, version, with, env, .. } => {
                facts.add("the action or shell", &(what, version));
                with.iter().for_each(|(name, value)| facts.add(format!("the input {name}"), value));
                facts.add_variables(env);
            }
            other @ StepWork::Docker { .. } => facts.add("the action or shell", other),
        }
        facts
    }

    pub fn has(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    /// Returns whether a step sets this input, whatever its value.
    pub fn has_input(&self, input: &str) -> bool {
        self.0
            .keys()
            .filter_map(|name| name.strip_prefix("the input "))
            .any(|name| name.eq_ignore_ascii_case(input))
    }

    /// Fails with the first difference.
    pub fn check_same(&self, now: &Self) -> Result<(), Difference> {
        let differs = |name: &&String| self.0.get(*name) != now.0.get(*name);
        self.0
            .keys()
            .chain(now.0.keys())
            .filter(differs)
            .min()
            .map_or(Ok(()), |name| Err(Difference::Changed(name.clone())))
    }
}
