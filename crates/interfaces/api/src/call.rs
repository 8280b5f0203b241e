//! `Call`, the argument of every handler that requires a token.

use std::marker::PhantomData;
use std::ops::Deref;

use serde::de::DeserializeOwned;

use crate::context::Context;
use crate::declaration::{Operation, TakesQuery};
use crate::problem::Problem;
use crate::request;

/// An authenticated request for the operation `O`. The handler decides when to read the body, so it can
/// refuse the request without reading it.
pub(crate) struct Call<'a, O> {
    context: Context<'a>,
    operation: PhantomData<fn() -> O>,
}

impl<'a, O: Operation> Call<'a, O> {
    pub(crate) fn new(context: Context<'a>) -> Self {
        Self { context, operation: PhantomData }
    }

    /// Returns the query parameters, with one field for each that the operation declares.
    pub(crate) fn params(&self) -> O::Params<'_>
    where
        O: TakesQuery,
    {
        O::params(&self.context.request.query)
    }

    /// Reads the body and parses it as the operation's body type.
    pub(crate) async fn body(&mut self) -> Result<O::Body, Problem>
    where
        O::Body: DeserializeOwned,
    {
        self.unparsed_body().await?.parse()
    }

    /// Reads the body without parsing it, for handlers that also need the raw bytes.
    pub(crate) async fn unparsed_body(&mut self) -> Result<UnparsedBody<O::Body>, Problem> {
        let bytes = self.read_body(self.context.api.http.max_body_bytes).await?;
        Ok(UnparsedBody { bytes, parsed: PhantomData })
    }

    pub(crate) async fn read_body(&mut self, max_bytes: u64) -> Result<Vec<u8>, Problem> {
        self.context.request.bytes(max_bytes, self.context.api.http.body_timeout()).await
    }
}

impl<'a, O> Deref for Call<'a, O> {
    type Target = Context<'a>;

    fn deref(&self) -> &Context<'a> {
        &self.context
    }
}

pub(crate) struct UnparsedBody<T> {
    pub(crate) bytes: Vec<u8>,
    parsed: PhantomData<fn() -> T>,
}

impl<T: DeserializeOwned> UnparsedBody<T> {
    pub(crate) fn parse(&self) -> Result<T, Problem> {
        request::json(&self.bytes)
    }
}
