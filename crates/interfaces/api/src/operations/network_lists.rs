//! Lists, changes and removes the allow-lists of hosts.

use std::collections::BTreeSet;

use domain::ListChange;

use crate::call::Call;
use crate::context::Context;
use crate::declaration::QueryParam;
use crate::dto::network_lists::{NetworkListReply, NetworkListView, NetworkListsView, list_target};
use crate::endpoint::endpoint;
use crate::problem::{Code, OrProblem as _, Problem};
pub use api_model::operations::network_lists::{ChangeNetworkList, ListNetworkLists, RemoveNetworkList};

endpoint!(ListNetworkLists => list_lists);

async fn list_lists(call: &Call<'_, ListNetworkLists>) -> Result<NetworkListsView, Problem> {
    let repos = call.params().repos.text().unwrap_or_else(|| domain::names::ANY.to_owned());
    call.queries().scan(move |queries| queries.network_lists_view(&repos)).await?
}

endpoint!(ChangeNetworkList => change_list);

async fn change_list(call: &mut Call<'_, ChangeNetworkList>) -> Result<NetworkListReply, Problem> {
    let change = call.body().await?.try_into()?;
    let params = call.params();
    commit(call, &params.environment, &params.outsiders, change).await
}

endpoint!(RemoveNetworkList => remove_list);

async fn remove_list(call: &Call<'_, RemoveNetworkList>) -> Result<NetworkListReply, Problem> {
    let params = call.params();
    commit(call, &params.environment, &params.outsiders, ListChange::Remove).await
}

async fn commit(
    call: &Context<'_>,
    environment: &QueryParam<'_, String>,
    outsiders: &QueryParam<'_, bool>,
    change: ListChange,
) -> Result<NetworkListReply, Problem> {
    let repos: String = call.request.path_param("repos")?;
    let target = list_target(&repos, environment.text().as_deref(), outsiders.is_true()?)?;
    // Another node may just have added the repository or the list.
    call.api.store.linearizable().await.or_problem()?;
    if call.queries().network_list(&target).is_none() {
        // A list under a misspelt name would protect nothing.
        call.queries().check_listed_repos(&repos)?;
        if !change.may_create(&target) {
            return Err(Problem::new(
                Code::NotFound,
                format!("there is no allow-list of {target}; see `troupe network show`"),
            ));
        }
    }
    call.commit(state_machine::ChangeNetworkList { target: target.clone(), change: change.clone() }.into())
        .await?;
    let queries = call.queries();
    let list = queries.network_list(&target);
    let no_hosts = BTreeSet::new();
    let added = if let ListChange::AddHosts { hosts, .. } = &change { hosts } else { &no_hosts };
    let mut warnings = queries.network_list_warnings(&target, added);
    if let (ListChange::RemoveHosts(removed), Some(list)) = (&change, list) {
        let covered = removed.iter().filter(|host| list.covers(host));
        warnings.extend(covered.map(|host| format!("a wider entry of the list still allows {host}")));
    }
    if list.is_some() {
        warnings.extend(queries.unmatched_patterns(&[repos]));
    }
    Ok(NetworkListReply { list: list.map(|list| NetworkListView::new(&target, list)), warnings })
}
