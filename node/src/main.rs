//! The `troupe` binary, which is both the node and the command-line client.

use std::process::ExitCode;

fn main() -> ExitCode {
    node::cli::main()
}
