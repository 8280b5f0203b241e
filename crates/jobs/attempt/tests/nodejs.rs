//! Where runtimes come from, with a server of made-up releases on 127.0.0.1.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use attempt::nodejs::{Build, Options, Runtimes};
use flate2::Compression;
use flate2::write::GzEncoder;
use sha2::{Digest, Sha256};
use tempfile::TempDir;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

const PROCESSOR: &str = if cfg!(target_arch = "aarch64") { "arm64" } else { "x64" };

/// A server of two directories, `official` and `musl`, and a node that has nothing yet.
struct Setup {
    dir: TempDir,
    url: String,
    asked: Arc<Mutex<Vec<String>>>,
}

impl Setup {
    fn new() -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let url = format!("http://{}", listener.local_addr()?);
        let root = dir.path().join("served");
        let asked = Arc::<Mutex<Vec<String>>>::default();
        let log = Arc::clone(&asked);
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                // Ignore errors: a client may hang up.
                drop(answer(&stream, &root, &log));
            }
        });
        Ok(Self { dir, url, asked })
    }

    fn options(&self) -> Options {
        Options {
            directory: PathBuf::new(),
            url: format!("{}/official", self.url).into(),
            musl_url: format!("{}/musl/", self.url).into(),
            cache: self.dir.path().join("cache"),
            timeout: Duration::from_secs(30),
            copies: None,
        }
    }

    fn runtimes(&self) -> Runtimes {
        Runtimes::new(self.options())
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn write(&self, name: &str, content: &[u8]) -> Result {
        let path = self.path(name);
        fs::create_dir_all(path.parent().ok_or("no parent")?)?;
        Ok(fs::write(path, content)?)
    }

    /// Serves a release in `directory`. Returns the path of its archive.
    fn release(&self, directory: &str, version: &str, platform: &str) -> Result<String> {
        let name = format!("node-{version}-{platform}");
        let archive = archive(&name)?;
        let list = format!("{}  {name}.tar.gz\n", hex::encode(Sha256::digest(&archive)));
        self.write(&format!("served/{directory}/SHASUMS256.txt"), list.as_bytes())?;
        let path = format!("served/{directory}/{name}.tar.gz");
        self.write(&path, &archive)?;
        Ok(path)
    }

    fn official(&self) -> Result<String> {
        self.release("official/latest-v24.x", "v24.1.0", &format!("linux-{PROCESSOR}"))
    }

    /// The number of archives that were requested.
    fn downloads(&self) -> usize {
        self.asked.lock().unwrap().iter().filter(|path| path.ends_with(".tar.gz")).count()
    }
}

/// Answers with a file. A file `NAME.length` has the length to announce instead of the true one.
fn answer(mut stream: &TcpStream, root: &Path, log: &Mutex<Vec<String>>) -> Result {
    let mut head = BufReader::new(stream).lines();
    let first = head.next().ok_or("no request")??;
    let path = first.split(' ').nth(1).ok_or("no path")?.trim_start_matches('/');
    while !head.next().ok_or("no end")??.is_empty() {}
    log.lock().unwrap().push(path.to_owned());
    let (status, body) = match fs::read(root.join(path)) {
        Ok(body) => ("200 OK", body),
        Err(_) => ("404 Not Found", Vec::new()),
    };
    let length = fs::read_to_string(root.join(format!("{path}.length"))).unwrap_or(body.len().to_string());
    write!(stream, "HTTP/1.1 {status}\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n")?;
    Ok(stream.write_all(&body)?)
}

/// An archive like those of Node.js. The program is the archive's name.
fn archive(name: &str) -> Result<Vec<u8>> {
    let mut archive = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::fast()));
    let files = [("bin/node", name), ("LICENSE", "MIT"), ("include/node/node.h", "h"), ("README.md", "r")];
    for (path, content) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        header.set_mode(0o600);
        archive.append_data(&mut header, format!("{name}/{path}"), content.as_bytes())?;
    }
    Ok(archive.into_inner()?.finish()?)
}

fn program(directory: &Path) -> Result<String> {
    Ok(fs::read_to_string(directory.join("bin/node"))?)
}

