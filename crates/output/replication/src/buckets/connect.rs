//! Builds a bucket's client from its URL and options.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use object_store::aws::AmazonS3Builder;
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{Certificate, ClientOptions, ObjectStore, RetryConfig};
use url::Url;

use crate::buckets::{Bucket, describe};

/// Options that end up in HTTP headers or signatures. `object_store` panics if a header contains a line
/// break.
const SINGLE_LINE_OPTIONS: [&str; 6] =
    ["access_key_id", "secret_access_key", "account_key", "account_name", "token", "region"];

#[derive(Debug, thiserror::Error)]
pub enum InvalidBucket {
    #[error(
        "expected s3://BUCKET/FOLDER, gs://BUCKET/FOLDER or az://CONTAINER/FOLDER; \
         a server's address and credentials belong in the options"
    )]
    Url,
    #[error("expected an endpoint such as https://HOST or http://HOST:PORT")]
    Endpoint,
    #[error("found a line break or another control character in the option {0}")]
    ControlCharacter(&'static str),
    #[error("{}", describe(.0))]
    Options(object_store::Error),
}

// `#[from]` would print the cause twice, because the error message already includes it.
impl From<object_store::Error> for InvalidBucket {
    fn from(error: object_store::Error) -> Self {
        Self::Options(error)
    }
}

const CLIENT_OPTIONS: [&str; 6] =
    ["allow_http", "timeout", "connect_timeout", "proxy_url", "proxy_excludes", "proxy_ca_certificate"];
/// A proxy would ask these for the credentials of its own machine.
const METADATA_SERVICES: &str = "169.254.0.0/16,fd00:ec2::/32,metadata.google.internal";

/// Applies the options to a provider's builder. The builders have the same methods, but no common trait.
/// `$endpoint` is the provider's name for the endpoint that takes precedence over all others.
macro_rules! build {
    ($builder:expr, $options:expr, $endpoint:literal) => {{
        let mut builder = $builder.with_retry(retry());
        if let Some(options) = trusting_private_cas()? {
            // New options replace those that came from the environment.
            let before = builder.clone();
            builder = builder.with_client_options(options);
            for key in CLIENT_OPTIONS {
                if let Some(value) = before.get_config_value(&key.parse()?) {
                    builder = builder.with_config(key.parse()?, value);
                }
            }
        }
        if let Some((proxy, exceptions)) = egress::network().configured_proxy() {
            builder = builder
                .with_proxy_url(proxy.as_str())
                .with_proxy_excludes(format!("{exceptions},{METADATA_SERVICES}"));
        }
        for (key, value) in $options {
            let key = key.to_lowercase();
            builder =
                builder.with_config(if key == "endpoint" { $endpoint } else { &key }.parse()?, value.trim());
        }
        let given = builder.clone();
        let value_of = |key: &str| given.get_config_value(&key.parse().ok()?);
        for key in SINGLE_LINE_OPTIONS {
            if let Some(value) = value_of(key) {
                builder = builder.with_config(key.parse()?, check_single_line(key, &value)?);
            }
        }
        let endpoint = value_of($endpoint).or_else(|| value_of("endpoint"));
        let endpoint = endpoint.as_deref().map(parse_endpoint).transpose()?;
        if let Some(endpoint) = &endpoint {
            builder = builder.with_config($endpoint.parse()?, endpoint.as_str().trim_end_matches('/'));
        }
        Arc::new(if endpoint.is_some_and(|endpoint| endpoint.scheme() == "http") {
            let plain = builder.with_config("allow_http".parse()?, "true");
            // Building fails on a machine without CA certificates, which plain HTTP does not need.
            let without_ca = plain.clone().with_config("disable_system_certificates".parse()?, "true");
            plain.build().or_else(|_| without_ca.build())?
        } else {
            builder.build()?
        })
    }};
}

impl Bucket {
    /// Creates a client without sending any request. `options` override the provider's environment variables.
    pub fn connect(url: &str, options: &BTreeMap<String, String>) -> Result<Self, InvalidBucket> {
        // An error only means that a TLS crypto provider is already installed.
        drop(rustls::crypto::ring::default_provider().install_default());
        let url = Url::parse(url).map_err(|_| InvalidBucket::Url)?;
        let name = url.host_str().filter(|name| *name == url.authority() && url.query().is_none());
        let is_plain = |name: &&str| name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
        let name = name.filter(is_plain).ok_or(InvalidBucket::Url)?;
        let folder = Path::from_url_path(url.path()).map_err(|_| InvalidBucket::Url)?;
        warn_of_unread_variable(url.scheme());
        let store: Arc<dyn ObjectStore> = match url.scheme() {
            "s3" => {
                // Disable bulk deletes: objects are deleted one at a time, and some S3-compatible servers
                // lack that API.
                let s3 = AmazonS3Builder::from_env().with_disable_bulk_delete(true);
                build!(s3.with_bucket_name(name), options, "aws_endpoint_url_s3")
            }
            "gs" => build!(GoogleCloudStorageBuilder::from_env().with_bucket_name(name), options, "base_url"),
            "az" => build!(MicrosoftAzureBuilder::from_env().with_container_name(name), options, "endpoint"),
            _ => return Err(InvalidBucket::Url),
        };
        Ok(Self { store: Arc::new(PrefixStore::new(store, folder)) })
    }
}

/// The providers' own tools read these variables, but `object_store` does not.
fn warn_of_unread_variable(scheme: &str) {
    let name = match scheme {
        "s3" => "AWS_PROFILE",
        "az" => "AZURE_STORAGE_CONNECTION_STRING",
        _ => return,
    };
    if std::env::var_os(name).is_some() {
        tracing::warn!(
            "the bucket ignores {name}; without keys in bucket_options, it uses the machine's identity"
        );
    }
}

/// Returns None unless the configuration names CAs. The client reads those of `SSL_CERT_FILE` itself.
fn trusting_private_cas() -> Result<Option<ClientOptions>, object_store::Error> {
    let Some(pem) = egress::network().configured_cas() else { return Ok(None) };
    let all = Certificate::from_pem_bundle(pem.as_bytes())?;
    Ok(Some(all.into_iter().fold(ClientOptions::new(), ClientOptions::with_root_certificate)))
}

/// Returns a retry policy that gives up early. A job's end waits for the upload, and nodes can store the
/// copies while the bucket is unavailable.
fn retry() -> RetryConfig {
    RetryConfig { max_retries: 3, retry_timeout: Duration::from_secs(20), ..RetryConfig::default() }
}

/// Trims an option's value and rejects control characters. Values read from a file often end with a line
/// break.
fn check_single_line<'a>(key: &'static str, value: &'a str) -> Result<&'a str, InvalidBucket> {
    Some(value.trim())
        .filter(|value| !value.contains(char::is_control))
        .ok_or(InvalidBucket::ControlCharacter(key))
}

/// Checks that an endpoint is an HTTP or HTTPS URL. `object_store` accepts any text, and then panics at the
/// first request.
fn parse_endpoint(text: &str) -> Result<Url, InvalidBucket> {
    Url::parse(text)
        .ok()
        .filter(|url| matches!(url.scheme(), "http" | "https"))
        .ok_or(InvalidBucket::Endpoint)
}
