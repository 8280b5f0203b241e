//! `troupe init` and `troupe join`: turn a machine into a running node (docs/adr/0048).
//!
//! Both can be repeated. A container runs its command at every start.

pub(crate) mod config_file;
mod from_backup;
mod https;
pub(crate) mod machine;
pub(crate) mod old_settings;
mod start;
mod with_driver;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use domain::NodeName;
use raft_store::{ClusterKeys, JoinTicket};
use serde_json::json;
use transport::ca;
use url::Host;

use super::join::{self, Error, file_error, write_atomically};
use super::rejoin::{self, Settings};
use super::saved_logins::{SavedLogin, SavedLogins};
use super::{Client, Failure, input, local_token, output};
use crate::config::{Config, Role, labels};
use crate::server;
use api::dto::{NewToken, TokenRight};
use api::operations::tokens::CreateToken;
use api::{Code, Problem};
use config_file::ConfigFile;
pub use from_backup::RestoreArgs;
pub(super) use https::self_signed;
pub(super) use start::local_url;

pub(super) const PACKAGE_DIR: &str = "/etc/troupe";
pub(super) const CONFIG_FILE: &str = "troupe.toml";
/// This file exists from before `init` writes a key until its node is ready.
const UNFINISHED_INIT: &str = "unfinished-init";
const PEER_SETTINGS: [&str; 5] =
    ["cluster.advertise", "cluster.ca_key", "cluster.listen", "cluster.manages_keys", "secrets.key_file"];
const KEY_FILES: [(&str, &str); 5] = [
    ("cluster.ca", "ca.pem"),
    ("cluster.ca_key", "ca-key.pem"),
    ("cluster.cert", "node.pem"),
    ("cluster.key", "node-key.pem"),
    ("secrets.key_file", "secrets.key"),
];

#[derive(Debug, Clone, clap::Args)]
pub struct Args {
    /// Name of the node, unique in the cluster [default: the host name, or that of the driver's host].
    #[arg(long)]
    name: Option<NodeName>,
    /// Name or IP address at which the other nodes reach this machine [default: from its routes].
    #[arg(long, value_name = "HOST", value_parser = machine::parse_host)]
    advertise: Option<Host>,
    /// Folder for the configuration and the keys. With any other than the default, the data goes into DIR/data.
    #[arg(long, default_value = PACKAGE_DIR)]
    dir: PathBuf,
    /// Serve HTTPS with this certificate: a PEM file with certificate and key, or a folder with fullchain.pem and
    /// privkey.pem [default: one from the cluster's own CA].
    #[arg(long, value_name = "PATH", num_args = 0..=1, require_equals = true)]
    https: Option<Option<PathBuf>>,
    /// Run the node in this process, even if systemd has the package's service.
    #[arg(long)]
    foreground: bool,
    #[arg(from_global)]
    ca_cert: Option<std::ffi::OsString>,
    /// The driver and its arguments. Only `join` has one.
    #[arg(skip)]
    driver: Vec<String>,
}

impl Args {
    /// Returns the file that this command trusts for the new node's HTTP port. None for the machine's own list.
    fn ca_cert(&self, config: &Config) -> Result<Option<PathBuf>, Failure> {
        let given = self.ca_cert.as_ref().filter(|path| !path.is_empty() && config.http.is_tls());
        Ok(self_signed(config).or(given.map(std::path::absolute).transpose()?))
    }

    pub(super) fn config_path(&self) -> PathBuf {
        self.dir.join(CONFIG_FILE)
    }

    fn existing_config(&self) -> Result<Option<Config>, Failure> {
        Ok(self.config_path().exists().then(|| Config::load(Some(&self.config_path()))).transpose()?)
    }

    fn keep(&self, config: Config) -> Config {
        output::notice(&format!(
            "this machine is the node {} already, so it only starts; its name and addresses stay as in {}\n\
             hint: if it is a copy of that node, run `troupe join` with a new token and another --name",
            config.node.name,
            self.config_path().display()
        ));
        if !self.driver.is_empty() && self.driver != config.driver.command {
            output::warn([
                "the driver is ignored for a node that exists; change driver.command in that file",
            ]);
        }
        if matches!(self.https, Some(Some(_))) && !config.http.is_tls() {
            output::warn([
                "--https is ignored for a node that exists; set a certificate in the section [http] of that file",
            ]);
        }
        config
    }

