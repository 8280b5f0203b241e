//! Arranges the members of a matrix by their values. Pure.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// A job's `matrix` context.
pub type Values = BTreeMap<String, String>;

/// More columns do not fit on a phone.
const PREFERRED_COLUMNS: usize = 6;
/// A list reads better than a grid that is emptier than this.
const MAX_CELLS_PER_MEMBER: usize = 3;

pub struct Grid<'a> {
    pub row_keys: Vec<&'a str>,
    pub(super) column_key: &'a str,
    pub columns: Vec<&'a str>,
    pub rows: Vec<GridRow<'a>>,
}

pub struct GridRow<'a> {
    pub(super) values: Vec<&'a str>,
    /// For each column, the positions of its members. A matrix may repeat a combination.
    pub cells: Vec<Vec<usize>>,
}

pub(super) fn value<'a>(member: &'a Values, key: &str) -> &'a str {
    member.get(key).map(String::as_str).filter(|value| !value.is_empty()).unwrap_or("–")
}

/// Returns the distinct combinations of some keys' values, in the order of the members.
fn combinations<'a>(members: &[&'a Values], keys: &[&str]) -> Vec<Vec<&'a str>> {
    let mut seen = BTreeSet::new();
    let all = members.iter().map(|member| Vec::from_iter(keys.iter().map(|key| value(member, key))));
    all.filter(|values| seen.insert(values.clone())).collect()
}

/// Returns the keys that tell the members apart. Those that `include` adds usually follow from the others.
pub fn axes<'a>(members: &[&'a Values]) -> Vec<&'a str> {
    /// The search is quadratic in the number of keys.
    const MAX_KEYS: usize = 16;
    let all = BTreeSet::from_iter(members.iter().flat_map(|member| member.keys().map(String::as_str)));
    let mut keys = Vec::from_iter(all);
    keys.sort_by_cached_key(|key| {
        let missing = members.iter().filter(|member| !member.contains_key(*key)).count();
        (missing, members.iter().map(|member| value(member, key).len()).max())
    });
    keys.truncate(MAX_KEYS);
    let distinct = combinations(members, &keys).len();
    for index in (0..keys.len()).rev() {
        let key = keys.remove(index);
        if keys.is_empty() || combinations(members, &keys).len() < distinct {
            keys.insert(index, key);
        }
    }
    // The key that changes last comes first, as in the workflow file.
    keys.sort_by_key(|key| {
        Reverse(members.iter().position(|member| member.get(*key) != members[0].get(*key)))
    });
    keys
}

impl<'a> Grid<'a> {
    /// Returns None if there is only one axis, or if most cells would be empty.
    pub fn arrange(members: &[&'a Values], axes: &[&'a str]) -> Option<Self> {
        let column_key = *axes.iter().rev().min_by_key(|key| {
            let width = combinations(members, &[key]).len();
            (width > PREFERRED_COLUMNS, width.abs_diff(PREFERRED_COLUMNS))
        })?;
        let row_keys = Vec::from_iter(axes.iter().copied().filter(|key| *key != column_key));
        let columns = combinations(members, &[column_key]).concat();
        let rows = combinations(members, &row_keys);
        if row_keys.is_empty() || rows.len() * columns.len() > members.len() * MAX_CELLS_PER_MEMBER {
            return None;
        }
        let empty_row = |values| GridRow { values, cells: vec![Vec::new(); columns.len()] };
        let mut rows = Vec::from_iter(rows.into_iter().map(empty_row));
        for (index, member) in members.iter().enumerate() {
            let values = Vec::from_iter(row_keys.iter().map(|key| value(member, key)));
            let column = columns.iter().position(|column| *column == value(member, column_key))?;
            rows.iter_mut().find(|row| row.values == values)?.cells[column].push(index);
        }
        Some(Self { row_keys, column_key, columns, rows })
    }
}

/// Returns the keys and values that all of `some` have, and that others of `all` lack.
pub(super) fn shared_values<'a>(some: &[&'a Values], all: &[&Values]) -> Vec<(&'a String, &'a String)> {
    let mut shared = Vec::from_iter(some.first().copied().into_iter().flatten());
    shared.retain(|(key, value)| {
        let has = |member: &&Values| member.get(*key) == Some(*value);
        some.iter().all(has) && !all.iter().all(has)
    });
    shared
}
