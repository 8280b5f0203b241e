//! Why a node has no runner image for a job.

use replication::IndexError;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The definition has failed, and has said why.
    #[error("{0}")]
    Build(String),
    #[error("{0} (see image.base)")]
    Base(containers::Error),
    /// Holds the build's line for each tool.
    #[error("the new image has lost {}; to do without a tool, name it in image.may_lack", .0.join("; "))]
    LostTools(Vec<String>),
    #[error("the new image still lacks {}", .0.join("; "))]
    NotRepaired(Vec<String>),
    #[error("{first}; the build on the fallback base {base} has failed too: {second}")]
    Fallback { first: Box<Self>, base: String, second: Box<Self> },
    #[error(transparent)]
    Engine(#[from] containers::Error),
    #[error("cannot {action}: {source}")]
    Storage { action: &'static str, source: std::io::Error },
    #[error("cannot record the build in the cluster: {0}")]
    Cluster(#[from] IndexError),
}

impl Error {
    /// Returns whether another node may succeed where this one has failed.
    #[must_use]
    pub fn is_of_this_node(&self) -> bool {
        use containers::Error::{ImageMissing, Refused};
        match self {
            Self::Build(_)
            | Self::Base(ImageMissing { .. } | Refused { .. })
            | Self::LostTools(_)
            | Self::NotRepaired(_) => false,
            Self::Fallback { second, .. } => second.is_of_this_node(),
            Self::Base(_) | Self::Engine(_) | Self::Storage { .. } | Self::Cluster(_) => true,
        }
    }

    pub(crate) fn storage(action: &'static str) -> impl FnOnce(std::io::Error) -> Self {
        move |source| Self::Storage { action, source }
    }
}
