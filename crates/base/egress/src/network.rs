//! The proxy and the private CAs of the network that a node is in (docs/adr/0062).

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use hyper_util::client::proxy::matcher::Matcher;
use parking_lot::Mutex;
use reqwest::Url;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;

use crate::{AddressClass, Refused, Trust, classify, resolve};

/// Where Debian, Red Hat, SUSE and Alpine keep the CAs that the machine trusts.
const MACHINE_BUNDLES: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];
const LOOPBACK: &str = "localhost,127.0.0.1,::1";
/// The variables in which programs look for all the CAs that they trust. Node.js adds those of its own to its list.
const CA_VARIABLES: [&str; 8] = [
    "SSL_CERT_FILE",
    "GIT_SSL_CAINFO",
    "CURL_CA_BUNDLE",
    "REQUESTS_CA_BUNDLE",
    "PIP_CERT",
    "NODE_EXTRA_CA_CERTS",
    "CARGO_HTTP_CAINFO",
    "AWS_CA_BUNDLE",
];
/// Behind a proxy, the name servers often do not answer for outside names at all.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);
const LOOKUP_PAUSE: Duration = Duration::from_secs(300);

static NETWORK: OnceLock<Network> = OnceLock::new();

/// The section `[network]` of the configuration. What is empty comes from the usual environment variables.
#[derive(Debug, Clone, Default)]
pub struct NetworkSettings {
    pub proxy: String,
    pub no_proxy: Vec<String>,
    pub ca_file: PathBuf,
}

type CaSource = Box<dyn Fn() -> String + Send + Sync>;

#[derive(Debug, thiserror::Error)]
pub enum NetworkError {
    #[error("cannot use network.proxy: expected a URL such as http://proxy.example.com:3128")]
    Proxy,
    #[error("cannot read {} (network.ca_file): {source}", path.display())]
    Unreadable { path: PathBuf, source: std::io::Error },
    #[error("cannot find a certificate in PEM format in {} (network.ca_file)", path.display())]
    NoCertificate { path: PathBuf },
}

/// How a server is reached.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Route {
    /// At these addresses, which were checked.
    Direct(Vec<SocketAddr>),
    /// The proxy's URL, with its port.
    Proxy(String),
}

pub struct Network {
    pub(crate) http_proxy: Option<Url>,
    pub(crate) https_proxy: Option<Url>,
    no_proxy: String,
    exceptions: Matcher,
    /// Whether the configuration names the proxy, and not the environment.
    is_proxy_configured: bool,
    /// Those of files, in PEM format.
    private_cas: Option<String>,
    /// Whether the configuration names them, and not the environment.
    are_cas_configured: bool,
    /// Those of `network.cas`, which the cluster can change.
    more_cas: Mutex<CaSource>,
    /// When looking up each name has timed out.
    slow_names: Mutex<BTreeMap<String, Instant>>,
    /// The names that were last reached directly. A failed lookup must not send their tokens to the proxy.
    inside_names: Mutex<BTreeSet<String>>,
}

/// Returns this process's network. Until [`Network::adopt`], only the environment describes it.
pub fn network() -> &'static Network {
    NETWORK.get_or_init(|| Network::from_variables(&|name| std::env::var(name).ok()))
}

/// As curl does, takes a proxy without a scheme for one that speaks HTTP.
fn parse_proxy(text: &str) -> Option<Url> {
    let text = text.trim();
    let url =
        Url::parse(&if text.contains("://") { text.to_owned() } else { format!("http://{text}") }).ok()?;
    (matches!(url.scheme(), "http" | "https") && url.has_host()).then_some(url)
}

/// Always names the port, because curl would otherwise take 1080.
fn proxy_text(url: &Url) -> String {
    let text = url.as_str().trim_end_matches('/');
    let usual_port = url.port_or_known_default().filter(|_| url.port().is_none() && url.path() == "/");
    usual_port.map_or_else(|| text.to_owned(), |port| format!("{text}:{port}"))
}

fn exceptions(no_proxy: &str) -> Matcher {
    Matcher::builder().all("http://proxy.invalid").no(no_proxy).build()
}

