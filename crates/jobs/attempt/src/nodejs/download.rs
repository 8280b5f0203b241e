//! Downloads the latest Node.js release of a major version.

use std::fs::File;
use std::io::{self, Seek};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use common::error::{Cause, with_context};
use reqwest::{Client, Response, Url};
use sha2::{Digest, Sha256};
use tokio::io::{AsyncWrite, AsyncWriteExt};
use traced::blocking;

use super::unpack::{install_program, unpack};
use super::{Build, Error, Options, Runtime, lists};

/// Maximum size of an archive, in bytes. Releases have about 60 MB.
const MAX_ARCHIVE_BYTES: u64 = 200 * 1000 * 1000;
/// Maximum size of a checksum list or release index, in bytes.
const MAX_LIST_BYTES: u64 = 4 * 1000 * 1000;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct Download<'a> {
    options: &'a Options,
    runtime: Runtime,
    http: Client,
}

struct Archive {
    url: String,
    version: String,
    /// In hexadecimal.
    sha256: String,
}

impl<'a> Download<'a> {
    /// # Errors
    /// Fails if no download URL is set for this runtime, or if this machine's certificates cannot be read.
    pub(super) fn new(options: &'a Options, runtime: Runtime) -> Result<Self, Error> {
        let url = match runtime.build {
            Build::Glibc | Build::Foreign(_) => options.url.get(),
            Build::Musl => options.musl_url.get(),
        };
        if url.is_empty() {
            return Err(Error::NoUrl { major: runtime.major, name: runtime.program() });
        }
        let http =
            egress::http::for_downloads().timeout(options.timeout).connect_timeout(CONNECT_TIMEOUT).build();
        let http = http.map_err(|error| failed(runtime, &url, root_cause(error)))?;
        Ok(Self { options, runtime, http })
    }

    /// Downloads the runtime into a directory.
    pub(super) async fn run(&self, into: &Path) -> Result<(), Error> {
        let archive = self.find_newest_archive().await?;
        let file = self.download_archive(&archive).await?;
        let to = into.to_owned();
        let is_plain = self.runtime.build == Build::WINDOWS;
        blocking(
            move || if is_plain { install_program(file, &to, Build::WINDOWS) } else { unpack(file, &to) },
        )
        .await
        .map_err(|error| {
            self.failed(
                &archive.url,
                with_context(format!("cannot unpack it into {}", into.display()), error),
            )
        })
    }

    async fn find_newest_archive(&self) -> Result<Archive, Error> {
        let Runtime { major, build } = self.runtime;
        let official = format!("{}/latest-v{major}.x", self.options.url.get().trim_end_matches('/'));
        if build != Build::Musl {
            return self.archive_in(&official, build).await;
        }
        let official = self.archive_in(&official, Build::Glibc).await;
        // Prefer the version that glibc images get, if it has a musl build.
        let musl_url = self.options.musl_url.get();
        let server = musl_url.trim_end_matches('/');
        if let Ok(Archive { version, .. }) = official
            && let Ok(same) = self.archive_in(&format!("{server}/{version}"), build).await
        {
            return Ok(same);
        }
        let index = format!("{server}/index.tab");
        let platform = lists::platform(build);
        let versions = self.fetch_list(&index).await?;
        let version = lists::newest_version(&versions, major, &platform)
            .ok_or_else(|| self.failed(&index, format!("it lists no v{major} for {platform}")))?;
        self.archive_in(&format!("{server}/{version}"), build).await
    }

