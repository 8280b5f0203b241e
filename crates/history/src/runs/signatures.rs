//! Rules out most old runs of a search without reading their rows (docs/adr/0093).
//!
//! A run's signature is a Bloom filter of its tokens. The signatures of a block of runs are stored by bit: a slice has
//! the same bit of each run. So one row tells which runs of the block may have a token.

use std::ops::RangeInclusive;

use domain::{RepoId, Run, RunId, Timestamp};
use rusqlite::{CachedStatement, Connection, Result, Row, params};

use super::sql::{id_value, number};
use super::tokens::{Need, Token, mix};

/// Has one bit for each run of a block.
type RunSet = u128;

/// A signature has this many parts, each in a row of its own. All bits of a token are in one part.
const PARTS: usize = 64;
const SLICES_PER_PART: usize = 128;
/// A member is the id of a run, a byte that says whether it has a repository, and that one's id.
const MEMBER_BYTES: usize = 33;

fn part_of(token: Token) -> usize {
    (token.0 % PARTS as u64) as usize
}

/// Differs between blocks, so that a token which collides with frequent ones does not do so everywhere.
fn slices_of(token: Token, block: i64) -> [usize; 3] {
    let [first, second, third, ..] = mix(token.0 ^ block as u64).to_le_bytes();
    [first, second, third].map(|byte| usize::from(byte) % SLICES_PER_PART)
}

/// Keeps the same part of all blocks together on the disk, because a search reads them in turn.
fn row_id(part: usize, block: i64) -> i64 {
    ((part as i64) << 48) | block
}

struct Member {
    id: RunId,
    repo: Option<RepoId>,
    created_at: Timestamp,
}

/// Writes the blocks of one source.
pub(super) struct BlockWriter<'a> {
    connection: &'a Connection,
    source: i64,
    block: i64,
    members: Vec<Member>,
    slices: Vec<RunSet>,
}

impl<'a> BlockWriter<'a> {
    pub(super) fn new(connection: &'a Connection, source: i64) -> Result<Self> {
        let block =
            connection.query_row("SELECT coalesce(max(id), 0) + 1 FROM blocks", [], |row| row.get(0))?;
        Ok(Self { connection, source, block, members: Vec::new(), slices: vec![0; PARTS * SLICES_PER_PART] })
    }

    pub(super) fn add(&mut self, id: RunId, run: &Run, tokens: impl Iterator<Item = Token>) -> Result<()> {
        for token in tokens {
            for slice in slices_of(token, self.block) {
                self.slices[part_of(token) * SLICES_PER_PART + slice] |= 1 << self.members.len();
            }
        }
        self.members.push(Member { id, repo: run.repo, created_at: run.created_at });
        if self.members.len() == RunSet::BITS as usize { self.flush() } else { Ok(()) }
    }

    pub(super) fn flush(&mut self) -> Result<()> {
        let members = std::mem::take(&mut self.members);
        if members.is_empty() {
            return Ok(());
        }
        let mut list = Vec::new();
        for member in &members {
            list.extend(member.id.0.to_be_bytes());
            list.push(u8::from(member.repo.is_some()));
            list.extend(member.repo.map_or(0, |repo| repo.0).to_be_bytes());
        }
        let ids = || members.iter().map(|member| member.id.0);
        let times = || members.iter().map(|member| member.created_at.0);
        self.connection.prepare_cached("INSERT INTO blocks VALUES (?, ?, ?, ?, ?, ?, ?)")?.execute(
            params![
                self.block,
                self.source,
                ids().min().map(id_value),
                ids().max().map(id_value),
                times().min().map(number),
                times().max().map(number),
                list,
            ],
        )?;
        let width = members.len().div_ceil(8);
        let mut insert = self.connection.prepare_cached("INSERT INTO signatures VALUES (?, ?, ?)")?;
        for (part, slices) in self.slices.chunks(SLICES_PER_PART).enumerate() {
            let bytes = slices.iter().flat_map(|slice| slice.to_le_bytes().into_iter().take(width));
            insert.execute(params![row_id(part, self.block), self.block, Vec::from_iter(bytes)])?;
        }
        self.slices.fill(0);
        self.block += 1;
        Ok(())
    }
}

