//! Computes the combinations of `strategy.matrix`. Rules: GitHub, "Running variations of jobs in a workflow".

use std::collections::HashMap;
use std::sync::Arc;

use crate::budget::Budget;
use crate::expression::{Object, Value, fold_case};

/// Jobs per matrix. The same as GitHub's.
pub const MAX_COMBINATIONS: usize = 256;
/// Limits the combinations before `exclude` is applied.
const MAX_COMBINATIONS_BEFORE_EXCLUDE: usize = 20_000;
/// Limits the total size of all combinations.
const VALUES_BUDGET: Budget = Budget::mebibytes(8);

/// Why a matrix cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MatrixError {
    /// What must have another type, and which type.
    #[error("{0} must be {1}")]
    WrongType(String, &'static str),
    /// A vector is empty, so there would be no jobs.
    #[error("Matrix vector '{0}' does not contain any values")]
    Empty(String),
    /// The matrix creates too many jobs.
    #[error("the matrix creates {made} jobs, the limit is {limit}")]
    Large {
        /// The number of jobs. It may be even larger.
        made: usize,
        limit: usize,
    },
    /// The combinations are too large. Has their size in words.
    #[error("the combinations of the matrix take {0}")]
    ValuesTooLarge(String),
    /// No combination is left.
    #[error("the matrix creates no jobs: exclude removes all of them")]
    AllExcluded,
}

/// Computes the combinations of a matrix in order. The last vector changes fastest.
///
/// `exclude` removes the combinations that have all its values. Each entry of `include` is added to every
/// combination whose original values it would not change. It may change values from earlier `include`
/// entries. An entry that fits no combination becomes a combination of its own, and later entries are not
/// added to it.
pub fn combinations(matrix: &Value) -> Result<Vec<Arc<Object>>, MatrixError> {
    let Value::Object(matrix) = matrix else {
        return Err(MatrixError::WrongType("matrix".to_owned(), "a map"));
    };
    let mut vectors: Vec<(&str, &[Value])> = Vec::new();
    for (name, value) in
        matrix.iter().filter(|(name, _)| !same_name(name, "include") && !same_name(name, "exclude"))
    {
        let values = list(name, value)?;
        if values.is_empty() {
            return Err(MatrixError::Empty(name.to_owned()));
        }
        vectors.push((name, values));
    }
    let excluded = map_entries("exclude", matrix)?;
    let included = map_entries("include", matrix)?;
    let mut budget = VALUES_BUDGET;
    let mut take = |bytes| budget.take(bytes).map_err(|over| MatrixError::ValuesTooLarge(over.to_string()));
    let mut made = Vec::new();
    for index in not_excluded(&vectors, &excluded)? {
        let one = combination(&vectors, index);
        take(one.size())?;
        made.push(one);
    }
    let own: Vec<&str> = vectors.iter().map(|(name, _)| *name).collect();
    let mut alone = Vec::new();
    for include in included {
        let mut fits = false;
        for one in made.iter_mut().filter(|one| preserves_original_values(one, include, &own)) {
            fits = true;
            let before = one.size();
            *one = apply_include(one, include, &own);
            take(one.size().saturating_sub(before))?;
        }
        if !fits {
            take(include.size())?;
            alone.push(include.clone());
        }
    }
    made.extend(alone);
    match made.len() {
        0 => Err(MatrixError::AllExcluded),
        made if made > MAX_COMBINATIONS => Err(MatrixError::Large { made, limit: MAX_COMBINATIONS }),
        _ => Ok(made.into_iter().map(Arc::new).collect()),
    }
}

fn same_name(name: &str, wanted: &str) -> bool {
    name.eq_ignore_ascii_case(wanted)
}

fn list<'a>(name: &str, value: &'a Value) -> Result<&'a [Value], MatrixError> {
    match value {
        Value::Array(array) => Ok(&array.items),
        _ => Err(MatrixError::WrongType(format!("matrix.{name}"), "a list")),
    }
}

/// The entries of `include` or `exclude`.
fn map_entries<'a>(name: &str, matrix: &'a Object) -> Result<Vec<&'a Object>, MatrixError> {
    let Some(value) = matrix.get(name) else { return Ok(Vec::new()) };
    let map = |item: &'a Value| match item {
        Value::Object(object) => Ok(object.as_ref()),
        _ => Err(MatrixError::WrongType(format!("each of matrix.{name}"), "a map")),
    };
    list(name, value)?.iter().map(map).collect()
}

