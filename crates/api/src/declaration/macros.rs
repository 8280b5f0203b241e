//! The macro that declares an operation.

/// Declares an API operation and a public type that holds its parameters. The type must also be added to
/// `operations::ALL`.
///
/// ```text
/// operation! {
///     /// Summary
///     ///
///     /// Optional description.
///     PutNote: PUT "/v1/runs/{run}/note" { run: String },
///     access: Submit,                             // Anyone, Signature, Read, Submit or Admin
///     limited_tokens: true,                       // optional: see `Declaration::accepts_limited_tokens`
///     public: true,                               // optional: see `Declaration::is_public`
///     operators: true,                            // optional: see `Declaration::is_for_operators`
///     tag: "runs",
///     about_health: true,                         // optional
///     query: { force: bool = flag("...") },       // optional
///     headers: [IDEMPOTENCY_KEY],                 // optional
///     body: Note,                                 // optional
///     answer: StoredNote {                        // or: Raw as [Media::Zip]
///         201 => "The note was added.",
///         200 if |note| note.existed => "The note was replaced.",
///     },
///     errors: [NotFound],                         // optional
///     handler: put_note,
/// }
///
/// async fn put_note(call: &mut Call<'_, PutNote>) -> Result<StoredNote, Problem>
/// ```
///
/// The handler of an operation that needs no token takes `&Api` and `&mut Request` instead.
macro_rules! operation {
    (
        $(#[doc = $doc:literal])+
        $name:ident: $method:ident $path:literal $({ $($segment:ident: $segment_type:ty),+ })?,
        access: $access:ident,
        $(limited_tokens: $limited_tokens:literal,)?
        $(public: $public:literal,)?
        $(operators: $operators:literal,)?
        tag: $tag:literal,
        $(about_health: $about_health:literal,)?
        $(query: { $($query:ident: $query_type:ty = $parameter:expr),+ $(,)? },)?
        $(headers: $headers:expr,)?
        $(body: $body:ty $(as [$($body_media:expr),+])?,)?
        answer: $answer:ty $(as [$($media:expr),+])? {
            $($status:literal $(if $condition:expr)? => $description:literal $(with $answer_headers:expr)?),+ $(,)?
        },
        $(errors: [$($error:ident),+],)?
        handler: $handler:ident,
    ) => {
        $(#[doc = $doc])+
        #[derive(Debug, Clone, Default)]
        pub struct $name {
            $($(pub $segment: $segment_type,)+)?
            $($(pub $query: Option<$query_type>,)+)?
        }

        const _: () = {
            use $crate::declaration::{Access, Declaration, Operation, Success, respond};

            impl Operation for $name {
                type Body = operation!(@type $($body)?);
                type Answer = $answer;
                const DECLARATION: &'static Declaration = &Declaration {
                    method: warp::http::Method::$method,
                    path: $path,
                    type_name: stringify!($name),
                    doc: &[$($doc),+],
                    access: operation!(@access $access $name $handler),
                    accepts_limited_tokens: operation!(@first $($limited_tokens,)? false,),
                    is_public: operation!(@first $($public,)? false,),
                    is_for_operators: operation!(@first $($operators,)? false,),
                    tag: $tag,
                    is_about_health: operation!(@first $($about_health,)? false,),
                    query: &[$($($parameter.named(stringify!($query))),+)?],
                    headers: operation!(@first $(&$headers,)? &[],),
                    body: operation!(@first $($(&[$($body_media),+],)? <$body as $crate::declaration::Payload>::MEDIA,)? &[],),
                    answer: operation!(@first $(&[$($media),+],)? <$answer as $crate::declaration::Payload>::MEDIA,),
                    successes: &[$(Success {
                        status: $status,
                        description: $description,
                        headers: operation!(@first $(&$answer_headers,)? &[],),
                    }),+],
                    extra_errors: &[$($($crate::problem::Code::$error),+)?],
                };

                fn path_values(&self) -> Vec<(&'static str, String)> {
                    vec![$($((stringify!($segment), self.$segment.to_string())),+)?]
                }

                fn query(&self) -> Vec<(&'static str, String)> {
                    let all: [Option<(&str, String)>; _] =
                        [$($(self.$query.as_ref().map(|value| (stringify!($query), value.to_string()))),+)?];
                    all.into_iter().flatten().collect()
                }

                fn status(_answer: &$answer) -> warp::http::StatusCode {
                    let status = match () {
                        $($(() if ($condition as fn(&$answer) -> bool)(_answer) => $status,)?)+
                        () => operation!(@first $($status,)+),
                    };
                    warp::http::StatusCode::from_u16(status).unwrap_or_default()
                }
            }
        };
    };
    (@type) => { () };
    (@type $body:ty) => { $body };
    (@first $first:expr, $($fallback:expr,)*) => { $first };
    (@access Anyone $name:ident $handler:ident) => { Access::Anyone(operation!(@open $name $handler)) };
    (@access Signature $name:ident $handler:ident) => { Access::Signature(operation!(@open $name $handler)) };
    (@access $right:ident $name:ident $handler:ident) => {
        Access::Token(domain::Right::$right, |context| {
            Box::pin(async move { respond::<$name>($handler(&mut $crate::call::Call::<$name>::new(context)).await?) })
        })
    };
    (@open $name:ident $handler:ident) => {
        |api, request| Box::pin(async move { respond::<$name>($handler(api, request).await?) })
    };
}

pub(crate) use operation;