/// Keeps only the certificates, because jobs get the text, and people save keys in the same file. Returns None if
/// there is none, or one is damaged.
#[must_use]
pub fn certificates_in(text: &str) -> Option<String> {
    const BEGIN: &str = "-----BEGIN CERTIFICATE-----";
    const END: &str = "-----END CERTIFICATE-----";
    let text = text.replace('\r', "");
    let bodies = text.split(BEGIN).skip(1).filter_map(|rest| Some(rest.split_once(END)?.0));
    let pem: String = bodies.flat_map(|body| [BEGIN, body, END, "\n"]).collect();

    // Every client is built with these, and one that rustls refuses would stop them all.
    let all = CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<Vec<_>, _>>().ok()?;
    let (good, bad) = rustls::RootCertStore::empty().add_parsable_certificates(all);
    (good > 0 && bad == 0).then_some(pem)
}

/// Blocking.
///
/// # Errors
/// The file cannot be read, or has no certificate.
pub fn read_certificates(path: &Path) -> Result<String, NetworkError> {
    let bytes =
        std::fs::read(path).map_err(|source| NetworkError::Unreadable { path: path.to_owned(), source })?;
    let found = certificates_in(&String::from_utf8_lossy(&bytes));
    found.ok_or_else(|| NetworkError::NoCertificate { path: path.to_owned() })
}

impl Network {
    /// Reads the settings, and the environment for what they leave out. Blocking.
    ///
    /// # Errors
    /// A setting is wrong. A wrong variable is ignored, because it may be meant for another program.
    pub fn new(
        settings: &NetworkSettings,
        variable: &dyn Fn(&str) -> Option<String>,
    ) -> Result<Self, NetworkError> {
        let mut network = Self::from_variables(variable);
        if !settings.proxy.is_empty() {
            network.http_proxy = Some(parse_proxy(&settings.proxy).ok_or(NetworkError::Proxy)?);
            network.https_proxy.clone_from(&network.http_proxy);
            network.is_proxy_configured = true;
        }
        if !settings.no_proxy.is_empty() {
            network.no_proxy =
                Vec::from_iter(settings.no_proxy.iter().map(|host| host.trim().trim_start_matches("*.")))
                    .join(",");
            network.exceptions = exceptions(&network.no_proxy);
        }
        if !settings.ca_file.as_os_str().is_empty() {
            network.private_cas = Some(read_certificates(&settings.ca_file)?);
            network.are_cas_configured = true;
        }
        Ok(network)
    }

    fn from_variables(variable: &dyn Fn(&str) -> Option<String>) -> Self {
        let either_case = |name: &str| {
            [name.to_owned(), name.to_uppercase()]
                .iter()
                .find_map(|name| variable(name).filter(|value| !value.is_empty()))
        };
        let proxy =
            |name| either_case(name).or_else(|| either_case("all_proxy")).as_deref().and_then(parse_proxy);
        let no_proxy = either_case("no_proxy").unwrap_or_default();
        let files = ["SSL_CERT_FILE", "GIT_SSL_CAINFO"].into_iter().filter_map(variable);
        let own_files = files.filter(|path| !MACHINE_BUNDLES.contains(&path.as_str()));
        let mut pems = Vec::from_iter(own_files.filter_map(|path| read_certificates(Path::new(&path)).ok()));
        pems.dedup();
        Self {
            http_proxy: proxy("http_proxy"),
            https_proxy: proxy("https_proxy"),
            exceptions: exceptions(&no_proxy),
            no_proxy,
            is_proxy_configured: false,
            private_cas: (!pems.is_empty()).then(|| pems.concat()),
            are_cas_configured: false,
            more_cas: Mutex::new(Box::new(String::new)),
            slow_names: Mutex::default(),
            inside_names: Mutex::default(),
        }
    }

    /// Makes this the process's network. Call before the first outgoing request. Later calls change nothing.
    pub fn adopt(self) {
        NETWORK.get_or_init(|| self);
    }

