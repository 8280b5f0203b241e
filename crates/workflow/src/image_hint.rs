//! Gives all spellings of an image's name one form, so that a job's image can be compared with a node's images.
//!
//! The form only decides which nodes are preferred. It must never be used to pull or start an image.

use std::sync::Arc;

use domain::limits::MAX_NAME_BYTES;

/// The name without its registry, and with its digest or else its tag. None if the name is empty, has an
/// expression, is invalid or is too long.
///
/// Only the engine knows its default registry, and an image from a mirror has the same layers.
#[must_use]
pub fn image_hint(image: &str) -> Option<Arc<str>> {
    let image = image.trim();
    let image = image.strip_prefix("docker://").unwrap_or(image);
    if !image.chars().all(|c| c.is_ascii_alphanumeric() || "._-/:@".contains(c)) {
        return None;
    }
    let path = match image.split_once('/') {
        Some((host, path)) if host == "localhost" || host.contains(['.', ':']) => path,
        _ => image,
    };
    let path = path.strip_prefix("library/").unwrap_or(path);
    let name = path.split([':', '@']).next().filter(|name| !name.is_empty())?;
    let hint = match path.split_once('@') {
        Some((_, digest)) => format!("{name}@{digest}"),
        None if name == path => format!("{name}:latest"),
        None => path.to_owned(),
    };
    (hint.len() <= MAX_NAME_BYTES).then(|| hint.into())
}
