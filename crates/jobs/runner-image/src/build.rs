//! Builds an image on this node's engine.

use std::collections::BTreeMap;
use std::time::Duration;

use common::text;
use containers::runner_images::{Build, ImageBuilder};
use domain::MissingTool;
use parking_lot::Mutex;

use crate::Error;
use crate::comparison::Predecessor;
use crate::output::BuildOutput;
use crate::recipe::{self, ImageTag, Recipe};

/// Many times what a build takes. Jobs may be waiting, and no other node builds while this one does.
const BUILD_TIMEOUT: Duration = Duration::from_secs(2 * 3600);
/// Written by config/runner-image/report.sh.
const MISSING_FILE: &str = "/etc/troupe/missing";

/// Gives `runner` the ids in the argument `OWNER`. Its line comes first in `/etc/passwd`, because another user may have
/// the same id, as `ubuntu` has 1000.
const OTHER_OWNER: &str = r#"ARG BASE
FROM $BASE
ARG OWNER
USER root
RUN usermod --non-unique --uid "${OWNER%:*}" runner && groupmod --non-unique --gid "${OWNER#*:}" runner \
    && { grep ^runner: /etc/passwd; grep -v ^runner: /etc/passwd; } >/tmp/users && cat /tmp/users >/etc/passwd \
    && rm /tmp/users && chown -R "$OWNER" /home/runner "$XDG_RUNTIME_DIR" \
    && find /usr/local /opt -type d -uid 1001 -exec chown "$OWNER" {} +
USER runner
"#;

/// Builds an image that may replace `predecessor`, on the fallback base if it must. Returns what the image lacks.
/// `on_step` hears what the build does.
pub(crate) async fn build(
    builder: &dyn ImageBuilder,
    recipe: &Recipe,
    tag: &ImageTag,
    predecessor: Option<&Predecessor>,
    on_step: &(dyn Fn(&str) + Sync),
) -> Result<Vec<String>, Error> {
    let built = build_once(builder, recipe, tag, on_step).await;
    let first = match discard_if_worse(builder, tag, built, predecessor).await {
        Ok(missing) => return Ok(missing),
        Err(error) => error,
    };
    let may_fall_back = !first.is_of_this_node() && predecessor.is_none_or(Predecessor::allows_fallback);
    let Some(base) = recipe.variant.fallback_base.as_ref().filter(|_| may_fall_back) else {
        return Err(first);
    };
    tracing::warn!(image = tag.name, error = %first, base, "cannot build the runner image; trying the fallback base");
    let line = MissingTool::fallback_line(&recipe.variant.base, base, &text::one_line(&first.to_string()));
    let on_step = |step: &str| on_step(&format!("{step} (on the fallback base)"));
    let built = build_once(builder, &recipe.on_fallback(base, &line), tag, &on_step).await;
    let built = built.map(|missing| [vec![line], missing].concat());
    discard_if_worse(builder, tag, built, predecessor).await.map_err(|second| Error::Fallback {
        first: Box::new(first),
        base: base.clone(),
        second: Box::new(second),
    })
}

async fn discard_if_worse(
    builder: &dyn ImageBuilder,
    tag: &ImageTag,
    built: Result<Vec<String>, Error>,
    predecessor: Option<&Predecessor>,
) -> Result<Vec<String>, Error> {
    let missing = built?;
    if let Some(Err(error)) = predecessor.map(|old| old.check_successor(&missing)) {
        builder.remove_unless_used(&tag.to_string()).await;
        return Err(error);
    }
    Ok(missing)
}

/// Returns what an earlier build of this recipe lacks.
pub(crate) async fn read_missing(
    builder: &dyn ImageBuilder,
    recipe: &Recipe,
    tag: &ImageTag,
) -> Result<Vec<String>, Error> {
    let text = builder.read_file(&tag.to_string(), MISSING_FILE).await?.unwrap_or_default();
    Ok(recipe.mark_allowed(text.lines().map(str::to_owned).collect()))
}

async fn build_once(
    builder: &dyn ImageBuilder,
    recipe: &Recipe,
    tag: &ImageTag,
    on_step: &(dyn Fn(&str) + Sync),
) -> Result<Vec<String>, Error> {
    on_step(&format!("pulling {}", recipe.variant.base));
    let base = builder.pull_base(&recipe.variant.base).await.map_err(Error::Base)?;
    let mut arguments = recipe.arguments.clone();
    let day = chrono::DateTime::from_timestamp_millis(tag.built_at.0.cast_signed()).unwrap_or_default();
    arguments.insert("IMAGE_VERSION".to_owned(), day.format("%Y%m%d.%-H%M").to_string());
    // Docker passes these to a build's steps, and keeps them out of the image.
    arguments.extend(egress::network().proxy_variables(&[]));
    let context = recipe::definition(&egress::network().private_cas().unwrap_or_default())
        .map_err(Error::storage("pack the definition"))?;
    let missing = run(builder, Build { tag: tag.to_string(), base, context, arguments }, on_step).await?;
    Ok(recipe.mark_allowed(missing))
}

/// Returns a variant of the image in which `runner` has the ids `UID:GID`. A node that is not root cannot give a
/// checkout to another user.
pub(crate) async fn with_owner(
    builder: &dyn ImageBuilder,
    image: &str,
    owner: &str,
) -> Result<String, Error> {
    let tag = format!("{image}_{}", owner.replace(':', "_"));
    if !builder.has(&tag).await? {
        let context = recipe::pack(&[("Dockerfile", OTHER_OWNER.as_bytes())]);
        let context = context.map_err(Error::storage("pack the definition"))?;
        let arguments = BTreeMap::from([("OWNER".to_owned(), owner.to_owned())]);
        run(builder, Build { tag: tag.clone(), base: image.to_owned(), context, arguments }, &|_| {}).await?;
    }
    Ok(tag)
}

async fn run(
    builder: &dyn ImageBuilder,
    build: Build,
    on_step: &(dyn Fn(&str) + Sync),
) -> Result<Vec<String>, Error> {
    let output = Mutex::new(BuildOutput::default());
    let read = |text: &str| {
        tracing::debug!(text, "output of the runner image's build");
        let mut output = output.lock();
        output.push(text);
        output.step.take().inspect(|step| on_step(step));
    };
    let built = tokio::time::timeout(BUILD_TIMEOUT, builder.build(build, &read)).await;
    let output = output.into_inner();
    let Ok(built) = built else {
        return Err(Error::Build(
            output.cause(&format!("timed out after {} hours", BUILD_TIMEOUT.as_secs() / 3600)),
        ));
    };
    match built {
        Ok(()) => Ok(output.missing),
        Err(containers::Error::Refused { why, .. }) => Err(Error::Build(output.cause(&why))),
        Err(error) => Err(error.into()),
    }
}
