//! `troupe config`: prints the effective configuration, or the reference of all settings.

use std::io::Write as _;
use std::path::PathBuf;

use clap::Subcommand;

use super::{Failure, output};
use crate::config::{Config, reference};

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Print the configuration that a node would use, with environment variables applied.
    Print {
        /// Configuration file; without one, only defaults and environment variables apply.
        #[arg(long, value_name = "FILE")]
        config: Option<PathBuf>,
    },
    /// Print every setting with its meaning and default.
    Reference,
}

pub fn run(command: &Command, json: bool) -> Result<(), Failure> {
    let text = match command {
        Command::Print { config } => {
            let mut config = Config::load_for_node(config.as_deref())?.masked();
            config.node.slots = crate::server::slots::chosen(&config).unwrap_or(config.node.slots);
            if json {
                return output::print_json(&config);
            }
            toml::to_string(&config).map_err(std::io::Error::other)?
        }
        Command::Reference => reference(),
    };
    output::Results.write_all(text.as_bytes())?;
    Ok(())
}
