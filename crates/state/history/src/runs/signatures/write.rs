//! Adds the signatures of a source's runs, and erases them.

use domain::{LogIndex, Run, RunId};
use rusqlite::{Connection, OptionalExtension as _, params};

use super::{Member, PART_BYTES, PARTS, PLACES, SLICE_BYTES, locate, read_members, read_part, row_id};
use crate::Error;
use crate::runs::sql::{id_value, number};
use crate::runs::tokens::Token;

/// Smaller gaps stay empty. Filling them would mix new runs into all old blocks, so that a search could skip none.
const MIN_FREE_PLACES: i64 = 32;

struct OpenBlock {
    id: i64,
    members: Vec<Option<Member>>,
    parts: Vec<Vec<u8>>,
}

impl OpenBlock {
    fn load(connection: &Connection, id: i64) -> Result<Self, Error> {
        let parts = (0..PARTS).map(|part| read_part(connection, id, part)).collect::<Result<_, _>>()?;
        Ok(Self { id, members: read_members(connection, id)?, parts })
    }

    fn with_room(connection: &Connection) -> Result<Self, Error> {
        let mut select =
            connection.prepare_cached("SELECT id FROM blocks WHERE free >= ? ORDER BY free LIMIT 1")?;
        if let Some(id) = select.query_row([MIN_FREE_PLACES], |row| row.get(0)).optional()? {
            return Self::load(connection, id);
        }
        let id = connection.query_row("SELECT coalesce(max(id), 0) + 1 FROM blocks", [], |row| row.get(0))?;
        Ok(Self { id, members: vec![None; PLACES], parts: vec![vec![0; PART_BYTES]; PARTS] })
    }

    fn save(&self, connection: &Connection) -> Result<(), Error> {
        let ids = || self.members.iter().flatten().map(|member| member.id.0);
        let times = || self.members.iter().flatten().map(|member| member.created_at.0);
        if ids().next().is_none() {
            connection.execute("DELETE FROM blocks WHERE id = ?", [self.id])?;
            let rows = [row_id(self.id, 0), row_id(self.id, PARTS - 1)];
            connection.execute("DELETE FROM signatures WHERE id BETWEEN ? AND ?", rows)?;
            return Ok(());
        }
        connection.prepare_cached("REPLACE INTO blocks VALUES (?, ?, ?, ?, ?, ?, ?)")?.execute(params![
            self.id,
            (PLACES - ids().count()) as i64,
            ids().min().map(id_value),
            ids().max().map(id_value),
            times().min().map(number),
            times().max().map(number),
            codec::encode(&self.members)?,
        ])?;
        let mut replace = connection.prepare_cached("REPLACE INTO signatures VALUES (?, ?)")?;
        for (part, slices) in self.parts.iter().enumerate() {
            replace.execute(params![row_id(self.id, part), slices])?;
        }
        Ok(())
    }
}

/// Adds the runs of one source.
pub(in crate::runs) struct BlockWriter<'a> {
    connection: &'a Connection,
    source: i64,
    block: OpenBlock,
}

impl<'a> BlockWriter<'a> {
    pub(in crate::runs) fn new(connection: &'a Connection, source: i64) -> Result<Self, Error> {
        Ok(Self { connection, source, block: OpenBlock::with_room(connection)? })
    }

    pub(in crate::runs) fn add(
        &mut self,
        id: RunId,
        run: &Run,
        tokens: impl Iterator<Item = Token>,
    ) -> Result<(), Error> {
        let place = loop {
            if let Some(free) = self.block.members.iter().position(Option::is_none) {
                break free;
            }
            self.flush()?;
            self.block = OpenBlock::with_room(self.connection)?;
        };
        self.block.members[place] =
            Some(Member { id, repo: run.repo, created_at: run.created_at, source: self.source });
        for token in tokens {
            let (part, slices) = locate(token, self.block.id);
            for offset in slices {
                self.block.parts[part][offset + place / 8] |= 1 << (place % 8);
            }
        }
        Ok(())
    }

    pub(in crate::runs) fn flush(&self) -> Result<(), Error> {
        if self.block.members.iter().flatten().any(|member| member.source == self.source) {
            self.connection
                .execute("INSERT INTO source_blocks VALUES (?, ?)", [self.source, self.block.id])?;
        }
        self.block.save(self.connection)
    }
}

/// Clears the bits of a source's runs, because they would help to guess a deleted text.
pub(crate) fn erase(connection: &Connection, key: LogIndex) -> Result<(), Error> {
    let mut select = connection.prepare_cached(
        "SELECT source, block FROM sources JOIN source_blocks ON source = id WHERE key = ?",
    )?;
    let rows = select.query_map([key as i64], |row| Ok((row.get(0)?, row.get(1)?)))?;
    for (source, id) in rows.collect::<Result<Vec<(i64, i64)>, _>>()? {
        let mut block = OpenBlock::load(connection, id)?;
        for (place, member) in block.members.iter_mut().enumerate() {
            if member.take_if(|member| member.source == source).is_some() {
                for slice in block.parts.iter_mut().flat_map(|part| part.chunks_mut(SLICE_BYTES)) {
                    slice[place / 8] &= !(1 << (place % 8));
                }
            }
        }
        block.save(connection)?;
    }
    Ok(())
}
