//! The option `--local`, with which root on a peer gets a token without having one.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use super::saved_logins::{SavedLogin, SavedLogins};
use super::{Failure, setup};
use crate::admin_socket;
use crate::config::{Config, Role};
use api::dto::{CreatedToken, NewToken, TokenRight};
use api::{Code, Problem};
use client::host::LocalPeerArgs;

pub fn load_config(args: &LocalPeerArgs) -> Result<Config, Failure> {
    let path = &args.dir.as_ref().map_or_else(|| args.config.clone(), |dir| dir.join(setup::CONFIG_FILE));
    match std::fs::File::open(path) {
        Ok(_) => Ok(Config::load(Some(path))?),
        Err(error) if error.kind() == ErrorKind::PermissionDenied => Err(needs_root(path)),
        Err(error) => {
            let why = format!(
                "cannot read {}: {error}\nrun this on a peer, and name its configuration with --config, or its folder with --dir",
                path.display()
            );
            Err(Problem::new(Code::Invalid, why).into())
        }
    }
}

fn needs_root(path: &Path) -> Failure {
    let why = format!("may not open {}\nrun this as root, or as the node's user", path.display());
    Problem::new(Code::Conflict, why).into()
}

pub async fn create(config: &Config, request: &NewToken) -> Result<CreatedToken, Failure> {
    if config.node.role == Role::Worker {
        let why = "cannot create a token on a worker; run this on a peer";
        return Err(Problem::new(Code::Conflict, why).into());
    }
    let data = &config.node.data_dir;
    match admin_socket::create_token(data, request).await {
        Ok(answer) => Ok(answer?),
        Err(error) if error.kind() == ErrorKind::PermissionDenied => Err(needs_root(data)),
        Err(error) => {
            let why = format!(
                "cannot reach a peer with the data directory {}: {error}\nstart the node",
                data.display()
            );
            Err(Problem::new(Code::Unavailable, why).into())
        }
    }
}

pub async fn create_admin_token(config: &Config) -> Result<CreatedToken, Failure> {
    create(config, &NewToken::new(format!("root on {}", config.node.name), TokenRight::Admin)).await
}

/// Creates an admin token, and saves it as the login for `addrs`, or else for the peer's own address.
pub async fn sign_in(
    config: &Config,
    mut addrs: Vec<String>,
    mut ca_cert: Option<PathBuf>,
    json: bool,
) -> Result<(), Failure> {
    if addrs.is_empty() {
        ca_cert = ca_cert.or_else(|| setup::self_signed(config));
        addrs.push(setup::local_url(config));
    }
    // Fail before there is a token that cannot be saved.
    SavedLogins::read()?;
    let CreatedToken { id, token, .. } = create_admin_token(config).await?;
    let done = format!("signed in to {} as administrator, with the new token {id}", addrs.join(","));
    let result = serde_json::json!({ "addrs": addrs, "token_id": id });
    SavedLogins::remember(SavedLogin { addrs, peers: Vec::new(), token, ca_cert, ca_mark: None })?;
    super::output::print_result(&result, &done, json)
}
