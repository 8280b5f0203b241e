//! Finds the runs whose signatures have what a search needs.

use std::cmp::Reverse;
use std::iter::zip;
use std::ops::RangeInclusive;

use domain::{RunId, Timestamp};
use rusqlite::Connection;

use super::{Member, SLICE_BYTES, locate, read_members, with_part};
use crate::Error;
use crate::runs::sql::id_value;
use crate::runs::tokens::Need;

/// Has one bit for each place of a block.
type PlaceSet = [u8; SLICE_BYTES];

const EMPTY: PlaceSet = [0; SLICE_BYTES];

pub(in crate::runs) struct Block<'a> {
    connection: &'a Connection,
    id: i64,
    pub(in crate::runs) runs: RangeInclusive<RunId>,
    created: RangeInclusive<Timestamp>,
}

impl<'a> Block<'a> {
    /// Lists the blocks that may have some of these runs, in descending order of their newest run.
    pub(in crate::runs) fn list(
        connection: &'a Connection,
        ids: &RangeInclusive<RunId>,
    ) -> rusqlite::Result<Vec<Self>> {
        let mut select = connection.prepare_cached(
            "SELECT id, oldest, newest, first_created_at, last_created_at FROM blocks INDEXED BY blocks_by_newest
             WHERE newest >= ? AND oldest <= ? ORDER BY newest DESC",
        )?;
        let blocks = select.query_map([id_value(ids.start().0), id_value(ids.end().0)], |row| {
            let run = |column: usize| row.get(column).map(|id| RunId(u128::from_be_bytes(id)));
            let time = |column: usize| row.get(column).map(|at: i64| Timestamp(at as u64));
            Ok(Self { connection, id: row.get(0)?, runs: run(1)?..=run(2)?, created: time(3)?..=time(4)? })
        })?;
        blocks.collect()
    }

    /// Returns the runs that may have what is needed, newest first.
    pub(in crate::runs) fn candidates(&self, need: &mut Need) -> Result<Vec<Member>, Error> {
        let set = self.narrow(need, [u8::MAX; SLICE_BYTES])?;
        if set == EMPTY {
            return Ok(Vec::new());
        }
        let members = read_members(self.connection, self.id)?.into_iter().enumerate();
        let mut found = Vec::from_iter(
            members.filter_map(|(place, member)| member.filter(|_| set[place / 8] & (1 << (place % 8)) != 0)),
        );
        found.sort_unstable_by_key(|member| Reverse(member.id));
        Ok(found)
    }

    fn narrow(&self, need: &mut Need, mut set: PlaceSet) -> Result<PlaceSet, Error> {
        match need {
            Need::All(needs) => {
                for at in 0..needs.len() {
                    set = self.narrow(&mut needs[at], set)?;
                    if set == EMPTY {
                        // What rules out this block is likely to rule out the next, so it goes first.
                        needs[..=at].rotate_right(1);
                        break;
                    }
                }
                Ok(set)
            }
            Need::Any(needs) => {
                let mut found = EMPTY;
                for need in needs {
                    if found != set {
                        zip(&mut found, self.narrow(need, set)?).for_each(|(own, other)| *own |= other);
                    }
                }
                Ok(found)
            }
            Need::Token(token) => {
                let (part, offsets) = locate(*token, self.id);
                with_part(self.connection, self.id, part, |slices| {
                    for offset in offsets {
                        zip(&mut set, &slices[offset..]).for_each(|(own, other)| *own &= other);
                    }
                    set
                })
            }
            Need::Ids(ids) => self.narrow_to_range(set, ids, &self.runs, |member| member.id),
            Need::Created(times) => {
                self.narrow_to_range(set, times, &self.created, |member| member.created_at)
            }
        }
    }

    /// `bounds` has the value of every member.
    fn narrow_to_range<T: Ord>(
        &self,
        mut set: PlaceSet,
        wanted: &RangeInclusive<T>,
        bounds: &RangeInclusive<T>,
        value: fn(Member) -> T,
    ) -> Result<PlaceSet, Error> {
        if wanted.end() < bounds.start() || bounds.end() < wanted.start() {
            return Ok(EMPTY);
        }
        if !wanted.contains(bounds.start()) || !wanted.contains(bounds.end()) {
            for (place, member) in read_members(self.connection, self.id)?.into_iter().enumerate() {
                if member.is_none_or(|member| !wanted.contains(&value(member))) {
                    set[place / 8] &= !(1 << (place % 8));
                }
            }
        }
        Ok(set)
    }
}
