//! A Docker engine that gives the answers that a test sets, and records the requests.

use std::convert::Infallible;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use containers::{DockerEngine, DockerOptions};
use domain::NodeId;
use futures::{StreamExt, stream};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Bytes, Frame, Incoming};
use hyper::service::service_fn;
use hyper::{Method, Request, Response};
use hyper_util::rt::TokioIo;
use tokio::net::UnixListener;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::{PATIENCE, Result};

/// How the engine answers one request.
#[derive(Clone)]
pub(super) enum Say {
    /// A status and a JSON text.
    This(u16, &'static str),
    /// The start of a stream, then nothing more.
    Stall(&'static str),
    /// The start of a stream, then the connection breaks.
    Cut(&'static str),
    /// Nothing at all.
    Nothing,
}

/// Maps requests, by method and end of the path, to answers. All other requests get 404.
type Script = Arc<Mutex<Vec<(Method, &'static str, Say)>>>;

pub(super) struct Stub {
    script: Script,
    pub(super) asked: watch::Sender<Vec<String>>,
    pub(super) executor: Arc<DockerEngine>,
    _dir: tempfile::TempDir,
    _server: JoinSet<()>,
}

type Body = UnsyncBoxBody<Bytes, std::io::Error>;

fn body(say: Say) -> (u16, Body) {
    let (code, text, then) = match say {
        Say::This(code, text) => (code, text, stream::empty().boxed()),
        Say::Stall(text) => (200, text, stream::pending().boxed()),
        Say::Cut(text) => {
            let error = std::io::Error::other("the engine stops");
            (200, text, stream::once(async { Err(error) }).boxed())
        }
        Say::Nothing => (200, "", stream::pending().boxed()),
    };
    let frames = stream::iter([Ok(Frame::data(Bytes::from_static(text.as_bytes())))]).chain(then);
    (code, UnsyncBoxBody::new(StreamBody::new(frames)))
}

async fn answer(
    request: Request<Incoming>,
    script: Script,
    asked: watch::Sender<Vec<String>>,
) -> std::result::Result<Response<Body>, Infallible> {
    let method = request.method().clone();
    let path = request.uri().path().to_owned();
    let image = request.uri().query().unwrap_or_default().to_owned();
    let found = script.lock().ok().and_then(|script| {
        let fits = |(wanted, end, _): &&(Method, &str, Say)| {
            *wanted == method && (path.ends_with(end) || format!("{path}?{image}").contains(end))
        };
        script.iter().find(fits).map(|(_, _, say)| say.clone())
    });
    asked.send_modify(|asked| asked.push(format!("{method} {path}?{image}")));
    // The connection would break if the answer came before the end of the request.
    drop(request.into_body().collect().await);
    let say = found.unwrap_or(Say::This(404, r#"{"message":"not found"}"#));
    if matches!(say, Say::Nothing) {
        std::future::pending::<()>().await;
    }
    let (code, body) = body(say);
    let mut response = Response::new(body);
    *response.status_mut() = hyper::StatusCode::from_u16(code).unwrap_or_default();
    Ok(response)
}

impl Stub {
    pub(super) fn new(pull_stall: Duration) -> Result<Self> {
        Self::with(DockerOptions { pull_stall, ..DockerOptions::default() })
    }

    pub(super) fn with(options: DockerOptions) -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let socket = dir.path().join("docker.sock");
        let listener = UnixListener::bind(&socket)?;
        let script = Script::default();
        let asked = watch::channel(Vec::new()).0;
        let of_server = Arc::clone(&script);
        let heard = asked.clone();
        let mut server = JoinSet::new();
        server.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((connection, _)) = listener.accept().await {
                let script = Arc::clone(&of_server);
                let asked = heard.clone();
                let service = service_fn(move |request| answer(request, Arc::clone(&script), asked.clone()));
                connections.spawn(async move {
                    let served = hyper::server::conn::http1::Builder::new()
                        .serve_connection(TokioIo::new(connection), service);
                    // This is an error when the stub breaks the connection.
                    drop(served.await);
                });
            }
        });
        let pull_pauses = [Duration::from_millis(1); 3];
        let options = DockerOptions { socket: Some(socket), pull_pauses, ..options };
        let executor = DockerEngine::connect_with(NodeId(1), "/nowhere/init".into(), options)?;
        Ok(Self { script, asked, executor: Arc::new(executor), _dir: dir, _server: server })
    }

    /// Adds an answer, which takes precedence over earlier ones.
    pub(super) fn says(&self, method: Method, end: &'static str, say: Say) {
        if let Ok(mut script) = self.script.lock() {
            script.insert(0, (method, end, say));
        }
    }

    /// The network is always missing, because whether an existing one fits depends on this machine's MTU.
    pub(super) fn creates_network(&self, end: &'static str) {
        self.says(Method::GET, end, Say::This(404, r#"{"message":"not found"}"#));
        self.says(Method::POST, "/networks/create", Say::This(201, r#"{"Id":"n1","Warning":""}"#));
    }

    pub(super) async fn asked(&self, what: &str, times: usize) -> Result {
        let mut asked = self.asked.subscribe();
        let so_often = |asked: &Vec<String>| asked.iter().filter(|a| a.contains(what)).count() >= times;
        drop(tokio::time::timeout(PATIENCE, asked.wait_for(so_often)).await??);
        Ok(())
    }

    pub(super) fn count(&self, what: &str) -> usize {
        self.asked.borrow().iter().filter(|asked| asked.contains(what)).count()
    }
}
