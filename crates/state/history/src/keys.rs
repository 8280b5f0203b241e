//! An index of keys. It says which sources a search need not read, so one that is behind or gone only costs time.

use std::collections::BTreeSet;

use domain::Blob;
use rusqlite::{Connection, params};

use crate::index::sources;
use crate::{Error, Index};

pub(crate) const TABLES: &str = "
    CREATE TABLE keys (
        key BLOB NOT NULL, source INTEGER NOT NULL REFERENCES sources ON DELETE CASCADE, PRIMARY KEY (key, source)
    ) WITHOUT ROWID;
    CREATE INDEX keys_by_source ON keys (source);";

type KeyTest = Box<dyn Fn(&[u8]) -> bool + Send>;

/// The keys that a search looks for.
pub enum KeyMatch {
    Exactly(Vec<u8>),
    /// Cost: O(index).
    Passing(KeyTest),
}

pub(crate) fn insert(connection: &Connection, source: i64, keys: &BTreeSet<Vec<u8>>) -> Result<(), Error> {
    let mut insert = connection.prepare_cached("INSERT INTO keys VALUES (?, ?)")?;
    for key in keys {
        insert.execute(params![key, source])?;
    }
    Ok(())
}

impl Index {
    /// Returns the blobs that the index has, and that have no wanted key.
    pub fn blobs_without(&self, wanted: &KeyMatch) -> Result<BTreeSet<Blob>, Error> {
        self.read(|connection| {
            let holders = sources_with(connection, wanted)?;
            let others = sources(connection)?.into_iter().filter(|(id, _)| !holders.contains(id));
            Ok(others.map(|(_, source)| source.blob).collect())
        })
    }
}

fn sources_with(connection: &Connection, wanted: &KeyMatch) -> rusqlite::Result<BTreeSet<i64>> {
    let passes = match wanted {
        KeyMatch::Exactly(key) => {
            let mut select = connection.prepare_cached("SELECT source FROM keys WHERE key = ?")?;
            return select.query_map([key], |row| row.get(0))?.collect();
        }
        KeyMatch::Passing(passes) => passes,
    };
    let mut select = connection.prepare_cached("SELECT key, source FROM keys ORDER BY key")?;
    let mut rows = select.query([])?;
    let mut holders = BTreeSet::new();
    let mut last: Option<(Vec<u8>, bool)> = None;
    while let Some(row) = rows.next()? {
        let key = row.get_ref(0)?.as_blob()?;
        last.take_if(|(last, _)| last != key);
        if last.get_or_insert_with(|| (key.to_vec(), passes(key))).1 {
            holders.insert(row.get(1)?);
        }
    }
    Ok(holders)
}
