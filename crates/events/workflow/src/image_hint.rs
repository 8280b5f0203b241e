//! Normalizes image names, so that a job's image can be compared with the images that a node has.
//!
//! The normalized name only decides which nodes are preferred. Never use it to pull or start an image.

use std::sync::Arc;

use domain::limits::MAX_NAME_BYTES;

/// Returns the image's name without its registry, followed by its digest or else its tag. Returns None if the
/// name is empty, invalid, too long or contains an expression.
///
/// The registry is dropped because only the container engine knows its default registry, and because an image
/// from a mirror has the same layers.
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
