//! Passes the node's proxy and private CAs on to a job's containers.

use std::io;
use std::path::Path;

use domain::{Edition, NewDefault, Service, Variables};
use egress::{Network, network};

/// Files in the job's temporary directory.
const CA_BUNDLE: &str = "troupe-ca-bundle.pem";
const APT_CONFIG: &str = "troupe-apt.conf";

#[derive(Debug, Clone, Default)]
pub(crate) struct JobNetwork {
    /// For all of the job's containers.
    pub(crate) proxy_variables: Variables,
    /// The path of the bundle in the job. None without private CAs.
    bundle: Option<String>,
    ca_variables: Variables,
}

impl JobNetwork {
    /// `temp` is the path of the temporary directory in the job.
    pub(super) fn new(edition: Edition, services: &[Service], temp: &str) -> Self {
        let takes_defaults = edition.has(NewDefault::NetworkInJobs);
        let nearby = Vec::from_iter(services.iter().map(|service| service.name.as_str()));
        let bundle = network().private_cas(takes_defaults).map(|_| format!("{temp}/{CA_BUNDLE}"));
        let mut ca_variables = bundle.as_deref().map(Network::ca_variables).unwrap_or_default();
        ca_variables
            .extend(bundle.as_ref().map(|_| ("APT_CONFIG".to_owned(), format!("{temp}/{APT_CONFIG}"))));
        Self { proxy_variables: network().proxy_variables(takes_defaults, &nearby), bundle, ca_variables }
    }

    /// Returns the variables for a container that has the job's temporary directory.
    pub(crate) fn variables(&self) -> Variables {
        [&self.proxy_variables[..], &self.ca_variables].concat()
    }

    /// Returns a line for the job's log if the proxy cannot work there.
    pub(super) fn warning(&self) -> Option<String> {
        let why = "the node's proxy is on its loopback, which a container cannot reach; give network.proxy another address";
        (!self.proxy_variables.is_empty() && network().has_proxy_on_loopback()).then(|| why.to_owned())
    }

    /// Writes the files that the variables name. Call before a container has the directory. Blocking.
    pub(crate) fn write_files(&self, temp: &Path) -> io::Result<()> {
        let Some(bundle) = &self.bundle else { return Ok(()) };
        let of_apt = format!("Acquire::https::CaInfo \"{bundle}\";\n");
        for (name, text) in [(CA_BUNDLE, network().ca_bundle()), (APT_CONFIG, of_apt)] {
            std::fs::write(temp.join(name), text)?;
            // The service's umask would keep the file from the job's user.
            std::fs::set_permissions(temp.join(name), std::os::unix::fs::PermissionsExt::from_mode(0o644))?;
        }
        Ok(())
    }
}
