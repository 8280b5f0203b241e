//! Job specifications, as built by the `workflow` crate or the API. The state machine stores a specification
//! as opaque bytes. Only runners and the API decode it.

use std::sync::Arc;

use serde::de::{SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::{ActionSource, DeferredAction, Outcome, Program, SinceFormat};

/// The key under which a job's contexts name the called workflow that defines it.
pub const CALLED_WORKFLOW: &str = "called-workflow";

/// The permission that lets a job ask for identity tokens.
pub const IDENTITY_PERMISSION: &str = "id-token";

/// An encoded specification. Shared, so that cloning the state is cheap.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SpecBytes(pub Arc<[u8]>);

/// Serializes as one byte string. Serde would handle a sequence byte by byte, which would dominate the cost
/// of submitting a job.
impl Serialize for SpecBytes {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.0)
    }
}

impl<'de> Deserialize<'de> for SpecBytes {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_bytes(SpecBytesVisitor)
    }
}

struct SpecBytesVisitor;

impl<'de> Visitor<'de> for SpecBytesVisitor {
    type Value = SpecBytes;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("bytes")
    }

    fn visit_bytes<E: serde::de::Error>(self, bytes: &[u8]) -> Result<SpecBytes, E> {
        Ok(SpecBytes(bytes.into()))
    }

    /// Text formats such as JSON have no byte strings.
    fn visit_seq<A: SeqAccess<'de>>(self, mut sequence: A) -> Result<SpecBytes, A::Error> {
        let mut bytes = Vec::new();
        while let Some(byte) = sequence.next_element()? {
            bytes.push(byte);
        }
        Ok(SpecBytes(bytes.into()))
    }
}

impl std::fmt::Debug for SpecBytes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "SpecBytes({} bytes)", self.0.len())
    }
}

/// An ordered list of names and values, where later entries override earlier entries. If a name is empty, its
/// value is an expression that yields a whole map of variables.
pub type Variables = Vec<(String, String)>;

/// Everything a runner needs to run one job.
///
/// If `expressions` is set, the values of [`Variables`] and the fields documented as such may contain
/// `${{ }}` expressions. The node evaluates an expression when it needs the value. Otherwise all fields are
/// plain strings.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobSpec {
    /// Whether `${{ }}` in the fields is evaluated or taken literally.
    pub expressions: bool,
    /// The job's id in the workflow file, shown as `github.job`.
    pub id: String,
    /// The job's container. If it has no image, the node's configuration has a default image for the job's
    /// labels.
    pub container: Container,
    /// Containers that run beside the job's container.
    pub services: Vec<Service>,
    /// Environment variables for every step: first those of the workflow, then those of the job.
    pub env: Variables,
    /// The timeout for the whole job, including all steps.
    pub timeout_seconds: u32,
    pub steps: Vec<StepSpec>,
    /// The values that dependent jobs can read. May contain expressions.
    pub outputs: Variables,
    /// The job's `environment.url`, or empty. May contain expressions.
    pub environment_url: String,
    /// Globs relative to the workspace. Matching files are kept as artifacts when the job ends.
    pub artifacts: Vec<String>,
    /// How many leading steps are the set-up, if `x-troupe.setup` says so. 0 turns its reuse off.
    pub setup_steps: SinceFormat<3, Option<u16>>,
    /// The globs of `x-troupe.test-reports`. None searches the workspace for reports.
    pub test_reports: SinceFormat<3, Option<Vec<String>>>,
    /// Whether another node rebuilds the job once it has succeeded (`x-troupe.reproduce`).
    pub reproduce: SinceFormat<3, bool>,
    /// Stands in for `container` if expressions compute its keys, or one of its lists or maps.
    pub computed_container: SinceFormat<4, Option<ComputedValue>>,
    /// Stands in for `services` in the same way.
    pub computed_services: SinceFormat<4, Option<ComputedValue>>,
    /// Whether the job uses its environment without deploying to it (`environment.deployment: false`).
    pub skips_deployment: SinceFormat<4, bool>,
}

/// A part of a workflow file whose form is known only once its expressions are evaluated.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ComputedValue {
    /// May contain expressions. One expression alone may yield a list or a map.
    Text(String),
    List(Vec<ComputedValue>),
    /// Keys may contain expressions. The value of an empty key yields a map, whose entries are inserted.
    Map(Vec<(String, ComputedValue)>),
}

impl ComputedValue {
    /// Returns all keys and texts in the value.
    #[must_use]
    pub fn texts(&self) -> Vec<&str> {
        match self {
            Self::Text(text) => vec![text],
            Self::List(items) => items.iter().flat_map(Self::texts).collect(),
            Self::Map(entries) => entries
                .iter()
                .flat_map(|(key, value)| [key.as_str()].into_iter().chain(value.texts()))
                .collect(),
        }
    }
}

/// A container as a workflow file describes it. All fields may contain expressions.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Container {
    /// Empty for the default image. A service with an empty image is left out.
    pub image: String,
    pub env: Variables,
    /// `80` or `8080:80`, optionally followed by `/udp`.
    pub ports: Vec<String>,
    /// In the form `name:/path`.
    pub volumes: Vec<String>,
    /// Arguments for `docker create`. Only some are allowed.
    pub options: String,
    /// User name and password for pulling the image. Empty if it is public.
    pub credentials: (String, String),
    /// For services only: replaces the image's entrypoint. Empty keeps the image's own.
    pub entrypoint: String,
    /// For services only: the arguments of the entrypoint.
    pub command: String,
}

