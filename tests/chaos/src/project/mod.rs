//! Builds a real project on a real cluster, from the push to the commit statuses, while nodes fail. The
//! project is lz4, as Debian packages it, with a typical workflow. Checks the results and measures times.

mod deaths;
mod files;
pub mod package;
mod pushes;
mod table;
mod world;

pub use table::{Row, Table};
use world::World;

/// Runs all parts, one after the other.
pub async fn run() -> Table {
    let mut world = World::start().await;
    pushes::a_push_that_breaks_a_test(&mut world).await;
    pushes::a_push_that_mends_it(&mut world).await;
    pushes::a_pull_request_from_a_fork(&mut world).await;
    deaths::the_leader_that_runs_nothing(&mut world).await;
    deaths::the_leader_that_runs_a_build(&mut world).await;
    pushes::scheduled_runs(&mut world).await;
    world.table
}
