//! A node as a process of its own, with metrics and HTTPS.

use std::net::Ipv4Addr;

use super::shell::{assert_has, wait_for};
use crate::cli_support::{Done, command, finish};

pub struct Process {
    _node: tokio::process::Child,
    dir: tempfile::TempDir,
    /// An address of this test alone, so that the default ports are free.
    ip: Ipv4Addr,
}

impl Process {
    /// Waits until the node can run jobs, without a request to its API.
    pub async fn start() -> Self {
        drop(rustls::crypto::ring::default_provider().install_default());
        let (dir, ip) = (tempfile::tempdir().unwrap(), *fixtures::own_address().unwrap().ip());
        transport::ca::init(dir.path()).unwrap();
        transport::ca::issue(dir.path(), dir.path(), &"one".parse().unwrap(), 1).unwrap();
        let request = format!(
            "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout https-key.pem -out https.pem \
             -subj /CN=one -CA ca.pem -CAkey ca-key.pem -addext subjectAltName=IP:{ip} -addext basicConstraints=CA:FALSE"
        );
        let made = std::process::Command::new("openssl").args(request.split(' ')).current_dir(&dir).output();
        assert!(made.as_ref().is_ok_and(|made| made.status.success()), "openssl: {made:?}");
        let config = format!(
            "node = {{ name = 'one', data_dir = '{}/data', slots = 1, cpu_millis = 1000, memory_mib = 1000 }}
            http = {{ listen = '{ip}:7070', cert = 'https.pem', key = 'https-key.pem' }}
            cluster = {{ listen = '{ip}:7071', ca = 'ca.pem', cert = 'one.pem', key = 'one-key.pem' }}
            metrics.listen = '{ip}:7072'
            runner.executor = 'fake'",
            dir.path().display()
        );
        std::fs::write(dir.path().join("node.toml"), config).unwrap();
        let log = dir.path().join("log");
        let mut node = command(&[], "", &["node", "--config", "node.toml"]);
        let process = Self {
            _node: node.current_dir(&dir).stderr(std::fs::File::create(&log).unwrap()).spawn().unwrap(),
            dir,
            ip,
        };
        wait_for(
            async || std::fs::read_to_string(&log).unwrap(),
            &["formed a cluster", "raised the release"],
        )
        .await;
        process.metrics_with(&["troupe_runner_slots{state=\"idle\"} 1"]).await;
        process
    }

    /// Waits until the metrics have all parts, and returns them.
    pub async fn metrics_with(&self, parts: &[&str]) -> String {
        let client = reqwest::Client::new();
        let scrape =
            async || client.get(format!("http://{}:7072/metrics", self.ip)).send().await?.text().await;
        wait_for(async || scrape().await.unwrap_or_default(), parts).await
    }

    /// Runs a command. `scheme` and `ca` may be empty.
    pub async fn troupe(&self, scheme: &str, ca: &str, args: &[&str]) -> Done {
        let token =
            std::fs::read_to_string(self.dir.path().join("data").join(raft_store::TOKEN_FILE)).unwrap();
        let mut command = command(&[&format!("{scheme}{}:7070", self.ip)], &token, args);
        finish(command.current_dir(&self.dir).env("TROUPE_CA_CERT", ca).spawn().unwrap()).await
    }
}

#[tokio::test]
async fn https_needs_the_certificate_authority_and_errors_say_so() {
    let node = Process::start().await;
    for (scheme, ca, code, words) in [
        ("https://", "ca.pem", 0, "ready"),
        ("", "ca.pem", 0, "ready"),
        ("https://", "", 5, "--ca-cert"),
        ("https://", "ca-key.pem", 2, "no certificate"),
        ("https://", "missing.pem", 2, "missing.pem"),
    ] {
        let done = node.troupe(scheme, ca, &["nodes"]).await;
        assert_has(&(done.text() + &done.stderr), &[words]);
        assert_eq!(done.code, code, "{scheme} {ca}");
    }
    assert_has(&node.troupe("http://", "", &["nodes"]).await.stderr, &["https://"]);
}
