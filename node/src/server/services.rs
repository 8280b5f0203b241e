//! Hangs a node's own loops and listeners on the root of its actor tree.

use std::sync::Arc;

use actors::supervisor::{Child, Failure, Policy, Root};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// Starts the tasks of a node that are no actors. They all end when `shutdown` is cancelled.
#[derive(Clone)]
pub(crate) struct Services {
    pub(crate) root: Root,
    pub(super) shutdown: CancellationToken,
    listeners: TaskTracker,
}

impl Services {
    pub(super) fn start() -> Self {
        Self {
            root: Root::start(Policy::default()),
            shutdown: CancellationToken::new(),
            listeners: TaskTracker::new(),
        }
    }

    /// Runs a task, and runs it again if it panics or stalls. A task that returns has nothing more to do.
    /// `name` is a label of metrics.
    pub(crate) fn add<F>(&self, name: &'static str, run: impl Fn() -> F + Send + Sync + 'static)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.root.add(self.child(name, run));
    }

    /// Returns the child that [`Self::add`] would add.
    pub(super) fn child<F>(&self, name: &'static str, run: impl Fn() -> F + Send + Sync + 'static) -> Child
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let shutdown = self.shutdown.clone();
        Child::task(name, move |stop| {
            let work = shutdown.clone().run_until_cancelled_owned(run());
            Box::pin(async move {
                stop.run_until_cancelled(work).await;
                stop.cancelled().await;
                Ok(())
            })
        })
    }

    /// Like [`Self::add`], for a task that also acts on SIGHUP. Returns the handle that wakes it.
    pub(super) fn add_reloader<F>(
        &self,
        name: &'static str,
        run: impl Fn(Arc<Notify>, CancellationToken) -> F + Send + Sync + 'static,
    ) -> Arc<Notify>
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let reload = Arc::new(Notify::new());
        let signal = Arc::clone(&reload);
        let shutdown = self.shutdown.clone();

        self.add(name, move || run(Arc::clone(&signal), shutdown.clone()));
        reload
    }

    /// Runs a listener, which ends by itself after `shutdown`. It takes its port with it, so if it ends earlier,
    /// the node does too.
    pub(super) fn add_listener(&self, name: &'static str, serve: impl Future<Output = ()> + Send + 'static) {
        let ended = CancellationToken::new();
        let until_ended = ended.clone().drop_guard();
        self.listeners.spawn(async move {
            let _serving = until_ended;
            serve.await;
        });

        let shutdown = self.shutdown.clone();
        self.root.add(Child::task(name, move |stop| {
            let ended = ended.clone();
            let shutdown = shutdown.clone();
            Box::pin(async move {
                let has_ended = stop.run_until_cancelled(ended.cancelled()).await.is_some();
                if has_ended && !shutdown.is_cancelled() {
                    return Err(
                        Failure::Escalated { why: format!("the listener of the {name} has ended") }.into()
                    );
                }
                stop.cancelled().await;
                Ok(())
            })
        }));
    }

    pub(super) async fn wait_for_listeners(&self) {
        self.listeners.close();
        self.listeners.wait().await;
    }
}
