//! How the configuration and OpenTelemetry's variables combine.

use std::path::PathBuf;

use crate::{Options, Settings, SettingsError};

fn resolve(options: &Options, variables: &[(&str, &str)]) -> Result<Option<Settings>, SettingsError> {
    let look_up = |wanted: &str| variables.iter().find(|(name, _)| *name == wanted).map(|it| it.1.to_owned());
    Settings::resolve(options, look_up)
}

fn with_endpoint(endpoint: &str) -> Options {
    Options { endpoint: endpoint.to_owned(), ..Options::default() }
}

fn with_variables() -> Options {
    Options { otel_variables: true, ..Options::default() }
}

const BASE: (&str, &str) = ("OTEL_EXPORTER_OTLP_ENDPOINT", "http://base.example/otlp");
const VARIABLES: [(&str, &str); 5] = [
    BASE,
    ("OTEL_EXPORTER_OTLP_HEADERS", "Authorization=Basic%20YQ==, x-scope = 7,"),
    ("OTEL_EXPORTER_OTLP_TRACES_HEADERS", ""),
    ("OTEL_RESOURCE_ATTRIBUTES", "service.name=overridden,team=a%2Cb"),
    ("OTEL_SERVICE_NAME", "ci"),
];

#[test]
fn variables_alone_change_nothing() {
    assert!(resolve(&Options::default(), &VARIABLES).unwrap().is_none());
    let settings = resolve(&with_endpoint("http://own.example"), &VARIABLES).unwrap().unwrap();
    assert!(settings.headers.is_empty());
    assert_eq!(settings.attributes, [("service.name".to_owned(), "troupe".to_owned())].into());
}

#[test]
fn endpoint_gets_the_path_for_traces_once() {
    for path in ["", "/", "/v1/traces", "/v1/traces/"] {
        let settings = resolve(&with_endpoint(&format!("https://own.example:4318{path}")), &[]);
        assert_eq!(settings.unwrap().unwrap().url.as_str(), "https://own.example:4318/v1/traces");
    }
    let whole = ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "http://whole.example");
    let settings = resolve(&with_variables(), &[BASE, whole]);
    assert_eq!(settings.unwrap().unwrap().url.as_str(), "http://whole.example/");
}

#[test]
fn variables_fill_in_what_the_configuration_leaves_out() {
    let settings = resolve(&with_variables(), &VARIABLES).unwrap().unwrap();
    assert_eq!(settings.url.as_str(), "http://base.example/otlp/v1/traces");
    assert_eq!(settings.headers["authorization"], "Basic YQ==");
    assert_eq!(settings.headers["x-scope"], "7");
    assert_eq!(settings.attributes["service.name"], "ci");
    assert_eq!(settings.attributes["team"], "a,b");

    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "\u{feff}X-Key: a:b\r\n\n").unwrap();
    let options = Options {
        endpoint: "http://own.example".to_owned(),
        headers_file: file.path().to_owned(),
        service_name: "own".to_owned(),
        otel_variables: true,
    };
    let settings = resolve(&options, &VARIABLES).unwrap().unwrap();
    assert_eq!(settings.url.host_str(), Some("own.example"));
    assert_eq!(settings.headers.len(), 1);
    assert_eq!(settings.headers["x-key"], "a:b");
    assert_eq!(settings.attributes["service.name"], "own");
}

#[test]
fn wrong_setting_is_named_without_its_key() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "a: b\nx-key=hunter2\n").unwrap();
    let with_file = |headers_file: PathBuf| Options { headers_file, ..with_endpoint("http://own.example") };
    let cases = [
        (with_endpoint("own.example:4318"), vec![], "traces.endpoint is not an http or https URL"),
        (with_endpoint("https://a:hunter2@own.example"), vec![], "traces.endpoint contains a user"),
        (with_file(file.path().to_owned()), vec![], "line 2 of traces.headers_file"),
        (with_file(file.path().join("absent")), vec![], "cannot read traces.headers_file"),
        (with_variables(), vec![], "nor OTEL_EXPORTER_OTLP_ENDPOINT is set"),
        (with_variables(), vec![BASE, ("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc")], "PROTOCOL is \"grpc\""),
        (with_variables(), vec![BASE, ("OTEL_EXPORTER_OTLP_HEADERS", "a=b,hunter2")], "item 2 of OTEL_"),
        (with_variables(), vec![BASE, ("OTEL_EXPORTER_OTLP_HEADERS", "a=hunter2%0A")], "item 1 of OTEL_"),
    ];
    for (options, variables, expected) in cases {
        let error = resolve(&options, &variables).err().unwrap().to_string();
        assert!(error.contains(expected) && !error.contains("hunter2"), "{error}");
    }
}
