//! The web pages. They read the state through the API's query layer and change it only through its operations, so
//! that rights and limits are checked in one place (docs/adr/0026).

mod actions;
mod activity;
mod cluster;
mod dispatch;
mod feeds;
mod fragments;
mod health;
pub mod html;
mod log;
mod nodes;
mod overview;
mod queue;
mod reply;
mod repos;
mod routes;
mod run;
mod runs;
mod settings;
mod sign_in;
mod visit;
mod why;

pub use routes::{answer, serves};