fn names(directory: &Path) -> Result<Vec<String>> {
    let entries = fs::read_dir(directory)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
    let mut names = entries.collect::<Result<Vec<_>>>()?;
    names.sort();
    Ok(names)
}

#[tokio::test]
async fn the_directory_of_the_administrator_wins() -> Result {
    let setup = Setup::new()?;
    setup.official()?;
    for name in ["provided/node24/bin/node", "provided/node20-musl/bin/node", "cache/node24/bin/node"] {
        setup.write(name, name.as_bytes())?;
    }
    let runtimes = Runtimes::new(Options { directory: setup.path("provided"), ..setup.options() });
    assert_eq!(runtimes.node(24, Build::Glibc).await?, setup.path("provided/node24"));
    assert_eq!(runtimes.node(20, Build::Musl).await?, setup.path("provided/node20-musl"));
    assert_eq!(*setup.asked.lock().unwrap(), [""; 0]);
    Ok(())
}

#[tokio::test]
async fn a_download_has_the_program_and_its_license_for_every_user() -> Result {
    let setup = Setup::new()?;
    setup.official()?;
    let found = setup.runtimes().node(24, Build::Glibc).await?;
    assert_eq!(program(&found)?, format!("node-v24.1.0-linux-{PROCESSOR}"));
    assert_eq!(names(&found)?, ["LICENSE", "bin"]);
    assert_eq!(names(&found.join("bin"))?, ["node"]);
    for path in [found.clone(), found.join("bin"), found.join("bin/node")] {
        assert_eq!(fs::metadata(&path)?.permissions().mode() & 0o777, 0o755, "{}", path.display());
    }
    Ok(())
}

#[tokio::test]
async fn callers_at_the_same_time_share_one_download_or_its_failure() -> Result {
    let setup = Setup::new()?;
    let runtimes = setup.runtimes();
    let (first, second) = tokio::join!(runtimes.node(24, Build::Glibc), runtimes.node(24, Build::Glibc));
    assert_eq!(first.unwrap_err().to_string(), second.unwrap_err().to_string());
    assert_eq!(setup.asked.lock().unwrap().len(), 1);

    setup.official()?;
    let mut gives_up = Box::pin(runtimes.node(24, Build::Glibc));
    let mut waits = Box::pin(runtimes.node(24, Build::Glibc));
    assert!(futures::poll!(&mut gives_up).is_pending() && futures::poll!(&mut waits).is_pending());
    drop(gives_up);
    let (first, second) = tokio::join!(waits, runtimes.node(24, Build::Glibc));
    assert_eq!(first?, second?);
    assert_eq!(setup.downloads(), 1);
    Ok(())
}

#[tokio::test]
async fn a_restarted_node_uses_only_complete_downloads() -> Result {
    let setup = Setup::new()?;
    setup.official()?;
    // As a node leaves it that was killed while it unpacked.
    setup.write("cache/node24/LICENSE", b"M")?;
    setup.write("cache/node24/bin/.tmp1", b"nod")?;
    let found = setup.runtimes().node(24, Build::Glibc).await?;
    assert_eq!(program(&found)?, format!("node-v24.1.0-linux-{PROCESSOR}"));
    assert_eq!(setup.runtimes().node(24, Build::Glibc).await?, found);
    assert_eq!(setup.downloads(), 1);
    Ok(())
}

