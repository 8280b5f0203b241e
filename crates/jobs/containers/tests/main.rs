//! The crate's tests, in one binary: each further binary would compile and link the same code again.

mod container;
mod docker_engine;
mod docker_eviction;
mod docker_executor;
mod docker_images;
mod docker_pulls;
mod docker_sidecars;
mod docker_stub;
