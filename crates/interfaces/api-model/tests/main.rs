//! The types and operations of the API.

mod names;
mod operations;
mod waste;
mod workflows;
