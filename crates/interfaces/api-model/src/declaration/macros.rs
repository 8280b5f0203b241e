//! The macro that declares an operation.

/// Declares an API operation and a public type that holds its parameters. The crate `api` gives it a
/// handler with `endpoint!`. Callers fill in that type. The handler gets the query parameters in a second struct,
/// which parses them on demand: see [`TakesQuery`](super::TakesQuery).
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
/// }
/// ```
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
    ) => {
        $(#[doc = $doc])+
        #[derive(Debug, Clone, Default)]
        pub struct $name {
            $($(pub $segment: $segment_type,)+)?
            $($(pub $query: Option<$query_type>,)+)?
        }

        const _: () = {
            use $crate::declaration::{Access, Declaration, Operation, Success};

            impl Operation for $name {
                type Body = operation!(@type $($body)?);
                type Answer = $answer;
                const DECLARATION: &'static Declaration = &Declaration {
                    method: http::Method::$method,
                    path: $path,
                    type_name: stringify!($name),
                    doc: &[$($doc),+],
                    access: operation!(@access $access),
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

                fn status(_answer: &$answer) -> http::StatusCode {
                    let status = match () {
                        $($(() if ($condition as fn(&$answer) -> bool)(_answer) => $status,)?)+
                        () => operation!(@first $($status,)+),
                    };
                    http::StatusCode::from_u16(status).unwrap_or_default()
                }
            }

            $(
                use $crate::declaration::{QueryParam, TakesQuery};

                pub struct Params<'a> {
                    $(pub $query: QueryParam<'a, $query_type>,)+
                }

                impl TakesQuery for $name {
                    type Params<'a> = Params<'a>;

                    fn params(query: &[(String, String)]) -> Params<'_> {
                        Params { $($query: QueryParam::find(query, stringify!($query)),)+ }
                    }
                }
            )?
        };
    };
    (@type) => { () };
    (@type $body:ty) => { $body };
    (@first $first:expr, $($fallback:expr,)*) => { $first };
    (@access Anyone) => { Access::Anyone };
    (@access Signature) => { Access::Signature };
    (@access $right:ident) => { Access::Token(domain::Right::$right) };
}

pub(crate) use operation;
