//! `troupe ca`: creates the cluster's certificate authority and issues node certificates.

use std::io::Write as _;
use std::path::PathBuf;

use clap::Subcommand;

use super::{Failure, NodeFailure, output};

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create the certificate authority: ca.pem and ca-key.pem.
    Init {
        /// Directory to write the files to.
        #[arg(long, value_name = "DIR", default_value = ".")]
        dir: PathBuf,
    },
    /// Issue a certificate and key for a node.
    Issue {
        /// Name of the node, as in node.name of its configuration.
        #[arg(value_parser = parse_peer_name)]
        name: transport::PeerName,
        /// Directory with the certificate authority's files.
        #[arg(long, value_name = "DIR", default_value = ".")]
        ca: PathBuf,
        /// Directory to write the files to.
        #[arg(long, value_name = "DIR", default_value = ".")]
        out: PathBuf,
        /// Days until the certificate expires, 1 to 3650.
        #[arg(long, value_name = "N", default_value_t = transport::ca::CERTIFICATE_DAYS, value_parser = clap::value_parser!(i64).range(1..=3650))]
        days: i64,
    },
}

fn parse_peer_name(text: &str) -> Result<transport::PeerName, transport::InvalidPeerName> {
    text.parse()
}

/// Creates a CA or a certificate, and prints the paths of its files.
pub fn run(command: &Command, json: bool) -> Result<(), Failure> {
    let (cert, key) = match command {
        Command::Init { dir } => {
            transport::ca::init(dir).map_err(NodeFailure::from)?;
            (dir.join("ca.pem"), dir.join("ca-key.pem"))
        }
        Command::Issue { name, ca, out, days } => {
            let files = transport::ca::issue(ca, out, name, *days).map_err(NodeFailure::from)?;
            (files.cert, files.key)
        }
    };
    if json {
        return output::print_json(&serde_json::json!({ "cert": cert, "key": key }));
    }
    writeln!(std::io::stdout(), "{}\n{}", cert.display(), key.display())?;
    Ok(())
}
