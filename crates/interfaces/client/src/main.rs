//! The `troupe` program for macOS and Windows.

use std::process::ExitCode;

fn main() -> ExitCode {
    client::standalone::main()
}
