//! Reads the headers, query parameters and body of an HTTP request, and enforces body size limits.

use std::io::{self, Write};

use bytes::Bytes;
use http::header::{EXPECT, HeaderName};
use http_body_util::BodyExt;
use hyper::body::{Body, Incoming};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tempfile::NamedTempFile;
use traced::blocking;

use crate::Job;
use crate::error::{Error, Limit};

const JSON: Limit = Limit { max: 64 * 1024, description: "bytes of JSON in a request" };
/// An upload is buffered until it has this many bytes to write to disk.
const WRITE_BYTES: usize = 128 * 1024;
/// At most this much of an unused request body is drained. It is twice the upload chunk size of GitHub's
/// actions toolkit.
const DISCARD_BYTES: u64 = 64 << 20;

/// A 64-bit integer, which Protobuf's JSON encoding may write as a string or as a number.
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

    pub(crate) fn required_query(&self, name: &str) -> Result<String, Error> {
        self.query(name).ok_or_else(|| Error::Invalid(format!("the query parameter `{name}` is missing")))
    }

    /// Returns how many body bytes remain according to `Content-Length`, or 0 if the length is unknown.
    fn remaining_bytes(&self) -> u64 {
        self.0.body().size_hint().lower()
    }

    async fn next_chunk(&mut self) -> Result<Option<Bytes>, Error> {
        let frame = self.0.body_mut().frame().await.transpose();
        let frame = frame.map_err(|error| Error::Invalid(error.to_string()))?;
        Ok(frame.and_then(|frame| frame.into_data().ok()))
    }

    pub(crate) async fn bytes(&mut self, limit: Limit) -> Result<Vec<u8>, Error> {
        let mut all = Vec::new();
        while let Some(piece) = self.next_chunk().await? {
            limit.check((all.len() + piece.len()) as u64)?;
            all.extend_from_slice(&piece);
        }
        Ok(all)
    }

    pub(crate) async fn json<T: DeserializeOwned>(&mut self) -> Result<T, Error> {
        serde_json::from_slice(&self.bytes(JSON).await?).map_err(|error| Error::Invalid(error.to_string()))
    }

    /// Writes the body to a temporary file, and returns the file and its size.
    pub(crate) async fn save_body(&mut self, job: &Job, limit: Limit) -> Result<(NamedTempFile, u64), Error> {
        let announced = self.remaining_bytes();
        let directory = job.directory.clone();
        let blobs = job.blobs();
        limit.check(announced)?;
        let mut file = blocking(move || {
            blobs.check_free_space(announced).and_then(|()| NamedTempFile::new_in(directory))
        })
        .await?;
        let mut size = 0;
        let mut pending = Vec::new();
        while let Some(piece) = self.next_chunk().await? {
            size += piece.len() as u64;
            limit.check(size)?;
            pending.extend_from_slice(&piece);
            if pending.len() >= WRITE_BYTES {
                file = append(job, file, std::mem::take(&mut pending)).await?;
            }
        }
        Ok((append(job, file, pending).await?, size))
    }

    /// Drains the rest of the body. Otherwise a client that is still sending would get a connection reset
    /// instead of the response.
    pub(crate) async fn discard(mut self) {
        let waits = self.header(EXPECT).is_some();
        let mut size = 0_u64;
        while !waits
            && size.saturating_add(self.remaining_bytes()) <= DISCARD_BYTES
            && let Ok(Some(piece)) = self.next_chunk().await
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
