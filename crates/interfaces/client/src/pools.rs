//! `troupe pool`: shows the demand for pools, and sets how they follow it.

use std::collections::BTreeMap;
use std::fmt::Display;

use clap::Subcommand;
use common::{duration, size, text};
use domain::Resources;

use super::dispatches::parse_assignment;
use super::pagination::ListFormat;
use super::submit::parse_size;
use super::{Client, Failure, output, table, times};
use crate::labels;
use api_model::Problem;
use api_model::dto::{PoolSettingsView, PoolTrust, PoolView};
use api_model::operations::pools::{GetPool, ListPools, PutPool, RemovePool};

#[derive(Debug, Subcommand)]
pub enum Command {
    /// List the pools and their demand.
    List,
    /// Show a pool's settings, machines and last failure.
    Show {
        /// Name of the pool.
        pool: String,
    },
    /// Add a pool, or change the settings that you name.
    #[command(visible_alias = "edit", alias = "add")]
    Set(Box<SetArgs>),
    /// Remove a pool that has no machines.
    Remove {
        /// Name of the pool.
        pool: String,
        /// Give up on the machines that its provider has yet to delete.
        #[arg(long)]
        force: bool,
    },
}

#[derive(Debug, clap::Args)]
pub struct SetArgs {
    /// Name of the pool.
    pool: String,
    /// Name in the peers' pools.providers; '' if something else follows the demand, such as Kubernetes.
    #[arg(long, value_name = "NAME")]
    provider: Option<String>,
    /// Least number of machines [default: 0].
    #[arg(long, value_name = "N")]
    min: Option<u32>,
    /// Greatest number of machines [default: 10].
    #[arg(long, value_name = "N")]
    max: Option<u32>,
    /// Labels of each worker, separated by commas [default: those of `troupe init`].
    #[arg(long, alias = "label", value_name = "LABEL", value_delimiter = ',')]
    labels: Option<Vec<String>>,
    /// Jobs at the same time on each worker [default: one for every 2 CPUs and 6 GiB; 1 with --forks or
    /// --single-job].
    #[arg(long, value_name = "N")]
    slots: Option<u16>,
    /// CPU for the jobs of each worker, in thousandths of a CPU [default: 2000].
    #[arg(long, value_name = "N")]
    cpu_millis: Option<u32>,
    /// Memory for the jobs of each worker: MiB, or a value such as 8Gi [default: 4Gi].
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    memory_mib: Option<u32>,
    /// Disk space that the jobs of each worker can reserve: MiB, or a value such as 50Gi [default: 0].
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    disk_mib: Option<u32>,
    /// Attributes of each worker, such as arch=arm64,ssd=true; without a value, none.
    #[arg(long, value_name = "NAME=VALUE", value_delimiter = ',', num_args = 0..=1, value_parser = parse_assignment)]
    attributes: Option<Vec<(String, String)>>,
    /// Taints of each worker; without a value, none.
    #[arg(long, value_name = "TAINT", value_delimiter = ',', num_args = 0..=1)]
    taints: Option<Vec<String>>,
    /// Devices in each worker's node.devices, such as gpu=2; without a value, none.
    #[arg(long, value_name = "KIND=N", value_delimiter = ',', num_args = 0..=1, value_parser = parse_assignment)]
    devices: Option<Vec<(String, String)>>,
    /// Delete each machine after one job.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    single_job: Option<bool>,
    /// Run the jobs of forks here, and in no pool without this option.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    forks: Option<bool>,
    /// Highest trust level of the jobs that it takes [default: fork with --forks and without --single-job, otherwise
    /// protected_ref].
    #[arg(long, value_name = "LEVEL")]
    trust: Option<PoolTrust>,
    /// Least time between two rounds of new machines [default: 5s].
    #[arg(long, value_name = "TIME", value_parser = duration::parse_seconds::<u32>)]
    cooldown: Option<u32>,
    /// Delete a machine that has had no job for this long [default: 5m].
    #[arg(long, value_name = "TIME", value_parser = duration::parse_seconds::<u32>)]
    idle: Option<u32>,
    /// Delete a new machine that does not work within this time [default: 10m].
    #[arg(long, value_name = "TIME", value_parser = duration::parse_seconds::<u32>)]
    start_timeout: Option<u32>,
}

impl SetArgs {
    /// The workers' architecture: the attribute `arch`, or else that of this machine.
    fn architecture(&self) -> &str {
        let given = self.attributes.iter().flatten().find(|(name, _)| name == "arch");
        given.map_or(labels::architecture(), |(_, value)| value)
    }

