//! Asks the engine for the sizes of this node's volumes. The engine must scan every file of every volume, so
//! measurements are rare.

use std::time::Instant;

use bollard::errors::Error as Bollard;
use bollard::query_parameters as query;
use common::tasks::{Task, TaskBoard};

use super::engine::Engine;
use super::engine_state::MeasurementSchedule;
use super::ledger;
use crate::eviction::{Item, Kind};

/// The pause after a measurement, as a multiple of how long the measurement took.
const PAUSE_FACTOR: u32 = 20;
const SUBJECT: &str = "sizes of volumes";

impl Engine {
    /// Updates the volume sizes in the ledger if a volume may have changed. Keeps the old sizes on failure.
    pub(super) async fn measure_volumes(&self, schedule: &mut MeasurementSchedule, tasks: &TaskBoard) {
        let was_used = |item: &Item| item.kind == Kind::Volume && item.used >= schedule.measured;
        if !self.ledger.items().iter().any(was_used) {
            tasks.retain_subjects(Task::DiskBudget, |subject| subject != SUBJECT);
            return;
        }
        if schedule.not_before.is_some_and(|at| Instant::now() < at) {
            return;
        }
        let start = ledger::now();
        let started = Instant::now();
        match self.volume_sizes().await {
            Ok(sizes) => {
                for (name, size) in sizes {
                    // The engine says -1 for a volume that it could not measure.
                    if let Ok(bytes) = u64::try_from(size) {
                        self.ledger.set_size(Kind::Volume, &name, bytes);
                    }
                }
                // Subtract the grace period, because a job may still write to its volume after it was last
                // seen in use.
                let grace = u64::try_from(self.budget.grace.as_micros()).unwrap_or(u64::MAX);
                schedule.measured = start.saturating_sub(grace);
                tasks.record_success(Task::DiskBudget, SUBJECT);
            }
            Err(error) => tasks.record_failure(Task::DiskBudget, SUBJECT, &error.to_string()),
        }
        schedule.not_before = Some(Instant::now() + started.elapsed() * PAUSE_FACTOR);
    }

    async fn volume_sizes(&self) -> Result<Vec<(String, i64)>, Bollard> {
        // Before API 1.52, `/system/df` returns a `Volumes` list that bollard's response type lacks. The
        // response type for listing volumes has that field, so redirect a list request to `/system/df`.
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
