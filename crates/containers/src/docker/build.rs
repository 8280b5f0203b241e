//! Builds images from directories, once for the same content.
//!
//! A build gets no more than a job: its steps have the job's limits and run in a network behind the firewall
//! guard that no job and no other build is in. It can use the images that a job without credentials can use.

use std::collections::{BTreeSet, HashMap};
use std::fs::File;
use std::path::{Path, PathBuf};

use bollard::Docker;
use bollard::models::BuildInfo;
use bollard::query_parameters as query;
use bytes::Bytes;
use domain::Resources;
use futures::StreamExt;
use sha2::{Digest, Sha256};
use tokio_util::io::ReaderStream;

use super::super::Error;
use super::build_context::{self, BuildContext};
use super::classify_error::{self, request_error};
use super::dockerfile::{self, Dockerfile};
use super::engine::Engine;
use super::labels::NODE;
use super::networks::build_network;
use crate::eviction::Kind;

/// The name of all built images; the tag tells them apart. No registry can have this host name, so no job can
/// pull another image under the name of one.
const REPOSITORY: &str = "troupe.invalid/action";
/// The time in microseconds in which a build may use its quota of CPU time. It is the kernel's default.
const CPU_PERIOD: u64 = 100_000;
/// Maximum characters shown of an instruction in a base image.
const MAX_QUOTED_CHARS: usize = 200;

/// Receives the engine's output.
type OutputSink<'a> = &'a (dyn Fn(Vec<u8>) + Send + Sync);

/// Packs a directory and reads its Dockerfile.
async fn prepare(from: &Path, dockerfile: &str) -> Result<(BuildContext, Dockerfile), Error> {
    let (directory, path) = (from.to_owned(), PathBuf::from(dockerfile));
    let packed = tokio::task::spawn_blocking(move || build_context::pack(&directory, &path)).await;
    let failed = |why: String| Error::Machine { action: "pack the files for a build", why };
    let parcel = packed.map_err(|error| failed(error.to_string()))?.map_err(|error| match error {
        safe_fs::Error::LimitExceeded { .. } => refused(error.to_string()),
        safe_fs::Error::Io { .. } => failed(error.to_string()),
    })?;
    let absent = || refused(format!("{dockerfile} is missing or not a regular file"));
    let read = Dockerfile::read(parcel.dockerfile.as_deref().ok_or_else(absent)?).map_err(refused)?;
    Ok((parcel, read))
}

fn refused(why: String) -> Error {
    Error::Refused { action: "build an image", why }
}

impl Engine {
    pub(super) async fn build(
        &self,
        from: &Path,
        dockerfile: &str,
        resources: Resources,
        lines: OutputSink<'_>,
    ) -> Result<String, Error> {
        let (parcel, read) = prepare(from, dockerfile).await?;
        let name = self.image_name(dockerfile, &parcel);
        let image_lock = self.images.image_lock(&name);
        let _guard = image_lock.lock().await;
        if let Some(id) = self.images.local_id(&name).await? {
            self.ledger.touch(Kind::Image, &id);
            return Ok(name);
        }
        let number = self.builds.begin();
        let bases = self.bases(&read).await?;
        let (text, bases) = (read.render(&bases), bases.into_values().collect());
        let network = self.network(build_network(self.node, number.number)).await?;
        let options = query::BuildImageOptions {
            dockerfile: dockerfile.to_owned(),
            t: Some(name.clone()),
            forcerm: true,
            labels: Some(HashMap::from([(NODE.to_owned(), self.node.to_string())])),
            networkmode: Some(network),
            ..Default::default()
        };
        self.build_once(options, &text, &bases, &parcel.files, resources, lines).await?;
        let missing = || Error::Unreachable("the build ended, but the image is missing".to_owned());
        let id = self.images.local_id(&name).await?.ok_or_else(missing)?;
        self.ledger.add(Kind::Image, &id, [name.clone()]);
        self.ledger.add_bases(&id, &bases);
        self.ledger.touch(Kind::Image, &id);
        Ok(name)
    }

    /// The node is part of the name, as it is of the labels: nodes that share an engine must not remove each
    /// other's images.
    fn image_name(&self, dockerfile: &str, parcel: &BuildContext) -> String {
        let all = Sha256::new().chain_update(format!("{}\0{dockerfile}\0", self.node));
        let all =
            all.chain_update(parcel.digest).chain_update(parcel.dockerfile.as_deref().unwrap_or_default());
        format!("{REPOSITORY}:{}", &hex::encode(all.finalize())[..40])
    }