#[tokio::test]
async fn a_damaged_download_is_refused_and_tried_again() -> Result {
    let setup = Setup::new()?;
    let path = setup.official()?;
    let runtimes = setup.runtimes();
    let whole = fs::read(setup.path(&path))?;
    let expect = async |words: &str| -> Result {
        let error = runtimes.node(24, Build::Glibc).await.unwrap_err().to_string();
        let url = format!("cannot download Node.js 24 from {}/official/latest-v24.x/node-v24.1.0", setup.url);
        let advice = "set `actions.node_directory` to a directory that has node24/bin/node";
        assert!(error.starts_with(&url) && error.contains(words) && error.ends_with(advice), "{error}");
        assert_eq!(names(&setup.path("cache"))?, [""; 0]);
        Ok(())
    };

    setup.write(&path, &[&whole[..], b"!"].concat())?;
    expect("its SHA-256 is ").await?;
    setup.write(&path, &whole[..whole.len() / 2])?;
    expect("its SHA-256 is ").await?;
    setup.write(&format!("{path}.length"), whole.len().to_string().as_bytes())?;
    expect("end of file").await?;
    setup.write(&format!("{path}.length"), b"200000001")?;
    expect("more than 200000000 bytes").await?;

    setup.official()?;
    fs::remove_file(setup.path(&format!("{path}.length")))?;
    runtimes.node(24, Build::Glibc).await?;
    Ok(())
}

#[tokio::test]
async fn an_error_says_what_is_missing() -> Result {
    let setup = Setup::new()?;
    let error = async |options| Runtimes::new(options).node(24, Build::Glibc).await.unwrap_err().to_string();

    let absent = error(setup.options()).await;
    assert!(absent.contains("/official/latest-v24.x/SHASUMS256.txt: ") && absent.contains("404"), "{absent}");
    setup.release("official/latest-v24.x", "v24.1.0", "aix-ppc64")?;
    let unlisted = error(setup.options()).await;
    let words = format!("SHASUMS256.txt: it lists no node-v24.*-linux-{PROCESSOR}.tar.gz; set `actions.");
    assert!(unlisted.contains(&words), "{unlisted}");
    let url = setup.url.replace("http://", "http://user:secret@");
    let redacted = error(Options { url: url.into(), ..setup.options() }).await;
    assert!(redacted.contains("from http://127.0.0.1:") && !redacted.contains("secret"), "{redacted}");
    let no_url = error(Options { url: String::new().into(), ..setup.options() }).await;
    assert!(no_url.starts_with("cannot get Node.js 24 without a URL to download it from; set "), "{no_url}");
    Ok(())
}

#[tokio::test]
async fn images_with_musl_get_the_official_version_or_else_the_newest_that_was_built() -> Result {
    let setup = Setup::new()?;
    let platform = format!("linux-{PROCESSOR}-musl");
    let runtimes = setup.runtimes();
    setup.official()?;
    setup.release("musl/v24.1.0", "v24.1.0", &platform)?;
    let same = runtimes.node(24, Build::Musl).await?;
    assert_eq!(same, setup.path("cache/node24-musl"));
    assert_eq!(program(&same)?, format!("node-v24.1.0-{platform}"));

    setup.release("official/latest-v20.x", "v20.9.0", &format!("linux-{PROCESSOR}"))?;
    setup.release("musl/v20.9.0", "v20.9.0", "linux-armv6l")?;
    setup.release("musl/v20.8.0", "v20.8.0", &platform)?;
    let index = format!("version\tdate\tfiles\nv20.9.0\t-\tlinux-armv6l\nv20.8.0\t-\theaders,{platform}\n");
    setup.write("served/musl/index.tab", index.as_bytes())?;
    assert_eq!(program(&runtimes.node(20, Build::Musl).await?)?, format!("node-v20.8.0-{platform}"));
    Ok(())
}

#[tokio::test]
async fn other_systems_get_their_own_builds() -> Result {
    let setup = Setup::new()?;
    setup.release("official/latest-v24.x", "v24.1.0", "darwin-arm64")?;
    let mac = setup.runtimes().node(24, Build::Foreign("darwin-arm64")).await?;
    assert_eq!(program(&mac)?, "node-v24.1.0-darwin-arm64");

    let list = format!("00  win-arm64/node.exe\n{}  win-x64/node.exe\n", hex::encode(Sha256::digest("MZ")));
    setup.write("served/official/latest-v24.x/SHASUMS256.txt", list.as_bytes())?;
    setup.write("served/official/latest-v24.x/win-x64/node.exe", b"MZ")?;
    let windows = setup.runtimes().node(24, Build::WINDOWS).await?;
    assert_eq!(fs::read(windows.join("bin/node.exe"))?, b"MZ");
    Ok(())
}
