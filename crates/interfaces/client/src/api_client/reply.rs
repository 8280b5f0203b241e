//! A JSON response from the API, tagged with the type that its operation declares.

use std::marker::PhantomData;

use serde::de::DeserializeOwned;
use serde::{Serialize, Serializer};
use serde_json::Value;

use crate::Failure;
use api_model::page::Page;

/// A response kept as raw JSON, so that `--json` also prints fields that this release does not know.
#[derive(Debug)]
pub struct Reply<T> {
    json: Value,
    /// Address of the node that responded, for error messages.
    addr: String,
    declared: PhantomData<fn() -> T>,
}

impl<T> Reply<T> {
    pub fn new(json: Value, addr: &str) -> Self {
        Self { json, addr: addr.to_owned(), declared: PhantomData }
    }

    pub fn parse(&self) -> Result<T, Failure>
    where
        T: DeserializeOwned,
    {
        self.parse_as()
    }

    fn parse_as<U: DeserializeOwned>(&self) -> Result<U, Failure> {
        U::deserialize(&self.json)
            .map_err(|error| Failure::BadAnswer { addr: self.addr.clone(), source: error.into() })
    }
}

impl<T> Reply<Page<T>> {
    /// Parses the page but not its entries, for callers that only count them or pass them on.
    pub fn raw_page(&self) -> Result<Page<Value>, Failure> {
        self.parse_as()
    }
}

impl<T> Serialize for Reply<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.json.serialize(serializer)
    }
}
