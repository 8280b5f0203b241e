//! Tells Java about the proxy and the private CAs. It reads neither the usual variables nor PEM files.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use sha1::{Digest, Sha1};

use crate::Network;

/// The password of Java's own trust store, which tools may pass. It only guards against damage.
const STORE_PASSWORD: &str = "changeit";
/// The format JKS hashes this text after the password.
const DIGEST_SALT: &str = "Mighty Aphrodite";
const MAGIC: u32 = 0xfeed_feed;
const VERSION: u32 = 2;
const TRUSTED_CERTIFICATE: u32 = 2;

impl Network {
    /// Returns the value of `JAVA_TOOL_OPTIONS`. None if Java needs no options. `trust_store` is where the job has
    /// the [`Self::java_trust_store`], and `nearby` is as for [`Self::proxy_variables`].
    #[must_use]
    pub fn java_options(&self, nearby: &[&str], trust_store: Option<&str>) -> Option<String> {
        let mut options = Vec::new();
        let proxies = [("http", &self.http_proxy), ("https", &self.https_proxy)];
        for (scheme, url) in proxies {
            let Some((host, port)) =
                url.as_ref().and_then(|url| url.host_str().zip(url.port_or_known_default()))
            else {
                continue;
            };
            options.push(format!("-D{scheme}.proxyHost={host} -D{scheme}.proxyPort={port}"));
        }
        if !options.is_empty() {
            let patterns =
                Vec::from_iter(self.exceptions_with(nearby).split([',', ' ']).flat_map(host_patterns));
            options.push(format!("-Dhttp.nonProxyHosts={}", patterns.join("|")));
            // Maven 3.9 ignores the options above without this one.
            options.push("-Daether.connector.http.useSystemProperties=true".to_owned());
        }
        options.extend(trust_store.map(|path| format!("-Djavax.net.ssl.trustStore={path}")));
        (!options.is_empty()).then(|| options.join(" "))
    }

    /// Converts a [`Self::ca_bundle`] to the format JKS, which every version of Java reads.
    #[must_use]
    pub fn java_trust_store(bundle: &str) -> Vec<u8> {
        let bodies = bundle
            .split("-----BEGIN CERTIFICATE-----")
            .skip(1)
            .filter_map(|rest| rest.split_once("-----END"));
        let all = Vec::from_iter(
            bodies.filter_map(|(body, _)| STANDARD.decode(String::from_iter(body.split_whitespace())).ok()),
        );
        let text = |text: &str| [&(text.len() as u16).to_be_bytes(), text.as_bytes()].concat();
        let mut store = [MAGIC, VERSION, all.len() as u32].map(u32::to_be_bytes).concat();
        for (number, certificate) in all.iter().enumerate() {
            store.extend(TRUSTED_CERTIFICATE.to_be_bytes());
            store.extend(text(&format!("ca-{number}")));
            // The time of the entry.
            store.extend(0_u64.to_be_bytes());
            store.extend(text("X.509"));
            store.extend((certificate.len() as u32).to_be_bytes());
            store.extend(certificate);
        }
        let password = Vec::from_iter(STORE_PASSWORD.encode_utf16().flat_map(u16::to_be_bytes));
        let digest =
            Sha1::new().chain_update(password).chain_update(DIGEST_SALT).chain_update(&store).finalize();
        store.extend(digest);
        store
    }
}

/// Translates an entry of `no_proxy`. Java knows only `*`, so it gets the networks that end at a whole byte.
fn host_patterns(entry: &str) -> Vec<String> {
    match entry.trim_start_matches('.').split_once('/') {
        Some((network, bits @ ("8" | "16" | "24"))) if !network.contains(':') => {
            let bytes = bits.parse::<usize>().unwrap_or_default() / 8;
            vec![format!("{}.*", Vec::from_iter(network.split('.').take(bytes)).join("."))]
        }
        Some(_) => Vec::new(),
        None => match entry.trim_start_matches('.') {
            "" => Vec::new(),
            host if host == "*" || host.parse::<std::net::IpAddr>().is_ok() => vec![host.to_owned()],
            domain => vec![domain.to_owned(), format!("*.{domain}")],
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::NetworkSettings;

    #[test]
    fn java_gets_the_proxy_with_its_exceptions() {
        let no_proxy = ["corp.example", "10.0.0.0/8", "172.16.0.0/12"].map(str::to_owned).into();
        let settings = NetworkSettings {
            proxy: "proxy.example:3128".to_owned(),
            no_proxy,
            ..NetworkSettings::default()
        };
        let options = Network::new(&settings, &|_| None).unwrap().java_options(&[], Some("/cas")).unwrap();
        for wanted in [
            "-Dhttps.proxyHost=proxy.example -Dhttps.proxyPort=3128",
            "=corp.example|*.corp.example|10.*|localhost|",
            "trustStore=/cas",
        ] {
            assert!(options.contains(wanted), "{options}");
        }
        assert_eq!(
            Network::new(&NetworkSettings::default(), &|_| None).unwrap().java_options(&[], None),
            None
        );
    }
}
