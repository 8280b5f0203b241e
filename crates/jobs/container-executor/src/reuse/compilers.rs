//! Chooses the compilers that a job's init connects to the build cache (docs/reference/reuse.md).

pub mod own_downloads;

use std::convert::Infallible;

use attempt::attempt_state::RunningAttempt;
use attempt::error::AttemptError;
use attempt::inputs::job::JobInputs;
use domain::{Action, AttemptDetails, BuiltinAction, Event, JobSpec, Phase, StepSpec, TrustLevel};
use job_protocol::wire::COMPILER_CACHES_VARIABLE;
use shortcuts::node_payoffs::phase_millis;
use shortcuts::{Basis, Denial, Gauge, Stamp, Terms, Usage};

use self::own_downloads::AUTOMATIC_NPM_CACHE;
use super::driver::{Miss, Shortcut};

/// Each tool with the words by which a job shows that it caches it in its own way. Bazel's sandbox breaks ccache.
pub const COMPILERS: [(&str, &[&str]); 11] = [
    ("go", &["gocache", "go-build"]),
    ("cargo", &["sccache", "rustc_wrapper"]),
    ("cc", &["ccache", "bazel"]),
    ("gradle", &["build-cache", "/.gradle"]),
    ("cargo-downloads", &["rust-cache", ".cargo/registry"]),
    // An install without the registry fails on a fresh machine, so it must find no downloads either.
    ("go-downloads", &["setup-go", "pkg/mod", "goproxy=off", "goproxy\noff"]),
    ("maven-downloads", &[".m2", "--offline", "mvn -o", "mvnw -o"]),
    ("gradle-downloads", &["setup-gradle", "gradle-build-action", "/.gradle", "--offline"]),
    ("npm-downloads", &["npm config get cache", "--offline", "config_offline"]),
    ("pnpm-downloads", &["pnpm store path", "--offline", "config_offline"]),
    ("pip-downloads", &["pip cache dir"]),
];

/// The job's init connects the tools, and the job's services keep their objects under its stamp.
pub(super) struct Compilers<'a>(&'a mut JobInputs);

impl<'a> Compilers<'a> {
    pub(super) fn new(running: &'a mut RunningAttempt) -> Option<Self> {
        let inputs = &mut running.inputs;
        (inputs.has_toolkit && *inputs.spec.setup_steps != Some(0)).then_some(Self(inputs))
    }
}

impl Shortcut for Compilers<'_> {
    const TERMS: Terms = Terms {
        name: "compilers",
        basis: Basis::Content,
        can_be_turned_off: true,
        // A fork saves nothing, and no other job has its rights.
        lowest_trust: TrustLevel::OutsideEvent,
        gauge: Some(Gauge { usage, replaces_setup: false }),
    };
    /// The value of [`COMPILER_CACHES_VARIABLE`].
    type Found = String;
    type Error = Infallible;
    type Work = ();

    async fn find(&mut self, _: &Stamp) -> Result<String, Miss<Infallible>> {
        Ok(choose(&self.0.spec, &self.0.event))
    }

    async fn install(&mut self, tools: String) -> Result<Option<String>, Miss<Infallible>> {
        self.0.env.entry(COMPILER_CACHES_VARIABLE.to_owned()).or_insert(tools);
        Ok(None)
    }

    async fn do_without(&mut self, miss: Miss<Infallible>) -> Result<Option<String>, AttemptError> {
        let is_slower = matches!(miss, Miss::Denied(Denial::Slower(_)));
        Ok(is_slower.then(|| format!("compilers start without their caches: {miss}")))
    }
}

fn usage(details: &AttemptDetails) -> Usage {
    match *details.build_cache {
        used if used.hits > 0 => Usage::Hit,
        // The job has spent its last phase on something else.
        used if used.stored == 0 => Usage::Miss { cost_millis: 0 },
        _ => Usage::Miss { cost_millis: phase_millis(details, Phase::Results) },
    }
}

fn choose(spec: &JobSpec, event: &Event) -> String {
    let texts: Vec<&str> = spec.texts().into_iter().map(|text| text.as_str()).collect();
    let text = searchable(&texts);
    with_directories(tools_left_by(&text), &spec.steps, &text, event).join(",")
}

/// The value of a variable in `env` is on the line after its name.
pub fn searchable(texts: &[&str]) -> String {
    texts.join("\n").to_ascii_lowercase().replace(['"', '\''], "")
}

pub fn tools_left_by(text: &str) -> Vec<&'static str> {
    let created = own_downloads::created_by(text);
    let is_mentioned = |word: &&str| text.contains(word);
    let left =
        COMPILERS.iter().filter(|(name, own)| !own.iter().any(is_mentioned) && !created.contains(name));
    left.map(|(name, _)| *name).collect()
}

/// Names the directories that the init keeps for Go and Cargo. Leaves out what the job's steps cache themselves.
fn with_directories(
    names: Vec<&'static str>,
    steps: &[StepSpec],
    text: &str,
    event: &Event,
) -> Vec<&'static str> {
    let mut own = Vec::from_iter(steps_with_files(steps).iter().flat_map(|step| step.action.cached_tools()));
    own.extend(steps.iter().flat_map(|step| own_downloads::cached_by(&step.action, text)));
    Vec::from_iter(names.into_iter().flat_map(|name| match (name, own.contains(&name)) {
        ("go", true) if event.is_proposal() => vec!["go-additions", "go-fallback"],
        ("go", true) => vec!["go-additions"],
        ("go", false) => vec!["go-directory"],
        ("cargo", false) => vec!["cargo-directory"],
        ("npm-downloads", false) if own.contains(&AUTOMATIC_NPM_CACHE) => vec![name, AUTOMATIC_NPM_CACHE],
        (_, false) => vec![name],
        (_, true) => Vec::new(),
    }))
}

/// Leaves out the actions that come before the checkout. `setup-go` finds no file for its key there, so it saves no cache.
pub fn steps_with_files(steps: &[StepSpec]) -> &[StepSpec] {
    let first_other = steps.iter().position(|step| !matches!(step.action, Action::Program(_))).unwrap_or(0);
    match steps.get(first_other).map(|step| &step.action) {
        Some(Action::Native { what: BuiltinAction::Checkout, .. }) => &steps[first_other..],
        _ => steps,
    }
}