    /// Finds this platform's archive in a release directory on the server.
    async fn archive_in(&self, directory: &str, build: Build) -> Result<Archive, Error> {
        let major = self.runtime.major;
        let platform = lists::platform(build);
        let url = format!("{directory}/SHASUMS256.txt");
        let list = self.fetch_list(&url).await?;
        if build == Build::WINDOWS {
            // The program for Windows is also offered as a plain file.
            let name = format!("{platform}/node.exe");
            let sha256 = lists::find_file(&list, &name);
            let sha256 = sha256.ok_or_else(|| self.failed(&url, format!("it lists no {name}")))?;
            return Ok(Archive {
                url: format!("{directory}/{name}"),
                version: String::new(),
                sha256: sha256.to_owned(),
            });
        }
        let (version, sha256) = lists::find_archive(&list, major, &platform)
            .ok_or_else(|| self.failed(&url, format!("it lists no node-v{major}.*-{platform}.tar.gz")))?;
        let url = format!("{directory}/node-{version}-{platform}.tar.gz");
        Ok(Archive { url, version: version.to_owned(), sha256: sha256.to_owned() })
    }

    async fn fetch_list(&self, url: &str) -> Result<String, Error> {
        let mut list = Vec::new();
        self.get(url, MAX_LIST_BYTES, &mut list).await?;
        String::from_utf8(list).map_err(|error| self.failed(url, error))
    }

    /// Downloads an archive and verifies its checksum. Uses an unnamed file, so a killed process leaves
    /// nothing behind.
    async fn download_archive(&self, archive: &Archive) -> Result<File, Error> {
        let url = &archive.url;
        let listed = &archive.sha256;
        let cache = &self.options.cache;
        let disk = |error| self.write_error(url, error);
        tokio::fs::create_dir_all(cache).await.map_err(disk)?;
        let mut file = tokio::fs::File::from_std(tempfile::tempfile_in(cache).map_err(disk)?);
        let found = self.get(url, MAX_ARCHIVE_BYTES, &mut file).await?;
        if found != *listed {
            return Err(self.failed(url, format!("its SHA-256 is {found}, but {listed} is listed")));
        }
        let mut file = file.into_std().await;
        file.rewind().map_err(disk)?;
        Ok(file)
    }

    /// Downloads `url` into `to` and returns the content's SHA-256 in hexadecimal.
    async fn get(&self, url: &str, limit: u64, to: &mut (impl AsyncWrite + Unpin)) -> Result<String, Error> {
        let http = |error| self.failed(url, root_cause(error));
        let disk = |error| self.write_error(url, error);
        let answer = self.http.get(url).send().await.and_then(Response::error_for_status);
        let mut answer = answer.map_err(http)?;
        let announced = answer.content_length().unwrap_or_default();
        let mut digest = Sha256::new();
        let mut size = 0;
        while let Some(chunk) = answer.chunk().await.map_err(http)? {
            size += chunk.len() as u64;
            if size.max(announced) > limit {
                return Err(self.failed(url, format!("it has more than {limit} bytes")));
            }
            digest.update(&chunk);
            to.write_all(&chunk).await.map_err(disk)?;
        }
        to.flush().await.map_err(disk)?;
        Ok(hex::encode(digest.finalize()))
    }

    fn write_error(&self, url: &str, error: io::Error) -> Error {
        self.failed(
            url,
            with_context(format!("cannot write it into {}", self.options.cache.display()), error),
        )
    }

    fn failed(&self, url: &str, why: impl Into<Cause>) -> Error {
        failed(self.runtime, url, why)
    }
}

fn failed(runtime: Runtime, url: &str, why: impl Into<Cause>) -> Error {
    Error::Download {
        major: runtime.major,
        name: runtime.program(),
        url: without_password(url),
        source: Arc::from(why.into()),
    }
}

/// Removes the credentials from a URL, because the URL appears in errors in job logs.
fn without_password(url: &str) -> String {
    let Ok(mut url) = Url::parse(url) else { return url.to_owned() };
    // Fails only for URLs that cannot have a password.
    let _ = (url.set_username(""), url.set_password(None));
    url.into()
}

/// Returns the innermost error's message. The outer errors only say that a request failed.
fn root_cause(error: reqwest::Error) -> String {
    egress::http::root_cause(&error.without_url())
}
