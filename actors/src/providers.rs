//! Calls the providers that create, list and delete the machines of elastic pools (docs/operations/pools.md).
//!
//! A provider is an operator's command or webhook. Each call has an action and some named fields, and both
//! kinds of provider get the same ones.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use domain::{ClusterId, NodeName, PoolSettings};
use machines::{Program, ProgramError};
use serde_json::{Value, json};

const CALL_TIMEOUT: Duration = Duration::from_secs(300);
const MAX_ANSWER_BYTES: usize = 1 << 20;
/// How much of an invalid machine name an error repeats.
const MAX_QUOTED_NAME: usize = 80;

#[derive(Debug, Clone)]
pub enum Provider {
    Command { program: String, arguments: Vec<String> },
    Webhook { url: String, secret_file: PathBuf },
}

#[derive(Debug, thiserror::Error)]
pub enum ProviderError {
    #[error(
        "this node has no {name:?} in pools.providers, which has {known:?}; add it on every peer, and restart them"
    )]
    Unknown { name: String, known: Vec<String> },
    #[error("the leader has no pools.providers.{name}; set it on every peer")]
    NotOnLeader { name: String },
    #[error("cannot use {} of pools.providers.{name}: {error}", file.display())]
    UnusableFile { name: String, file: PathBuf, error: io::Error },
    /// `quote` is the end of the failure's message, with the join token masked.
    #[error("`{action}` failed: {quote}")]
    Failed { action: &'static str, quote: String },
    #[error("`list` must print one name per line, but printed {found:?}")]
    NotMachineName { found: String },
}

/// Why one call has failed. The provider's output may repeat a join token, so this error stays in the module.
#[derive(Debug, thiserror::Error)]
enum CallFailure {
    #[error(transparent)]
    Command(#[from] ProgramError),
    #[error("cannot read {}: {error}", file.display())]
    Secret { file: PathBuf, error: io::Error },
    #[error(transparent)]
    Unsent(Box<dyn std::error::Error + Send + Sync>),
    #[error("{body} ({status})")]
    Status { status: String, body: String },
}

/// This node's `pools.providers`.
#[derive(Debug, Clone, Default)]
pub struct Providers {
    pub by_name: Arc<BTreeMap<String, Provider>>,
    /// This node's identity. The join token of a new machine holds the fingerprint of its CA.
    pub identity: Option<transport::Identity>,
}

impl Providers {
    /// Asks a pool's provider for the machines of `cluster`. That need not be this cluster, and may no longer
    /// exist.
    pub async fn list_machines(
        &self,
        cluster: Option<ClusterId>,
        pool: &Arc<PoolSettings>,
    ) -> Result<BTreeSet<NodeName>, ProviderError> {
        PoolProvider { providers: self.clone(), cluster, pool: Arc::clone(pool) }.list().await
    }

    /// Checks that the provider is configured and that its file exists, before a pool depends on it.
    pub async fn check(&self, name: &str) -> Result<(), ProviderError> {
        let file = match self.by_name.get(name) {
            // A program without a directory is looked up in PATH when it is called.
            Some(Provider::Command { program, .. }) if !program.contains('/') => return Ok(()),
            Some(Provider::Command { program, .. }) => Path::new(program),
            Some(Provider::Webhook { secret_file, .. }) => secret_file,
            None => {
                let known = self.by_name.keys().cloned().collect();
                return Err(ProviderError::Unknown { name: name.to_owned(), known });
            }
        };

        match tokio::fs::metadata(file).await {
            Ok(_) => Ok(()),
            Err(error) => {
                Err(ProviderError::UnusableFile { name: name.to_owned(), file: file.to_owned(), error })
            }
        }
    }
}

/// The provider of one pool.
pub(crate) struct PoolProvider {
    pub(crate) providers: Providers,
    pub(crate) cluster: Option<ClusterId>,
    pub(crate) pool: Arc<PoolSettings>,
}

impl PoolProvider {
    pub(crate) async fn create(&self, machine: &NodeName, token: &str) -> Result<(), ProviderError> {
        let size = self.pool.capacity.resources;
        let fields = json!({
            "machine": machine.as_str(),
            "join": token,
            "cpu_millis": size.cpu_millis,
            "memory_mib": size.memory_mib,
        });
        self.call("create", fields).await.map(drop)
    }

    pub(crate) async fn delete(&self, machine: &NodeName) -> Result<(), ProviderError> {
        self.call("delete", json!({ "machine": machine.as_str() })).await.map(drop)
    }

    pub(crate) async fn list(&self) -> Result<BTreeSet<NodeName>, ProviderError> {
        let output = self.call("list", json!({})).await?;

        let mut names = BTreeSet::new();
        for word in output.split_whitespace() {
            let Ok(name) = word.parse() else {
                return Err(ProviderError::NotMachineName {
                    found: common::text::shorten(word, MAX_QUOTED_NAME),
                });
            };
            names.insert(name);
        }
        Ok(names)
    }

    /// Calls the provider, and returns its output. `fields` is a JSON object with the fields of this action.
    async fn call(&self, action: &'static str, mut fields: Value) -> Result<String, ProviderError> {
        let name = self.pool.provider.as_deref().unwrap_or_default();
        let Some(provider) = self.providers.by_name.get(name) else {
            return Err(ProviderError::NotOnLeader { name: name.to_owned() });
        };

        fields["action"] = action.into();
        fields["cluster"] = self.cluster.map(|id| id.to_string().to_lowercase()).into();
        fields["pool"] = self.pool.name().as_str().into();

        let answer = match provider {
            Provider::Command { program, arguments } => {
                run_command(program, arguments, action, &fields).await
            }
            Provider::Webhook { url, secret_file } => post_webhook(url, secret_file, &fields).await,
        };
        answer.map_err(|failure| {
            let mut why = failure.to_string();
            if let Some(join_token) = fields["join"].as_str() {
                why = why.replace(join_token, "***");
            }
            ProviderError::Failed { action, quote: Program::quote(&why) }
        })
    }
}

async fn run_command(
    program: &str,
    arguments: &[String],
    action: &str,
    fields: &Value,
) -> Result<String, CallFailure> {
    let mut text_fields = Vec::new();
    for (name, value) in fields.as_object().into_iter().flatten() {
        // A string goes without its JSON quotes.
        let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        text_fields.push((name.as_str(), text));
    }

    let program = Program { path: program.to_owned(), arguments: arguments.to_vec() };
    Ok(program.call(action, &text_fields, CALL_TIMEOUT).await?)
}

async fn post_webhook(url: &str, secret_file: &Path, fields: &Value) -> Result<String, CallFailure> {
    let secret_text = tokio::fs::read_to_string(secret_file)
        .await
        .map_err(|error| CallFailure::Secret { file: secret_file.to_owned(), error })?;
    let secret = common::text::trim_secret(&secret_text);

    let message_id = format!("{:032x}", rand::random::<u128>());
    let answer = notify::post_signed(url, secret, &message_id, fields.to_string(), CALL_TIMEOUT)
        .await
        .map_err(|error| CallFailure::Unsent(error.into()))?;

    let status = answer.status();
    let bytes = egress::http::read_body_prefix(answer, MAX_ANSWER_BYTES).await;
    let body = String::from_utf8_lossy(&bytes).into_owned();
    if status.is_success() { Ok(body) } else { Err(CallFailure::Status { status: status.to_string(), body }) }
}
