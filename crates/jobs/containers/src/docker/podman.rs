//! Workarounds that make Podman behave like Docker.

use std::time::Duration;

use bollard::models::{ContainerCreateBody, HealthConfig};
use chrono::{DateTime, Utc};
use common::error::with_context;

use super::classify_error::{excerpt, request_error, status};
use super::engine::Engine;
use crate::sidecar::ServiceHealth;
use crate::start_ledger::RequestKind;
use crate::{ContainerId, Error};

/// Docker's defaults for a health check.
const DEFAULT_HEALTH_INTERVAL: Duration = Duration::from_secs(30);
const DEFAULT_HEALTH_TIMEOUT: Duration = Duration::from_secs(30);
const DEFAULT_HEALTH_RETRIES: u32 = 3;

/// Sets the options that are Docker's defaults but not Podman's.
pub(super) fn adapt(body: &mut ContainerCreateBody) -> Result<(), Error> {
    // Without this, Podman waits ten seconds before a forced removal.
    body.stop_timeout = Some(0);
    let host = body.host_config.get_or_insert_default();
    if host.device_requests.is_some() {
        let why =
            "Podman's Docker API ignores drivers of devices; offer them by path in node.devices".to_owned();
        return Err(Error::NotAllowed { action: "give the job its devices", why });
    }
    if let Some(log) = &mut host.log_config {
        log.typ = Some("json-file".to_owned());
    }
    if host.network_mode.as_deref().is_some_and(|mode| !matches!(mode, "host" | "none")) {
        let sysctls = host.sysctls.get_or_insert_default();
        sysctls.entry("net.ipv4.ip_unprivileged_port_start".to_owned()).or_insert_with(|| "0".to_owned());
    }
    if host.cap_add.iter().flatten().any(|capability| capability == "ALL") {
        host.cap_drop = None;
    }
    // Podman ignores both lists of paths, and an engine in a container must write to `/proc/sys`.
    if host.readonly_paths.as_ref().is_some_and(Vec::is_empty) {
        host.security_opt.get_or_insert_default().push("unmask=ALL".to_owned());
    }
    Ok(())
}

/// Returns the containers for whose sake Podman refuses to remove one, because they share its network.
pub(super) fn dependents(error_text: &str) -> impl Iterator<Item = &str> {
    let after = error_text.split_once("dependent containers which must be removed before it: ");
    after.and_then(|(_, rest)| rest.split_once(':')).into_iter().flat_map(|(ids, _)| ids.split(", "))
}

impl super::images::Images {
    pub(super) async fn is_podman(&self) -> Result<bool, Error> {
        let ask = || async {
            match self.starts.observe(RequestKind::Query, self.docker.version()).await {
                Ok(about) => {
                    Ok(about.components.iter().flatten().any(|part| part.name.starts_with("Podman")))
                }
                // A proxy in front of the engine may block the version endpoint.
                Err(e) if matches!(status(&e), Some(403 | 404)) => Ok(false),
                Err(e) => Err(request_error("report its version", &e)),
            }
        };
        self.is_podman.get_or_try_init(ask).await.copied()
    }
}

impl Engine {
    /// Gives a health check without a command that of the image, as Docker does. Podman refuses such a check.
    pub(super) async fn complete_health_check(&self, body: &mut ContainerCreateBody) -> Result<(), Error> {
        let Some(check) = body.healthcheck.take_if(|check| check.test.is_none()) else { return Ok(()) };
        let image = self.images.inspect(body.image.as_deref().unwrap_or_default()).await?;
        let of_image = image.config.and_then(|config| config.healthcheck).filter(|own| own.test.is_some());
        body.healthcheck = of_image.map(|of_image| HealthConfig {
            test: of_image.test,
            interval: check.interval.or(of_image.interval),
            timeout: check.timeout.or(of_image.timeout),
            retries: check.retries.or(of_image.retries),
            start_period: check.start_period.or(of_image.start_period),
            start_interval: check.start_interval.or(of_image.start_interval),
        });
        Ok(())
    }

    /// Runs a starting container's health check. Podman leaves health checks to systemd, which may be absent.
    pub(super) async fn check_health(
        &self,
        id: &str,
        started_at: &str,
        check: HealthConfig,
    ) -> Result<ServiceHealth, Error> {
        let time = |nanos: Option<i64>| {
            nanos.filter(|nanos| *nanos > 0).map(|nanos| Duration::from_nanos(nanos as u64))
        };
        let test = check.test.unwrap_or_default();
        let command: Vec<&str> = match Vec::from_iter(test.iter().map(String::as_str)).split_first() {
            Some((&"CMD-SHELL", line)) => [&["/bin/sh", "-c"], line].concat(),
            Some((&"CMD", words)) => words.to_vec(),
            _ => return Ok(ServiceHealth::Healthy),
        };
        let started_at: DateTime<Utc> = started_at.parse().map_err(|error| {
            Error::Unreachable(with_context(
                format!("cannot read when the container started ({started_at:?})"),
                error,
            ))
        })?;
        let age = (Utc::now() - started_at).to_std().unwrap_or_default();
        let retries =
            check.retries.and_then(|retries| u32::try_from(retries).ok()).filter(|retries| *retries > 0);
        let grace = time(check.interval)
            .unwrap_or(DEFAULT_HEALTH_INTERVAL)
            .saturating_mul(retries.unwrap_or(DEFAULT_HEALTH_RETRIES));
        let is_last = age >= grace.saturating_add(time(check.start_period).unwrap_or_default());
        let container = ContainerId(id.to_owned());
        let checked = tokio::time::timeout(
            time(check.timeout).unwrap_or(DEFAULT_HEALTH_TIMEOUT),
            self.exec(&container, &command),
        );
        match checked.await {
            Ok(Ok((Some(0), _))) => Ok(ServiceHealth::Healthy),
            _ if !is_last => Ok(ServiceHealth::Starting),
            Ok(ended) => Ok(ServiceHealth::Unhealthy(excerpt(&ended?.1))),
            Err(_) => Ok(ServiceHealth::Unhealthy("its health check timed out".to_owned())),
        }
    }
}