    /// Looks at the configured files and at those that `write_config` would choose.
    fn ensure_no_keys(&self, config: Option<&Config>) -> Result<(), Failure> {
        config.map(join::ensure_not_a_node).transpose()?;
        let configured = config
            .into_iter()
            .flat_map(|Config { cluster, secrets, .. }| [&cluster.ca, &cluster.ca_key, &secrets.key_file]);
        let paths = configured.cloned().chain(KEY_FILES.map(|(_, name)| self.dir.join(name)));
        let found = BTreeSet::from_iter(
            paths.filter_map(|path| Some(path.canonicalize().ok()?.display().to_string())),
        );
        if found.is_empty() {
            return Ok(());
        }
        let found = Vec::from_iter(found).join(", ");
        Err(Problem::new(
            Code::Invalid,
            format!(
                "move these files away, because they may be another cluster's: {found}\n\
                 to bring that cluster back from a backup: troupe init --restore BACKUP"
            ),
        )
        .into())
    }

    /// `others` are addresses that this machine must reach.
    async fn write_config(
        &self,
        others: &[impl AsRef<str>],
        is_worker: bool,
        settings: Settings,
    ) -> Result<Config, Failure> {
        let mut file = ConfigFile::read(&self.config_path())?;
        let dir = std::path::absolute(&self.dir)?;
        let within = |name: &str| dir.join(name).display().to_string();
        if self.name.is_some() || settings == Settings::Copied || !file.is_changed("node.name") {
            let name = self.name.clone().or_else(machine::name);
            file.set(
                "node.name",
                name.ok_or_else(|| {
                    Problem::invalid("--name", "give a name, because the host name is not a valid one")
                })?
                .as_str(),
            );
        }
        let host = self
            .advertise
            .clone()
            .or_else(|| file.host("cluster.advertise").filter(|_| settings == Settings::Own))
            .or_else(|| machine::address_towards(others));
        let host = host.ok_or_else(|| {
            Problem::invalid("--advertise", "give this machine's address, because no route shows it")
        });
        // Nothing needs to reach a worker, so it opens no port unless it is told its address.
        if !is_worker || self.advertise.is_some() {
            let host = host?;
            set_addresses(&mut file, &host, crate::config::setting_from_environment);
            if let Some(Some(given)) = &self.https {
                https::configure(&mut file, given, &host)?;
            }
        }
        if self.driver.is_empty() {
            file.suggest("node.labels", labels::github_labels(labels::architecture()));
        } else {
            with_driver::configure(&mut file, &self.driver, &dir);
        }
        file.suggest("node.data_dir", default_data_dir(&dir).display().to_string());
        KEY_FILES.into_iter().for_each(|(name, path)| file.suggest(name, within(path)));
        file.set("cluster.manages_keys", true);
        file.set("node.role", if is_worker { "worker" } else { "peer" });
        if is_worker {
            PEER_SETTINGS.into_iter().for_each(|name| file.remove(name));
        }
        file.write()?;
        let config = Config::load(Some(&self.config_path()))?;
        // Before a token is used up.
        for (field, addr) in [
            ("http.listen", &config.http.listen),
            ("cluster.listen", &config.cluster.listen),
            ("metrics.listen", &config.metrics.listen),
        ] {
            if !is_worker || !PEER_SETTINGS.contains(&field) {
                server::bind(field, addr).await?;
            }
        }
        Ok(config)
    }
}

/// Returns where the data of the node in this folder goes, unless its configuration says otherwise.
pub(super) fn default_data_dir(dir: &Path) -> PathBuf {
    let packaged = (dir == Path::new(PACKAGE_DIR)).then(|| PathBuf::from("/var/lib/troupe"));
    packaged.or_else(|| with_driver::packaged_data_dir(dir)).unwrap_or_else(|| dir.join("data"))
}

/// Keeps the ports and addresses that somebody has chosen. Replaces those that an earlier try has derived.
/// `overridden` returns the value that takes the place of a setting in the file.
fn set_addresses(file: &mut ConfigFile, host: &Host, overridden: impl Fn(&str) -> Option<String>) {
    let ip = machine::listen_address(host);
    let earlier = file.host("cluster.advertise");
    for (section, usual_port) in [("http", 7070), ("cluster", 7071), ("metrics", 7072)] {
        let listen = format!("{section}.listen");
        let advertise = format!("{section}.advertise");
        let chosen = overridden(&listen)
            .and_then(|text| text.parse::<SocketAddr>().ok())
            .filter(|addr| addr.port() != 0);
        let port = chosen.or_else(|| file.address(&listen)).map_or(usual_port, |addr| addr.port());
        let is_derived =
            file.address(&listen).map(|addr| addr.ip()) == earlier.as_ref().map(machine::listen_address);
        // Metrics need no token, so they stay on loopback.
        if (section != "metrics" || ip.is_loopback()) && (is_derived || !file.is_changed(&listen)) {
            file.set(&listen, SocketAddr::new(ip, port).to_string());
        }
        let is_outdated = |known: Host| known != *host && Some(known) == earlier;
        if section != "metrics" && file.host(&advertise).is_none_or(is_outdated) {
            file.set(&advertise, format!("{host}:{port}"));
        }
    }
}