    /// The ids of the images that a Dockerfile uses, by their names. The build uses the ids: another job may
    /// pull a different image with the same name before the build comes to it.
    async fn bases(&self, dockerfile: &Dockerfile) -> Result<HashMap<String, String>, Error> {
        let mut ids = HashMap::new();
        for name in dockerfile.images() {
            let (id, triggers) = self.images.base(name).await?;
            for trigger in triggers {
                dockerfile::check_trigger(&trigger).map_err(|why| {
                    let shown: String = trigger.chars().take(MAX_QUOTED_CHARS).collect();
                    refused(format!("the base image {name} adds {shown:?} to the Dockerfile: {why}"))
                })?;
            }
            ids.insert(name.to_owned(), id);
        }
        Ok(ids)
    }

    /// Dropping this future ends the build in the engine too. It has no time limit of its own: a step may be
    /// silent for as long as the job may run.
    async fn build_once(
        &self,
        options: query::BuildImageOptions,
        text: &str,
        bases: &BTreeSet<String>,
        files: &File,
        resources: Resources,
        lines: OutputSink<'_>,
    ) -> Result<(), Error> {
        let before = self.images.foreign().await;
        let failed =
            |e: std::io::Error| Error::Machine { action: "read the files for a build", why: e.to_string() };
        let files = tokio::fs::File::from_std(build_context::reopen(files).map_err(failed)?);
        let last = Bytes::from(build_context::trailer(&options.dockerfile, text).map_err(failed)?);
        let body = ReaderStream::new(files).chain(futures::stream::iter([Ok(last)]));
        let docker = limited(
            &self.images.long_timeout_client,
            resources,
            options.networkmode.as_deref().unwrap_or_default(),
        );
        let mut output = docker.build_image(options, None, Some(bollard::body_try_stream(body)));
        while let Some(part) = output.next().await {
            let part = part.map_err(|e| classify_error::build_error(&e))?;
            // Each stage leaves an image, and all but the last have neither a name nor a label.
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

    /// The names of all images that this node has built.
    pub(super) async fn built(&self) -> Result<Vec<String>, Error> {
        let mut filters = self.mine();
        filters.insert("reference".to_owned(), vec![REPOSITORY.to_owned()]);
        let options = query::ListImagesOptions { filters: Some(filters), ..Default::default() };
        let all = self.docker.list_images(Some(options)).await;
        let names = all.map_err(|e| request_error("list images", &e))?.into_iter().flat_map(|i| i.repo_tags);
        Ok(names.filter(|name| name.starts_with(REPOSITORY)).collect())
    }
}

/// A client whose builds have these limits. They are added to the address of the request, because the
/// library's type for them has no room for 2 GiB.
fn limited(docker: &Docker, resources: Resources, network: &str) -> Docker {
    // Podman ignores `networkmode`, and would run the steps in this machine's own network. Docker ignores this.
    let namespaces = format!(r#"[{{"Name":"network","Host":false,"Path":"{network}"}}]"#);
    let escaped: String = namespaces.bytes().map(|byte| format!("%{byte:02X}")).collect();
    // Podman does not say which images the steps leave, so it is told to leave none. Docker ignores `layers`.
    let limits = format!("&nsoptions={escaped}&layers=false{}", limits(resources));
    docker.clone().with_request_modifier(move |mut request| {
        // An address with options stays valid with more of them.
        if let Ok(address) = format!("{}{limits}", request.uri()).parse() {
            *request.uri_mut() = address;
        }
        request
    })
}

/// The limits of a build as options of its request. Swap is not used, as in jobs.
fn limits(Resources { cpu_millis, memory_mib }: Resources) -> String {
    let mut text = String::new();
    if memory_mib > 0 {
        let bytes = u64::from(memory_mib) << 20;
        text.push_str(&format!("&memory={bytes}&memswap={bytes}"));
    }
    if cpu_millis > 0 {
        // The engine takes no quota below one millisecond.
        let quota = (u64::from(cpu_millis) * CPU_PERIOD / 1000).max(1000);
        text.push_str(&format!("&cpuperiod={CPU_PERIOD}&cpuquota={quota}"));
    }
    text
}

/// The text of one part of the engine's output. None for the progress of a download: it would fill the log.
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
