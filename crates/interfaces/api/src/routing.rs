//! Finds the operation for a method and a path.

use std::collections::HashMap;
use std::sync::LazyLock;

use warp::http::Method;

use crate::declaration::{Operation as _, parameters};
use crate::endpoint::Endpoint;
use crate::operations::{self, repos};
use crate::request::PathValues;

/// An operation with the segments of its path template.
type Template = (&'static Endpoint, Vec<&'static str>);

/// The templates by their [`group_name`], so that a request is compared with only a few.
pub static PATHS: LazyLock<HashMap<&str, Vec<Template>>> = LazyLock::new(|| {
    let mut groups: HashMap<&str, Vec<Template>> = HashMap::new();
    for operation in operations::ALL.iter().copied() {
        let parts: Vec<_> = operation.path.trim_start_matches('/').split('/').collect();
        groups.entry(group_name(parts.iter().copied())).or_default().push((operation, parts));
    }
    groups
});

/// Returns the first segment other than the version. No template has a parameter there.
fn group_name<'a>(mut segments: impl Iterator<Item = &'a str>) -> &'a str {
    segments.find(|segment| *segment != "v1").unwrap_or_default()
}

/// Why no operation was found.
#[derive(Debug, PartialEq, Eq)]
pub enum RoutingError {
    /// The API has no such path.
    Path,
    /// The path exists, but only with these methods.
    Method(Vec<&'static str>),
}

/// Finds the operation for a method and a path's segments. HEAD is handled like GET.
///
/// If several paths match, the path with the most literal segments wins, whatever the method. For example,
/// `/v1/repos/a/dispatch` never means the repository `a/dispatch`, which must be written
/// `/v1/repos/a%2Fdispatch`. [`is_repo_name`] makes one exception; it calls `is_repo` to ask whether a name
/// is registered.
///
/// # Errors
/// Returns a [`RoutingError`] if no operation has this path and method.
pub fn find(
    method: &Method,
    segments: &[String],
    is_repo: impl Fn(&str) -> bool,
) -> Result<(&'static Endpoint, PathValues), RoutingError> {
    let group = PATHS.get(group_name(segments.iter().map(String::as_str))).ok_or(RoutingError::Path)?;
    let matching = group.iter().filter_map(|(operation, parts)| {
        let (fixed, path_values) = match_path(parts, segments)?;
        let names_repo = operation.path == repos::ListWorkflows::DECLARATION.path
            && is_repo_name(method, &segments[2..], &is_repo);
        (!names_repo).then_some((fixed, *operation, path_values))
    });
    let all: Vec<_> = matching.collect();
    let max_fixed = all.iter().map(|(fixed, ..)| *fixed).max().ok_or(RoutingError::Path)?;
    let method = if *method == Method::HEAD { &Method::GET } else { method };
    let mut others = Vec::new();
    for (_, operation, path_values) in all.into_iter().filter(|(fixed, ..)| *fixed == max_fixed) {
        if operation.method == *method {
            return Ok((operation, path_values));
        }
        others.push(operation.method.as_str());
        if operation.method == Method::GET {
            others.push("HEAD");
        }
    }
    Err(RoutingError::Method(others))
}

/// Returns whether a path such as `acme/workflows` names a repository rather than the workflows of `acme`.
/// Such repository names are common, and clients may send them without `%2F`.
fn is_repo_name(method: &Method, parts: &[String], is_repo: impl Fn(&str) -> bool) -> bool {
    !parts.iter().any(|part| part.contains('/'))
        && (matches!(*method, Method::PUT | Method::DELETE) || is_repo(&parts.join("/")))
}

/// Matches path segments against a template. Returns the number of literal segments and the path parameters.
fn match_path(parts: &[&'static str], segments: &[String]) -> Option<(usize, PathValues)> {
    if parts.len() > segments.len() {
        return None;
    }
    let mut fixed = 0;
    let mut path_values = Vec::new();
    let mut at = 0;
    for (index, part) in parts.iter().enumerate() {
        let Some(name) = part.strip_prefix('{').and_then(|part| part.strip_suffix('}')) else {
            if segments.get(at)? != part {
                return None;
            }
            fixed += 1;
            at += 1;
            continue;
        };
        let after = parts.len() - index - 1;
        // A multi-segment parameter takes all segments except those that the rest of the template needs.
        let end = if parameters::MULTI_SEGMENT.contains(&name) {
            segments.len().checked_sub(after)?
        } else {
            at + 1
        };
        let value = segments.get(at..end).filter(|taken| !taken.is_empty())?.join("/");
        path_values.push((name, value));
        at = end;
    }
    (at == segments.len()).then_some((fixed, PathValues(path_values)))
}
