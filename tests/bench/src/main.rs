//! The `troupe-bench` binary, with which developers measure a cluster.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;
use client::{Client, Failure, output};

/// Measure a cluster against baselines of this machine.
///
/// The login of `troupe login` is never used, so that no cluster is flooded only because it is remembered.
#[derive(Parser)]
#[command(name = "troupe-bench")]
struct Cli {
    /// Addresses of nodes, separated by commas [default: http://127.0.0.1:7070].
    #[arg(long, value_name = "URL", env = "TROUPE_ADDR", value_delimiter = ',', global = true)]
    addr: Vec<String>,
    /// API token; set TROUPE_TOKEN instead to keep it out of the process list.
    #[arg(long, env = "TROUPE_TOKEN", hide_env_values = true, global = true)]
    token: Option<String>,
    /// PEM file with the certificate authorities to trust for HTTPS, instead of the system's.
    #[arg(long, value_name = "FILE", env = "TROUPE_CA_CERT", global = true)]
    ca_cert: Option<PathBuf>,
    /// Print JSON instead of tables.
    #[arg(long, global = true)]
    json: bool,
    #[command(subcommand)]
    command: bench::Command,
}

#[tokio::main]
async fn main() -> ExitCode {
    match Box::pin(run(Cli::parse())).await {
        Ok(code) => ExitCode::from(code),
        Err(failure) => {
            output::notice(&failure.to_string());
            ExitCode::from(failure.exit_code())
        }
    }
}

async fn run(cli: Cli) -> Result<u8, Failure> {
    let client = Client::with_ca(&cli.addr, &cli.token.unwrap_or_default(), cli.ca_cert.as_deref())?;
    bench::run(&client, cli.command, cli.json).await
}