    /// Decides how to reach the server of an HTTP or HTTPS URL, and checks its addresses as far as they are known here.
    ///
    /// # Errors
    /// [`Refused`] if the server may not be called, or cannot be found without a proxy.
    pub async fn route(&self, url: &Url, trust: Trust) -> Result<Route, Refused> {
        crate::check_drill()?;
        let host = url.host_str().unwrap_or_default();
        let resolving = resolve(host, url.port_or_known_default().unwrap_or_default(), trust);
        let Some(proxy) = self.proxy_for(url) else { return resolving.await.map(Route::Direct) };
        let inside_names = || self.inside_names.lock();
        let was_inside = inside_names().contains(host);
        let found = if was_inside { Some(resolving.await) } else { self.unless_slow(host, resolving).await };
        match found {
            Some(Ok(found)) if found.iter().all(|address| self.is_inside(*address)) => {
                inside_names().extend(url.domain().filter(|_| trust == Trust::Registered).map(str::to_owned));
                return Ok(Route::Direct(found));
            }
            Some(Ok(_)) => {
                inside_names().remove(host);
            }
            Some(Err(Refused::NotFound { .. })) if !was_inside => {}
            Some(Err(refused)) => return Err(refused),
            None => {}
        }
        // The proxy looks the name up again. Only a certificate shows that it has reached the server of that name.
        if trust == Trust::Others && url.scheme() != "https" {
            return Err(Refused::Unchecked { host: host.to_owned() });
        }
        Ok(Route::Proxy(proxy_text(proxy)))
    }

    fn is_inside(&self, address: SocketAddr) -> bool {
        let is_exception =
            format!("http://{address}").parse().is_ok_and(|uri| self.exceptions.intercept(&uri).is_none());
        // The variables are often set for downloads alone, without an exception for the servers next door.
        let is_next_door = !self.is_proxy_configured && classify(address.ip()) == AddressClass::Private;
        address.ip().is_loopback() || is_exception || is_next_door
    }

    pub(crate) fn proxy_for(&self, url: &Url) -> Option<&Url> {
        let proxy = match url.scheme() {
            "http" => self.http_proxy.as_ref(),
            "https" => self.https_proxy.as_ref(),
            _ => None,
        }?;
        let origin = url.origin().ascii_serialization().parse().ok()?;
        self.exceptions.intercept(&origin).map(|_| proxy)
    }

    /// Lists the proxies for HTTP and for HTTPS, which are often the same.
    pub fn proxies(&self) -> impl Iterator<Item = &Url> {
        self.http_proxy.iter().chain(&self.https_proxy)
    }

    /// Returns None if the lookup times out, or did so a short while ago.
    async fn unless_slow<T>(&self, host: &str, lookup: impl Future<Output = T>) -> Option<T> {
        let slow_names = || self.slow_names.lock();
        slow_names().retain(|_, since| since.elapsed() < LOOKUP_PAUSE);
        if slow_names().contains_key(host) {
            return None;
        }
        let found = tokio::time::timeout(LOOKUP_TIMEOUT, lookup).await.ok();
        if found.is_none() {
            slow_names().insert(host.to_owned(), Instant::now());
        }
        found
    }

    /// Returns the proxy and the list of its exceptions for a client that reads the variables itself. None unless the
    /// configuration changes what they say.
    #[must_use]
    pub fn configured_proxy(&self) -> Option<(&Url, String)> {
        self.https_proxy
            .as_ref()
            .filter(|_| self.is_proxy_configured)
            .map(|proxy| (proxy, self.exceptions_with(&[])))
    }

    pub(crate) fn exceptions_with(&self, more: &[&str]) -> String {
        if self.no_proxy.trim() == "*" {
            return "*".to_owned();
        }
        let all = [&self.no_proxy, LOOPBACK].into_iter().chain(more.iter().copied());
        Vec::from_iter(all.filter(|hosts| !hosts.is_empty())).join(",")
    }

    /// Returns the variables that make other programs use the proxy, except for loopback and the hosts in `nearby`.
    #[must_use]
    pub fn proxy_variables(&self, nearby: &[&str]) -> Vec<(String, String)> {
        let proxies = [("http_proxy", &self.http_proxy), ("https_proxy", &self.https_proxy)];
        let mut all = Vec::from_iter(
            proxies.into_iter().filter_map(|(name, url)| Some((name, proxy_text(url.as_ref()?)))),
        );
        if all.is_empty() {
            return Vec::new();
        }
        all.push(("no_proxy", self.exceptions_with(nearby)));
        all.into_iter()
            .flat_map(|(name, value)| [(name.to_owned(), value.clone()), (name.to_uppercase(), value)])
            .collect()
    }

    /// Returns whether a proxy has an address that only this machine reaches.
    #[must_use]
    pub fn has_proxy_on_loopback(&self) -> bool {
        let hosts = [&self.http_proxy, &self.https_proxy].into_iter().flatten().filter_map(Url::host_str);
        hosts.map(|host| host.trim_matches(['[', ']'])).any(|host| {
            host == "localhost" || host.parse().is_ok_and(|address: std::net::IpAddr| address.is_loopback())
        })
    }

