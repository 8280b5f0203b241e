//! Faults that the cluster's own users cause: a job that fills a disk, and a copy of a machine.

use super::act::{Done, some_node};
use super::output::{run_with_little_room, submit_to};
use super::{MIN_FREE_MIB, Planned};
use crate::clones::{Advertised, REFUSED};
use crate::containers::Docker;
use crate::filler::{self, Filling};
use crate::history::Nanos;
use crate::world::World;

/// The room that a job may use before its node must stop it.
const ROOM_MIB: u64 = 12;

/// Runs a job that writes more than a node's disk has left. If other faults delay the job, it finds room and succeeds.
pub(super) async fn filling_job(world: &World, fault: &Planned) -> Done {
    let number = some_node(world, fault);
    let name = world.history().nodes[number].name.clone();
    let run = submit_to(world, number, &filler::job(&name, Filling::Burst, MIN_FREE_MIB)).await;
    let words = run_with_little_room(world, number, run, ROOM_MIB, fault.lasts).await;
    Done { nodes: vec![number], effect: u64::from(filler::was_stopped(&words)), words }
}

/// Starts a copy of a running node. If the network cuts the original off, the copy may take its place.
pub(super) async fn clone(world: &World, fault: &Planned, began: Nanos) -> Done {
    let number = some_node(world, fault);
    world.cloned.lock().unwrap().insert(number, began);
    let mut clone = world.cluster.lock().await.clone_node(number, Advertised::Original);
    // A real copy has an engine of its own. In the shared one, it would take the original's containers for its own.
    clone.environment.extend(Docker { socket: Some(clone.dir.join("no-engine")) }.environment());
    clone.start();
    world.rest(fault.lasts).await;
    let was_refused = clone.has_ended().is_some_and(|status| status.code() == Some(REFUSED));
    let words = if was_refused { "refused" } else { "not refused yet" }.to_owned();
    let dir = clone.dir.clone();
    drop(clone);
    std::fs::remove_dir_all(dir).expect("the clone's process has ended");
    Done { nodes: vec![number], words, effect: u64::from(was_refused) }
}