/// The indexes of the combinations that `exclude` leaves. Empty if there are no vectors. Builds no combination,
/// because there may be many more than a matrix may have.
fn not_excluded(vectors: &[(&str, &[Value])], excluded: &[&Object]) -> Result<Vec<usize>, MatrixError> {
    if vectors.is_empty() {
        return Ok(Vec::new());
    }
    let count = vectors.iter().fold(1_usize, |count, (_, values)| count.saturating_mul(values.len()));
    if count > MAX_COMBINATIONS_BEFORE_EXCLUDE {
        return Err(MatrixError::Large { made: count, limit: MAX_COMBINATIONS });
    }
    let by_name: HashMap<_, _> =
        dimensions(vectors, count).map(|vector| (fold_case(vector.name), vector)).collect();
    let mut left: Vec<usize> = (0..count).collect();
    for exclude in excluded {
        let wanted = exclude.iter().map(|(name, value)| Some((by_name.get(&fold_case(name))?, value)));
        // An entry that names something else than a vector excludes nothing.
        let Some(wanted) = wanted.collect::<Option<Vec<_>>>() else { continue };
        left.retain(|index| {
            !wanted.iter().all(|(vector, value)| deep_equals(vector.value_in(*index), value))
        });
    }
    match left.len() {
        made if made > MAX_COMBINATIONS => Err(MatrixError::Large { made, limit: MAX_COMBINATIONS }),
        _ => Ok(left),
    }
}

/// A vector, and the number of combinations after which its value changes.
struct Dimension<'a> {
    name: &'a str,
    values: &'a [Value],
    stride: usize,
}

impl Dimension<'_> {
    fn value_in(&self, combination: usize) -> &Value {
        &self.values[combination / self.stride % self.values.len()]
    }
}

/// `count` is the number of all combinations.
fn dimensions<'a>(vectors: &'a [(&str, &[Value])], count: usize) -> impl Iterator<Item = Dimension<'a>> {
    vectors.iter().scan(count, |stride, (name, values)| {
        *stride /= values.len();
        Some(Dimension { name, values, stride: *stride })
    })
}

fn combination(vectors: &[(&str, &[Value])], index: usize) -> Object {
    let count = vectors.iter().map(|(_, values)| values.len()).product();
    let mut object = Object::default();
    dimensions(vectors, count).for_each(|vector| object.insert(vector.name, vector.value_in(index).clone()));
    object
}

/// True if the combination has all these values.
fn has_all(one: &Object, named: &Object) -> bool {
    named.iter().all(|(name, value)| one.get(name).is_some_and(|own| deep_equals(own, value)))
}

/// True if adding `include` would not change any original value of the matrix.
fn preserves_original_values(one: &Object, include: &Object, own: &[&str]) -> bool {
    let mut named = include.iter().filter(|(name, _)| own.iter().any(|own| same_name(own, name)));
    named.all(|(name, value)| one.get(name).is_some_and(|own| deep_equals(own, value)))
}

fn apply_include(one: &Object, include: &Object, own: &[&str]) -> Object {
    let mut merged = Object::default();
    for (name, value) in one.iter() {
        let added = include.get(name).filter(|_| !own.iter().any(|own| same_name(own, name)));
        merged.insert(name, added.unwrap_or(value).clone());
    }
    include.iter().for_each(|(name, value)| merged.insert(name, value.clone()));
    merged
}

/// Compares values as `==` does, but lists and maps by their contents.
fn deep_equals(a: &Value, b: &Value) -> bool {
    match (a, b) {
        (Value::Array(a), Value::Array(b)) => {
            a.items.len() == b.items.len() && a.items.iter().zip(&b.items).all(|(a, b)| deep_equals(a, b))
        }
        (Value::Object(a), Value::Object(b)) => a.len() == b.len() && has_all(a, b),
        (a, b) => a.equals(b),
    }
}

/// The values shown after a job's name, such as `(ubuntu-latest, 12)`. The values within lists and maps are
/// shown one by one.
#[must_use]
pub fn name_suffix(combination: &Object) -> String {
    fn collect(value: &Value, texts: &mut Vec<String>) {
        match value {
            Value::Array(array) => array.items.iter().for_each(|item| collect(item, texts)),
            Value::Object(object) => object.iter().for_each(|(_, value)| collect(value, texts)),
            value => texts.push(value.as_text().to_string()),
        }
    }
    let mut texts = Vec::new();
    combination.iter().for_each(|(_, value)| collect(value, &mut texts));
    texts.retain(|text| !text.is_empty());
    format!("({})", texts.join(", "))
}
