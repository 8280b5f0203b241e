//! Moves that register, change and remove the repository.

use std::sync::Arc;

use cluster_state::ForgeFacts;
use domain::limits::DAY_MILLIS;
use domain::{
    ClusterId, ConnectionKind, ConnectionSettings, ForgeAccess, KeyId, NotificationRule, NotificationTarget,
    Policy, Sealed, Shadow, StatusApi, Timestamp, TokenId, TrustSettings,
};
use state_machine::{
    AnnounceKeys, ContinueRunNumbers, DisableRepo, EnableRepo, InitCluster, PutConnection, PutEnvironment,
    PutPolicy, PutRepo, PutRule, RemoveConnection, RemoveEnvironment, RemoveRepo, SetProtectedBranches,
    SetShadow, SwitchRepo, SwitchWorkflow, UpdateLinkedRepo,
};

use crate::expansion::MISSING_LABEL;
use crate::model::{CommitId, User, Workflow};
use crate::outbox::RULE;
use crate::people::token;
use crate::world::{NODES, REPO, World};

pub const CONNECTION: &str = "forge";
pub const ENVIRONMENT: &str = "production";

fn facts(name: &str, is_archived: bool) -> ForgeFacts {
    let clone_url = format!("https://forge.example/{name}");
    ForgeFacts {
        id: 7,
        owner_id: 1,
        name: name.parse().unwrap(),
        clone_url,
        is_public: false,
        is_archived: is_archived.into(),
    }
}

impl World {
    pub fn set_up(&mut self) {
        self.model.settings.is_linked = self.one_in(2);
        self.model.settings.has_follower = self.one_in(3);
        self.note(format!("the cluster starts with {:?}", self.model.settings));
        self.cluster.0.lock().clock = Timestamp(1000 * DAY_MILLIS);
        self.tokens = [User::Admin, User::Robot].map(|user| (user, TokenId(self.new_id()))).into();
        self.must(InitCluster {
            cluster: ClusterId(1),
            token: self.tokens[&User::Admin],
            token_hash: [1; 32],
            old_defaults: None.into(),
        });
        self.start_nodes();
        self.must(AnnounceKeys { node: NODES[0], keys: [KeyId([1; 4])].into() });
        self.must(token(self.tokens[&User::Robot]));
        let settings = ConnectionSettings {
            kind: ConnectionKind::Gitea,
            url: "https://forge.example".to_owned(),
            api_url: String::new(),
            client_id: String::new(),
            secrets: Sealed::default(),
            groups: vec!["acme".to_owned(), "labs".to_owned()],
            enable_all: Vec::new(),
            groups_claim: String::new(),
            scopes: Vec::new(),
            app_url: String::new(),
            has_forge_names: false.into(),
            sign_in_urls: Vec::new().into(),
        };
        self.must(PutConnection {
            name: CONNECTION.into(),
            settings: Arc::new(settings),
            expected_version: None,
        });
        User::PEOPLE.into_iter().for_each(|user| self.admit(user));
        let rule = NotificationRule {
            repos: Vec::new(),
            branches: Vec::new(),
            pull_requests: true,
            on_failure: true,
            on_recovery: true,
            target: NotificationTarget::Mail { to: vec!["team@example.com".to_owned()] },
            on_approval: false.into(),
        };
        self.must(PutRule { name: RULE.into(), rule });
        self.enable_repo();
        self.set_environment(true, true);
    }

    pub fn change_settings(&mut self) {
        self.note("a setting changes");
        match self.draw(24) {
            // A repository that stays off or in shadow would leave little to check.
            _ if self.model.settings.is_off => self.enable_repo(),
            0..8 if self.model.settings.is_in_shadow => self.set_shadow(None),
            0 | 1 => self.set_shadow(Some(Shadow { has_secrets: true })),
            2 => self.switch_off(),
            3 | 4 if self.model.settings.is_linked => {
                let name = self.pick(["acme/app", "acme/shop", "labs/app"]).unwrap();
                self.follow_forge(facts(name, false));
            }
            5..11 => {
                let approval = !self.one_in(3);
                let prevents_self_review = !self.one_in(3);
                self.set_environment(approval, prevents_self_review);
            }
            11 => {
                self.model.spoil_open_runs();
                self.apply(Some(User::Admin), RemoveEnvironment { repo: REPO, name: ENVIRONMENT.to_owned() });
                self.model.settings.needs_approval = false;
                self.model.settings.prevents_self_review = false;
            }
            12 | 13 => {
                let mut policy = Policy::default();
                policy.missing_labels.skip.insert(MISSING_LABEL.to_owned());
                self.must(PutPolicy { policy: Arc::new(policy) });
            }
            14 | 15 => {
                let is_enabled = self.model.settings.is_preview_disabled;
                self.must(SwitchWorkflow { repo: REPO, path: Workflow::Preview.path().into(), is_enabled });
                self.model.settings.is_preview_disabled = !is_enabled;
            }
            16 => self.must(ContinueRunNumbers {
                repo: REPO,
                path: Workflow::Ci.path(),
                last: self.last_index(),
            }),
            17 if self.model.settings.is_linked => {
                self.must(SetProtectedBranches { repo: REPO, names: vec!["release".to_owned()] })
            }
            18..21 => self.change_repo(),
            _ => self.change_person(),
        }
    }

