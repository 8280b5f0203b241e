//! Builds images from directories, reusing the image if its files and bases are unchanged.
//!
//! A build has no more rights than a job. It runs with the job's limits, in a firewalled network of its own.
//! It can use only the images that a job without credentials can use.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fs::File;
use std::path::{Path, PathBuf};

use bollard::Docker;
use bollard::models::BuildInfo;
use bollard::query_parameters as query;
use bytes::Bytes;
use domain::{NodeId, Resources};
use futures::StreamExt;
use network_guard::BridgeUse;
use sha2::{Digest, Sha256};
use tokio_util::io::ReaderStream;

use super::super::Error;
use super::build_context::{self, BuildContext};
use super::classify_error::{self, request_error};
use super::dockerfile::{self, Dockerfile};
use super::engine::Engine;
use super::labels::NODE;
use super::network_holder::NetworkHolder;
use super::networks::bridge_for;
use crate::eviction::Kind;
use crate::{BuildLayers, Freshness, ImageBuild};

/// The repository name of all built images, which differ by tag. No registry can have this host name, so a
/// job cannot replace a built image by pulling one.
const REPOSITORY: &str = "troupe.invalid/action";
/// Starts the scope and the tag of an image that only one attempt asks for.
const ATTEMPT_TAG: &str = "attempt-";
/// The engine has one cache of layers for all builds. It reuses a step only on the same parent, so this label at the start
/// of each stage keeps the scopes apart.
const SCOPE_LABEL: &str = "troupe.layers";
/// The period to which a build's CPU quota applies, in microseconds. This is the kernel's default.
const CPU_PERIOD: u64 = 100_000;
/// Maximum characters of a base image's `ONBUILD` instruction to quote in an error.
const MAX_QUOTED_CHARS: usize = 200;

/// Receives the engine's output.
type OutputSink<'a> = &'a (dyn Fn(Vec<u8>) + Send + Sync);

/// The base images of a build.
#[derive(Default)]
struct Bases {
    /// By the names in the Dockerfile. The build uses the ids, because another job may pull a different image under the
    /// same name in the meantime.
    ids: HashMap<String, String>,
    /// Whether one of them adds a `RUN` step, which comes before the label of the scope.
    run_programs: bool,
}

/// What a build takes from earlier builds, and leaves for later ones.
#[derive(Default)]
struct Sharing {
    /// Goes into the image's name.
    name: String,
    /// The scope of the layers. Empty if they serve every build.
    scope: String,
    ignores_cache: bool,
}

impl Sharing {
    fn decide(build: &ImageBuild<'_>, dockerfile: &Dockerfile, bases: &Bases) -> Self {
        match &build.layers {
            _ if !dockerfile.runs_programs() && !bases.run_programs => Self::default(),
            BuildLayers::Shared(scope) => {
                Self { name: scope.clone(), scope: scope.clone(), ignores_cache: bases.run_programs }
            }
            BuildLayers::Fresh(scope) => {
                let name = format!("{ATTEMPT_TAG}{}", build.attempt);
                Self { scope: scope.clone().unwrap_or_else(|| name.clone()), name, ignores_cache: true }
            }
        }
    }

    /// The stages that serve only their attempt get the node's label, so that they are removed with the node.
    fn first_lines(&self, node: NodeId) -> String {
        let scope = &self.scope;
        if scope.is_empty() {
            String::new()
        } else if scope.starts_with(ATTEMPT_TAG) {
            format!("LABEL {SCOPE_LABEL}={scope} {NODE}={node}\n")
        } else {
            format!("LABEL {SCOPE_LABEL}={scope}\n")
        }
    }
}

/// Packs a directory and reads its Dockerfile.
async fn prepare(from: &Path, dockerfile: &str) -> Result<(BuildContext, Dockerfile), Error> {
    let directory = from.to_owned();
    let path = PathBuf::from(dockerfile);
    let packed = tokio::task::spawn_blocking(move || build_context::pack(&directory, &path)).await;
    let failed = |why| Error::Machine { action: "pack the files for a build", why };
    let parcel = packed.map_err(|error| failed(error.into()))?.map_err(|error| match error {
        safe_fs::Error::LimitExceeded { .. } => refused(error.to_string()),
        safe_fs::Error::Io { .. } => failed(error.into()),
    })?;
    let absent = || refused(format!("{dockerfile} is missing or not a regular file"));
    let read = Dockerfile::read(parcel.dockerfile.as_deref().ok_or_else(absent)?).map_err(refused)?;
    Ok((parcel, read))
}

/// Returns whether only the attempt that has built an image knows this tag.
pub(super) fn is_attempt_tag(name: &str) -> bool {
    name.split_once(':')
        .is_some_and(|(repository, tag)| repository == REPOSITORY && tag.starts_with(ATTEMPT_TAG))
}

fn refused(why: String) -> Error {
    Error::Refused { action: "build an image", why }
}

