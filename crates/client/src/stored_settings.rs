//! `troupe settings`.

use super::{Client, Failure};

#[derive(Debug, clap::Subcommand)]
pub enum Command {}

pub async fn run(_: &Client, command: Command, _: bool) -> Result<u8, Failure> {
    match command {}
}
