//! Joins the operations that `api-model` declares to their handlers.

use std::ops::Deref;
use std::sync::Arc;

use domain::Right;
use futures::future::BoxFuture;
use serde::Serialize;
use warp::reply::Response;

use crate::context::Context;
use crate::declaration::{Access, Declaration, Operation, Raw};
use crate::output::Output;
use crate::problem::Problem;
use crate::request::Request;
use crate::services::Api;

pub(crate) type TokenHandler = for<'a> fn(Context<'a>) -> BoxFuture<'a, Result<Output, Problem>>;
type OpenHandler = for<'a> fn(&'a Arc<Api>, &'a mut Request) -> BoxFuture<'a, Result<Output, Problem>>;

#[derive(Clone, Copy)]
pub(crate) enum Handler {
    Open(OpenHandler),
    /// Needs a token with this right or a higher one.
    Token(Right, TokenHandler),
}

/// An operation with its handler. Endpoints are constants, so a handler that does not fit the declared access fails
/// the build.
pub struct Endpoint {
    declaration: &'static Declaration,
    pub(crate) handler: Handler,
}

impl Endpoint {
    pub(crate) const fn with_token(declaration: &'static Declaration, handler: TokenHandler) -> Self {
        let Access::Token(right) = declaration.access else { panic!("this operation takes no token") };
        Self { declaration, handler: Handler::Token(right, handler) }
    }

    pub(crate) const fn without_token(declaration: &'static Declaration, handler: OpenHandler) -> Self {
        assert!(!matches!(declaration.access, Access::Token(_)), "this operation needs a token");
        Self { declaration, handler: Handler::Open(handler) }
    }
}

impl Deref for Endpoint {
    type Target = Declaration;

    fn deref(&self) -> &Declaration {
        self.declaration
    }
}

/// An operation that has a handler.
pub(crate) trait Served {
    const ENDPOINT: &'static Endpoint;
}

/// What the handler of `O` may return. Through this trait, the compiler compares it with the declared answer.
pub(crate) trait AnswerTo<O> {
    fn into_output(self) -> Output;
}

impl<T: Serialize + Send + 'static, O: Operation<Answer = T>> AnswerTo<O> for T {
    fn into_output(self) -> Output {
        Output::Json(O::status(&self), Box::new(self))
    }
}

/// A stream, a file or text, with the status and the headers that the handler has set.
pub(crate) struct RawResponse(pub(crate) Response);

impl<O: Operation<Answer = Raw>> AnswerTo<O> for RawResponse {
    fn into_output(self) -> Output {
        Output::Raw(self.0)
    }
}

/// Gives an operation its handler. The operation must also be added to `operations::ALL`.
///
/// ```text
/// endpoint!(PutNote => put_note);
/// async fn put_note(call: &mut Call<'_, PutNote>) -> Result<StoredNote, Problem>
///
/// endpoint!(Ping => ping, without_token);
/// async fn ping(api: &Api, request: &mut Request) -> Result<RawResponse, Problem>
/// ```
macro_rules! endpoint {
    ($name:ident => $handler:ident) => {
        endpoint!(@serve $name, with_token, |context| $handler(&mut $crate::call::Call::<$name>::new(context)));
    };
    ($name:ident => $handler:ident, without_token) => {
        endpoint!(@serve $name, without_token, |api, request| $handler(api, request));
    };
    (@serve $name:ident, $constructor:ident, |$($argument:ident),+| $call:expr) => {
        impl $crate::endpoint::Served for $name {
            const ENDPOINT: &'static $crate::endpoint::Endpoint = &$crate::endpoint::Endpoint::$constructor(
                <$name as $crate::Operation>::DECLARATION,
                |$($argument),+| Box::pin(async move {
                    Ok($crate::endpoint::AnswerTo::<$name>::into_output($call.await?))
                }),
            );
        }
    };
}

pub(crate) use endpoint;
