//! Access to the headers of a request or response, whichever HTTP library has them.

/// Looks up headers by lower-case name.
pub trait Headers {
    /// The first value of the header, if it exists and is text.
    fn get(&self, name: &str) -> Option<&str>;
}

impl<S: AsRef<str>> Headers for std::collections::BTreeMap<&str, S> {
    fn get(&self, name: &str) -> Option<&str> {
        std::collections::BTreeMap::get(self, name).map(AsRef::as_ref)
    }
}