pub(super) struct Block {
    id: i64,
    pub(super) runs: RangeInclusive<RunId>,
    created: RangeInclusive<Timestamp>,
}

impl Block {
    /// Lists the blocks that may have runs between two ids, in descending order of their newest run.
    pub(super) const SELECT: &'static str = "
        SELECT id, oldest, newest, first_created_at, last_created_at FROM blocks INDEXED BY blocks_by_newest
        WHERE newest >= ? AND oldest <= ? ORDER BY newest DESC";

    pub(super) fn from_row(row: &Row<'_>) -> Result<Self> {
        let run = |column: usize| row.get(column).map(|id| RunId(u128::from_be_bytes(id)));
        let time = |column: usize| row.get(column).map(|at: i64| Timestamp(at as u64));
        Ok(Self { id: row.get(0)?, runs: run(1)?..=run(2)?, created: time(3)?..=time(4)? })
    }
}

pub(super) struct BlockReader<'a> {
    slices: CachedStatement<'a>,
    members: CachedStatement<'a>,
}

impl<'a> BlockReader<'a> {
    pub(super) fn new(connection: &'a Connection) -> Result<Self> {
        Ok(Self {
            slices: connection.prepare_cached("SELECT slices FROM signatures WHERE id = ?")?,
            members: connection.prepare_cached("SELECT members FROM blocks WHERE id = ?")?,
        })
    }

    /// Returns the runs of a block that may have what is needed, newest first, each with its repository.
    pub(super) fn candidates(
        &mut self,
        block: &Block,
        need: &mut Need,
    ) -> Result<Vec<(RunId, Option<RepoId>)>> {
        let set = self.narrow(block, need, RunSet::MAX)?;
        if set == 0 {
            return Ok(Vec::new());
        }
        let list: Vec<u8> = self.members.query_row([block.id], |row| row.get(0))?;
        let members = (0..RunSet::BITS).zip(list.chunks(MEMBER_BYTES)).filter(|(at, _)| (set >> at) & 1 == 1);
        let mut found = Vec::from_iter(members.filter_map(|(_, member)| {
            let (id, rest) = member.split_first_chunk()?;
            let repo = RepoId(u128::from_be_bytes(*rest.last_chunk()?));
            Some((RunId(u128::from_be_bytes(*id)), (rest[0] == 1).then_some(repo)))
        }));
        found.sort_unstable_by(|one, other| other.cmp(one));
        Ok(found)
    }

    fn narrow(&mut self, block: &Block, need: &mut Need, mut set: RunSet) -> Result<RunSet> {
        match need {
            Need::All(needs) => {
                for at in 0..needs.len() {
                    set = self.narrow(block, &mut needs[at], set)?;
                    if set == 0 {
                        // What rules out this block is likely to rule out the next, so it goes first.
                        needs[..=at].rotate_right(1);
                        break;
                    }
                }
                Ok(set)
            }
            Need::Any(needs) => {
                let mut found = 0;
                for need in needs {
                    if found != set {
                        found |= self.narrow(block, need, set & !found)?;
                    }
                }
                Ok(found)
            }
            Need::Token(token) => Ok(set & self.runs_with(*token, block.id)?),
            Need::Ids(ids) => Ok(if overlap(ids, &block.runs) { set } else { 0 }),
            Need::Created(times) => Ok(if overlap(times, &block.created) { set } else { 0 }),
        }
    }

    fn runs_with(&mut self, token: Token, block: i64) -> Result<RunSet> {
        self.slices.query_row([row_id(part_of(token), block)], |row| {
            let bytes = row.get_ref(0)?.as_blob()?;
            let width = bytes.len() / SLICES_PER_PART;
            let mut set = RunSet::MAX;
            for slice in slices_of(token, block) {
                set &= bytes[slice * width..][..width]
                    .iter()
                    .rfold(0, |runs, byte| (runs << 8) | RunSet::from(*byte));
            }
            Ok(set)
        })
    }
}

fn overlap<T: Ord>(one: &RangeInclusive<T>, other: &RangeInclusive<T>) -> bool {
    one.start() <= other.end() && other.start() <= one.end()
}
