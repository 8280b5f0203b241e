//! `browse`: measures, photographs or tests the pages of a cluster that it starts.

use std::path::PathBuf;

use chaos::browser::{bench, picture, teams};
use clap::Parser;

/// Start a cluster and Chromium, and open their pages.
#[derive(Debug, Parser)]
enum Task {
    /// Measure the overview, and the time from a click to the failing line.
    Bench {
        /// Number of finished runs.
        #[arg(long, default_value_t = 10_000)]
        runs: usize,
        /// Number of lines in the log.
        #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u64).range(1..))]
        lines: u64,
    },
    /// Save the manual's pictures in a folder.
    Screenshot { folder: PathBuf },
    /// Take two teams through the pages, with a new Gitea that is running.
    Teams {
        /// Gitea's URL, on 127.0.0.1.
        #[arg(long)]
        gitea: String,
        /// Gitea's administrator.
        #[arg(long, value_name = "NAME:PASSWORD")]
        administrator: String,
        /// Directory for the pictures of the pages.
        #[arg(long)]
        pictures: PathBuf,
        /// The node's `http.role_renewal_seconds`.
        #[arg(long)]
        renewal_seconds: Option<u64>,
    },
}

#[tokio::main]
async fn main() {
    match Task::parse() {
        Task::Bench { runs, lines } => Box::pin(bench::run(runs, lines)).await,
        Task::Screenshot { folder } => Box::pin(picture::take(&folder)).await,
        Task::Teams { gitea, administrator, pictures, renewal_seconds } => {
            Box::pin(teams::run(teams::Gitea::new(gitea, administrator), pictures, renewal_seconds)).await;
        }
    }
}
