//! Turns the workflow files of real projects and real payloads into events and runs.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use domain::{
    ActionSource, Event, MoveFacts, NewJob, NewRun, PullRequest, Triggers, TrustLevel, VerifiedFacts,
};
use expansion::run_factory::RunFactory;
use rand::RngExt as _;
use rand::rngs::StdRng;
use serde_json::{Value, json};
use workflow::contexts::RunFacts;
use workflow::model::{Files, PinResult};
use workflow::{ExpansionInput, Remote};

use crate::changes::Target;

const WORKFLOWS: &str = ".github/workflows";
const DEPLOY: &[u8] = include_bytes!("../deploy.yml");
const PEOPLE: u32 = 40;
const VERBS: [&str; 6] = ["Fix", "Add", "Remove", "Update", "Document", "Test"];
const THINGS: [&str; 7] =
    ["parser", "cache", "timeouts", "release notes", "dependencies", "logging", "installer"];

pub struct Project {
    pub name: String,
    root: PathBuf,
    workflows: Vec<(String, Vec<u8>)>,
}

pub struct Payloads {
    push: Value,
    pull_request: Value,
}

impl Payloads {
    pub fn read(files: &[PathBuf]) -> Result<Self> {
        let read = |path: &Path| -> Result<Value> { Ok(serde_json::from_slice(&fs::read(path)?)?) };
        let read = |path: &Path| read(path).with_context(|| format!("cannot read {}", path.display()));
        Ok(Self { push: read(&files[0])?, pull_request: read(&files[1])? })
    }

    /// Returns an event with a title and sender of its own. `branch` is the default branch.
    pub fn event(&self, branch: &str, target: Target, commit: &str, random: &mut StdRng) -> Result<Event> {
        let verb = VERBS[random.random_range(0..VERBS.len())];
        let thing = THINGS[random.random_range(0..THINGS.len())];
        let title = format!("{verb} the {thing} (#{})", random.random_range(1..100_000));
        let default_ref = format!("refs/heads/{branch}");
        let git_ref = match target {
            Target::DefaultBranch => default_ref.clone(),
            Target::Topic(number) | Target::PullRequest(number) => format!("refs/heads/topic-{number}"),
        };
        let pull_request = match target {
            Target::PullRequest(number) => Some(PullRequest { number, branch: format!("topic-{number}") }),
            Target::DefaultBranch | Target::Topic(_) => None,
        };
        let (name, mut body) = match &pull_request {
            Some(PullRequest { number, branch: own }) => {
                let mut body = self.pull_request.clone();
                body["number"] = json!(number);
                let request = &mut body["pull_request"];
                request["number"] = json!(number);
                request["title"] = json!(title);
                request["head"]["sha"] = json!(commit);
                request["head"]["ref"] = json!(own);
                request["base"]["ref"] = json!(branch);
                ("pull_request", body)
            }
            None => {
                let mut body = self.push.clone();
                body["ref"] = json!(git_ref);
                body["after"] = json!(commit);
                body["deleted"] = json!(false);
                body["head_commit"]["id"] = json!(commit);
                body["head_commit"]["message"] = json!(title);
                ("push", body)
            }
        };
        body["sender"]["login"] = json!(format!("person-{}", random.random_range(0..PEOPLE)));
        let webhook = forge::recover(forge::Forge::GitHub, commit, name, &serde_json::to_vec(&body)?)?;
        let mut deliveries = webhook.deliveries();
        let event = deliveries
            .all
            .pop()
            .with_context(|| format!("the payload starts nothing: {:?}", deliveries.no_runs))?
            .event;
        let ref_move =
            pull_request.is_some().then(|| Arc::new(MoveFacts { branch: git_ref, ..MoveFacts::default() }));
        let is_protected = target == Target::DefaultBranch;
        let verified = VerifiedFacts {
            level: if is_protected { TrustLevel::ProtectedRef } else { TrustLevel::Branch },
            is_protected,
            default_ref,
            pull_request_head: String::new(),
            pull_request,
            has_conflict: false.into(),
            sender_id: String::new().into(),
            chain_length: 0.into(),
            workflow_commit: Default::default(),
            has_committed_actions: Default::default(),
            has_token_aliases: Default::default(),
            is_private: Default::default(),
            base_commit: Default::default(),
            shadow: None.into(),
            hold: Default::default(),
        };
        Ok(Event {
            from_fork: false,
            verified: Some(Arc::new(verified)).into(),
            ref_move: ref_move.into(),
            ..event
        })
    }
}

