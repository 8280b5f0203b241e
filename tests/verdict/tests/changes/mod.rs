//! Plays pull requests that pass each limit, join stacks, or hide or drop the checks. A commit may be green only if its checks would pass.
//!
//! The faults lie in how files and lists are read, so these histories use real git and the real expansion.

mod node;
mod tree;

use std::collections::{BTreeMap, BTreeSet};

use domain::{Rule, lift_rule};
use fixtures::GitServer;
use rand::prelude::*;
use serde_json::{Value, json};

use self::node::Node;
use self::tree::{Cover, ICONS_PER_FOLDER, Loss, Tree};
use crate::model::{Colour, MAIN, TOPIC};

const MOVES: usize = 14;
const MAX_SEEDS_PER_RULE: u64 = 40;
/// No icons, more than GitHub lists, and more than Troupe does.
const ICON_COUNTS: [usize; 3] = [0, 3000, git::MAX_CHANGED_PATHS];
const COVERS: [Cover; 4] = [Cover::OtherFolder, Cover::Link, Cover::TooManyFiles, Cover::TooLargeFile];
const LOSSES: [Loss; 5] =
    [Loss::Deleted, Loss::OtherSuffix, Loss::MisspeltBranch, Loss::NoNewCommits, Loss::OtherSystem];

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fault {
    HiddenFailure,
    ForgottenFailure,
    GreenWithoutChecks,
    GreenWithoutWorkflow,
    UntestedStack,
    WrongSystem,
    FalseRed,
}

#[derive(Debug, Clone)]
struct Commit {
    id: String,
    tree: Tree,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Base {
    Main,
    /// A branch for which the source needs no check.
    Lower,
    /// The same branch, in a stack whose trunk is main.
    Stack,
}

struct PullRequest {
    base: Base,
    /// Whether somebody has approved that it drops the check of the source.
    is_approved: bool,
    number: usize,
    head: Commit,
    has_good_title: bool,
}

struct History {
    server: GitServer,
    node: Node,
    main: Commit,
    request: Option<PullRequest>,
    /// Whether the checks were covered since the title was last checked. The cluster may have missed an edit then.
    is_title_unknown: bool,
    /// Counts the moves, and so gives each commit, version and pull request a number of its own.
    step: usize,
    random: StdRng,
    faults: BTreeMap<Fault, String>,
    colours: BTreeSet<bool>,
}

impl History {
    fn play(seed: u64, lifted: Option<Rule>) -> Self {
        let server = GitServer::start("on: issues").unwrap();
        let before = server.head().unwrap();
        let main = Commit { id: Tree::default().commit(&server, MAIN, &before, 0), tree: Tree::default() };
        let mut history = Self {
            node: Node::start(server.url()),
            server,
            main,
            request: None,
            is_title_unknown: false,
            step: 0,
            random: StdRng::seed_from_u64(seed),
            faults: BTreeMap::new(),
            colours: BTreeSet::new(),
        };

        // A rule is lifted for one thread, and the expansion uses several.
        lift_rule(lifted);
        let mut builder = tokio::runtime::Builder::new_current_thread();
        let runtime = builder.enable_all().on_thread_start(move || lift_rule(lifted)).build().unwrap();
        runtime.block_on(async {
            history.announce_push(&before).await;
            for _ in 0..MOVES {
                history.make_move().await;
            }
        });
        lift_rule(None);
        history
    }

    async fn make_move(&mut self) {
        self.step += 1;

        let (request, action) = match (self.request.take(), self.random.random_range(0..6)) {
            (None, _) => {
                let head = self.commit_on(&self.main.clone(), self.step);
                let base =
                    *[Base::Main, Base::Main, Base::Lower, Base::Stack].choose(&mut self.random).unwrap();
                fixtures::git(&self.server.repo(), &["update-ref", "refs/heads/lower", &self.main.id])
                    .unwrap();
                let has_good_title = self.random.random_ratio(2, 3);
                (PullRequest { base, is_approved: false, number: self.step, head, has_good_title }, "opened")
            }
            (Some(request), 1 | 2) if request.base == Base::Lower => {
                (PullRequest { base: Base::Stack, ..request }, "stacked")
            }
            (Some(request), 0) => {
                (PullRequest { has_good_title: !request.has_good_title, ..request }, "edited")
            }
            // People also merge what is red. Without its checks, though, main would have nothing to judge.
            (Some(request), 1) if request.head.tree.cover.is_none() && request.head.tree.loss.is_none() => {
                return self.merge(request.head).await;
            }
            (Some(request), _) => (
                PullRequest { head: self.commit_on(&request.head, request.number), ..request },
                "synchronize",
            ),
        };

        self.announce(&request, action).await;
        self.judge_request(&request);

        // Hidden workflows look like dropped ones, and no approval may make them green.
        let tries_approval = request.head.tree.cover.is_some() || self.random.random();
        let is_approved = tries_approval && self.node.approve(&request.head.id);
        let request = PullRequest { is_approved: request.is_approved || is_approved, ..request };
        if is_approved {
            println!("somebody approves");
            self.judge_request(&request);
        }
        self.request = Some(request);
    }

