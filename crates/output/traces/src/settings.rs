//! Works out where traces go, from the node's configuration and OpenTelemetry's environment variables.
//!
//! No error quotes a header or a URL, because either may contain a key.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use percent_encoding::percent_decode_str;
use reqwest::Url;
use reqwest::header::{HeaderMap, HeaderName, HeaderValue};

const TRACES_PATH: &str = "/v1/traces";
const SERVICE_NAME: &str = "service.name";

/// The section `[traces]` of the configuration. An empty value is not set.
#[derive(Clone, Default)]
pub struct Options {
    pub endpoint: String,
    pub headers_file: PathBuf,
    pub service_name: String,
    pub otel_variables: bool,
}

/// Checked settings. They cannot be printed, because they contain keys.
pub struct Settings {
    pub(crate) url: Url,
    pub(crate) headers: HeaderMap,
    /// The attributes for [`crate::Origin`].
    pub attributes: BTreeMap<String, String>,
}

#[derive(Debug, thiserror::Error)]
pub enum SettingsError {
    #[error("{setting} is not an http or https URL, such as http://127.0.0.1:4318")]
    Endpoint { setting: &'static str },
    #[error("{setting} contains a user or a password; put credentials into traces.headers_file")]
    CredentialsInEndpoint { setting: &'static str },
    #[error(
        "traces.otel_variables is on, but neither traces.endpoint nor OTEL_EXPORTER_OTLP_ENDPOINT is set"
    )]
    NoEndpoint,
    #[error("cannot read traces.headers_file {}: {source}", path.display())]
    HeadersFile { path: PathBuf, source: std::io::Error },
    #[error("line {line} of traces.headers_file {} is not a header, such as `x-api-key: KEY`", path.display())]
    HeaderLine { path: PathBuf, line: usize },
    #[error("item {item} of {variable} is not a valid NAME=VALUE")]
    ListItem { variable: &'static str, item: usize },
    #[error(
        "{variable} is {found:?}, but Troupe sends only http/protobuf, which collectors take on port 4318"
    )]
    Protocol { variable: &'static str, found: String },
    #[error("cannot create an HTTP client: {}", egress::http::root_cause(.0))]
    Client(#[source] reqwest::Error),
}

/// A variable of the environment that is set.
struct Variable {
    name: &'static str,
    value: String,
}

impl Settings {
    /// Returns None if the export is off. `environment` looks up a variable.
    ///
    /// # Errors
    /// A setting or variable is wrong, or the file of headers cannot be read.
    pub fn resolve(
        options: &Options,
        environment: impl Fn(&str) -> Option<String>,
    ) -> Result<Option<Self>, SettingsError> {
        if options.endpoint.is_empty() && !options.otel_variables {
            return Ok(None);
        }
        let first_set = |names: &[&'static str]| {
            let read = |name: &&'static str| Some(Variable { name, value: environment(name)? });
            let mut known = names.iter().filter(|_| options.otel_variables).filter_map(read);
            known.find(|variable| !variable.value.trim().is_empty())
        };
        let url = if !options.endpoint.is_empty() {
            with_traces_path(parse_url("traces.endpoint", &options.endpoint)?)
        } else {
            check_protocol(first_set(&[
                "OTEL_EXPORTER_OTLP_TRACES_PROTOCOL",
                "OTEL_EXPORTER_OTLP_PROTOCOL",
            ]))?;
            if let Some(whole) = first_set(&["OTEL_EXPORTER_OTLP_TRACES_ENDPOINT"]) {
                parse_url(whole.name, &whole.value)?
            } else {
                let base = first_set(&["OTEL_EXPORTER_OTLP_ENDPOINT"]).ok_or(SettingsError::NoEndpoint)?;
                with_traces_path(parse_url(base.name, &base.value)?)
            }
        };
        let headers = if options.headers_file.as_os_str().is_empty() {
            let list = first_set(&["OTEL_EXPORTER_OTLP_TRACES_HEADERS", "OTEL_EXPORTER_OTLP_HEADERS"]);
            parse_list(list, header)?.into_iter().collect()
        } else {
            read_headers(&options.headers_file)?
        };
        let owned = |key: &str, value: &str| Some((key.to_owned(), value.to_owned()));
        let mut attributes = BTreeMap::from([(SERVICE_NAME.to_owned(), "troupe".to_owned())]);
        attributes.extend(parse_list(first_set(&["OTEL_RESOURCE_ATTRIBUTES"]), owned)?);
        if !options.service_name.is_empty() {
            attributes.insert(SERVICE_NAME.to_owned(), options.service_name.clone());
        } else if let Some(name) = first_set(&["OTEL_SERVICE_NAME"]) {
            attributes.insert(SERVICE_NAME.to_owned(), name.value);
        }
        Ok(Some(Self { url, headers, attributes }))
    }
}

fn check_protocol(protocol: Option<Variable>) -> Result<(), SettingsError> {
    match protocol {
        Some(Variable { name, value }) if !value.trim().eq_ignore_ascii_case("http/protobuf") => {
            Err(SettingsError::Protocol { variable: name, found: value })
        }
        _ => Ok(()),
    }
}

fn parse_url(setting: &'static str, text: &str) -> Result<Url, SettingsError> {
    let url = Url::parse(text).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    let url = url.ok_or(SettingsError::Endpoint { setting })?;
    if !url.username().is_empty() || url.password().is_some() {
        return Err(SettingsError::CredentialsInEndpoint { setting });
    }
    Ok(url)
}

/// Vendors give their URLs with and without the path for traces, so both are accepted.
fn with_traces_path(mut url: Url) -> Url {
    let path = url.path().trim_end_matches('/');
    let path = format!("{}{TRACES_PATH}", path.strip_suffix(TRACES_PATH).unwrap_or(path));
    url.set_path(&path);
    url
}

/// Parses `NAME=VALUE,NAME=VALUE`, whose values are percent-encoded. `convert` returns None for an invalid pair.
fn parse_list<T>(
    list: Option<Variable>,
    convert: impl Fn(&str, &str) -> Option<T>,
) -> Result<Vec<T>, SettingsError> {
    let Some(list) = list else { return Ok(Vec::new()) };
    let parse = |text: &str| {
        let (name, value) = text.split_once('=').filter(|(name, _)| !name.trim().is_empty())?;
        convert(name.trim(), &percent_decode_str(value.trim()).decode_utf8().ok()?)
    };
    let mut pairs = Vec::new();
    for (item, text) in (1..).zip(list.value.split(',')).filter(|(_, text)| !text.trim().is_empty()) {
        pairs.push(parse(text).ok_or(SettingsError::ListItem { variable: list.name, item })?);
    }
    Ok(pairs)
}

fn read_headers(path: &Path) -> Result<HeaderMap, SettingsError> {
    let content = std::fs::read_to_string(path)
        .map_err(|source| SettingsError::HeadersFile { path: path.to_owned(), source })?;
    let lines = content.trim_start_matches('\u{feff}').lines();
    let mut headers = HeaderMap::new();
    for (line, text) in (1..).zip(lines).filter(|(_, text)| !text.trim().is_empty()) {
        let parsed = text.split_once(':').and_then(|(name, value)| header(name.trim(), value.trim()));
        let (name, value) =
            parsed.ok_or_else(|| SettingsError::HeaderLine { path: path.to_owned(), line })?;
        headers.append(name, value);
    }
    Ok(headers)
}

fn header(name: &str, value: &str) -> Option<(HeaderName, HeaderValue)> {
    let mut value = HeaderValue::from_str(value).ok()?;
    value.set_sensitive(true);
    Some((name.parse().ok()?, value))
}