/// A container that runs beside a job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Service {
    /// The host name under which the job finds the service.
    pub name: String,
    pub container: Container,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepSpec {
    /// The id used in `steps.ID`. Empty if there is none.
    pub id: String,
    /// The display name. May contain expressions.
    pub name: String,
    /// Line and column, counted from 1, where the step begins in its file. 0 if unknown.
    pub at: (u32, u32),
    pub action: Action,
    /// Added to the job's environment.
    pub env: Variables,
    /// When the step runs. Always an expression without `${{ }}`, even if `expressions` is not set. Empty
    /// means `success()`.
    pub condition: String,
    /// The step's timeout. May contain expressions. If empty, only the job's timeout applies.
    pub timeout_minutes: String,
    /// If true, a failure of this step does not fail the job. `true`, `false` or an expression. Empty means
    /// false.
    pub continue_on_error: String,
    /// If true, the next step starts without waiting. This step's result takes effect at the [`Action::Wait`]
    /// step that names it.
    pub background: SinceFormat<3, bool>,
    /// Set if `action` may have to be replaced by an action that is read only when the job reaches this step.
    pub late: SinceFormat<3, Option<Box<DeferredAction>>>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Action {
    /// A script that a shell runs in the container.
    Run {
        /// May contain expressions.
        script: String,
        /// `bash`, `sh`, `python`, or a command with `{0}` in place of the script's path. May contain
        /// expressions. Empty means bash if the container has it, otherwise sh.
        shell: String,
        /// Absolute, or relative to the workspace. May contain expressions. Empty means the workspace itself.
        working_directory: String,
    },
    /// An action that Troupe implements itself.
    Native {
        what: BuiltinAction,
        with: Variables,
        /// The major version of the upstream action to imitate. 0 means version 4.
        version: SinceFormat<3, u16>,
    },
    /// Runs the step in its own container (`uses: docker://IMAGE`).
    Docker {
        image: String,
        /// `args`, `entrypoint` and other inputs.
        with: Variables,
    },
    /// An action that is a list of steps.
    Composite {
        /// The action's directory in its repository.
        path: String,
        /// The action's inputs, with defaults filled in.
        inputs: Variables,
        steps: Vec<StepSpec>,
        outputs: Variables,
        /// None if the action is in the run's own repository.
        source: SinceFormat<2, Option<ActionSource>>,
    },
    /// A JavaScript or Docker container action. Requires release 0.2 on all nodes.
    Program(Box<Program>),
    /// Waits for the background steps with these indices. Requires release 0.3 on all nodes.
    Wait {
        steps: Vec<u16>,
        /// If true, the steps are cancelled before the wait.
        cancel: bool,
    },
}

impl Default for Action {
    fn default() -> Self {
        Self::Run { script: String::new(), shell: String::new(), working_directory: String::new() }
    }
}

/// Actions that Troupe implements itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum BuiltinAction {
    Checkout,
    Cache,
    CacheRestore,
    CacheSave,
    UploadArtifact,
    DownloadArtifact,
}

impl BuiltinAction {
    pub const ALL: [Self; 6] = [
        Self::Checkout,
        Self::Cache,
        Self::CacheRestore,
        Self::CacheSave,
        Self::UploadArtifact,
        Self::DownloadArtifact,
    ];

    /// Returns the name of the upstream action that this built-in action replaces, without a version.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Checkout => "actions/checkout",
            Self::Cache => "actions/cache",
            Self::CacheRestore => "actions/cache/restore",
            Self::CacheSave => "actions/cache/save",
            Self::UploadArtifact => "actions/upload-artifact",
            Self::DownloadArtifact => "actions/download-artifact",
        }
    }
}

/// The specification of a group: a matrix or a called workflow.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupSpec {
    /// A called workflow's outputs, as expressions over the `jobs` context. Empty for a matrix, whose members
    /// have their own outputs.
    pub outputs: Variables,
    /// True for a called workflow, false for a matrix.
    pub is_call: bool,
}

/// The workflow files that define an undecided job. The leader parses them again when it decides the job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UndecidedSpec {
    /// The workflow file that contains the job.
    pub path: String,
    /// Path and content of the workflow file, and of every file that it calls or uses.
    pub files: Vec<(String, String)>,
}

/// Returns the failed step that has failed its job. `outcome` says how a step has ended.
pub fn decisive_step(steps: &[StepSpec], outcome: impl Fn(usize) -> Option<Outcome>) -> Option<usize> {
    let failed = || (0..steps.len()).filter(|step| outcome(*step).is_some_and(Outcome::is_failure));
    let may_fail = |step: &usize| steps[*step].continue_on_error.as_str();
    // Prefer a step that is never allowed to fail. If `continue-on-error` is an expression, its value is unknown here.
    failed()
        .find(|step| matches!(may_fail(step), "" | "false"))
        .or_else(|| failed().rfind(|step| may_fail(step) != "true"))
}
