//! What surrounds every command: the global options, the runtime, and the report of a failure.

use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

use clap::{CommandFactory, Parser, Subcommand};

use super::cluster_options::ClusterOptions;
use super::help::Guessable as _;
use super::{Failure, hints, output};

const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), " (", env!("TROUPE_COMMIT"), ")");

/// Help heading for the options that every command accepts. They are listed after the command's own options.
pub(crate) const GLOBAL_OPTIONS: &str = "Global options";

/// Run builds on a cluster of identical peers, with optional workers.
#[derive(Debug, Parser)]
#[command(name = "troupe", bin_name = "troupe", version = VERSION, arg_required_else_help = true, guessable())]
pub struct Cli<C: Subcommand> {
    /// Addresses of nodes, separated by commas; the next is tried when one cannot be reached [default: those of
    /// `troupe login` if no token is given, or else http://127.0.0.1:7070].
    #[arg(
        long,
        value_name = "URL",
        env = "TROUPE_ADDR",
        hide_env_values = true,
        value_delimiter = ',',
        global = true,
        help_heading = GLOBAL_OPTIONS,
        display_order = 900
    )]
    addr: Vec<String>,
    /// API token; set TROUPE_TOKEN instead to keep it out of the process list [default: that of `troupe login`].
    #[arg(
        long,
        env = "TROUPE_TOKEN",
        hide_env_values = true,
        global = true,
        help_heading = GLOBAL_OPTIONS,
        display_order = 901
    )]
    token: Option<String>,
    /// PEM file with the certificate authorities to trust for HTTPS, instead of the system's.
    #[arg(long, value_name = "FILE", value_hint = clap::ValueHint::FilePath, env = "TROUPE_CA_CERT", hide_env_values = true, global = true, help_heading = GLOBAL_OPTIONS, display_order = 902)]
    // An `OsString`, because clap rejects an empty `PathBuf` and `TROUPE_CA_CERT` may be set but empty.
    ca_cert: Option<OsString>,
    /// Print JSON instead of tables and sentences.
    #[arg(long, global = true, help_heading = GLOBAL_OPTIONS, display_order = 903)]
    json: bool,
    #[command(subcommand)]
    command: C,
}

/// How long background tasks may keep running after the command has finished.
const SHUTDOWN_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(1);

/// Parses this process's arguments. `run` gets the command and the value of `--json`, and returns the exit code.
pub fn main<C: Subcommand>(
    run: impl AsyncFnOnce(C, ClusterOptions<'_>, bool) -> Result<u8, Failure>,
) -> ExitCode {
    let cli = parse();
    let ca = cli.ca_cert.as_deref().filter(|path| !path.is_empty()).map(Path::new);
    let options = ClusterOptions { addrs: &cli.addr, token: cli.token.as_deref(), ca };
    let runtime = match tokio::runtime::Runtime::new() {
        Ok(runtime) => runtime,
        Err(error) => {
            eprintln!("troupe: cannot start: {error}");
            return ExitCode::from(6);
        }
    };
    let ended = runtime.block_on(run(cli.command, options, cli.json));
    // Shut down before printing the error, so that no log line follows it.
    runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
    match ended {
        Ok(code) => ExitCode::from(code),
        Err(failure) => {
            // Do not report a closed pipe: the reader, such as `head`, stopped on purpose.
            if !failure.is_closed_pipe() {
                output::notice(&format!("{failure}\n{}", hints::for_failure(&failure).unwrap_or_default()));
            }
            ExitCode::from(failure.exit_code())
        }
    }
}

/// Parses the arguments, or ends the process with the help or an error.
fn parse<C: Subcommand>() -> Cli<C> {
    Cli::try_parse().unwrap_or_else(|error| {
        if error.get(clap::error::ContextKind::Usage).is_none() {
            error.exit();
        }
        let mut command = Cli::<C>::command();
        command.build();
        with_fixed_usage(command).try_get_matches().err().unwrap_or(error).exit()
    })
}

/// Makes argument errors show the same usage line as `--help`. By default, clap lists every option that was
/// given, even through an environment variable, as if it were required.
fn with_fixed_usage(mut command: clap::Command) -> clap::Command {
    let usage = command.render_usage().to_string();
    command.override_usage(usage.trim_start_matches("Usage: ").to_owned()).mut_subcommands(with_fixed_usage)
}
