//! Which spares get the disk budget.

use std::collections::HashMap;
use std::path::PathBuf;
use std::time::Instant;

use domain::RepoId;
use spares::demands::{Demand, Key, plan};
use spares::{Recipe, Spare};

fn demand(repo: u128, score: f64, bytes: u64, count: usize) -> (Key, Demand) {
    let recipe = Recipe::Checkout { repo: RepoId(repo), commit: String::new() };
    let spare = |_| Spare {
        directory: repo.to_string().into(),
        recipe: recipe.clone(),
        inventory: Default::default(),
        is_used: false,
    };
    let ready = (0..count).map(spare).collect();
    (recipe.key(), Demand { recipe, score, asked_at: Instant::now(), bytes, ready })
}

#[test]
fn every_repository_gets_one_spare_before_any_gets_more() {
    let mut demands = HashMap::from([demand(1, 9.0, 30, 3), demand(2, 1.0, 30, 1)]);
    let (next, unwanted) = plan(&mut demands, 100);
    assert!(next.is_none());
    assert_eq!(unwanted, [PathBuf::from("1")]);
}

#[test]
fn busiest_repositories_get_the_budget() {
    let all = [demand(1, 9.0, 60, 1), demand(2, 8.0, 50, 1), demand(3, 7.0, 30, 0), demand(4, 0.01, 1, 1)];
    let mut demands = HashMap::from(all);
    let (next, unwanted) = plan(&mut demands, 100);
    assert_eq!(next.map(|recipe| recipe.key().1), Some(RepoId(3)));
    assert_eq!(unwanted, ["2", "4"].map(PathBuf::from));
    assert_eq!(demands.len(), 3);
    let (next, unwanted) = plan(&mut demands, 0);
    assert!(next.is_none() && unwanted == [PathBuf::from("1")]);
}
