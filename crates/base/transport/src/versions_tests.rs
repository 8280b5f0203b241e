//! Tests links between builds that speak different versions of a protocol: which version they choose, and the
//! errors on both sides when there is none. These are unit tests, because only the crate itself can pretend
//! to speak other versions.

use std::path::Path;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::{Counters, Dialer, Error, Identity, Limits, Link, Port, Protocol, Versions, ca};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

const PATIENCE: Duration = Duration::from_secs(20);

fn speaking(dir: &Path, node: &str, versions: Versions) -> Result<Identity> {
    if !dir.join("ca").exists() {
        ca::init(&dir.join("ca"))?;
    }
    let out = dir.join(format!("{node}-{versions}"));
    let files = ca::issue(&dir.join("ca"), &out, &node.parse()?, 30)?;
    Ok(Identity::load_with_versions(files, [versions; 4])?)
}

struct Server {
    addr: String,
    links: Vec<mpsc::Receiver<Link>>,
    counters: Box<dyn Fn() -> Counters>,
    _run: JoinSet<()>,
}

impl Server {
    async fn start(identity: Identity) -> Result<Self> {
        let port = Port::bind("127.0.0.1:0", identity, Limits::default()).await?;
        let addr = port.local_addr()?.to_string();
        let links =
            Protocol::ALL.into_iter().map(|p| port.incoming(p)).collect::<std::result::Result<_, _>>()?;
        let counters = Box::new(port.counters());
        let mut run = JoinSet::new();
        run.spawn(port.run(CancellationToken::new(), Default::default()));
        Ok(Self { addr, links, counters, _run: run })
    }
}

#[tokio::test]
async fn two_builds_take_the_newest_version_that_both_speak() -> Result {
    let dir = tempfile::tempdir()?;
    let versions = |min, max| Versions { min, max };
    for (theirs, ours, agreed) in [
        (versions(1, 1), versions(1, 1), 1),
        (versions(1, 2), versions(1, 1), 1),
        (versions(1, 1), versions(1, 2), 1),
        (versions(2, 4), versions(3, 7), 4),
    ] {
        let mut server = Server::start(speaking(dir.path(), "b", theirs)?).await?;
        let dialer = Dialer::new(speaking(dir.path(), "a", ours)?);
        for protocol in [Protocol::Raft, Protocol::Actors, Protocol::Bulk] {
            let link = dialer.dial(&server.addr, protocol, None, PATIENCE).await?;
            let other = server.links[protocol.index()].recv().await.ok_or("no link")?;
            assert_eq!((link.version, other.version), (agreed, agreed), "{theirs} {ours}");
        }
        std::fs::remove_dir_all(dir.path())?;
        std::fs::create_dir(dir.path())?;
    }
    Ok(())
}

#[tokio::test]
async fn builds_without_a_common_version_both_report_both_ranges() -> Result {
    let dir = tempfile::tempdir()?;
    let old = Versions { min: 1, max: 2 };
    let new = Versions { min: 3, max: 4 };
    for (n, (theirs, ours)) in [(old, new), (new, old)].into_iter().enumerate() {
        let server = Server::start(speaking(dir.path(), &format!("b{n}"), theirs)?).await?;
        let dialer = Dialer::new(speaking(dir.path(), &format!("a{n}"), ours)?);
        for protocol in [Protocol::Raft, Protocol::Actors, Protocol::Bulk] {
            let error = dialer.dial(&server.addr, protocol, None, PATIENCE).await.err().ok_or("a link")?;
            let words = format!("{} speaks version {theirs} of {protocol}, this node {ours}", server.addr);
            assert!(matches!(error, Error::NoCommonVersion { .. }), "{error}");
            assert!(error.to_string().starts_with(&words), "{error}");
        }
        // The server counts the refusal slightly after the client has received it.
        let counted = async {
            while (server.counters)().refused != 3 {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(PATIENCE, counted).await?;
        assert_eq!((server.counters)().accepted, 0);
    }
    Ok(())
}
