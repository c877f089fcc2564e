//! Starts the program `queen`.

use std::process::ExitCode;

fn main() -> ExitCode {
    queen_sidecar::cli::run().map_or_else(|failure| failure.report(), |()| ExitCode::SUCCESS)
}
