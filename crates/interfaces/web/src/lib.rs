//! The web pages. They read the state through the API's query layer and change it only through its operations, so
//! that rights and limits are checked in one place (docs/adr/0026).

mod account;
mod actions;
mod activity;
mod admin;
mod artifact;
mod cluster;
mod compare;
mod contacts;
mod cookies;
mod deletion;
mod deployments;
mod dispatch;
mod enable;
mod feeds;
mod find;
mod forms;
mod fragments;
mod health;
mod home;
pub mod html;
#[doc(hidden)]
pub mod internals;
mod log;
mod login;
mod manual;
mod migrate;
mod network_record;
mod nodes;
pub mod path_prefix;
mod queue;
mod reply;
mod repos;
mod routes;
mod run;
mod runs;
mod settings;
mod sign_in;
mod test_cards;
mod test_history;
mod usage;
mod visit;
mod why;

pub use routes::{answer, not_found, serves};
pub use sign_in::end_exposed_session;
