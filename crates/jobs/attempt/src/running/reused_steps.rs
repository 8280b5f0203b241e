//! The node's part in the steps of a set-up that a snapshot replaces.

use workflow::steps::StepOrder;
use workflow::steps::commands::OWN_MATCHER_FILE;

use crate::builtin::error::StepError;
use crate::machine::Machine;
use crate::machine::files::FileOwner;
use crate::machine::step::StepContext;
use crate::steps::driver::StepDriver;

/// What the node does for one order of a reused set-up.
pub(super) struct ReusedOrder {
    /// False for the checkout, which runs as usual.
    pub(super) is_replaced: bool,
    /// The line for the log. None if an earlier order of the same step has written it.
    notice: Option<String>,
    matchers: Vec<String>,
    is_other_step: bool,
    is_last: bool,
}

impl ReusedOrder {
    pub(super) fn new(driver: &StepDriver, actual: &StepOrder) -> Option<Self> {
        let source = driver.setup.as_ref()?.source()?;
        let (order, earlier) = driver.recorded_until(actual)?.split_last()?;
        let is_first = !order.is_checkout && earlier.last().is_none_or(|before| before.step != order.step);
        Some(Self {
            is_replaced: !order.is_checkout,
            notice: is_first.then(|| format!("Reused from {source}")),
            matchers: order.matchers.clone(),
            is_other_step: order.step != actual.step,
            is_last: earlier.len() + 1 == driver.reused_orders().len(),
        })
    }

    /// The snapshot's trees come with the last order, because a checkout empties its directory.
    pub(super) async fn complete(self, ctx: &StepContext, machine: &dyn Machine) -> Result<(), StepError> {
        if self.is_other_step {
            return Err(StepError::StepsDiffer);
        }
        if let Some(notice) = &self.notice {
            ctx.output.write_line(notice).await;
        }
        for (index, json) in self.matchers.into_iter().enumerate() {
            let name = format!("{OWN_MATCHER_FILE}{}-{index}.json", ctx.order);
            let path =
                machine.write_private(name, json, FileOwner::Node).await.map_err(StepError::Matcher)?;
            ctx.output.write_line(&format!("::add-matcher::{path}")).await;
        }
        if self.is_last {
            let containers = machine.containers().ok_or(StepError::NotForNode)?;
            containers.restore_setup(ctx).await.map_err(StepError::SnapshotFiles)?;
        }
        Ok(())
    }
}