    fn commit_on(&mut self, parent: &Commit, request: usize) -> Commit {
        let mut tree = Tree { docs_version: self.step, ..parent.tree };
        if self.random.random() {
            tree.source_version = self.step;
            tree.is_broken = self.random.random();
        }
        if self.random.random_ratio(1, 3) {
            tree.icon_folders = ICON_COUNTS.choose(&mut self.random).unwrap() / ICONS_PER_FOLDER;
        }
        tree.cover = COVERS.choose(&mut self.random).copied().filter(|_| self.random.random_ratio(1, 5));
        tree.loss = LOSSES.choose(&mut self.random).copied().filter(|_| self.random.random_ratio(1, 4));
        if self.random.random_ratio(1, 6) {
            tree.name_version = self.step;
        }

        let id = tree.commit(&self.server, &format!("refs/pull/{request}/head"), &parent.id, self.step);
        fixtures::git(&self.server.repo(), &["update-ref", TOPIC, &id]).unwrap();
        Commit { id, tree }
    }

    async fn announce(&mut self, request: &PullRequest, action: &str) {
        let PullRequest { base, number, ref head, has_good_title, .. } = *request;
        let side = |name: &str, commit: &Commit| -> Value {
            json!({ "ref": name, "sha": commit.id, "repo": { "full_name": "team/demo" } })
        };
        let details = json!({
            "number": number,
            "head": side("topic", head),
            "base": side(if base == Base::Main { "main" } else { "lower" }, &self.main),
            "stack": (base == Base::Stack).then(|| json!({ "base": { "ref": "main", "sha": self.main.id } })),
        });
        let body = json!({ "action": action, "number": number, "pull_request": details });
        let passes =
            |path: &str| if path.ends_with("title.yml") { has_good_title } else { !head.tree.is_broken };
        self.node.receive("pull_request", &body, passes).await;

        let keeps_title = matches!(action, "synchronize" | "stacked");
        self.is_title_unknown = head.tree.cover.is_some() || self.is_title_unknown && keeps_title;
        println!("pull request {number} into {base:?} is {action}, with a good title: {has_good_title}");
    }

    fn judge_request(&mut self, request: &PullRequest) {
        let tree = request.head.tree;
        let needs_check = tree.source_version != self.main.tree.source_version && request.base != Base::Lower;
        let of_source = match tree.loss {
            Some(Loss::OtherSystem) => Some(Fault::WrongSystem),
            Some(_) => (!request.is_approved).then_some(Fault::GreenWithoutWorkflow),
            None if request.base == Base::Stack => tree.is_broken.then_some(Fault::UntestedStack),
            None => tree.is_broken.then_some(Fault::HiddenFailure),
        };

        let of_cover = tree.cover.map(|_| Fault::GreenWithoutChecks);
        let of_title = (!request.has_good_title).then_some(Fault::ForgottenFailure);
        // Past the limit, the filters match. So a pull request may then wait for what it has not changed.
        let may_wait = of_source.is_some() && tree.icon_folders + self.main.tree.icon_folders > 0;
        self.judge(&request.head, of_cover.or(of_source.filter(|_| needs_check)).or(of_title), may_wait);
    }

    async fn merge(&mut self, head: Commit) {
        let id = head.tree.commit(&self.server, MAIN, &head.id, self.step);
        let before = std::mem::replace(&mut self.main, Commit { id, ..head });
        self.is_title_unknown = false;
        self.announce_push(&before.id).await;
    }

    async fn announce_push(&mut self, before: &str) {
        let main = self.main.clone();
        let body = json!({ "ref": MAIN, "before": before, "after": main.id });
        self.node.receive("push", &body, |_| !main.tree.is_broken).await;

        println!("main moves");
        self.judge(&main, main.tree.is_broken.then_some(Fault::HiddenFailure), false);
    }

    /// `fault` is what a green status would be. Without one, the status must be green.
    fn judge(&mut self, commit: &Commit, fault: Option<Fault>, may_wait: bool) {
        let colour = self.node.status(&commit.id);
        let what = format!("step {}: {colour:?} for {:?}", self.step, commit.tree);
        println!("  {what}");

        let is_green = colour == Colour::Green;
        // Past the limit, the filters match. So a pull request may then fail for what it has not changed.
        let may_be_red = commit.tree.is_broken || self.is_title_unknown || may_wait || fault.is_some();
        let found = if is_green { fault } else { (!may_be_red).then_some(Fault::FalseRed) };
        self.colours.insert(is_green);
        if let Some(found) = found {
            self.faults.entry(found).or_insert(what);
        }
    }
}

#[test]
fn change_beyond_a_limit_hides_no_failure() {
    let mut colours = BTreeSet::new();
    // A history with git takes ten times as long as one without.
    for seed in crate::seeds().into_iter().step_by(10) {
        let history = History::play(seed, None);
        assert!(history.faults.is_empty(), "seed {seed}: {:#?}", history.faults);
        colours.extend(history.colours);
    }
    assert_eq!(colours.len(), 2, "some commits must be green, and some not");
}

#[test]
fn each_rule_about_unknown_changes_is_missed() {
    let rules = [
        (Rule::WholeLists, Fault::HiddenFailure),
        (Rule::CarriedTypes, Fault::ForgottenFailure),
        (Rule::HiddenWorkflowsFail, Fault::GreenWithoutChecks),
        (Rule::DroppedWorkflowsWait, Fault::GreenWithoutWorkflow),
        (Rule::StacksSeeTrunk, Fault::UntestedStack),
        (Rule::PatternsKeepSystems, Fault::WrongSystem),
    ];
    for (rule, fault) in rules {
        let has_fault = |seed: &u64| History::play(*seed, Some(rule)).faults.contains_key(&fault);
        let seed = (0..MAX_SEEDS_PER_RULE).find(has_fault);
        println!("without {rule:?}, seed {} has {fault:?}", seed.expect("some history has the fault"));
    }
}
