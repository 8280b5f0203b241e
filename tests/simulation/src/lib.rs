//! Deterministic simulation of raft-store. Real stores run on a simulated network, with simulated disks and
//! clocks, in one thread. A seed determines everything, including the faults. The histories of simulated
//! clients are checked. See docs/internals/simulation.md and docs/adr/0009.

pub mod bugs;
mod clients;
pub mod counts;
mod disk;
mod faults;
mod fleet;
mod hangs;
mod health;
mod history;
mod network;
mod node;
mod operator;
mod records;
mod requests;
mod set_up;
mod trace;
mod wall_clock;
mod watch;
pub mod world;