    fn change(self, old: PoolSettingsView) -> Result<PoolSettingsView, Problem> {
        let count = |(kind, count): (String, String)| {
            count
                .parse()
                .map(|count| (kind, count))
                .map_err(|_| Problem::invalid("--devices", "expected a number up to 255, as in gpu=2"))
        };
        Ok(PoolSettingsView {
            provider: self.provider.or(old.provider).filter(|name| !name.is_empty()),
            min: self.min.unwrap_or(old.min),
            max: self.max.unwrap_or(old.max),
            labels: self.labels.unwrap_or(old.labels),
            slots: self.slots.unwrap_or(if self.single_job == Some(true) { 1 } else { old.slots }),
            cpu_millis: self.cpu_millis.unwrap_or(old.cpu_millis),
            memory_mib: self.memory_mib.unwrap_or(old.memory_mib),
            disk_mib: self.disk_mib.unwrap_or(old.disk_mib),
            attributes: self.attributes.map_or(old.attributes, FromIterator::from_iter),
            taints: self.taints.map_or(old.taints, FromIterator::from_iter),
            devices: self.devices.map_or(Ok(old.devices), |all| all.into_iter().map(count).collect())?,
            single_job: self.single_job.unwrap_or(old.single_job),
            forks: self.forks.unwrap_or(old.forks),
            trust: self.trust.or(old.trust),
            cooldown_seconds: self.cooldown.unwrap_or(old.cooldown_seconds),
            idle_seconds: self.idle.unwrap_or(old.idle_seconds),
            start_seconds: self.start_timeout.unwrap_or(old.start_seconds),
        })
    }
}

pub async fn run(client: &Client, command: Command, json: bool) -> Result<u8, Failure> {
    match command {
        Command::List => {
            let pools = client.call(&ListPools {}).await?;
            ListFormat { noun: "pools", columns: &PoolView::COLUMNS, row: &PoolView::into_row }
                .print(&pools, json)?;
        }
        Command::Show { pool } if json => output::print_json(&client.call(&GetPool { pool }).await?)?,
        Command::Show { pool } => show(client.get(&GetPool { pool }).await?)?,
        Command::Set(args) => {
            let pool = args.pool.clone();
            let old = client
                .get(&ListPools {})
                .await?
                .items
                .into_iter()
                .find(|old| old.name == pool)
                .and_then(|old| old.settings);
            let first =
                PoolSettingsView { labels: labels::github_labels(args.architecture()), ..Default::default() };
            let the_pool = format!("the {}pool {pool}", if old.is_none() { "new " } else { "" });
            let chooses_slots = old.is_none() && args.slots.is_none();
            let mut new = args.change(old.unwrap_or(first))?;
            // The jobs of forks share a machine only if an administrator says so.
            if chooses_slots && !new.single_job && !new.forks {
                new.slots =
                    Resources { cpu_millis: new.cpu_millis, memory_mib: new.memory_mib }.fitting_slots();
            }
            let done = match &new.provider {
                Some(provider) => {
                    format!("{the_pool} keeps {} to {} machines of {provider}", new.min, new.max)
                }
                None => {
                    format!("{the_pool} publishes its demand; without --provider it creates no machines")
                }
            };
            output::print_result(&client.call_with(&PutPool { pool }, &new).await?, &done, json)?;
        }
        Command::Remove { pool, force } => {
            let left = client.get(&GetPool { pool: pool.clone() }).await?.machines;
            let done = format!("the pool {pool} is removed");
            output::print_result(&client.call(&RemovePool { pool, force: Some(force) }).await?, &done, json)?;
            output::warn(left.iter().map(|one| format!("delete {} at the provider, if it exists", one.name)));
        }
    }
    Ok(0)
}

fn assignments(values: &BTreeMap<String, impl Display>) -> String {
    Vec::from_iter(values.iter().map(|(name, value)| format!("{name}={value}"))).join(",")
}

fn show(pool: PoolView) -> Result<(), Failure> {
    let mut fields = Vec::from_iter(PoolView::COLUMNS.into_iter().zip(pool.clone().into_row()));
    fields.push(("trust level", pool.trust));
    if let Some(own) = pool.settings {
        let time = |seconds| duration::format(u64::from(seconds) * 1000);
        let bytes = |mib| size::format(u64::from(mib) << 20);
        fields.extend([
            ("labels", own.labels.join(",")),
            ("slots", own.slots.to_string()),
            ("cpus", (f64::from(own.cpu_millis) / 1000.0).to_string()),
            ("memory", bytes(own.memory_mib)),
            ("disk", bytes(own.disk_mib)),
            ("attributes", assignments(&own.attributes)),
            ("taints", Vec::from_iter(own.taints).join(",")),
            ("devices", assignments(&own.devices)),
            ("single job", own.single_job.to_string()),
            ("forks", own.forks.to_string()),
            ("cooldown", time(own.cooldown_seconds)),
            ("idle", time(own.idle_seconds)),
            ("start timeout", time(own.start_seconds)),
        ]);
    }
    fields.extend(pool.last_worker.map(|worker| {
        let devices = Some(assignments(&worker.devices)).filter(|all| !all.is_empty());
        let devices = devices.as_deref().unwrap_or("none");
        ("last worker", format!("{}: {}; devices: {devices}", worker.name, assignments(&worker.attributes)))
    }));
    let now = super::times::now();
    fields.extend(
        pool.paused_until
            .filter(|until| *until > now)
            .map(|until| ("pause ends", text::relative(until, now))),
    );
    fields.extend(
        pool.failure.map(|why| ("last failure", format!("{} ago: {why}", times::age(pool.failed_at)))),
    );
    let machines = pool
        .machines
        .iter()
        .map(|one| format!("{}  {:8}  {}", one.name, one.state, times::age(Some(one.added_at))));
    fields.push(("machines", Vec::from_iter(machines).join("\n")));
    table::print_fields(&fields)
}