    fn set_shadow(&mut self, shadow: Option<Shadow>) {
        self.note(format!("  the shadow is {shadow:?}"));
        self.model
            .builds
            .overshadowed
            .extend(self.unexpanded_commits().into_iter().filter(|_| shadow.is_some()));
        self.must(SetShadow { repo: REPO, shadow });
        self.model.settings.is_in_shadow = shadow.is_some();
    }

    fn unexpanded_commits(&self) -> Vec<CommitId> {
        let pending =
            self.state.pending_deliveries.iter().filter_map(|(id, ())| self.state.deliveries.get(id));
        pending.filter_map(|one| CommitId::from_hash(&one.event.commit)).collect()
    }

    pub fn enable_repo(&mut self) {
        let known = self.state.repos.get(&REPO);
        let sealed = Sealed(Arc::from([1]));
        let status = StatusApi { forge: "gitea".to_owned(), api_url: String::new(), token: sealed.clone() };
        let enable = EnableRepo {
            id: REPO,
            connection: CONNECTION.into(),
            facts: facts(known.map_or("acme/app", |repo| repo.name.as_str()), false),
            webhook_secret: sealed,
            disabled_workflows: Default::default(),
            environments: None.into(),
            shadow: Default::default(),
            access: ForgeAccess { status: Some(status), ..ForgeAccess::default() },
            expected_version: known.map(|repo| repo.version),
        };
        if self.model.settings.is_linked {
            assert!(self.apply(Some(User::Admin), enable));
        } else if known.is_some() {
            self.must(SwitchRepo { repo: REPO, is_enabled: true });
        } else {
            let EnableRepo { facts, webhook_secret, access, .. } = enable;
            let settings =
                self.state.new_repo(facts.name.clone(), facts.clone_url.clone(), webhook_secret.clone());
            self.must(PutRepo {
                access,
                cancels_replaced: true.into(),
                checks: settings.checks,
                trust: settings.trust,
                poll_seconds: 60.into(),
                ..PutRepo::new(REPO, facts.name, facts.clone_url, webhook_secret)
            });
        }
        self.model.settings.is_off = false;
        self.model.begin_at_heads();
        self.poll_only(|_| true);
    }

    fn change_repo(&mut self) {
        let repo = self.state.repos.get(&REPO).unwrap().clone();
        self.model.settings.forbids_shells = self.one_in(3);
        let trust = TrustSettings {
            forbids_shells: self.model.settings.forbids_shells.into(),
            ..(*repo.trust).clone()
        };
        let approve_forks = self.one_in(2);
        self.must(PutRepo {
            access: repo.access,
            approve_forks,
            cancels_replaced: (!*repo.cancels_replaced).into(),
            checks: repo.checks,
            poll_seconds: repo.poll_seconds,
            trust: trust.into(),
            ..PutRepo::new(REPO, repo.name, repo.clone_url, repo.webhook_secret)
        });
    }

    fn switch_off(&mut self) {
        self.note("  the repository is off");
        self.model.builds.abandoned.extend(self.unexpanded_commits());
        let name = self.state.repos.get(&REPO).unwrap().name.to_string();
        match self.draw(if self.model.settings.is_linked { 3 } else { 1 }) {
            0 => self.must(SwitchRepo { repo: REPO, is_enabled: false }),
            1 => self.must(DisableRepo { repo: REPO }),
            _ => self.follow_forge(facts(&name, true)),
        }
        self.model.settings.is_off = true;
        self.model.unfollowed.clear();
    }

    /// Ends a history. The jobs that are left must still keep to the rules.
    pub fn remove_repo(&mut self) {
        self.note("the repository is removed");
        self.must(RemoveRepo { id: REPO });
        self.model.settings.is_off = true;
        self.is_calm = true;
        while self.advance_job() {}
        self.must(RemoveConnection { name: CONNECTION.into() });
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

    fn set_environment(&mut self, approval: bool, prevents_self_review: bool) {
        self.note(format!("  approval: {approval}, by somebody else: {prevents_self_review}"));
        self.model.settings.needs_approval = approval;
        self.model.settings.prevents_self_review = prevents_self_review;
        self.must(PutEnvironment {
            repo: REPO,
            name: ENVIRONMENT.to_owned(),
            approval,
            prevent_self_review: Some(prevents_self_review).into(),
            refs: None.into(),
            wait_seconds: None.into(),
            reviewers: Some([User::Robot, User::Ada, User::Bob].map(|user| self.principal(user)).into())
                .into(),
        });
    }
}
