//! Reads requests within limits.

use std::io::{self, Write};

use bytes::Bytes;
use http::header::{EXPECT, HeaderName};
use http_body_util::BodyExt;
use hyper::body::{Body, Incoming};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use storage::traced::blocking;
use tempfile::NamedTempFile;

use crate::Job;
use crate::error::{Error, Limit};

const JSON: Limit = Limit { max: 64 * 1024, description: "bytes of JSON in a request" };
/// Bytes that are collected for one write to the disk.
const WRITE_BYTES: usize = 128 * 1024;
/// How much of an unwanted body is read. Twice the toolkit's chunk.
const DISCARD_BYTES: u64 = 64 << 20;

/// Protobuf's JSON writes these as strings or as numbers.
#[derive(Clone, Copy, Deserialize)]
#[serde(try_from = "Value")]
pub(crate) struct Int64(pub(crate) u64);

impl TryFrom<Value> for Int64 {
    type Error = String;

    fn try_from(value: Value) -> Result<Self, String> {
        let number = value.as_u64().or_else(|| value.as_str()?.parse().ok());
        number.map(Self).ok_or_else(|| format!("expected a whole number, found {value}"))
    }
}

pub(crate) struct Request(pub(crate) http::Request<Incoming>);

impl Request {
    pub(crate) fn header(&self, name: HeaderName) -> Option<&str> {
        self.0.headers().get(name)?.to_str().ok()
    }

    pub(crate) fn query(&self, name: &str) -> Option<String> {
        let mut pairs = form_urlencoded::parse(self.0.uri().query()?.as_bytes());
        pairs.find(|(known, _)| known == name).map(|(_, value)| value.into_owned())
    }

    pub(crate) fn required(&self, name: &str) -> Result<String, Error> {
        self.query(name).ok_or_else(|| Error::Invalid(format!("the query parameter `{name}` is missing")))
    }

    /// The bytes that are still to come. 0 if the client did not say.
    fn announced(&self) -> u64 {
        self.0.body().size_hint().lower()
    }

    async fn piece(&mut self) -> Result<Option<Bytes>, Error> {
        let frame = self.0.body_mut().frame().await.transpose();
        let frame = frame.map_err(|error| Error::Invalid(error.to_string()))?;
        Ok(frame.and_then(|frame| frame.into_data().ok()))
    }

    pub(crate) async fn bytes(&mut self, limit: Limit) -> Result<Vec<u8>, Error> {
        let mut all = Vec::new();
        while let Some(piece) = self.piece().await? {
            limit.check((all.len() + piece.len()) as u64)?;
            all.extend_from_slice(&piece);
        }
        Ok(all)
    }

    pub(crate) async fn json<T: DeserializeOwned>(&mut self) -> Result<T, Error> {
        serde_json::from_slice(&self.bytes(JSON).await?).map_err(|error| Error::Invalid(error.to_string()))
    }

    /// Writes the body to a temporary file. Also returns its size.
    pub(crate) async fn file(&mut self, job: &Job, limit: Limit) -> Result<(NamedTempFile, u64), Error> {
        let (announced, directory, blobs) = (self.announced(), job.directory.clone(), job.blobs());
        limit.check(announced)?;
        let mut file = blocking(move || {
            blobs.check_free_space(announced).and_then(|()| NamedTempFile::new_in(directory))
        })
        .await?;
        let (mut size, mut pending) = (0, Vec::new());
        while let Some(piece) = self.piece().await? {
            size += piece.len() as u64;
            limit.check(size)?;
            pending.extend_from_slice(&piece);
            if pending.len() >= WRITE_BYTES {
                file = append(job, file, std::mem::take(&mut pending)).await?;
            }
        }
        Ok((append(job, file, pending).await?, size))
    }

    /// Reads the rest of the body. A client that is still sending would see a reset instead of the response.
    pub(crate) async fn discard(mut self) {
        let (waits, mut size) = (self.header(EXPECT).is_some(), 0_u64);
        while !waits
            && size.saturating_add(self.announced()) <= DISCARD_BYTES
            && let Ok(Some(piece)) = self.piece().await
        {
            size += piece.len() as u64;
        }
    }
}

async fn append(job: &Job, file: NamedTempFile, bytes: Vec<u8>) -> io::Result<NamedTempFile> {
    let blobs = job.blobs();
    blocking(move || {
        blobs.check_free_space(bytes.len() as u64)?;
        file.as_file().write_all(&bytes)?;
        Ok(file)
    })
    .await
}