fn has_run(config: &Config) -> bool {
    config.node.data_dir.join("log").exists()
}

pub async fn init(args: &Args, restore: &RestoreArgs, json: bool) -> Result<(), Failure> {
    let restored = Box::pin(from_backup::restore(args, restore, json)).await?;
    let unfinished = args.dir.join(UNFINISHED_INIT);
    let config = match args.existing_config()? {
        Some(config) if restored.is_some() => config,
        Some(config) if has_run(&config) || join::is_admitted(&config.node.data_dir)? => args.keep(config),
        existing => {
            if !unfinished.exists() {
                // Whoever joins would get the keys of another cluster.
                args.ensure_no_keys(existing.as_ref())?;
            }
            let config = args.write_config(&machine::ELSEWHERE, false, Settings::Own).await?;
            write_atomically(&unfinished, "", 0o600)?;
            create_keys(&config)?;
            config
        }
    };
    start::start(args, &config, async || {
        let is_new = std::fs::remove_file(&unfinished).is_ok();
        let tokens = if is_new { invite(args, &config, restore.drill).await? } else { Vec::new() };
        report(args, &config, &tokens, restored, json)
    })
    .await
}

/// `driver` is empty for a node whose jobs run in containers.
pub async fn join(args: &Args, driver: &[String], ticket: &JoinTicket, json: bool) -> Result<(), Failure> {
    let args =
        &if driver.is_empty() { args.clone() } else { with_driver::with_defaults(args, driver, ticket)? };
    let existing = args.existing_config()?;
    let mut settings = Settings::Own;
    if let Some(config) = &existing {
        settings = rejoin::prepare(config, ticket, args.name.as_ref()).await?;
        if join::has_joined(&config.node.data_dir)?
            && config.node.role == Role::Worker
            && !ticket.is_for_workers
        {
            let name = &config.node.name;
            let why = format!(
                "this machine is a worker; first run `troupe drain {name} --wait` and `troupe cluster remove {name}`"
            );
            return Err(Problem::new(Code::Conflict, why).into());
        }
    }
    let has_same_ca = |Config { cluster, .. }: &Config| ca::bundle_has(&cluster.ca, ticket.fingerprint);
    let config = match existing {
        // A restored node has no mark of its join.
        Some(config)
            if join::has_joined(&config.node.data_dir)? || has_run(&config) && has_same_ca(&config) =>
        {
            args.keep(config)
        }
        existing => {
            if let Some(config) = existing
                && !join::is_admitted(&config.node.data_dir)?
            {
                join::ensure_not_a_node(&config)?;
                if !has_same_ca(&config) || ticket.is_for_workers && config.secrets.key_file.exists() {
                    args.ensure_no_keys(Some(&config))?;
                }
            }
            let config = args.write_config(&ticket.addrs, ticket.is_for_workers, settings).await?;
            if config.driver.is_set() {
                Box::pin(with_driver::test_and_join(&args.config_path(), &config, ticket)).await?;
            } else {
                join::join(&config, ticket, Some(&|keys| store_keys(args, &config, keys))).await?;
            }
            // Otherwise a later `init` would take the joined cluster's keys for its own.
            let _ = std::fs::remove_file(args.dir.join(UNFINISHED_INIT));
            Config::load(Some(&args.config_path()))?
        }
    };
    start::start(args, &config, async || report(args, &config, &[], None, json)).await
}

