//! The command line of the program `queen`.

use crate::config::Config;
use crate::dlq_cli::{Dlq, Failure, Outcome};
use crate::{secrets, server};
use clap::Parser;

/// Run the HTTP server of queen, a message broker inside PostgreSQL, or manage queen's dead letters
#[derive(Parser)]
#[command(name = "queen", version, arg_required_else_help = true)]
enum Cli {
    /// Run the sidecar: serve the HTTP API of a database with the extension
    Serve(Box<Config>),
    /// Check whether a running sidecar is healthy
    Health {
        /// Port of the sidecar on this machine
        #[arg(long, env = "PORT", default_value_t = 6632)]
        port: u16,
    },
    /// List dead letters, plan and run replays
    #[command(arg_required_else_help = true)]
    Dlq(Box<Dlq>),
}

/// Loads secret settings from their files, parses the command line, and runs the chosen subcommand.
pub fn run() -> Outcome {
    secrets::read_files().map_err(Failure::failed)?;
    match Cli::parse() {
        Cli::Dlq(dlq) => dlq.run(),
        Cli::Serve(config) => server::run(*config).map_err(Failure::failed),
        Cli::Health { port } => match ureq::get(format!("http://127.0.0.1:{port}/health")).call() {
            Ok(_) => Ok(()),
            Err(error) => Err(Failure::failed(format!("the sidecar on port {port} is not healthy: {error}"))),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn empty_database_url_is_refused() {
        let refused = Cli::try_parse_from(["queen", "serve", "--database-url", ""]).err().unwrap();
        assert!(refused.to_string().contains("--database-url"), "{refused}");
    }
}
