//! Draws nodes, jobs and policies from a seed.

use std::ops::RangeInclusive;
use std::sync::Arc;

use domain::{
    Allowance, Capacity, Expression, Labels, Limits, NewJob, NodeContents, NodeId, NodeProperties, Policy,
    RepoGroup, RepoId, Requirements, Resources, Retry, Strategy,
};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use state_machine::NodeRegistration;

use crate::scheduling::oracle::{EXPRESSIONS, GPU};
use crate::support::node_facts;

pub const REPOS: [&str; 4] = ["acme/web", "acme/api", "solo/one", "solo/two"];
const IMAGES: [&str; 2] = ["debian", "rust"];

pub struct Draw(SmallRng);

/// A node with a GiB for each CPU.
pub fn plain_node(id: u64, cpus: u32, slots: u16) -> NodeRegistration {
    let resources = Resources { cpu_millis: cpus * 1000, memory_mib: cpus * 1024 };
    NodeRegistration { capacity: Capacity { resources, slots }, ..node_facts(id) }
}

impl Draw {
    pub fn new(seed: u64) -> Self {
        Self(SmallRng::seed_from_u64(seed))
    }

    pub fn within(&mut self, range: RangeInclusive<u64>) -> u64 {
        self.0.random_range(range)
    }

    pub fn one_in(&mut self, cases: u64) -> bool {
        self.within(1..=cases) == 1
    }

    pub fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.within(0..=all.len() as u64 - 1) as usize]
    }

    fn labels(&mut self, one_in: u64) -> Labels {
        ["linux"].into_iter().chain(self.one_in(one_in).then_some("arm")).collect()
    }

    pub fn node(&mut self, id: NodeId) -> NodeRegistration {
        NodeRegistration {
            labels: self.labels(2),
            ..plain_node(id.0, self.pick(&[2, 4, 4, 8]), self.pick(&[1, 2, 4, 6]))
        }
    }

    pub fn traits(&mut self) -> Arc<NodeProperties> {
        let attributes = [("kernel", self.pick(&["5.15", "6.2", "6.10"])), ("zone", self.pick(&["a", "b"]))];
        let guard = (attributes[0].1 != "5.15").then_some((domain::NETWORK_GUARD_ATTRIBUTE, "true"));
        let gpus = (self.within(0..=1)..=self.within(1..=2)).map(|id| id.to_string().into()).collect();
        Arc::new(NodeProperties {
            pool: self.pick(&["default", "big"]).to_owned(),
            attributes: attributes
                .into_iter()
                .chain(guard)
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .collect(),
            taints: self.one_in(6).then(|| "spot".to_owned()).into_iter().collect(),
            disk_mib: self.pick(&[0, 1000, 2000]),
            devices: self.one_in(2).then(|| (GPU.into(), gpus)).into_iter().collect(),
        })
    }

    pub fn contents(&mut self, repo: RepoId) -> Arc<NodeContents> {
        Arc::new(NodeContents { images: [self.pick(&IMAGES).into()].into(), sources: [repo].into() })
    }

    fn expression(&mut self) -> Expression {
        self.pick(&EXPRESSIONS).0.parse().expect("a good expression")
    }

    pub fn job(&mut self) -> NewJob {
        let requirements = Requirements {
            require: self.one_in(6).then(|| self.expression()),
            prefer: (0..self.pick(&[0, 0, 1, 2])).map(|_| self.expression()).collect(),
            tolerate: self.one_in(2).then(|| "spot".to_owned()).into_iter().collect(),
            disk_mib: if self.one_in(6) { 700 } else { 0 },
            devices: self.one_in(6).then(|| (GPU.into(), self.pick(&[1, 1, 2]))).into_iter().collect(),
            preemptible: self.one_in(2),
        };
        let cpu_millis = self.pick(&[500, 1000, 1000, 2000, 4000]);
        NewJob {
            labels: self.labels(5),
            resources: Resources { cpu_millis, memory_mib: self.pick(&[256, 256, 2048]) },
            retry: Retry {
                failed: self.one_in(2),
                backoff_seconds: self.pick(&[0, 5]),
                ..Retry::only_on_loss(3)
            },
            is_unsized: self.one_in(4).into(),
            path_seconds: self.pick(&[0, 0, 1, 600]).into(),
            spread: self.one_in(4),
            requirements: requirements.stored(),
            image: Some(self.pick(&IMAGES).into()).into(),
            ..NewJob::named("job")
        }
    }

    fn limits(&mut self, scale: u32) -> Limits {
        let mut limit = |range| self.one_in(5).then(|| self.within(range) as u32 * scale);
        Limits { jobs_at_once: limit(0..=4), starts_per_minute: limit(1..=6), open_jobs: limit(4..=16) }
    }

    fn allowance(&mut self, scale: u32) -> Allowance {
        Allowance { weight: self.one_in(2).then(|| self.pick(&[1, 2, 5])), limits: self.limits(scale) }
    }

    /// `scale` multiplies the limits.
    pub fn policy(&mut self, scale: u32) -> Arc<Policy> {
        let name = |at: usize| REPOS[at].parse().expect("a good name");
        let group = RepoGroup { repos: vec!["acme/*".to_owned()], allowance: self.allowance(scale) };
        let member = Allowance { weight: None, limits: self.limits(scale) };
        Arc::new(Policy {
            aging_seconds: self.pick(&[1, 1, 2, 60]),
            preemptions_per_hour: self.pick(&[0, 1, 3, 20]) * scale,
            cluster: self.limits(3 * scale),
            defaults: self.allowance(2 * scale),
            ad_hoc: self.allowance(scale),
            repos: [(name(0), member), (name(2), self.allowance(scale))].into(),
            groups: self.one_in(2).then(|| ("acme".into(), group)).into_iter().collect(),
            labels: [(self.pick(&["arm", "linux"]).into(), Limits { open_jobs: None, ..self.limits(scale) })]
                .into(),
            pools: [("big".to_owned(), self.pick(&[Strategy::Pack, Strategy::Spread]))].into(),
            machines: Default::default(),
            missing_labels: Default::default(),
            pool_repos: Default::default(),
            runs_on: Default::default(),
        })
    }
}
