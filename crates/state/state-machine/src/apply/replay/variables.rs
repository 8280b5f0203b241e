//! The six commands that [`StoreVariable`] and [`DeleteVariable`] have replaced.

use cluster_state::ValueScope;
use domain::RepoId;
use serde::{Deserialize, Serialize};

use crate::apply::ApplyCommand;
use crate::{DeleteVariable, StoreVariable};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutVariable {
    pub repo: RepoId,
    pub name: String,
    pub value: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutEnvironmentVariable {
    pub repo: RepoId,
    pub environment: String,
    pub name: String,
    pub value: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutPrefixVariable {
    pub prefix: String,
    pub name: String,
    pub value: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveVariable {
    pub repo: RepoId,
    pub name: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveEnvironmentVariable {
    pub repo: RepoId,
    pub environment: String,
    pub name: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemovePrefixVariable {
    pub prefix: String,
    pub name: String,
}

impl From<PutVariable> for StoreVariable {
    fn from(PutVariable { repo, name, value }: PutVariable) -> Self {
        Self { scope: ValueScope::Repo(repo), name, value }
    }
}

impl From<PutEnvironmentVariable> for StoreVariable {
    fn from(PutEnvironmentVariable { repo, environment, name, value }: PutEnvironmentVariable) -> Self {
        Self { scope: ValueScope::Environment(repo, environment), name, value }
    }
}

impl From<PutPrefixVariable> for StoreVariable {
    fn from(PutPrefixVariable { prefix, name, value }: PutPrefixVariable) -> Self {
        Self { scope: ValueScope::Prefix(prefix), name, value }
    }
}

impl From<RemoveVariable> for DeleteVariable {
    fn from(RemoveVariable { repo, name }: RemoveVariable) -> Self {
        Self { scope: ValueScope::Repo(repo), name }
    }
}

impl From<RemoveEnvironmentVariable> for DeleteVariable {
    fn from(RemoveEnvironmentVariable { repo, environment, name }: RemoveEnvironmentVariable) -> Self {
        Self { scope: ValueScope::Environment(repo, environment), name }
    }
}

impl From<RemovePrefixVariable> for DeleteVariable {
    fn from(RemovePrefixVariable { prefix, name }: RemovePrefixVariable) -> Self {
        Self { scope: ValueScope::Prefix(prefix), name }
    }
}

apply_as!(StoreVariable: PutVariable, PutEnvironmentVariable, PutPrefixVariable);
apply_as!(DeleteVariable: RemoveVariable, RemoveEnvironmentVariable, RemovePrefixVariable);
