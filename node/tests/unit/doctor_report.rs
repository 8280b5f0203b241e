//! The report of `troupe doctor` has no credentials.

use node::config::Config;
use node::internals::doctor::Check;
use node::internals::doctor_report::{redact, redact_url};
use serde_json::json;

#[test]
fn quoted_credentials_are_removed() {
    let mut config = Config::default();
    config.storage.bucket_options.insert("access_key_id".into(), json!("key-of-bucket"));
    let text = "Get \"https://me:pw@host:1/token?sig=x\":\nkey-of-bucket at unix:///run/socket";
    assert_eq!(redact_url("https://host/x?user=a@b&token=secret"), "https://***");
    let mut finding = Check::Sources.failed(text, "");
    redact(&mut finding, &config);
    assert_eq!(finding.detail, "Get \"https://host:1\": *** at unix:///run/socket");
}
