//! Why a job has no set-up that a snapshot can replace.

/// Steps are numbered from 1.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NoSetup {
    #[error("x-troupe.setup is false")]
    TurnedOff,
    #[error("all steps of the job are set-up, so running them is its purpose")]
    OnlySetup,
    /// `end` is the step at which the set-up was found to end. None if `x-troupe.setup` states the end.
    #[error("the set-up installs nothing{}", end.as_ref().map(explain_end).unwrap_or_default())]
    InstallsNothing { end: Option<StepObstacle> },
    #[error(transparent)]
    Step(StepObstacle),
    #[error("the job's variable {name} {obstacle}")]
    Variable { name: String, obstacle: Obstacle },
    #[error("the job's container {0}")]
    Container(Obstacle),
}

fn explain_end(end: &StepObstacle) -> String {
    match end.obstacle {
        Obstacle::Script | Obstacle::UnknownAction => {
            format!(": {end}. If that step only installs, name it in x-troupe.setup")
        }
        _ => format!(": {end}"),
    }
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("step {} {obstacle}", index + 1)]
pub struct StepObstacle {
    /// The step's index in the job, from 0.
    pub index: usize,
    pub obstacle: Obstacle,
}

impl StepObstacle {
    pub(super) fn is_floating(&self) -> bool {
        matches!(self.obstacle, Obstacle::Floating { .. })
    }
}

/// What keeps a part of a job out of a snapshot. The message lacks a subject, such as "step 2".
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    #[error("runs a command that may test or publish")]
    Script,
    #[error("runs `{command}`, whose versions can change. To reuse it, {advice}")]
    Floating { command: String, advice: String },
    #[error("uses an action that is not a known set-up action")]
    UnknownAction,
    /// A node would know whether it is a composite action that only installs.
    #[error("uses an action of another repository, which is not read here")]
    UnreadAction,
    #[error("has an expression that needs the results of earlier steps")]
    Unevaluated,
    #[error("names a secret")]
    Secret,
    #[error("uses {name}, which differs from run to run")]
    RunValue { name: String },
    #[error("has a part that runs before all steps")]
    PreHook,
    #[error("runs in the background")]
    Background,
    #[error("uses an action that is read only when the job reaches it")]
    DeferredAction,
    #[error("is a second checkout")]
    SecondCheckout,
    #[error("chooses the commit to check out")]
    ChosenCommit,
    #[error("saves or transfers files")]
    Transfer,
    #[error("runs its own container")]
    OwnContainer,
    #[error("waits for another step")]
    Wait,
}
