//! A trait for reading HTTP headers that is independent of the HTTP library.

/// Looks up headers by lower-case name.
pub trait Headers {
    /// Returns the first value of the header, if it exists and is text.
    fn get(&self, name: &str) -> Option<&str>;
}

impl<S: AsRef<str>> Headers for std::collections::BTreeMap<&str, S> {
    fn get(&self, name: &str) -> Option<&str> {
        std::collections::BTreeMap::get(self, name).map(AsRef::as_ref)
    }
}
