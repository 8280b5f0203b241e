//! Answers `docker cp` for a service by running the init in it. The node's engine would do that work as the node's
//! root, among files that the job can change meanwhile.

use std::io::{self, Write};
use std::pin::Pin;

use base64::Engine as _;
use bollard::Docker;
use bollard::container::LogOutput;
use bollard::errors::Error as Bollard;
use bollard::exec::{CreateExecOptions, StartExecResults};
use bytes::Bytes;
use chrono::DateTime;
use flate2::write::MultiGzDecoder;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use job_protocol::docker_wire::copy::{MISSING_EXIT_CODE, PACK, STAT, SUBCOMMAND, UNPACK};
use serde_json::{Map, Value};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use super::body::INIT;
use super::classify_error::{error_text, excerpt};

/// The job controls the service, and so what the init seems to print there.
const MAX_TEXT_BYTES: usize = 16 * 1024;
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];
/// Compressed data grows up to a thousandfold, so it is taken in small parts.
const GZIP_PART_BYTES: usize = 1024;

#[derive(Debug, thiserror::Error)]
pub(super) enum CopyError {
    #[error("cannot find {0} in the service")]
    Missing(String),
    /// Holds the init's message.
    #[error("{0}")]
    Init(String),
    #[error("cannot copy files of the service: {}", error_text(.0))]
    Engine(#[from] Bollard),
    #[error("cannot copy files of the service: {0}")]
    Transfer(#[from] io::Error),
}

pub(super) struct ServicePath<'a> {
    pub(super) docker: &'a Docker,
    pub(super) id: &'a str,
    pub(super) path: &'a str,
}

type Input = Pin<Box<dyn AsyncWrite + Send>>;

/// One run of the init in a service.
struct CopyProcess {
    docker: Docker,
    id: String,
    path: String,
    output: BoxStream<'static, Result<LogOutput, Bollard>>,
    errors: Vec<u8>,
}

impl ServicePath<'_> {
    /// Returns the value of the header `X-Docker-Container-Path-Stat`.
    pub(super) async fn stat(&self) -> Result<String, CopyError> {
        let (process, _) = self.start(STAT, &[]).await?;
        let text = process.finish().await?;
        let mut stat: Map<String, Value> = serde_json::from_slice(&text).map_err(io::Error::from)?;
        let time = stat.get("mtime").and_then(|seconds| DateTime::from_timestamp(seconds.as_i64()?, 0));
        stat.insert("mtime".to_owned(), time.unwrap_or_default().to_rfc3339().into());
        Ok(base64::engine::general_purpose::STANDARD.encode(Value::Object(stat).to_string()))
    }

    /// The stream ends with an error if the archive is not whole.
    pub(super) async fn pack(&self) -> Result<BoxStream<'static, Result<Bytes, CopyError>>, CopyError> {
        let (process, _) = self.start(PACK, &[]).await?;
        let next = |mut process: CopyProcess| async { Ok(process.next().await?.map(|part| (part, process))) };
        Ok(futures::stream::try_unfold(process, next).boxed())
    }

    pub(super) async fn unpack(
        &self,
        archive: impl AsyncRead + Unpin,
        flags: &[&str],
    ) -> Result<(), CopyError> {
        let (process, mut input) = self.start(UNPACK, flags).await?;
        let send = async {
            let sent = decompress(archive, &mut input).await;
            sent.and(input.shutdown().await)
        };
        let (sent, finished) = tokio::join!(send, process.finish());
        finished?;
        Ok(sent?)
    }

    async fn start(&self, action: &str, flags: &[&str]) -> Result<(CopyProcess, Input), CopyError> {
        let options = CreateExecOptions {
            cmd: Some([&[INIT, SUBCOMMAND, action, self.path], flags].concat()),
            user: Some("0:0"),
            working_dir: Some("/"),
            attach_stdin: Some(action == UNPACK),
            attach_stdout: Some(true),
            attach_stderr: Some(true),
            ..Default::default()
        };
        let id = self.docker.create_exec(self.id, options).await?.id;
        let StartExecResults::Attached { output, input } = self.docker.start_exec(&id, None).await? else {
            return Err(io::Error::from(io::ErrorKind::NotConnected).into());
        };
        let path = self.path.to_owned();
        Ok((CopyProcess { docker: self.docker.clone(), id, path, output, errors: Vec::new() }, input))
    }
}

impl CopyProcess {
    /// Returns None once the process has succeeded.
    async fn next(&mut self) -> Result<Option<Bytes>, CopyError> {
        while let Some(part) = self.output.try_next().await? {
            match part {
                LogOutput::StdErr { message } => append_text(&mut self.errors, &message),
                part => return Ok(Some(part.into_bytes())),
            }
        }
        match self.docker.inspect_exec(&self.id).await?.exit_code.unwrap_or(-1) {
            0 => Ok(None),
            code if code == i64::from(MISSING_EXIT_CODE) => Err(CopyError::Missing(self.path.clone())),
            code if self.errors.is_empty() => Err(io::Error::other(format!("exit code {code}")).into()),
            _ => Err(CopyError::Init(excerpt(&String::from_utf8_lossy(&self.errors)))),
        }
    }

    async fn finish(mut self) -> Result<Vec<u8>, CopyError> {
        let mut text = Vec::new();
        while let Some(part) = self.next().await? {
            append_text(&mut text, &part);
        }
        Ok(text)
    }
}

fn append_text(text: &mut Vec<u8>, more: &[u8]) {
    text.extend(more.iter().take(MAX_TEXT_BYTES - text.len()));
}

/// Docker's API also takes compressed archives.
async fn decompress(mut from: impl AsyncRead + Unpin, to: &mut Input) -> io::Result<()> {
    let mut start = Vec::new();
    (&mut from).take(GZIP_MAGIC.len() as u64).read_to_end(&mut start).await?;
    let mut from = start.as_slice().chain(from);
    if start != GZIP_MAGIC {
        return tokio::io::copy(&mut from, to).await.map(drop);
    }
    let mut decoder = MultiGzDecoder::new(Vec::new());
    let mut part = [0; GZIP_PART_BYTES];
    while let length @ 1.. = from.read(&mut part).await? {
        decoder.write_all(&part[..length])?;
        to.write_all(&std::mem::take(decoder.get_mut())).await?;
    }
    to.write_all(&decoder.finish()?).await
}