impl Engine {
    pub(super) async fn build(&self, build: ImageBuild<'_>, lines: OutputSink<'_>) -> Result<String, Error> {
        let ImageBuild { attempt, directory, dockerfile, resources, freshness, .. } = build;
        let (parcel, read) = prepare(directory, dockerfile).await?;
        let bases = self.bases(&read, freshness, lines).await?;
        let sharing = Sharing::decide(&build, &read, &bases);
        let image_name = |scope: &str| {
            let start = if scope.starts_with(ATTEMPT_TAG) { ATTEMPT_TAG } else { "" };
            format!("{REPOSITORY}:{start}{}", self.image_hash(dockerfile, &parcel, &bases, scope))
        };
        let name = image_name(&sharing.name);
        let name_in_scope = image_name(&sharing.scope);

        let image_lock = self.images.image_lock(&name);
        let _guard = image_lock.lock().await;
        if let Some(id) = self.images.local_id(&name).await? {
            self.ledger.touch(Kind::Image, &id);
            return Ok(name);
        }

        let number = self.builds.begin();
        let text = read.render(&bases.ids, &sharing.first_lines(self.node));
        let bases = bases.ids.into_values().collect();
        let bridge = bridge_for(self.node, self.guard.as_ref(), attempt, BridgeUse::Build(number.number));
        let loan = self.guard.as_ref().and_then(|guard| guard.lend(attempt, bridge));
        let network = self.network(bridge).await?;
        let holder = match loan.as_ref().filter(|_| bridge.is_restricted) {
            Some(loan) => Some(self.hold_network(&network, loan).await?),
            None => None,
        };
        let options = query::BuildImageOptions {
            dockerfile: dockerfile.to_owned(),
            t: Some(name.clone()),
            nocache: sharing.ignores_cache,
            forcerm: true,
            labels: Some(HashMap::from([(NODE.to_owned(), self.node.to_string())])),
            networkmode: Some(holder.as_ref().map_or(network, NetworkHolder::network_mode)),
            ..Default::default()
        };
        self.build_once(options, &text, &bases, &parcel.files, resources, lines).await?;
        let missing = || Error::Unreachable("the build ended, but the image is missing".into());
        let id = self.images.local_id(&name).await?.ok_or_else(missing)?;
        self.ledger.add(Kind::Image, &id, [name.clone()]);
        self.ledger.add_bases(&id, &bases);
        self.ledger.touch(Kind::Image, &id);
        if name_in_scope != name {
            self.add_name(&id, name_in_scope).await?;
        }
        Ok(name)
    }

    /// Takes the name away from any other image.
    async fn add_name(&self, id: &str, name: String) -> Result<(), Error> {
        let (repo, tag) = name.rsplit_once(':').map(|(repo, tag)| (repo.to_owned(), tag.to_owned())).unzip();
        let tagged = self.docker.tag_image(id, Some(query::TagImageOptions { repo, tag })).await;
        tagged.map_err(|e| request_error("name an image", &e))?;
        self.ledger.add(Kind::Image, id, [name]);
        Ok(())
    }

    /// Derives the image's tag from its build context and its bases. The hash includes the node id, so that nodes
    /// sharing an engine do not remove each other's images.
    fn image_hash(&self, dockerfile: &str, parcel: &BuildContext, bases: &Bases, scope: &str) -> String {
        let bases: BTreeMap<_, _> = bases.ids.iter().collect();
        let all = Sha256::new().chain_update(format!("{}\0{scope}\0{bases:?}\0{dockerfile}\0", self.node));
        let all =
            all.chain_update(parcel.digest).chain_update(parcel.dockerfile.as_deref().unwrap_or_default());
        hex::encode(&all.finalize()[..20])
    }

    /// Pulls the Dockerfile's base images, with the rights of a job without credentials.
    async fn bases(
        &self,
        dockerfile: &Dockerfile,
        freshness: Freshness,
        lines: OutputSink<'_>,
    ) -> Result<Bases, Error> {
        // Keeps one base from being evicted while the next is pulled.
        let _running = self.builds.begin();
        let mut bases = Bases::default();
        for name in dockerfile.images() {
            let ready = self.images.ensure(name, None, freshness).await?;
            if let Some(warning) = ready.warning {
                lines(format!("warning: {warning}\n").into_bytes());
            }

            let (id, triggers) = self.images.base(&ready.name).await?;
            bases.run_programs |= triggers.iter().any(|trigger| dockerfile::runs_program(trigger));
            for trigger in triggers {
                dockerfile::check_trigger(&trigger).map_err(|why| {
                    let shown: String = trigger.chars().take(MAX_QUOTED_CHARS).collect();
                    refused(format!("the base image {name} adds {shown:?} to the Dockerfile: {why}"))
                })?;
            }
            bases.ids.insert(name.to_owned(), id);
        }
        Ok(bases)
    }

