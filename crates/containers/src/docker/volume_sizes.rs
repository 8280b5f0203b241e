//! Asks the engine how large the volumes of this node are. For that it reads all files of all volumes, so it is asked
//! seldom.

use std::time::Instant;

use bollard::errors::Error as Bollard;
use bollard::query_parameters as query;

use super::engine::Engine;
use super::ledger;
use crate::eviction::{Item, Kind};

/// The pause after a measurement is this many times as long as the measurement.
const PAUSE_FACTOR: u32 = 20;

#[derive(Debug, Default)]
pub(super) struct MeasurementSchedule {
    /// The start of the last measurement that succeeded, in the ledger's time.
    measured: u64,
    not_before: Option<Instant>,
}

impl Engine {
    /// Writes the sizes into the ledger, if a volume may have changed. After a failure the old sizes stay.
    pub(super) async fn measure_volumes(&self, schedule: &mut MeasurementSchedule) {
        let was_used = |item: &Item| item.kind == Kind::Volume && item.used >= schedule.measured;
        if !self.ledger.items().iter().any(was_used)
            || schedule.not_before.is_some_and(|at| Instant::now() < at)
        {
            return;
        }
        let (start, started) = (ledger::now(), Instant::now());
        match self.volume_sizes().await {
            Ok(sizes) => {
                for (name, size) in sizes {
                    // The engine says -1 for a volume that it could not measure.
                    if let Ok(bytes) = u64::try_from(size) {
                        self.ledger.set_size(Kind::Volume, &name, bytes);
                    }
                }
                // A job may write to its volume after the check that last saw it in use.
                let grace = u64::try_from(self.budget.grace.as_micros()).unwrap_or(u64::MAX);
                schedule.measured = start.saturating_sub(grace);
            }
            Err(error) => tracing::warn!(%error, "cannot measure the volumes of jobs; trying again later"),
        }
        schedule.not_before = Some(Instant::now() + started.elapsed() * PAUSE_FACTOR);
    }

    async fn volume_sizes(&self) -> Result<Vec<(String, i64)>, Bollard> {
        // Before API 1.52 the answer has a list `Volumes`, which the library's type for it lacks. The answer to a
        // listing of volumes has the same list, so that request is sent to the other address.
        let redirected = self.images.long_timeout_client.clone().with_request_modifier(|mut request| {
            let address = request.uri().to_string().replace("/volumes", "/system/df?type=volume");
            if let Ok(address) = address.parse() {
                *request.uri_mut() = address;
            }
            request
        });
        if let Some(volumes) = redirected.list_volumes(None::<query::ListVolumesOptions>).await?.volumes {
            return Ok(volumes
                .into_iter()
                .filter_map(|one| Some((one.name, one.usage_data?.size)))
                .collect());
        }
        let usage = self
            .images
            .long_timeout_client
            .df(Some(query::DataUsageOptions { _type: None, verbose: true }))
            .await?;
        let volumes = usage.volume_usage.and_then(|usage| usage.items).unwrap_or_default();
        let sizes = volumes
            .iter()
            .filter_map(|one| Some((one["Name"].as_str()?, one["UsageData"]["Size"].as_i64()?)));
        Ok(sizes.map(|(name, size)| (name.to_owned(), size)).collect())
    }
}
