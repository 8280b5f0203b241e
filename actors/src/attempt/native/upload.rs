//! `actions/upload-artifact`.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::sync::Arc;

use domain::Artifact;
use storage::artifacts::catalog::Listed;
use storage::artifacts::{Contents, Stage, Take, View, named};
use tokio_util::sync::CancellationToken;

use super::artifacts::{Upload, layout_for};
use super::inputs::{flag, known};
use super::{Inputs, NativeContext, NativeDone};

const INPUTS: [&str; 6] =
    ["name", "path", "if-no-files-found", "retention-days", "overwrite", "include-hidden-files"];
/// Inputs without effect: each block is compressed if that makes it smaller.
const IGNORED: [&str; 1] = ["compression-level"];

pub(super) async fn run(ctx: &NativeContext, with: &Inputs) -> Result<NativeDone, String> {
    let inputs = known(ctx, "actions/upload-artifact", with, &INPUTS, &IGNORED).await?;
    let upload = Upload {
        parts: Arc::clone(&ctx.parts),
        attempt: ctx.attempt,
        fence: ctx.fence,
        name: if inputs.get("name").is_empty() { "artifact" } else { inputs.get("name") }.to_owned(),
        number: ctx.order.into(),
        overwrite: flag("overwrite", inputs.get("overwrite"))?,
        retention_days: retention(ctx, inputs.get("retention-days")).await,
        earlier: ctx.uploaded.clone(),
    };
    named::check_name(&upload.name).map_err(|e| e.to_string())?;
    let hidden = flag("include-hidden-files", inputs.get("include-hidden-files"))?;
    let (paths, if_none) = (inputs.get("path"), inputs.get("if-no-files-found"));
    if !matches!(if_none, "" | "warn" | "error" | "ignore") {
        return Err(format!("if-no-files-found: expected warn, error or ignore, found {if_none:?}"));
    }
    if upload.added().is_some() {
        return done(ctx, &upload, Vec::new()).await;
    }
    if let Some(contents) = store(ctx, &upload, paths.to_owned(), hidden).await? {
        return done(ctx, &upload, upload.add(contents).await.map_err(|e| e.to_string())?).await;
    }
    let why = format!("no files were found with the provided path: {}", paths.replace('\n', ", "));
    match if_none {
        "error" => return Err(why),
        "ignore" => ctx.lines.say(&why).await,
        _ => ctx.lines.warn(&why).await,
    }
    Ok(NativeDone::default())
}

/// An invalid value is only a warning, because workflows for release 0.1 may have any.
async fn retention(ctx: &NativeContext, days: &str) -> Option<u32> {
    let parsed = days.parse().ok();
    if parsed.is_none() && !days.is_empty() {
        let why = format!("retention-days: expected a whole number, found {days:?}");
        ctx.lines.warn(&format!("{why}; the artifact is kept as long as its run")).await;
    }
    parsed.filter(|days| *days > 0)
}

async fn store(
    ctx: &NativeContext,
    upload: &Upload,
    paths: String,
    hidden: bool,
) -> Result<Option<Contents>, String> {
    let (layout, inside) = layout_for(ctx, &paths).await?;
    let (limits, blobs) = (ctx.parts.artifact_limits(), ctx.parts.blobs.clone());
    let (directory, writing) = (ctx.directories.staging.join("artifact"), ctx.writing.clone());
    let cancel = CancellationToken::new();
    let _stop_with_the_step = cancel.clone().drop_guard();
    let select = move || {
        let stage = inside.map(|inside| {
            let take: Take = Box::new(move |path| {
                // The next step must wait until the stage is removed.
                let _writing = &writing;
                Ok(inside.take(path)?.map(|from| Box::new(Cancellable { from, cancel: cancel.clone() }) as _))
            });
            Stage::new(directory, take, limits, blobs)
        });
        named::select(View::open(layout, stage.transpose()?)?, &paths, hidden, limits)
    };
    let (warnings, contents) = upload.store(select).await.map_err(|e| e.to_string())?;
    for warning in warnings {
        ctx.lines.warn(&warning).await;
    }
    Ok(contents)
}

struct Cancellable {
    from: Box<dyn Read>,
    cancel: CancellationToken,
}

impl Read for Cancellable {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        if self.cancel.is_cancelled() {
            Err(io::Error::other("the step has ended"))
        } else {
            self.from.read(to)
        }
    }
}

async fn done(ctx: &NativeContext, upload: &Upload, loose: Vec<Artifact>) -> Result<NativeDone, String> {
    let packed = upload.added().map(|entry| Listed::packed(ctx.attempt, &upload.name, &entry));
    let artifact = packed.or_else(|| Listed::loose(ctx.attempt, &loose).next());
    let artifact = artifact.ok_or("another job has deleted the artifact")?;
    let (files, bytes) = artifact.contents.totals();
    ctx.lines.say(&format!("Artifact {}: {files} files, {bytes} bytes", artifact.name)).await;
    let mut outputs = BTreeMap::from([("artifact-id".to_owned(), artifact.id())]);
    if let Some(entry) = artifact.entry {
        outputs.insert("artifact-digest".to_owned(), hex::encode(entry.pack.manifest.digest));
    }
    let public = ctx.parts.public_url();
    if !public.is_empty() {
        outputs.insert("artifact-url".to_owned(), format!("{public}/v1/attempts/{}/artifacts", ctx.attempt));
    }
    Ok(NativeDone { outputs, artifacts: loose, ..NativeDone::default() })
}
