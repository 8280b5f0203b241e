//! Provides Node.js for JavaScript actions, either from an administrator's directory or from a cached
//! download.

mod download;
pub(crate) mod lists;
mod unpack;

use std::collections::HashMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use common::live::Live;
use futures::FutureExt;
use futures::future::{BoxFuture, Shared, WeakShared};
use parking_lot::Mutex;

use download::Download;

/// What a build of Node.js is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Build {
    /// Linux on this node's architecture. The C library must match the job's image.
    Glibc,
    Musl,
    /// Another platform, as the files of a release name it, such as `darwin-arm64`.
    Foreign(&'static str),
}

impl Build {
    pub const WINDOWS: Self = Self::Foreign("win-x64");

    /// Returns the path of the program in a runtime's directory.
    #[must_use]
    pub fn program(self) -> &'static str {
        if self == Self::WINDOWS { "bin/node.exe" } else { "bin/node" }
    }
}

#[derive(Debug, Clone, Default)]
pub struct Options {
    /// Directory with runtimes that the administrator provides: `node20/bin/node`, `node24/bin/node`,
    /// `node20-musl/bin/node`, `node24-musl/bin/node`. Empty if there is none.
    pub directory: PathBuf,
    /// Base URL for downloading runtimes that `directory` lacks, such as <https://nodejs.org/dist>. Leave it
    /// empty to disable these downloads.
    pub url: Live<String>,
    /// Base URL of the musl builds, such as <https://unofficial-builds.nodejs.org/download/release>. These
    /// builds need the `libstdc++` package in the job's image.
    pub musl_url: Live<String>,
    /// Downloaded runtimes are kept here.
    pub cache: PathBuf,
    /// Timeout for each request, including reading the response body.
    pub timeout: Duration,
    /// Stands in for a server that is down.
    pub copies: Option<crate::DownloadCopies>,
}

/// Why a Node.js runtime is unavailable. All callers waiting for the same download get the same error.
#[derive(Debug, Clone, thiserror::Error)]
pub enum Error {
    #[error("cannot get Node.js {major} without a URL to download it from; {}", advice(name))]
    NoUrl { major: u16, name: String },
    #[error("cannot download Node.js {major} from {url}: {source}; {}", advice(name))]
    Download { major: u16, name: String, url: String, source: Arc<dyn std::error::Error + Send + Sync> },
}

fn advice(name: &str) -> String {
    format!("set `actions.node_directory` to a directory that has {name}")
}

/// A Node.js major version and build. Displays as its directory name, such as `node24-musl`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Runtime {
    major: u16,
    build: Build,
}

impl fmt::Display for Runtime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.build {
            Build::Glibc => write!(f, "node{}", self.major),
            Build::Musl => write!(f, "node{}-musl", self.major),
            Build::Foreign(platform) => write!(f, "node{}-{platform}", self.major),
        }
    }
}

impl Runtime {
    /// Returns the program's path in `actions.node_directory`.
    fn program(self) -> String {
        format!("{self}/{}", self.build.program())
    }
}

type Search = BoxFuture<'static, Result<PathBuf, Error>>;

#[derive(Debug)]
pub struct Runtimes {
    options: Options,
    // Concurrent callers share one search, and so one download. A search is dropped with its last caller.
    searches: Mutex<HashMap<Runtime, WeakShared<Search>>>,
}

impl Runtimes {
    #[must_use]
    pub fn new(options: Options) -> Self {
        Self { options, searches: Mutex::default() }
    }

    /// Returns a directory that contains `bin/node` for this major version, downloading it if needed.
    ///
    /// # Errors
    /// Fails if the version is not installed and cannot be downloaded. The next call tries again.
    pub async fn node(&self, major: u16, build: Build) -> Result<PathBuf, Error> {
        self.search(Runtime { major, build }).await
    }

    /// Whether the administrator's directory has this version.
    pub async fn is_provided(&self, major: u16, build: Build) -> bool {
        provided_directory(&self.options, Runtime { major, build }).await.is_some()
    }

    fn search(&self, runtime: Runtime) -> Shared<Search> {
        let mut searches = self.searches.lock();
        let running = searches.get(&runtime).and_then(WeakShared::upgrade);
        running.filter(|search| search.peek().is_none()).unwrap_or_else(|| {
            let search = find_or_download(self.options.clone(), runtime).boxed().shared();
            searches.extend(search.downgrade().map(|weak| (runtime, weak)));
            search
        })
    }
}

async fn provided_directory(options: &Options, runtime: Runtime) -> Option<PathBuf> {
    let directory = options.directory.join(runtime.to_string());
    (!options.directory.as_os_str().is_empty() && has_node(&directory, runtime).await).then_some(directory)
}

async fn find_or_download(options: Options, runtime: Runtime) -> Result<PathBuf, Error> {
    if let Some(provided) = provided_directory(&options, runtime).await {
        return Ok(provided);
    }
    let cached = options.cache.join(runtime.to_string());
    let name = format!("node{}-{}", runtime.major, lists::platform(runtime.build));
    if !has_node(&cached, runtime).await
        && let Err(error) = Download::new(&options, runtime)?.run(&cached).await
    {
        match restore(&options, &name, runtime, &cached).await {
            Ok(true) => tracing::warn!(%error, "using the cluster's copy of Node.js"),
            Ok(false) => return Err(error),
            Err(of_copy) => {
                tracing::warn!(error = %of_copy, "cannot read the cluster's copy of Node.js");
                return Err(error);
            }
        }
    }

    if let Some(copies) = &options.copies
        && let Err(error) = copies.keep_node(&name, &cached.join(runtime.build.program())).await
    {
        tracing::warn!(%error, name, "Node.js has no copy for times when its server is down");
    }
    Ok(cached)
}

/// Returns false if the cluster has no copy.
async fn restore(options: &Options, name: &str, runtime: Runtime, into: &Path) -> std::io::Result<bool> {
    let Some(copies) = &options.copies else { return Ok(false) };
    let Some(program) = copies.open_node(name).await? else { return Ok(false) };

    let into = into.to_owned();
    traced::blocking(move || unpack::install_program(program, &into, runtime.build)).await?;
    Ok(true)
}

async fn has_node(directory: &Path, runtime: Runtime) -> bool {
    tokio::fs::metadata(directory.join(runtime.build.program())).await.is_ok_and(|found| found.is_file())
}
