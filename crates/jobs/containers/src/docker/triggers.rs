//! Reads an image's `ONBUILD` instructions from its exported archive, for engines that do not report them.

use std::io::{self, Read};

use bollard::Docker;
use common::error::with_context;
use futures::{StreamExt, TryStreamExt};
use serde_json::Value;
use tokio_util::io::{StreamReader, SyncIoBridge};

use crate::Error;

/// Maximum size of an image's JSON configuration. Registries accept none larger, so larger files in an export
/// are layers.
const MAX_IMAGE_CONFIG_BYTES: u64 = 8 << 20;

pub(super) async fn read_from_export(docker: &Docker, id: &str) -> Result<Vec<String>, Error> {
    let export =
        SyncIoBridge::new(StreamReader::new(docker.export_image(id).map_err(io::Error::other).boxed()));
    let read = tokio::task::spawn_blocking(move || read_triggers(export)).await;
    read.unwrap_or_else(|join| Err(io::Error::other(join))).map_err(|error| {
        Error::Unreachable(with_context(format!("cannot read the description of image {id}"), error))
    })
}

/// Finds the image configuration in an exported archive and returns its `ONBUILD` instructions. Blocking.
fn read_triggers(archive: impl Read) -> io::Result<Vec<String>> {
    let mut found: Option<Vec<String>> = None;
    for entry in tar::Archive::new(archive).entries()? {
        let Ok(json) =
            serde_json::from_reader::<_, Value>(io::BufReader::new(entry?.take(MAX_IMAGE_CONFIG_BYTES)))
        else {
            continue;
        };
        if json.get("rootfs").is_some() {
            // Ignore case in field names, as Go's JSON parser does.
            let named = |of: &Value, name: &str| {
                let fields = of.as_object().into_iter().flatten();
                Vec::from_iter(
                    fields.filter(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value.clone()),
                )
            };
            let lists = named(&json, "config").into_iter().flat_map(|config| named(&config, "OnBuild"));
            let triggers =
                lists.flat_map(|list| serde_json::from_value::<Vec<String>>(list).unwrap_or_default());
            found.get_or_insert_default().extend(triggers);
        }
    }
    found.ok_or_else(|| io::Error::other("its export has none"))
}