    /// Runs the build in the engine. Dropping the future aborts the build. There is no timeout here, because
    /// a build step may be silent for as long as the job may run.
    async fn build_once(
        &self,
        options: query::BuildImageOptions,
        text: &str,
        bases: &BTreeSet<String>,
        files: &File,
        resources: Resources,
        lines: OutputSink<'_>,
    ) -> Result<(), Error> {
        let before = self.images.list_foreign_images().await;
        let failed =
            |e: std::io::Error| Error::Machine { action: "read the files for a build", why: e.into() };
        let files = tokio::fs::File::from_std(build_context::reopen(files).map_err(failed)?);
        let last = Bytes::from(build_context::trailer(&options.dockerfile, text).map_err(failed)?);
        let body = ReaderStream::new(files).chain(futures::stream::iter([Ok(last)]));
        let docker = client_with_build_limits(
            &self.images.long_timeout_client,
            resources,
            options.networkmode.as_deref().unwrap_or_default(),
        );
        let mut output = docker.build_image(options, None, Some(bollard::body_try_stream(body)));
        while let Some(part) = output.next().await {
            let part = part.map_err(|e| classify_error::build_error(&e))?;
            // Record each stage's image as this node's. Only the last stage gets a name and a label.
            if let Some(stage) = part.aux.as_ref().and_then(|image| image.id.as_deref()) {
                self.images.claim(stage, before.as_ref()).await?;
                self.ledger.add_bases(stage, bases);
            }
            if let Some(text) = output_text(part) {
                lines(text.into_bytes());
            }
        }
        Ok(())
    }

    /// The ids of the images without a name that have this node's label.
    pub(super) async fn stage_ids(&self) -> Result<Vec<String>, Error> {
        let mut filters = self.node_label_filter();
        filters.insert("dangling".to_owned(), vec!["true".to_owned()]);
        let options = query::ListImagesOptions { filters: Some(filters), ..Default::default() };
        let all = self.docker.list_images(Some(options)).await;
        Ok(all.map_err(|e| request_error("list images", &e))?.into_iter().map(|image| image.id).collect())
    }

    /// The names of all images that this node has built.
    pub(super) async fn built_image_names(&self) -> Result<Vec<String>, Error> {
        let mut filters = self.node_label_filter();
        filters.insert("reference".to_owned(), vec![REPOSITORY.to_owned()]);
        let options = query::ListImagesOptions { filters: Some(filters), ..Default::default() };
        let all = self.docker.list_images(Some(options)).await;
        let names = all.map_err(|e| request_error("list images", &e))?.into_iter().flat_map(|i| i.repo_tags);
        Ok(names.filter(|name| name.starts_with(REPOSITORY)).collect())
    }
}

/// Returns a client that applies these limits to builds. The limits go directly into the request URL, because
/// bollard's option type cannot hold 2 GiB or more.
fn client_with_build_limits(docker: &Docker, resources: Resources, network: &str) -> Docker {
    // Podman ignores `networkmode` and would use the host's network, so set `nsoptions` too. Docker ignores
    // `nsoptions`.
    let namespaces = serde_json::json!([{ "Name": "network", "Host": false, "Path": network }]).to_string();
    let escaped: String = form_urlencoded::byte_serialize(namespaces.as_bytes()).collect();
    // Podman does not report intermediate images, so tell it to keep none. Docker ignores `layers`.
    let limits = format!("&nsoptions={escaped}&layers=false{}", limit_parameters(resources));
    docker.clone().with_request_modifier(move |mut request| {
        // Appending parameters to a URL that already has a query cannot make it invalid.
        if let Ok(address) = format!("{}{limits}", request.uri()).parse() {
            *request.uri_mut() = address;
        }
        request
    })
}

/// Formats a build's limits as URL query parameters. Swap is disabled, as it is for jobs.
fn limit_parameters(Resources { cpu_millis, memory_mib }: Resources) -> String {
    let mut text = String::new();
    if memory_mib > 0 {
        let bytes = u64::from(memory_mib) << 20;
        text.push_str(&format!("&memory={bytes}&memswap={bytes}"));
    }
    if cpu_millis > 0 {
        // The engine rejects a quota below one millisecond.
        let quota = (u64::from(cpu_millis) * CPU_PERIOD / 1000).max(1000);
        text.push_str(&format!("&cpuperiod={CPU_PERIOD}&cpuquota={quota}"));
    }
    text
}

/// Returns the log text for one message from the build. Returns `None` for download progress, which would
/// flood the log.
fn output_text(part: BuildInfo) -> Option<String> {
    if part.progress_detail.is_some_and(|progress| progress.current.is_some()) {
        return None;
    }
    let status = |status: String| match part.id {
        Some(id) => format!("{id}: {status}\n"),
        None => format!("{status}\n"),
    };
    part.stream.or_else(|| part.status.map(status))
}
