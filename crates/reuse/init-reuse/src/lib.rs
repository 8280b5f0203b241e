//! The part of `troupe-init` that keeps [compiled objects and downloads](compilers), and [traces](tracer) set-ups.

#![cfg(target_os = "linux")]

pub mod compilers;
pub mod tracer;
