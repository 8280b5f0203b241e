//! Adds, retires and forgets the machines of elastic pools.

use std::sync::Arc;

use domain::{MachineState, NodeName, PoolMachine, Reply, invalid, not_found, wrong_state};
use serde::{Deserialize, Serialize};

use super::machine_lessons::note_failure;
use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::{Authority, RemoveWorker, ReportPool, SetDrain};

/// Records machines that the leader is about to create.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddMachines {
    pub pool: String,
    /// How many machines the proposer has counted in the pool. If there are more, somebody has met the demand already.
    pub counted: u32,
    /// New names, each with the hash of its token's secret.
    pub machines: Vec<(NodeName, [u8; 32])>,
}

impl ApplyCommand for AddMachines {
    fn authority(&self) -> Authority {
        Authority::Leader
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let state = &mut *context.state;
        let pool = state.pools.get(&self.pool).filter(|pool| pool.settings.provider.is_some());
        let settings = Arc::clone(&pool.ok_or_else(|| not_found("elastic pool", &self.pool))?.settings);
        let present = state.machines_of(&self.pool).count();
        let added_at = state.now;
        if present > self.counted as usize || present + self.machines.len() > settings.max as usize {
            return Err(wrong_state(
                format!("pool {}", self.pool),
                format!("at {present} machines"),
                "adding these",
            ));
        }
        if let Some((name, _)) = self.machines.iter().find(|(name, _)| state.machines.contains(name)) {
            return Err(invalid("the machine's name", format!("{name} is taken")));
        }
        for (name, token_hash) in self.machines.iter().cloned() {
            let settings = Arc::clone(&settings);
            let machine = PoolMachine {
                settings,
                token_hash,
                added_at,
                state: MachineState::Starting,
                probation: None.into(),
            };
            state.machines.insert(name, machine);
        }
        state.pools.update(&self.pool, |pool| pool.grown_at = added_at);
        Ok(Reply::Done)
    }
}

/// Removes a machine's worker and voids its token, so that it can be deleted. If it has jobs, only drains it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetireMachine {
    pub name: NodeName,
    /// Why the machine never worked.
    pub failure: Option<String>,
}

impl ApplyCommand for RetireMachine {
    fn authority(&self) -> Authority {
        Authority::Leader
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let machine =
            context.state.machines.get(&self.name).ok_or_else(|| not_found("machine", &self.name))?.clone();
        match machine.state {
            MachineState::Deleting => return Ok(Reply::Done),
            MachineState::Joined(node) if context.state.held_jobs(node).next().is_some() => {
                let until = context.state.nodes.get(&node).and_then(|node| node.drain_until);
                return SetDrain { node, drain: true, until, boot: None }.apply(context);
            }
            MachineState::Joined(node) => drop(RemoveWorker { node }.apply(context)?),
            MachineState::Starting => drop(
                context.state.machines.update(&self.name, |machine| machine.state = MachineState::Deleting),
            ),
        }
        let Some(why) = &self.failure else { return Ok(Reply::Done) };
        note_failure(context.state, &machine);
        let pool = machine.settings.name().clone();
        ReportPool { pool, why: format!("{}: {why}", self.name) }.apply(context)
    }
}

/// Records that the provider has deleted a machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForgetMachine {
    pub name: NodeName,
}

impl ApplyCommand for ForgetMachine {
    fn authority(&self) -> Authority {
        Authority::Leader
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        if context
            .state
            .machines
            .get(&self.name)
            .is_some_and(|machine| machine.state != MachineState::Deleting)
        {
            return Err(wrong_state(format!("machine {}", self.name), "in use", "forgetting it"));
        }
        context.state.machines.remove(&self.name);
        Ok(Reply::Done)
    }
}
