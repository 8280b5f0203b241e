//! Stores the allow-lists of hosts.

use std::collections::BTreeSet;

use domain::{ListChange, ListTarget, StoredList};
use serde::Deserialize;
use state_machine::ChangeNetworkList;

use super::{Writer, to_request};
use crate::dto::network_lists::{NetworkMode, list_target, parse_hosts};
use crate::problem::Problem;
use crate::query::Queries;
use crate::settings::{Key, Topic, Values};

#[derive(Deserialize)]
struct WantedList {
    mode: Option<NetworkMode>,
    #[serde(default)]
    hosts: Vec<String>,
}

pub(super) fn target_of(key: &Key) -> Result<ListTarget, Problem> {
    list_target(key.name(), key.name_in("environments"), key.name_in("outsiders").is_some())
}

impl Writer<'_> {
    pub(super) async fn put_network_list(&mut self, key: &Key, values: Values) -> Result<(), Problem> {
        let target = target_of(key)?;
        let WantedList { mode, hosts } = to_request(values)?;
        let list = StoredList {
            mode: mode.map_or_else(|| target.jobs.first_mode(), Into::into),
            hosts: parse_hosts("hosts", &hosts)?,
        };
        self.commit(ChangeNetworkList { target, change: ListChange::Replace(list) }.into()).await
    }

    /// Call it last, because a file may change several lists that cover one repository.
    pub(super) fn warn_of_network_lists(&mut self, before: &Queries) -> Result<(), Problem> {
        let plan = self.plan;
        for key in plan.listed.keys().filter(|key| key.kind().topic == Topic::NetworkList) {
            let target = target_of(key)?;
            let old = before.network_list(&target);
            let Some(new) = self.queries.network_list(&target).filter(|new| old != Some(*new)) else {
                continue;
            };
            let added = BTreeSet::from_iter(
                new.hosts.iter().filter(|host| old.is_none_or(|old| !old.covers(host))).cloned(),
            );
            self.warn(key, self.queries.network_list_warnings(&target, &added));
            self.warn_if_no_repo_matches(key);
        }
        Ok(())
    }
}
