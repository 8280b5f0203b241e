//! What a release offered to programs is offered still: `released/README.md` says how this is compared.

mod api;
mod baseline;
mod cli;
mod comparison;
mod config;
mod facts;
mod live;
mod metrics;
mod plan;
mod shape;
mod workflows;
