//! Rules out most old runs of a search without reading their rows (docs/adr/0093).
//!
//! A run's signature is a Bloom filter of its tokens. Each run has a place in a block, whose signatures are stored by
//! bit: a slice has the same bit of each place. So one row tells which runs of the block may have a token.

pub(super) mod read;
pub(crate) mod write;

use domain::{RepoId, RunId, Timestamp};
use rusqlite::Connection;
use serde::{Deserialize, Serialize};

use super::tokens::{Token, mix};
use crate::Error;

/// With this many, two parts fill a page of the database.
const PLACES: usize = 960;
const SLICE_BYTES: usize = PLACES / 8;
/// A block has this many parts, each in a row of its own. All slices of a token are in one part.
const PARTS: usize = 128;
const SLICES_PER_PART: usize = 64;
const PART_BYTES: usize = SLICES_PER_PART * SLICE_BYTES;

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Member {
    pub(super) id: RunId,
    pub(super) repo: Option<RepoId>,
    created_at: Timestamp,
    source: i64,
}

/// Returns a token's part, and the offsets of its slices there. They differ between blocks, so that a token which
/// collides with frequent ones does not do so everywhere.
fn locate(token: Token, block: i64) -> (usize, [usize; 3]) {
    let [part, first, second, third, ..] = mix(token.0 ^ block as u64).to_le_bytes();
    let offset = |byte: u8| usize::from(byte) % SLICES_PER_PART * SLICE_BYTES;
    (usize::from(part) % PARTS, [offset(first), offset(second), offset(third)])
}

fn row_id(block: i64, part: usize) -> i64 {
    block * PARTS as i64 + part as i64
}

fn with_part<T>(
    connection: &Connection,
    block: i64,
    part: usize,
    read: impl FnOnce(&[u8]) -> T,
) -> Result<T, Error> {
    let mut select = connection.prepare_cached("SELECT slices FROM signatures WHERE id = ?")?;
    let found = select.query_row([row_id(block, part)], |row| {
        Ok(row.get_ref(0)?.as_blob().ok().filter(|slices| slices.len() == PART_BYTES).map(read))
    })?;
    found.ok_or_else(|| Error::Damaged("signatures are cut off".into()))
}

fn read_part(connection: &Connection, block: i64, part: usize) -> Result<Vec<u8>, Error> {
    with_part(connection, block, part, <[u8]>::to_vec)
}

/// Returns who has each place.
fn read_members(connection: &Connection, block: i64) -> Result<Vec<Option<Member>>, Error> {
    let mut select = connection.prepare_cached("SELECT members FROM blocks WHERE id = ?")?;
    let bytes: Vec<u8> = select.query_row([block], |row| row.get(0))?;
    let members = codec::decode::<Vec<_>>(&bytes, bytes.len()).ok().filter(|all| all.len() == PLACES);
    members.ok_or_else(|| Error::Damaged("the runs of a block are unreadable".into()))
}