/// Keeps the CA and the key for secrets of an interrupted try.
fn create_keys(Config { node, cluster, secrets, .. }: &Config) -> Result<(), Error> {
    if !cluster.ca.exists() {
        let (certificate, key) = ca::generate()?;
        write_atomically(&cluster.ca_key, &key, 0o600)?;
        write_atomically(&cluster.ca, &certificate, 0o644)?;
    }
    if !secrets.key_file.exists() {
        write_key(&secrets.key_file, &(hex::encode(rand::random::<[u8; 32]>()) + "\n"))?;
    }
    let name = node.name.parse()?;
    let request = ca::request(&name)?;
    let certificate = ca::Signer::load(&cluster.ca, &cluster.ca_key)?.sign(
        &request.csr_pem,
        &name,
        ca::CERTIFICATE_DAYS,
    )?;
    write_atomically(&cluster.key, &request.key_pem, 0o600)?;
    write_atomically(&cluster.cert, &certificate, 0o644)
}

fn store_keys(args: &Args, config: &Config, keys: &ClusterKeys) -> Result<(), Error> {
    write_key(&config.cluster.ca_key, &keys.ca_key)?;
    write_key(&config.secrets.key_file, &keys.secret_keys)?;
    let mut file = ConfigFile::read(&args.config_path())?;
    file.suggest_all(&keys.settings)?;
    file.write()
}

/// Never replaces another key, which may be the last copy.
fn write_key(path: &Path, text: &str) -> Result<(), Error> {
    if std::fs::read(path).is_ok_and(|known| known != text.as_bytes()) {
        return Err(file_error("write", path)(std::io::Error::other(
            "it holds another key; move it away and try again",
        )));
    }
    write_atomically(path, text, 0o600)
}

/// Signs this user in as the administrator, and creates the tokens for a cluster of three.
async fn invite(args: &Args, config: &Config, is_drill: bool) -> Result<Vec<String>, Failure> {
    let token = if args.dir.join(from_backup::RESTORED_FROM).exists() {
        local_token::create_admin_token(config).await?.token
    } else {
        input::read_secret_file(&config.node.data_dir.join(raft_store::TOKEN_FILE))?
    };
    let addrs = vec![start::local_url(config)];
    let ca_cert = args.ca_cert(config)?;
    let client = Client::with_ca(&addrs, &token, ca_cert.as_deref())?;
    output::warn(
        SavedLogins::remember(SavedLogin {
            addrs,
            peers: Vec::new(),
            token: client.token().to_owned(),
            ca_cert,
            ca_mark: None,
        })
        .err(),
    );
    start::wait_for_release(&client).await?;
    let mut tokens = Vec::new();
    for name in ["second node", "third node"].into_iter().filter(|_| !is_drill) {
        let body = NewToken::new(name.to_owned(), TokenRight::Join);
        tokens.push(client.call_with(&CreateToken {}, &body).await?.parse()?.token);
    }
    Ok(tokens)
}

fn report(
    args: &Args,
    config: &Config,
    tokens: &[String],
    restored: Option<serde_json::Value>,
    json: bool,
) -> Result<(), Failure> {
    let Config { node, http, .. } = config;
    let addr = if http.advertise.is_empty() { &http.listen } else { &http.advertise };
    let url = if http.is_tls() { format!("https://{addr}") } else { client::api_client::with_scheme(addr) };
    if json {
        return output::print_json_line(&json!({
            "name": node.name, "url": url, "config": args.config_path(), "join_tokens": tokens, "restored": restored,
        }));
    }
    let mut text =
        format!("Node {} is running at {url}, configured in {}.", node.name, args.config_path().display());
    if !tokens.is_empty() {
        let commands = String::from_iter(tokens.iter().map(|token| format!("  troupe join {token}\n\n")));
        text += &format!(
            "\nYou are signed in as its administrator; try `troupe ui`.\n\n{}\n\n\
             Run one of these on each of the next two machines, within an hour:\n\n{commands}\
             For more: troupe token create NAME --right join",
            what_to_keep(args, config)
        );
    }
    text.lines().try_for_each(output::print)
}

fn what_to_keep(args: &Args, Config { node, secrets, backup, .. }: &Config) -> String {
    let backups = match (backup.interval_seconds, backup.bucket.as_str()) {
        (0, _) => "No backups are scheduled; take them with `troupe cluster backup FILE`.".to_owned(),
        (_, "") => format!(
            "The folder for scheduled backups is {} on each peer. Set backup.bucket to keep them elsewhere too.",
            node.data_dir.join("backups").display()
        ),
        (_, bucket) => format!("Backups go to {bucket}."),
    };
    format!(
        "Keep copies of {} and {} elsewhere.\n{backups}\n\
         If all machines are lost: troupe init --restore BACKUP --key secrets.key\n\
         If the admin token is lost, as root on any peer: troupe login --local",
        secrets.key_file.display(),
        args.config_path().display()
    )
}
