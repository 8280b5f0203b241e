//! What a worker can ask its peer, and the type of each answer.

use std::collections::BTreeSet;

use actors::fitness::Obstacle;
use actors::gateway::{LeaseAnswer, WorkerHeartbeat};
use domain::{AttemptId, Reply, RepoId, Timestamp};
use job_context::job_secrets::JobSecrets;
use job_context::run_api::{RunAnswer, RunRequest};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use state_machine::Command;

/// One kind of request.
pub trait Call: Into<Request> + Clone + Send + Sync + 'static {
    type Answer: Serialize + DeserializeOwned + Send;
}

macro_rules! requests {
    ($($(#[$doc:meta])* $name:ident { $($field:ident: $type:ty),* } -> $answer:ty;)*) => {
        /// Any request, as it is sent.
        #[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
        pub enum Request {
            $($name($name),)*
        }

        $(
            $(#[$doc])*
            #[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
            pub struct $name {
                $(pub $field: $type,)*
            }

            impl Call for $name {
                type Answer = $answer;
            }

            impl From<$name> for Request {
                fn from(call: $name) -> Self {
                    Self::$name(call)
                }
            }
        )*
    };
}

// Add a request only at the end, and change none that was released: their order and their fields are their encoding.
requests! {
    Heartbeat { heartbeat: WorkerHeartbeat, obstacles: Vec<Obstacle> } -> LeaseAnswer;
    Propose { command: Box<Command> } -> Reply;
    /// Waits until the view has all that was committed before.
    CatchUp {} -> ();
    Secrets { attempt: AttemptId } -> JobSecrets;
    /// No supported worker sends this or the next. They keep the places of the later requests.
    ForgeToken { attempt: AttemptId } -> attempt::ForgeToken;
    RevokeForgeToken { token: String } -> ();
    IdentityToken { attempt: AttemptId, audience: Option<String> } -> String;
    /// Waits until the view has the artifacts of the run with this `run-id`, if the attempt may read them.
    IncludeRun { attempt: AttemptId, run: String } -> ();
    Repositories {} -> BTreeSet<RepoId>;
    /// Asks for a new certificate. The answer has that and the CA's certificate, as PEM.
    Certificate { signing_request: String } -> (String, String);
    /// Asks for the cluster's time, if the peer knows it, and says how far the worker's clock is ahead of that.
    Time { clock_error_millis: i64 } -> Option<Timestamp>;
    JobToken { attempt: AttemptId } -> attempt::TokenAnswer;
    RevokeJobToken { repo: RepoId, token: String } -> ();
    ReadRuns { attempt: AttemptId, request: RunRequest } -> RunAnswer;
}