    /// Makes the process also trust the CAs that `source` gives at each use, in PEM format.
    pub fn follow_cas(&self, source: impl Fn() -> String + Send + Sync + 'static) {
        *self.more_cas.lock() = Box::new(source);
    }

    /// Returns the private CAs in PEM format.
    #[must_use]
    pub fn private_cas(&self) -> Option<String> {
        self.with_more_cas(self.private_cas.as_deref())
    }

    /// Like [`Self::private_cas`], for a client that reads the variables itself.
    #[must_use]
    pub fn configured_cas(&self) -> Option<String> {
        self.with_more_cas(self.private_cas.as_deref().filter(|_| self.are_cas_configured))
    }

    fn with_more_cas(&self, of_files: Option<&str>) -> Option<String> {
        let more = self.more_cas.lock()();
        Some([of_files.unwrap_or_default(), &more].concat()).filter(|all| !all.is_empty())
    }

    /// Returns the machine's CAs and the private ones in PEM format, for programs that take one file. Blocking.
    #[must_use]
    pub fn ca_bundle(&self) -> String {
        let of_machine = MACHINE_BUNDLES.iter().find_map(|path| std::fs::read_to_string(path).ok());
        format!("{}\n{}", of_machine.unwrap_or_default(), self.private_cas().unwrap_or_default())
    }

    /// Returns the variables that make other programs trust the [`Self::ca_bundle`] at this path.
    #[must_use]
    pub fn ca_variables(bundle: &str) -> Vec<(String, String)> {
        CA_VARIABLES.map(|name| (name.to_owned(), bundle.to_owned())).into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PROXY: &str = "http://proxy.example:3128";

    fn from(proxy: &str, variables: &[(&str, &str)]) -> Network {
        let settings = NetworkSettings { proxy: proxy.to_owned(), ..NetworkSettings::default() };
        let variable = |name: &str| Some(variables.iter().find(|(known, _)| *known == name)?.1.to_owned());
        Network::new(&settings, &variable).unwrap()
    }

    /// Calls nothing, and looks up no name.
    async fn way(network: &Network, url: &str, trust: Trust) -> &'static str {
        match network.route(&url.parse().unwrap(), trust).await {
            Ok(Route::Direct(_)) => "direct",
            Ok(Route::Proxy(_)) => "proxy",
            Err(_) => "refused",
        }
    }

    #[tokio::test]
    async fn addresses_are_checked_although_there_is_a_proxy() {
        let configured = from("proxy.example:3128", &[("NO_PROXY", "10.9.0.0/16")]);
        let by_variable = from("", &[("https_proxy", PROXY), ("HTTP_PROXY", PROXY)]);
        for (url, trust, ways) in [
            ("https://140.82.121.4", Trust::Others, ["proxy", "proxy"]),
            ("http://140.82.121.4", Trust::Registered, ["proxy", "proxy"]),
            ("http://140.82.121.4", Trust::Others, ["refused", "refused"]),
            ("https://10.1.2.3", Trust::Registered, ["proxy", "direct"]),
            ("https://10.1.2.3", Trust::Others, ["refused", "refused"]),
            ("https://10.9.2.3", Trust::Registered, ["direct", "direct"]),
            ("http://127.0.0.1:1", Trust::Registered, ["direct", "direct"]),
            ("http://169.254.169.254", Trust::Registered, ["refused", "refused"]),
        ] {
            assert_eq!(
                [way(&configured, url, trust).await, way(&by_variable, url, trust).await],
                ways,
                "{url}"
            );
        }
    }

    #[test]
    fn programs_get_the_proxy_with_exceptions_for_their_neighbours() {
        let by_variable = from("", &[("HTTPS_PROXY", PROXY), ("no_proxy", ".corp")]);
        let all = BTreeMap::from_iter(by_variable.proxy_variables(&["db"]));
        assert_eq!(Vec::from_iter(all.keys()), ["HTTPS_PROXY", "NO_PROXY", "https_proxy", "no_proxy"]);
        assert_eq!([&all["https_proxy"], &all["NO_PROXY"]], [PROXY, ".corp,localhost,127.0.0.1,::1,db"]);
        assert_eq!(from("http://a:b@proxy:80", &[]).proxy_variables(&[])[0].1, "http://a:b@proxy:80");
        assert_eq!(from("", &[("all_proxy", "socks5://proxy.example")]).proxy_variables(&[]), []);
    }
}