impl Project {
    /// Reads each folder that has workflows. One that is named `OWNER+NAME` is the repository `OWNER/NAME`.
    pub fn read_all(folder: &Path) -> Result<Vec<Self>> {
        let mut all = Vec::new();
        for root in sorted_entries(folder)?.into_iter().filter(|root| root.join(WORKFLOWS).is_dir()) {
            let mut workflows = Vec::new();
            for file in sorted_entries(&root.join(WORKFLOWS))? {
                if file.extension().is_some_and(|ending| ending == "yml" || ending == "yaml") {
                    workflows.push((format!("{WORKFLOWS}/{}", file_name(&file)), fs::read(&file)?));
                }
            }
            all.push(Self { name: file_name(&root).replace('+', "/"), root, workflows });
        }
        ensure!(!all.is_empty(), "no folder in {} has {WORKFLOWS}", folder.display());
        all[0].workflows.push((format!("{WORKFLOWS}/deploy-each-commit.yml"), DEPLOY.to_vec()));
        Ok(all)
    }

    pub fn default_branch(&self) -> &'static str {
        let count = |name| {
            self.workflows
                .iter()
                .map(|(_, bytes)| String::from_utf8_lossy(bytes).matches(name).count())
                .sum::<usize>()
        };
        if count("master") > count("main") { "master" } else { "main" }
    }

    /// Leaves out schedules and followers, whose deliveries would need a git server.
    pub fn triggers(&self) -> Triggers {
        let all = workflow::triggers(&self.workflows, &format!("refs/heads/{}", self.default_branch()));
        Triggers { schedules: Arc::default(), follows: Arc::default(), ..all }
    }

    /// Returns the runs of an event, with jobs that fit any node.
    pub fn expand(&self, event: &Event) -> Vec<NewRun> {
        let facts = RunFacts { repository: self.name.clone(), ..RunFacts::default() };
        let input = ExpansionInput { event, only_path: "", facts: &facts, files: self, changed: &|_| None };
        let mut runs = workflow::expand(&self.workflows, &input, &mut RunFactory);
        for job in runs.iter_mut().flat_map(|run| &mut run.jobs) {
            let plain = NewJob::named("plain");
            job.labels = plain.labels;
            job.resources = plain.resources;
            job.requirements = plain.requirements;
        }
        runs
    }
}

/// Published actions cannot be fetched, so each is a JavaScript action without inputs.
impl Files for Project {
    fn file(&self, uses: &str) -> Option<Vec<u8>> {
        fs::read(self.root.join(uses.strip_prefix("./")?)).ok()
    }

    fn pin(&self, remote: &Remote) -> PinResult {
        let repository = remote.repository.clone();
        let git_ref = remote.git_ref.clone();
        let clone_url = format!("http://127.0.0.1:1/{repository}");
        PinResult::At(ActionSource { repository, git_ref, clone_url, commit: "5".repeat(40) })
    }

    fn remote_file(&self, _: &ActionSource, path: &str) -> Option<Vec<u8>> {
        path.ends_with("action.yml")
            .then(|| b"name: action\nruns: {using: node20, main: dist/index.js}".to_vec())
    }
}

pub fn sorted_entries(folder: &Path) -> Result<Vec<PathBuf>> {
    let entries = fs::read_dir(folder).with_context(|| format!("cannot list {}", folder.display()))?;
    let mut paths = entries.map(|entry| Ok(entry?.path())).collect::<Result<Vec<_>>>()?;
    paths.sort();
    Ok(paths)
}

fn file_name(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}
