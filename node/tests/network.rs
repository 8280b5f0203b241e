//! A node in a company's network: the forge is behind a proxy, and has a certificate of a private CA.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use fixtures::company_proxy::CompanyProxy;
use fixtures::{MockForge, PrivateGit};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use crate::init_and_join::Machine;
use crate::project_support::assert_has;

/// No name server knows this name.
const HOST: &str = "forge.invalid";

fn create_certificates(dir: &Path) {
    let new = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2";
    let of_server = format!(
        "-CA company.pem -CAkey company.key -addext subjectAltName=DNS:{HOST} -addext basicConstraints=CA:FALSE"
    );
    for rest in [
        "-subj /CN=company -keyout company.key -out company.pem".to_owned(),
        format!("-subj /CN=forge -keyout server.key -out server.pem {of_server}"),
    ] {
        let made = Command::new("openssl")
            .args(new.split(' '))
            .args(rest.split(' '))
            .current_dir(dir)
            .output()
            .unwrap();
        assert!(made.status.success(), "{made:?}");
    }
}

/// Serves TLS in front of two plain servers. Requests below `/api` go to the first.
async fn serve_tls(dir: &Path, api: SocketAddr, git: SocketAddr) -> (SocketAddr, JoinSet<()>) {
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config =
        rustls::ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
    let certificate = CertificateDer::from_pem_file(dir.join("server.pem")).unwrap();
    let key = PrivateKeyDer::from_pem_file(dir.join("server.key")).unwrap();
    let config = config.with_no_client_auth().with_single_cert(vec![certificate], key).unwrap();
    let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(config));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let mut server = JoinSet::new();
    server.spawn(async move {
        let mut connections = JoinSet::new();
        loop {
            let accepted = acceptor.accept(listener.accept().await.unwrap().0);
            connections.spawn(async move {
                let mut client = tokio::io::BufReader::new(accepted.await?);
                let is_for_api =
                    String::from_utf8_lossy(tokio::io::AsyncBufReadExt::fill_buf(&mut client).await?)
                        .contains(" /api/");
                let mut server = TcpStream::connect(if is_for_api { api } else { git }).await?;
                tokio::io::copy_bidirectional(&mut client, &mut server).await
            });
        }
    });
    (address, server)
}

fn address_of(url: &str) -> SocketAddr {
    url::Url::parse(url).unwrap().socket_addrs(|| None).unwrap()[0]
}

#[tokio::test(flavor = "multi_thread")]
async fn node_and_job_reach_a_forge_through_the_proxy_and_trust_its_ca() {
    let workflow = "on: workflow_dispatch
jobs:
  test:
    runs-on: linux
    steps:
      - uses: actions/checkout@v4
      - run: git ls-remote origin main && echo \"direct=$no_proxy\"";
    let git = PrivateGit::start(workflow, "", "").unwrap();
    let forge = MockForge::with_token("gitlab", "t0ken").unwrap();
    let mut machine = Machine::new(1);
    create_certificates(&machine.path(""));
    let (server, _serving) =
        serve_tls(&machine.path(""), address_of(&forge.api_url()), address_of(&git.url())).await;
    let proxy = CompanyProxy::start(server).unwrap();
    let behind_proxy = |url: &str| format!("https://{HOST}{}", url::Url::parse(url).unwrap().path());
    let url = proxy.url();
    let settings = format!("[network]\nproxy = {url:?}\nno_proxy = ['*.corp.example']\n");
    std::fs::write(machine.path("troupe.toml"), settings).unwrap();
    machine.start("init").await;

    std::fs::write(machine.path("token"), "t0ken").unwrap();
    let statuses = format!(
        "--status-forge gitlab --status-api {} --status-token-file token --secret 0123456789abcdef",
        behind_proxy(&forge.api_url())
    );
    let added = machine.run(&format!("repo add team/demo {} {statuses}", behind_proxy(&git.url()))).await;
    assert_eq!(added.code, 0, "{}", added.stderr);
    let untrusted = machine.run("repo check team/demo").await;
    assert!(untrusted.code != 0 && untrusted.text().contains("certificate"), "{}", untrusted.text());

    // People save the key in the same file.
    let with_key = machine.read("company.key") + &machine.read("company.pem");
    std::fs::write(machine.path("both.pem"), with_key.replace('\n', "\r\n")).unwrap();
    let stored = machine.run("cluster set --file network.cas=both.pem --json").await;
    assert_eq!(stored.json()["items"][0]["value"], machine.read("company.pem"));
    let checked = machine.run("repo check team/demo").await;
    assert_eq!(checked.code, 0, "{}{}", checked.text(), checked.stderr);
    let dispatched = machine.run("dispatch team/demo ci.yml").await;
    assert_eq!(dispatched.code, 0, "{}", dispatched.stderr);
    let run = machine.run("logs --follow team/demo#1").await;
    assert_eq!(run.code, 0, "{}{}", run.text(), run.stderr);
    assert_has(&run.text(), &["refs/heads/main", "direct=corp.example,localhost,127.0.0.1,::1"]);
    let requests = proxy.requests();
    assert!(
        requests.len() >= 3 && requests.iter().all(|line| line.starts_with(&format!("CONNECT {HOST}:443 "))),
        "{requests:?}"
    );
    assert_eq!(machine.run("cluster unset network.cas").await.code, 0);
    assert_ne!(machine.run("repo check team/demo").await.code, 0);
    machine.kill().await;

    let ca_file = format!("[network]\nca_file = {:?}", machine.path("company.pem"));
    std::fs::write(machine.path("troupe.toml"), machine.read("troupe.toml").replace("[network]", &ca_file))
        .unwrap();
    machine.start("init").await;
    assert_eq!(machine.run("repo check team/demo").await.code, 0);
    machine.kill().await;

    let settings = machine.read("troupe.toml").replace("company.pem", "company.key");
    std::fs::write(machine.path("troupe.toml"), settings).unwrap();
    assert_has(
        &machine.run("node --config troupe.toml").await.stderr,
        &["cannot find a certificate in PEM format"],
    );
}
