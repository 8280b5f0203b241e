//! Passes the node's proxy and private CAs on to a job's containers.

use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use domain::{Service, Variables};
use egress::{Network, network};

/// Files in the job's temporary directory.
const CA_BUNDLE: &str = "troupe-ca-bundle.pem";
const APT_CONFIG: &str = "troupe-apt.conf";
const JAVA_TRUST_STORE: &str = "troupe-ca-bundle.jks";
/// Where services have the bundle. They do not see the temporary directory.
const BUNDLE_IN_SERVICES: &str = "/troupe-ca-bundle.pem";

#[derive(Debug, Clone, Default)]
pub struct JobNetwork {
    proxy_variables: Variables,
    /// The path of the bundle in the job. None without private CAs.
    bundle: Option<String>,
    /// For the CAs, and for Java.
    other_variables: Variables,
}

impl JobNetwork {
    /// `temp` is the path of the temporary directory in the job.
    pub(super) fn new(services: &[Service], temp: &str) -> Self {
        let nearby = Vec::from_iter(services.iter().map(|service| service.name.as_str()));
        let path = |name| network().private_cas().map(|_| format!("{temp}/{name}"));
        let bundle = path(CA_BUNDLE);
        let mut other_variables = bundle.as_deref().map(Network::ca_variables).unwrap_or_default();
        let of_java = network().java_options(&nearby, path(JAVA_TRUST_STORE).as_deref());
        other_variables.extend(path(APT_CONFIG).map(|path| ("APT_CONFIG".to_owned(), path)));
        other_variables.extend(of_java.map(|options| ("JAVA_TOOL_OPTIONS".to_owned(), options)));
        Self { proxy_variables: network().proxy_variables(&nearby), bundle, other_variables }
    }

    /// Returns the variables for a container that has the job's temporary directory.
    pub fn variables(&self) -> Variables {
        [&self.proxy_variables[..], &self.other_variables].concat()
    }

    pub fn service_variables(&self) -> Variables {
        let of_cas = self.bundle.iter().flat_map(|_| Network::ca_variables(BUNDLE_IN_SERVICES));
        self.proxy_variables.iter().cloned().chain(of_cas).collect()
    }

    /// Returns the file that services need, and its path in them. This copy is in `private`, where the job cannot change it.
    pub fn service_file(&self, private: &Path) -> Option<(PathBuf, &'static str)> {
        self.bundle.as_ref().map(|_| (private.join(CA_BUNDLE), BUNDLE_IN_SERVICES))
    }

    /// Returns a line for the job's log if the proxy cannot work there.
    pub(super) fn warning(&self) -> Option<String> {
        let why = "the node's proxy is on its loopback, which a container cannot reach; give network.proxy another address";
        (!self.proxy_variables.is_empty() && network().has_proxy_on_loopback()).then(|| why.to_owned())
    }

    /// Writes the files that the variables name. Call before a container has the directory. Blocking.
    pub fn write_files(&self, temp: &Path, private: &Path) -> io::Result<()> {
        let Some(path) = &self.bundle else { return Ok(()) };
        let bundle = network().ca_bundle();
        write_readable(&temp.join(APT_CONFIG), format!("Acquire::https::CaInfo \"{path}\";\n").as_bytes())?;
        write_readable(&temp.join(JAVA_TRUST_STORE), &Network::java_trust_store(&bundle))?;
        write_readable(&temp.join(CA_BUNDLE), bundle.as_bytes())?;
        write_readable(&private.join(CA_BUNDLE), bundle.as_bytes())
    }
}

/// The node's umask would keep the file from the job's user.
fn write_readable(path: &Path, bytes: &[u8]) -> io::Result<()> {
    std::fs::write(path, bytes)?;
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o644))
}
