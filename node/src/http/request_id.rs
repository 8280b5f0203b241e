//! Request ids, which let users match a response to the log lines of its request.

use warp::http::HeaderMap;

pub(super) const HEADER: &str = "x-request-id";
const MAX_LENGTH: usize = 128;

/// Returns the `x-request-id` that a client or proxy sent if it is safe to log, and a random id otherwise.
pub(super) fn take_or_generate(headers: &HeaderMap) -> String {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.:".contains(&byte);
    let is_safe = |id: &&str| (1..=MAX_LENGTH).contains(&id.len()) && id.bytes().all(is_allowed);
    headers.get(HEADER).and_then(|id| id.to_str().ok()).filter(is_safe).map_or_else(generate, str::to_owned)
}

pub(super) fn generate() -> String {
    format!("{:016x}", rand::random::<u64>())
}
