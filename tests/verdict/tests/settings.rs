//! Moves that change settings.

use std::sync::Arc;

use cluster_state::ForgeFacts;
use domain::{
    Capacity, ForgeAccess, Labels, NodeProperties, Policy, PoolSettings, Principal, Resources, Sealed,
    StatusApi, TrustLevel, TrustSettings,
};
use state_machine::{
    DisableRepo, EnableRepo, PutEnvironment, PutPolicy, PutPool, PutRepo, RemoveEnvironment, RemovePool,
    SwitchRepo, SwitchWorkflow, UpdateLinkedRepo,
};

use crate::model::Violation;
use crate::runs::PREVIEW;
use crate::world::{ADMIN, CONNECTION, DEVELOPERS, NODES, POOL, REPO, World};

pub const ENVIRONMENT: &str = "production";

fn facts(name: &str, owner_id: u64, is_archived: bool) -> ForgeFacts {
    let clone_url = format!("https://forge.example/{name}");
    ForgeFacts {
        id: 7,
        owner_id,
        name: name.parse().unwrap(),
        clone_url,
        is_public: false,
        is_archived: is_archived.into(),
    }
}

impl World {
    pub fn change_settings(&mut self) -> Result<(), Violation> {
        // A repository that stays off would make the rest of a history empty.
        match if self.model.is_off { 0 } else { self.draw(15) } {
            0 => self.enable_repo(),
            1 => self.switch_off(),
            2 => {
                let name = self.pick(["acme/app", "acme/shop", "labs/app"]).unwrap();
                self.follow_forge(facts(name, 1, false));
            }
            3..=6 => {
                let (approval, prevent_self_review) = (!self.one_in(3), !self.one_in(3));
                self.set_environment(approval, prevent_self_review);
            }
            7 => {
                if self.apply(Some(ADMIN), RemoveEnvironment { repo: REPO, name: ENVIRONMENT.to_owned() }) {
                    (self.model.needs_approval, self.model.prevents_self_review) = (false, false);
                }
            }
            8 => {
                let mut policy = Policy::default();
                policy.missing_labels.skip.insert("windows".to_owned());
                self.must(PutPolicy { policy: Arc::new(policy) });
            }
            9 => {
                let is_enabled = self.model.disabled_workflow.is_some();
                self.must(SwitchWorkflow { repo: REPO, path: PREVIEW.into(), is_enabled });
                self.model.disabled_workflow = (!is_enabled).then_some(PREVIEW);
            }
            10 => self.change_repo(),
            11 => self.forget_run(),
            _ => self.set_pool(),
        }
        self.send_statuses()
    }

    pub fn enable_repo(&mut self) {
        let known = self.state.repos.get(&REPO);
        let sealed = Sealed(Arc::from([1]));
        let status = StatusApi { forge: "gitea".to_owned(), api_url: String::new(), token: sealed.clone() };
        let enable = EnableRepo {
            id: REPO,
            connection: CONNECTION.into(),
            facts: facts(known.map_or("acme/app", |repo| repo.name.as_str()), 1, false),
            webhook_secret: sealed,
            disabled_workflows: Default::default(),
            shadow: Default::default(),
            access: ForgeAccess { status: Some(status), ..ForgeAccess::default() },
            expected_version: known.map(|repo| repo.version),
        };
        assert!(self.apply(Some(ADMIN), enable));
        self.model.is_off = false;
    }

    fn change_repo(&mut self) {
        let repo = self.state.repos.get(&REPO).unwrap().clone();
        self.model.forbids_shells = self.one_in(3);
        let trust =
            TrustSettings { forbids_shells: self.model.forbids_shells.into(), ..(*repo.trust).clone() };
        let approve_forks = self.one_in(2);
        self.must(PutRepo {
            access: repo.access,
            approve_forks,
            checks: repo.checks,
            trust: trust.into(),
            ..PutRepo::new(REPO, repo.name, repo.clone_url, repo.webhook_secret)
        });
    }

    fn switch_off(&mut self) {
        let name = self.state.repos.get(&REPO).unwrap().name.to_string();
        match self.draw(3) {
            0 => self.must(DisableRepo { repo: REPO }),
            1 => self.must(SwitchRepo { repo: REPO, is_enabled: false }),
            _ => self.follow_forge(facts(&name, 1, true)),
        }
        self.model.is_off = true;
    }

    fn follow_forge(&mut self, facts: ForgeFacts) {
        self.must(UpdateLinkedRepo {
            repo: REPO,
            facts: Some(facts),
            is_missing: false,
            access: None,
            pushes_checked_until: None,
        });
    }

    pub fn set_environment(&mut self, approval: bool, prevent_self_review: bool) {
        self.must(PutEnvironment {
            repo: REPO,
            name: ENVIRONMENT.to_owned(),
            approval,
            prevent_self_review: Some(prevent_self_review).into(),
            refs: None.into(),
            wait_seconds: None.into(),
            reviewers: Some(DEVELOPERS.map(Principal::Token).into()).into(),
        });
        (self.model.needs_approval, self.model.prevents_self_review) = (approval, prevent_self_review);
    }

    fn set_pool(&mut self) {
        let level = self.pick([TrustLevel::Fork, TrustLevel::Branch, TrustLevel::ProtectedRef]).unwrap();
        if level == TrustLevel::ProtectedRef && self.one_in(2) {
            self.apply(Some(ADMIN), RemovePool { name: POOL.to_owned(), is_forced: false });
        } else {
            self.must(PutPool(Arc::new(PoolSettings {
                provider: None,
                min: 0,
                max: 1,
                labels: Labels::from_iter(["linux"]),
                capacity: Capacity { resources: Resources::DEFAULT, slots: 1 },
                properties: Arc::new(NodeProperties { pool: POOL.to_owned(), ..NodeProperties::default() }),
                is_single_job: false,
                cooldown_seconds: 0,
                idle_seconds: 1,
                start_seconds: 1,
                chosen_trust: Some(level).into(),
            })));
        }
        self.model.machines.insert(NODES[1], level);
        if level < TrustLevel::ProtectedRef {
            self.model.tainted.extend(self.state.held_jobs(NODES[1]).map(|(id, job)| job.attempt_id(id)));
            self.model.use_volumes();
        }
    }
}
