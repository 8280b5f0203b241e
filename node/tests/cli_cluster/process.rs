//! A node as a process of its own, with metrics and HTTPS.

use testbed::addresses::Network;
use testbed::cluster::{Cluster, Plan, text};

use super::shell::{assert_has, wait_for};
use crate::cli_support::{Done, command, finish};
use crate::support::TROUPE;

pub struct Process {
    cluster: Cluster,
}

impl Process {
    /// Waits until the node can run jobs, without a request to its API.
    pub async fn start() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let plan = Plan {
            slots: 1,
            node: ", cpu_millis = 1000, memory_mib = 1000".to_owned(),
            http: format!(", cert = '{0}/https.pem', key = '{0}/https-key.pem'", text(dir.path())),
            has_secrets_key: false,
            ..Plan::single("one", TROUPE)
        };
        let mut cluster = Cluster::create_stopped(&plan, dir, Network::unique()).await;
        let ip = cluster.nodes[0].address;
        let request = format!(
            "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout https-key.pem -out https.pem \
             -subj /CN=one -CA ca.pem -CAkey ca-key.pem -addext subjectAltName=IP:{ip} -addext basicConstraints=CA:FALSE"
        );
        let made =
            std::process::Command::new("openssl").args(request.split(' ')).current_dir(&cluster.dir).output();
        assert!(made.as_ref().is_ok_and(|made| made.status.success()), "openssl: {made:?}");
        cluster.start_all();
        for words in ["formed a cluster", "raised the release"] {
            cluster.nodes[0].logs(words).await;
        }
        let process = Self { cluster };
        process.metrics_with(&["troupe_runner_slots{state=\"idle\"} 1"]).await;
        process
    }

    /// Waits until the metrics have all parts, and returns them.
    pub async fn metrics_with(&self, parts: &[&str]) -> String {
        let client = reqwest::Client::new();
        let url = format!("http://{}/metrics", self.cluster.nodes[0].metrics());
        let scrape = async || client.get(&url).send().await?.text().await;
        wait_for(async || scrape().await.unwrap_or_default(), parts).await
    }

    /// Runs a command. `scheme` and `ca` may be empty.
    pub async fn troupe(&self, scheme: &str, ca: &str, args: &[&str]) -> Done {
        let token = self.cluster.first_token().unwrap();
        let mut command =
            command(&[&format!("{scheme}{}:7070", self.cluster.nodes[0].address)], &token, args);
        finish(command.current_dir(&self.cluster.dir).env("TROUPE_CA_CERT", ca).spawn().unwrap()).await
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
    assert_eq!(node.troupe("http://", "", &["nodes"]).await.code, 0, "loopback needs no encryption");
}
