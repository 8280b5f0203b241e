//! Decides with git's answers whether a move has come too late to be built (docs/adr/0064).

use domain::{Delivery, EventKind};

use crate::ClusterState;

/// When an event has arrived, compared with the other moves of its ref.
#[derive(Debug, PartialEq, Eq)]
pub enum Arrival {
    InOrder,
    /// After a newer commit that nothing has built. Or somebody asks for an old commit.
    Late,
    /// After a newer commit whose runs cover it.
    Outdated {
        newer: String,
    },
    /// In time, but a newer commit got its runs while this event waited for git.
    Overtaken {
        newer: String,
    },
}

impl Arrival {
    #[must_use]
    pub fn skip_reason(&self, git_ref: &str) -> Option<String> {
        match self {
            Self::InOrder | Self::Late => None,
            Self::Outdated { newer } => {
                Some(format!("the forge sent it late: {newer}, pushed to {git_ref} after it, arrived first"))
            }
            Self::Overtaken { newer } => {
                Some(format!("a newer commit of {git_ref} was built while it waited: {newer}"))
            }
        }
    }
}

/// Knows the commits of a repository.
pub trait Ancestry {
    /// Returns whether `earlier` is `later` or one of its ancestors. False if one of them is unknown.
    fn is_ancestor(&self, earlier: &str, later: &str) -> impl Future<Output = bool> + Send;
}

impl ClusterState {
    /// Compares a delivery with its [`Self::possibly_newer_steps`]. `commit` is the full id of its commit. `tip` is where
    /// git has the ref now, if it has it.
    pub async fn arrival(
        &self,
        delivery: &Delivery,
        commit: &str,
        tip: Option<&str>,
        git: &impl Ancestry,
    ) -> Arrival {
        let event = &delivery.event;
        let Some(history) = self.ref_history(delivery.repo, &event.git_ref).filter(|_| tip != Some(commit))
        else {
            return Arrival::InOrder;
        };
        let tip = tip.unwrap_or(commit);
        let is_repeat = history.steps_to(commit).any(|step| step.is_built);
        // A forge may send the webhook before it moves a pull request's ref. That must not cost a commit its only build.
        let may_lag = event.kind != EventKind::Push
            && !is_repeat
            && (tip == event.before || git.is_ancestor(tip, commit).await);
        let is_pushed_over = !may_lag && !git.is_ancestor(commit, tip).await;
        // Only a webhook or a feed can bring an old move that still needs its runs. A list is just stale.
        let is_from_list = event.kind == EventKind::Push
            && serde_json::from_str::<serde_json::Value>(&event.payload)
                .is_ok_and(|payload| payload["found"] == true);
        let mut arrival = Arrival::InOrder;
        for step in self.possibly_newer_steps(delivery).unwrap_or_default() {
            let is_newer = git.is_ancestor(commit, &step.commit).await
                || is_pushed_over && git.is_ancestor(&step.commit, tip).await;
            if !is_newer {
                continue;
            }
            let is_about_to_build =
                !step.is_by_job && step.delivery.is_some_and(|id| self.pending_deliveries.contains(&id));
            let is_covered = step.is_built || is_about_to_build || is_repeat;
            if is_covered && !event.is_build_request() || is_from_list {
                let newer = step.commit.to_string();
                return match step.accepted > *delivery.accepted {
                    true => Arrival::Overtaken { newer },
                    false => Arrival::Outdated { newer },
                };
            }
            arrival = Arrival::Late;
        }
        arrival
    }
}
