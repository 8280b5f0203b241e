//! Spares: trees that a node has unpacked, and lends to one job after another (docs/adr/0104). They only save time: a
//! restart forgets them, and a job that finds none does the work itself.

pub mod activity;
pub mod demands;
mod loans;
pub mod metrics;
mod store;

pub use demands::Recipe;
pub use loans::Loan;
pub use store::{Again, Spare, Spares};
