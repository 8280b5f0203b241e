//! Which spares get the disk budget.

use std::collections::HashMap;
use std::path::PathBuf;
use std::time::Instant;

use attempt::internals::spares::{Demand, Key, Recipe, Spare, plan};
use domain::RepoId;

fn demand(repo: u128, score: f64, bytes: u64, is_ready: bool) -> (Key, Demand) {
    let recipe = Recipe::Checkout { repo: RepoId(repo), commit: String::new() };
    let ready = is_ready.then(|| Spare { directory: repo.to_string().into(), recipe: recipe.clone() });
    (recipe.key(), Demand { recipe, score, asked_at: Instant::now(), bytes, ready })
}

#[test]
fn busiest_repositories_get_the_budget() {
    let all = [
        demand(1, 9.0, 60, true),
        demand(2, 8.0, 50, true),
        demand(3, 7.0, 30, false),
        demand(4, 0.01, 1, true),
    ];
    let mut demands = HashMap::from(all);
    let (next, unwanted) = plan(&mut demands, 100);
    assert_eq!(next.map(|recipe| recipe.key().1), Some(RepoId(3)));
    assert_eq!(unwanted, ["2", "4"].map(PathBuf::from));
    assert_eq!(demands.len(), 3);
    let (next, unwanted) = plan(&mut demands, 0);
    assert!(next.is_none() && unwanted == [PathBuf::from("1")]);
}
