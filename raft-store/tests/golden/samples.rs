//! A sample of each command and reply. A sample never changes, because its bytes are in the golden files.

use std::sync::Arc;

use cluster_state::*;
use domain::*;
use state_machine::*;

use super::Result;

const JOB: JobId = JobId { run: RunId(5), index: 2 };
const ATTEMPT: AttemptId = AttemptId { job: JOB, number: 3 };

pub(super) fn commands() -> Result<Vec<Command>> {
    Ok([
        first_commands()?,
        commands_of_output(),
        commands_of_people()?,
        commands_of_the_queue()?,
        commands_of_health(),
        commands_of_repair(),
        commands_like_github(),
        commands_of_trust(),
        commands_of_teams()?,
        commands_of_shells(),
        commands_of_proofs(),
        commands_of_the_way_back(),
        commands_of_provenance(),
        commands_of_workers(),
        commands_of_machines(),
        commands_of_verdicts(),
        commands_of_old_runs(),
        commands_of_upkeep(),
        vec![report_with_network_record()?],
    ]
    .concat())
}

fn report_with_network_record() -> Result<Command> {
    let source = NetworkRuleSource::Repo("o/r".to_owned());
    let contact = NetworkContact {
        origin: ContactOrigin::Service("db".to_owned()),
        host: "b.test".to_owned(),
        port: 443,
        protocol: ContactProtocol::Udp,
        result: ContactResult::Refused(source.clone()),
        count: 2,
    };
    let list = HostList { mode: ListMode::Block, hosts: vec!["a.test".parse()?] };
    let record = NetworkRecord {
        rules: NetworkRules(vec![NetworkRule { source, list }]),
        contacts: vec![contact],
        gaps: vec![RecordGap::Restart],
    };
    let network = Some(Box::new(StoredNetworkRecord::pack(record, |_| [1; 32]))).into();
    let mut what = Progress::finished(Outcome::Succeeded, "");
    if let Progress::Finished { details, .. } = &mut what {
        **details = Some(Arc::new(AttemptDetails { network, ..AttemptDetails::default() }));
    }
    Ok(report(what))
}

fn labels() -> Labels {
    Labels::from_iter(["linux", "big"])
}

fn event() -> Event {
    Event {
        kind: EventKind::Push,
        git_ref: "refs/heads/main".to_owned(),
        commit: "c".to_owned(),
        before: "b".to_owned(),
        sender: "s".to_owned(),
        title: "t".to_owned(),
        payload: "{}".to_owned(),
        from_fork: true,
        base_ref: "b".to_owned(),
        cause: Some(RunId(4)),
        whole: Default::default(),
        merge: None.into(),
        verified: None.into(),
        trial: None.into(),
        is_from_member: false.into(),
        ref_move: None.into(),
        warm_up: None.into(),
        is_by_job: Default::default(),
    }
}

fn new_run() -> NewRun {
    let concurrency = Some(Concurrency {
        group: "g".to_owned(),
        cancel_in_progress: true,
        queue_all: false,
        may_cancel: false.into(),
    });
    let job = NewJob {
        name: "Build".to_owned(),
        needs: vec![0],
        group: Some(1),
        form: JobForm::Group { fail_fast: true, max_parallel: 2 },
        condition: Condition::Failure,
        may_fail: true,
        concurrency: concurrency.clone(),
        labels: labels(),
        resources: Resources { cpu_millis: 500, memory_mib: 256 },
        priority: -3,
        retry: Retry { backoff_seconds: 3, failed: true, ..Retry::only_on_loss(2) },
        spread: true,
        environment: Some("live".to_owned()),
        contexts: "{}".to_owned(),
        ..NewJob::named("build")
    };
    let specs = vec![SpecBytes(Arc::from([1, 2, 3]))];
    NewRun {
        title: "t".to_owned(),
        path: "p".to_owned(),
        concurrency,
        error: Some("e".to_owned()),
        ..NewRun::new(RunId(5), "ci", vec![job], specs)
    }
}

fn triggers() -> Triggers {
    let schedule = Schedule {
        path: "p".to_owned(),
        cron: "0 0 * * *".to_owned(),
        zone: "Z".to_owned(),
        last: Timestamp(1),
    };
    let workflows = vec!["w".to_owned()];
    let follow = WorkflowRunTrigger { path: "p".to_owned(), workflows, requested: true, completed: false };
    Triggers {
        git_ref: "r".to_owned(),
        schedules: [schedule].into(),
        follows: [follow].into(),
        read_by: Fence(9),
        ..Triggers::default()
    }
}

fn sealed() -> Sealed {
    Sealed(Arc::from([1, 2]))
}

fn cache() -> CacheEntry {
    CacheEntry {
        scope: "s".to_owned(),
        key: "k".to_owned(),
        version: [2; 32],
        size: 3,
        digest: [4; 32],
        node: NodeId(5),
        created_at: Timestamp(6),
        used_at: Timestamp(7),
        trust: None.into(),
    }
}

fn steps() -> Vec<StepResult> {
    let outcome = Some(Outcome::Failed);
    vec![StepResult {
        exit_code: Some(3),
        signal: None,
        name: "n".to_owned(),
        outcome,
        started_at: Timestamp(1),
        finished_at: Timestamp(2),
    }]
}

fn report(what: Progress) -> Command {
    Command::Report(AttemptReport { attempt: ATTEMPT, fence: Fence(9), node: NodeId(1), what })
}

fn first_commands() -> Result<Vec<Command>> {
    let artifacts = vec![Artifact { name: "n".to_owned(), path: "a".to_owned(), size: 4, digest: [4; 32] }];
    Ok(vec![
        Command::from(state_machine::InitCluster {
            cluster: ClusterId(1),
            token: TokenId(2),
            token_hash: [3; 32],
            old_defaults: None.into(),
        }),
        Command::RegisterNode(NodeRegistration {
            node: NodeId(1),
            name: "n1".parse()?,
            boot: BootId(2),
            cluster_addr: "h:1".to_owned(),
            http_addr: "h:2".to_owned(),
            labels: labels(),
            capacity: Capacity { resources: Resources { cpu_millis: 1, memory_mib: 2 }, slots: 3 },
            version: "0.1.0".to_owned(),
        }),
        Command::from(state_machine::SetDrain {
            node: NodeId(1),
            drain: true,
            until: Some(Timestamp(2)),
            boot: Some(BootId(3)),
        }),
        Command::from(state_machine::LoseNode { node: NodeId(1), boot: BootId(2) }),
        Command::from(state_machine::PutRepo {
            id: RepoId(1),
            name: "o/r".parse()?,
            clone_url: "https://h/o/r".to_owned(),
            webhook_secret: Sealed(Arc::from(&b"a sealed secret"[..])),
            labels: labels(),
            access: ForgeAccess::default(),
            approve_forks: false,
            docker: false.into(),
            shares_actions: false.into(),
            public_badges: false.into(),
            expected_version: None,
            checks: Default::default(),
            trust: Default::default(),
            renamed: false.into(),
            reuses_setup: false.into(),
            rootless_docker: None.into(),
            poll_seconds: Default::default(),
            retries_flaky: Default::default(),
            cancels_replaced: Default::default(),
            options: Default::default(),
        }),
        Command::from(state_machine::RemoveRepo { id: RepoId(1) }),
        Command::from(state_machine::CreateToken {
            id: TokenId(1),
            name: "t".to_owned(),
            hash: [1; 32],
            right: Right::Submit,
            expires_at: Some(Timestamp(7)),
            grant: None.into(),
        }),
        Command::from(state_machine::RevokeToken { id: TokenId(1) }),
        Command::from(state_machine::AcceptDelivery {
            id: DeliveryId(1),
            repo: RepoId(2),
            key: "github:1".to_owned(),
            digest: [1; 32],
            event: event(),
            only_path: "p".to_owned(),
        }),
        Command::from(state_machine::AssignExpansion { delivery: DeliveryId(1), node: NodeId(2) }),
        Command::from(state_machine::ExpandDelivery {
            delivery: DeliveryId(1),
            fence: Fence(2),
            commit: "c".to_owned(),
            git_ref: "refs/heads/main".to_owned(),
            payload: String::new(),
            runs: vec![new_run()],
            triggers: Some(triggers()),
            finding: Default::default(),
            numbers_from: Some(3),
            summary: None.into(),
            reason: String::new(),
            merge: None.into(),
            verified: None.into(),
        }),
        Command::from(state_machine::DeferDelivery {
            delivery: DeliveryId(1),
            fence: Fence(2),
            reason: "r".to_owned(),
            not_before: Timestamp(3),
        }),
        Command::from(state_machine::SubmitRun {
            key: "k".to_owned(),
            digest: [1; 32],
            sender: "s".to_owned(),
            run: new_run(),
            max_open_jobs: 1000,
        }),
        Command::from(state_machine::Rerun {
            id: RunId(1),
            of: RunId(2),
            sender: "s".to_owned(),
            key: String::new(),
        }),
        Command::from(state_machine::CancelRun { run: RunId(1), force: false }),
        Command::from(state_machine::Place {
            placements: vec![Placement { job: JOB, number: 1, node: NodeId(1) }],
        }),
        Command::from(state_machine::Unplace { attempt: ATTEMPT, fence: Fence(1), reason: "r".to_owned() }),
        report(Progress::Started { at: Timestamp(1) }),
        report(Progress::Marked(domain::Mark {
            step: 2,
            step_name: "n".to_owned(),
            cause: domain::MarkCause::Words,
            at: Timestamp(1),
        })),
        Command::from(state_machine::DisplaceHiddenWork {
            displacements: vec![state_machine::Displacement { hidden: ATTEMPT.job, by: ATTEMPT.job }],
        }),
        Command::from(state_machine::AbandonAttempts {
            node: NodeId(1),
            attempts: vec![(ATTEMPT, Fence(1))],
            expired: None,
        }),
        report(Progress::Steps { steps: steps() }),
        report(Progress::Finished {
            outcome: Outcome::TimedOut,
            reason: "r".to_owned(),
            steps: steps(),
            artifacts,
            log_bytes: 300,
            outputs: vec![("a".to_owned(), "b".to_owned())],
            annotations: vec![],
            details: None.into(),
        }),
        Command::from(state_machine::NoticeSent { run: RunId(1), fence: Fence(2) }),
        Command::from(state_machine::ForgetRuns { runs: vec![RunId(1)] }),
        Command::from(state_machine::CreateJoinToken {
            id: TokenId(1),
            name: "t".to_owned(),
            hash: [1; 32],
            expires_at: Timestamp(7),
        }),
        Command::from(state_machine::Join {
            token_hash: [1; 32],
            node: NodeId(1),
            name: "n1".parse()?,
            cluster_addr: "h:1".to_owned(),
            request: [2; 32],
        }),
        Command::from(state_machine::RemoveMember { node: NodeId(1), name: "n1".parse()? }),
        Command::from(state_machine::PauseRun { run: RunId(1), sender: "s".to_owned() }),
        Command::from(state_machine::ResumeRun { run: RunId(1) }),
        report(Progress::Paused { at: Timestamp(1) }),
        report(Progress::Resumed),
        Command::from(state_machine::DecideJob {
            job: JOB,
            decision: JobDecision::Become { jobs: new_run().jobs, specs: vec![SpecBytes(Arc::from([7]))] },
        }),
        Command::from(state_machine::ApproveRun { run: RunId(1), sender: "s".to_owned() }),
        Command::from(state_machine::PutSecret { repo: RepoId(1), name: "N".to_owned(), value: sealed() }),
        Command::from(state_machine::RemoveSecret { repo: RepoId(1), name: "N".to_owned() }),
        Command::from(state_machine::PutCache { repo: RepoId(1), entry: cache(), max_bytes: 9 }),
        Command::from(state_machine::UseCache {
            repo: RepoId(1),
            scope: "s".to_owned(),
            key: "k".to_owned(),
            version: [2; 32],
        }),
        Command::from(state_machine::RemoveCaches {
            repo: RepoId(1),
            scope: "s".to_owned(),
            key_prefix: "k".to_owned(),
        }),
        Command::from(state_machine::Tick {
            id: DeliveryId(1),
            repo: RepoId(1),
            path: "p".to_owned(),
            cron: "0 0 * * *".to_owned(),
            zone: "Z".to_owned(),
            due: Timestamp(3),
        }),
        Command::from(state_machine::PutVariable {
            repo: RepoId(1),
            name: "N".to_owned(),
            value: "v".to_owned(),
        }),
        Command::from(state_machine::RemoveVariable { repo: RepoId(1), name: "N".to_owned() }),
        Command::from(state_machine::PutEnvironment {
            repo: RepoId(1),
            name: "live".to_owned(),
            approval: true,
            prevent_self_review: None.into(),
            refs: None.into(),
            wait_seconds: None.into(),
            reviewers: None.into(),
        }),
        Command::from(state_machine::RemoveEnvironment { repo: RepoId(1), name: "live".to_owned() }),
        Command::from(state_machine::ReviewJob::new(JOB, true, "s".to_owned())),
        Command::from(state_machine::EndBackoff { job: JOB }),
        RaiseRelease { to: Release { major: 0, minor: 2 } }.into(),
        Reseal { repo: RepoId(1), old: sealed(), new: Sealed::default() }.into(),
        AnnounceKeys { node: NodeId(1), keys: Arc::from([KeyId([1, 2, 3, 4])]) }.into(),
        PutEnvironmentSecret {
            repo: RepoId(1),
            environment: "live".to_owned(),
            name: "N".to_owned(),
            value: sealed(),
        }
        .into(),
        RemoveEnvironmentSecret { repo: RepoId(1), environment: "live".to_owned(), name: "N".to_owned() }
            .into(),
    ])
}

fn commands_of_output() -> Vec<Command> {
    let attempt = AttemptId { job: JOB, number: 1 };
    let fence = Fence(2);
    let node = NodeId(3);
    let blob = Blob { digest: [4; 32], size: 5 };
    let log = Some(SealedLog { blob, frame_bytes: 6 });
    let copies =
        vec![(blob.digest, domain::CopyLocation::Node(node)), (blob.digest, domain::CopyLocation::Bucket)];
    let report =
        Box::new(AttemptReport { attempt, fence, node, what: Progress::finished(Outcome::Failed, "r") });
    let pack = Box::new(Pack { manifest: blob, data: Blob { size: 7, ..blob }, files: 8, bytes: 9 });
    let name = Arc::from("n");
    let retention_days = Some(10);
    let quota = Some(11);
    vec![
        AddCopies { copies: copies.clone() }.into(),
        DropCopies { node, digests: vec![blob.digest], keep: Some(2) }.into(),
        SealLogs { node, logs: vec![(attempt, log)] }.into(),
        FreeSlot { attempt, fence, node }.into(),
        FinishAttempt { report, log, copies, warning: "w".to_owned() }.into(),
        PutArtifact { attempt, fence, node, name, upload: 12, pack, overwrite: true, retention_days, quota }
            .into(),
        DeleteArtifact { attempt, fence, node, name: "n".into() }.into(),
        ExpireArtifacts { artifacts: vec![(attempt, "n".into())] }.into(),
    ]
}

fn commands_of_people() -> Result<Vec<Command>> {
    let rule = NotificationRule {
        on_approval: false.into(),
        repos: vec!["o/r".parse()?],
        branches: vec!["b".to_owned()],
        pull_requests: false,
        on_failure: true,
        on_recovery: false,
        target: NotificationTarget::Webhook {
            server: "s".to_owned(),
            url: sealed(),
            secret: Sealed::default(),
            format: domain::WebhookFormat::Standard.into(),
        },
    };
    let id = NotificationId { rule: "n".into(), index: 1, run: RunId(2), is_early: false.into() };
    let sender = "s".to_owned();
    let key = "k".to_owned();
    Ok(vec![
        OpenSession { key: [1; 32], pad: vec![2], link_until: Some(Timestamp(3)), from: Some([4; 32]) }
            .into(),
        CloseSession { key: [1; 32] }.into(),
        RerunJobs { id: RunId(1), of: RunId(2), scope: RerunScope::Job(3), sender, key }.into(),
        state_machine::CancelDelivery { delivery: DeliveryId(1), sender: "s".to_owned() }.into(),
        PutRule { name: "n".into(), rule }.into(),
        RemoveRule { name: "n".into() }.into(),
        ResealShared { old: sealed(), new: Sealed::default() }.into(),
        ReportNotification { id, result: SendResult::GivenUp("w".to_owned()) }.into(),
    ])
}

fn commands_of_the_queue() -> Result<Vec<Command>> {
    let limits = Limits { jobs_at_once: Some(1), starts_per_minute: Some(2), open_jobs: Some(3) };
    let allowance = Allowance { weight: Some(4), limits };
    let node = NodeId(1);
    let policy = Policy {
        aging_seconds: 5,
        preemptions_per_hour: 6,
        cluster: limits,
        defaults: allowance,
        ad_hoc: Allowance::default(),
        repos: [("o/r".parse()?, allowance)].into(),
        groups: [("g".into(), RepoGroup { repos: vec!["*".into()], allowance })].into(),
        labels: [("l".into(), limits)].into(),
        pools: [("p".into(), Strategy::Pack)].into(),
        machines: Default::default(),
        missing_labels: Default::default(),
        pool_repos: Default::default(),
        runs_on: Default::default(),
    };
    let traits = NodeProperties {
        pool: "p".into(),
        attributes: [("a".into(), "v".into())].into(),
        taints: ["t".into()].into(),
        disk_mib: 7,
        devices: [("d".into(), ["0".into()].into())].into(),
    };
    let contents = NodeContents { images: ["i".into()].into(), sources: [RepoId(2)].into() };
    Ok(vec![
        PutPolicy { policy: policy.into() }.into(),
        AnnounceTraits { node, boot: BootId(2), traits: traits.into() }.into(),
        AnnounceContents { node, contents: contents.into() }.into(),
        Reserve { job: JOB, node, victims: vec![JOB], out_of_turn: true }.into(),
        EndReservation { job: JOB, node }.into(),
    ])
}

fn commands_of_health() -> Vec<Command> {
    let values = [
        settings::REPLICAS.with(2),
        settings::COMMITS_ONLY.with(true),
        settings::BUCKET.with("b".to_owned()),
        settings::ALLOWED_ACTIONS.with(vec!["a".to_owned()]),
    ];
    vec![
        AnnounceSettings { node: NodeId(1), values: Arc::new(values.into()) }.into(),
        AdoptSettings { nodes: vec![NodeId(1), NodeId(2)] }.into(),
        ReportStatus { resend: None, repo: RepoId(1), refusal: Some("r".to_owned()) }.into(),
        RecordBackup { node: NodeId(1), index: None.into() }.into(),
    ]
}

fn commands_of_repair() -> Vec<Command> {
    vec![state_machine::ForgetLostOutput.into()]
}

fn commands_like_github() -> Vec<Command> {
    let repo = RepoId(1);
    let job = JobId { run: RunId(2), index: 3 };
    let environment = "e".to_owned();
    let name = "N".to_owned();
    let value = "v".to_owned();
    vec![
        state_machine::ExpireJobs { jobs: vec![job] }.into(),
        state_machine::JobStatusSent { job, fence: Fence(4) }.into(),
        state_machine::PutEnvironmentVariable {
            repo,
            environment: environment.clone(),
            name: name.clone(),
            value,
        }
        .into(),
        state_machine::RemoveEnvironmentVariable { repo, environment, name }.into(),
    ]
}

fn commands_of_trust() -> Vec<Command> {
    let refs = vec!["main".to_owned()];
    let workflows = vec!["ci.yml".to_owned()];
    let limits = domain::SecretLimits { refs, events: vec![EventKind::Release], workflows };
    let environment = Some("e".to_owned());
    let name = "N".to_owned();
    vec![
        state_machine::PutLimitedSecret { repo: RepoId(1), environment, name, value: Some(sealed()), limits }
            .into(),
    ]
}

fn commands_of_teams() -> Result<Vec<Command>> {
    use domain::{
        ConnectionKind, ConnectionSettings, ContactKind, Grant, PersonId, Principal, Profile, Role,
    };
    let text = || "t".to_owned();
    let name = Arc::<str>::from("c");
    let person = PersonId(1);
    let repo = RepoId(2);
    let node = NodeId(3);
    let settings = Arc::new(ConnectionSettings {
        kind: ConnectionKind::GitLab,
        url: "u".to_owned(),
        api_url: "a".to_owned(),
        client_id: "i".to_owned(),
        secrets: sealed(),
        groups: vec!["g".to_owned()],
        enable_all: vec!["e".to_owned()],
        groups_claim: "c".to_owned(),
        scopes: vec!["s".to_owned()],
        app_url: "p".to_owned(),
        has_forge_names: false.into(),
        sign_in_urls: Vec::new().into(),
    });
    let profile = Arc::new(Profile {
        name: "n".into(),
        groups: vec![text()],
        roles: vec![(repo, Right::Submit)],
        mail: Default::default(),
    });
    let address = Some([192, 0, 2, 1].into());
    let repos_version = Fence(4);
    let grant = Arc::new(Grant { repos: vec![text()], ad_hoc: true });
    let token = state_machine::CreateToken {
        id: TokenId(5),
        name: text(),
        hash: [6; 32],
        right: Right::Read,
        expires_at: Some(Timestamp(7)),
        grant: None.into(),
    };
    let facts = cluster_state::ForgeFacts {
        id: 8,
        owner_id: 9,
        name: "a/b".parse()?,
        clone_url: text(),
        is_public: true,
        is_archived: false.into(),
    };
    let access = domain::ForgeAccess { clone: domain::CloneCredential::Token(sealed()), status: None };
    let rerun = state_machine::Rerun { id: RunId(1), of: RunId(2), sender: text(), key: text() };
    let blob = domain::Blob { digest: [1; 32], size: 2 };
    let places = vec![domain::CopyLocation::Bucket];
    Ok(vec![
        state_machine::PutConnection { name: name.clone(), settings, expected_version: Some(Fence(1)) }
            .into(),
        state_machine::RemoveConnection { name: name.clone() }.into(),
        state_machine::RereadRun {
            rerun: rerun.clone().into(),
            run: domain::NewRun::failed(RunId(1), text(), text()).into(),
        }
        .into(),
        state_machine::StoreConfig {
            changes: vec![(
                name.clone(),
                Some(domain::settings::StoredValue::Plain(domain::settings::Value::Number(1))),
            )],
        }
        .into(),
        state_machine::RecordAddresses {
            name: name.clone(),
            version: Fence(1),
            change: state_machine::AddressChange::Webhooks(domain::WebhookTargets {
                current: vec![text()],
                changing: Vec::new(),
            }),
        }
        .into(),
        state_machine::ReportConnection {
            name: name.clone(),
            version: Fence(1),
            problem: Some(text()),
            is_down: true,
        }
        .into(),
        state_machine::SignIn {
            person,
            connection: name.clone(),
            subject: "s".into(),
            profile: profile.clone(),
            repos_version,
            credentials: sealed(),
            token: TokenId(5),
            hash: [6; 32],
            address,
        }
        .into(),
        state_machine::RenewPerson { person, profile: Some(profile), repos_version }.into(),
        state_machine::ReplaceCredentials { person, old: sealed(), new: Sealed::default() }.into(),
        state_machine::RemovePerson { person }.into(),
        state_machine::CreateOwnToken(token).into(),
        state_machine::RevokeOwnToken { id: TokenId(5) }.into(),
        state_machine::PutRole {
            principal: Principal::Group { connection: name.clone(), name: text() },
            role: Role::Maintainer,
            grant,
        }
        .into(),
        state_machine::RemoveRole { principal: Principal::Person(person), role: Role::Administrator }.into(),
        state_machine::EnableRepo {
            disabled_workflows: Default::default(),
            environments: None.into(),
            shadow: Default::default(),
            id: repo,
            connection: name.clone(),
            facts: facts.clone(),
            webhook_secret: sealed(),
            access: access.clone(),
            expected_version: Some(Fence(1)),
        }
        .into(),
        state_machine::CopyEnvironments { repo, environments: Vec::new() }.into(),
        state_machine::DisableRepo { repo }.into(),
        state_machine::UpdateLinkedRepo {
            repo,
            facts: Some(facts),
            is_missing: false,
            access: Some(access),
            pushes_checked_until: Some(Timestamp(1)),
        }
        .into(),
        state_machine::SetPublic { repo, is_public: true }.into(),
        state_machine::ReportContact {
            repo,
            kind: ContactKind::Status,
            error: Some(text()),
            is_of_connection: true,
        }
        .into(),
        state_machine::RerunFromForge {
            rerun: rerun.clone(),
            scope: Some(cluster_state::RerunScope::Job(1)),
        }
        .into(),
        state_machine::PutPrefixSecret {
            prefix: text(),
            name: text(),
            value: Some(sealed()),
            limits: Some(Default::default()),
        }
        .into(),
        state_machine::RemovePrefixSecret { prefix: text(), name: text() }.into(),
        state_machine::PutPrefixVariable { prefix: text(), name: text(), value: text() }.into(),
        state_machine::RemovePrefixVariable { prefix: text(), name: text() }.into(),
        state_machine::RecordAction {
            action: text(),
            target: text(),
            repo: "a/b".parse().ok(),
            refusal: Some(text()),
        }
        .into(),
        state_machine::RecordRefusedSignIn { connection: name, name: text(), address, refusal: text() }
            .into(),
        state_machine::RecordJobSecrets { node, attempt: ATTEMPT, names: vec![text()] }.into(),
        state_machine::ArchiveAudit { node, first: 1, last: 2, blob, places }.into(),
        state_machine::RerunFresh { rerun, scope: None }.into(),
        state_machine::AcceptTrial {
            repo: RepoId(1),
            trial: domain::Trial { delivery: DeliveryId(2), base: text(), has_secrets: true },
            event: domain::Event::new(domain::EventKind::Push).into(),
            path: text(),
            pack: [3].into(),
        }
        .into(),
    ])
}

fn commands_of_shells() -> Vec<Command> {
    let rerun =
        state_machine::Rerun { id: RunId(1), of: RunId(2), sender: "t".to_owned(), key: "t".to_owned() };
    let size = domain::TerminalSize { rows: 24, columns: 80 };
    let terminal = Some(domain::Terminal { kind: "xterm".to_owned(), size });
    let program = domain::ShellProgram { command: vec!["sh".to_owned()], terminal };
    vec![
        state_machine::RerunDebug { rerun, scope: None, is_fresh: true, keep_seconds: 60 }.into(),
        state_machine::KeepAttempt { attempt: ATTEMPT, fence: Fence(3), node: NodeId(1) }.into(),
        state_machine::ReleaseJob { job: JOB }.into(),
        state_machine::EnterJob { id: domain::ShellId(4), attempt: ATTEMPT, program }.into(),
    ]
}

fn commands_of_provenance() -> Vec<Command> {
    let key =
        domain::ProvenanceKey { public: [1].into(), private: Sealed([2].into()), created_at: Timestamp(3) };
    let blob = domain::Blob { digest: [4; 32], size: 5 };
    let job = JobId { run: RunId(6), index: 7 };
    let segment = domain::StatementSegment { blob, statements: 8, signed_at: Timestamp(9) };
    let segment = Some(state_machine::NewSegment {
        segment,
        node: NodeId(10),
        places: vec![domain::CopyLocation::Bucket],
    });
    let attempts = vec![(AttemptId { job, number: 1 }, Some(domain::FileCounts { same: 11, different: 12 }))];
    vec![
        state_machine::CreateProvenanceKey(key.clone()).into(),
        state_machine::RotateProvenanceKey(key).into(),
        state_machine::AddStatements { attempts, segment: segment.clone() }.into(),
        state_machine::ReplaceSegments { old: vec![(13, blob)], merged: segment }.into(),
        state_machine::RebuildJob {
            id: RunId(14),
            job,
            with_secrets: true,
            on_any_node: false,
            sender: Some("ann".to_owned()),
            key: "k".to_owned(),
        }
        .into(),
    ]
}

fn commands_of_workers() -> Vec<Command> {
    let pool = || "pool".to_owned();
    let name = || planner::machine_name("pool", 1).expect("a name");
    let token = state_machine::CreateJoinToken {
        id: TokenId(2),
        name: "t".to_owned(),
        hash: [3; 32],
        expires_at: Timestamp(4),
    };
    let settings = domain::PoolSettings {
        provider: Some("cloud".to_owned()),
        min: 5,
        max: 6,
        labels: ["linux".to_owned()].into_iter().collect(),
        capacity: Capacity { resources: Resources { cpu_millis: 7, memory_mib: 8 }, slots: 9 },
        properties: Default::default(),
        is_single_job: true,
        cooldown_seconds: 10,
        idle_seconds: 11,
        start_seconds: 12,
        chosen_trust: None.into(),
    };
    vec![
        state_machine::CreateWorkerToken {
            token,
            grant: domain::WorkerGrant { pool: pool(), is_reusable: true },
        }
        .into(),
        state_machine::LinkWorker { worker: NodeId(13), peer: NodeId(14), claim: None.into() }.into(),
        state_machine::RemoveWorker { node: NodeId(15) }.into(),
        state_machine::PutPool(settings.into()).into(),
        state_machine::RemovePool { name: pool(), is_forced: true }.into(),
        state_machine::AddMachines { pool: pool(), counted: 16, machines: vec![(name(), [17; 32])] }.into(),
        state_machine::RetireMachine { name: name(), failure: Some("late".to_owned()) }.into(),
        state_machine::ForgetMachine { name: name() }.into(),
        state_machine::ReportPool { pool: pool(), why: "quota".to_owned() }.into(),
    ]
}

fn commands_of_machines() -> Vec<Command> {
    let built = domain::BuiltImage {
        tag: "tag".to_owned(),
        recipe: "recipe".to_owned(),
        version: "0.4.0".to_owned(),
        blob: domain::Blob { digest: [1; 32], size: 2 },
        built_at: Timestamp(3),
        missing: vec!["Go: no mirror".to_owned()],
    };
    let image =
        domain::ImageKey { name: "ubuntu-latest".into(), arch: "amd64".into(), pool: Some("a".into()) };
    vec![
        state_machine::SwitchPreset {
            to: domain::replay::Preset::V0_4,
            includes_cluster: true,
            repos: vec![RepoId(1)],
        }
        .into(),
        state_machine::ReportImage {
            node: NodeId(1),
            image,
            report: state_machine::ImageReport::Built(built),
        }
        .into(),
        state_machine::RefreshImages.into(),
        state_machine::SetTime { to: Timestamp(7) }.into(),
        state_machine::StartRerun {
            id: RunId(1),
            of: RunId(2),
            scope: Some(RerunScope::Job(3)),
            options: domain::RerunOptions { is_fresh: true, debug_seconds: Some(60) },
            sender: "t".to_owned(),
            is_from_forge: false,
            key: "k".to_owned(),
        }
        .into(),
        state_machine::StoreSecret {
            scope: cluster_state::ValueScope::Environment(RepoId(1), "live".to_owned()),
            name: "N".to_owned(),
            value: Some(sealed()),
            limits: Some(domain::SecretLimits::default()),
        }
        .into(),
        state_machine::DeleteSecret {
            scope: cluster_state::ValueScope::Repo(RepoId(1)),
            name: "N".to_owned(),
        }
        .into(),
        state_machine::StoreVariable {
            scope: cluster_state::ValueScope::Prefix("acme/".to_owned()),
            name: "N".to_owned(),
            value: "v".to_owned(),
        }
        .into(),
        state_machine::DeleteVariable {
            scope: cluster_state::ValueScope::Repo(RepoId(1)),
            name: "N".to_owned(),
        }
        .into(),
    ]
}

fn commands_of_the_way_back() -> Vec<Command> {
    let token = CreateToken {
        id: TokenId(1),
        name: "n".to_owned(),
        hash: [2; 32],
        right: Right::Admin,
        expires_at: None,
        grant: None.into(),
    };
    let file = BackupFile {
        name: "f".to_owned(),
        cluster: ClusterId(1),
        index: 2,
        at: Timestamp(3),
        size: 4,
        is_damaged: true,
    };
    let failure = Some(BackupFailure::Verification("w".to_owned()));
    let folder = BackupFolder { path: "p".to_owned(), files: vec![file], failure }.into();
    vec![
        CreateLocalToken { node: NodeId(1), token }.into(),
        ReportBackups { node: NodeId(1), is_bucket: true, folder }.into(),
    ]
}

fn commands_of_proofs() -> Vec<Command> {
    let key = domain::IdentityKey { modulus: [1].into(), exponent: [2].into(), private: Sealed([3].into()) };
    let policy = domain::WorkflowPolicy {
        events: Some(vec![domain::EventKind::Push]),
        actions: Some(vec!["a/*".to_owned()]),
        needs_pins: true,
        permissions: Some([("contents".to_owned(), false)].into()),
        is_enforced: true,
    };
    vec![
        state_machine::CreateIdentityKey(key.clone()).into(),
        state_machine::RotateIdentityKey { key, delay_seconds: 4, revokes: true }.into(),
        state_machine::PutWorkflowPolicy { repos: "*".to_owned(), policy: policy.into() }.into(),
        state_machine::RemoveWorkflowPolicy { repos: "*".to_owned() }.into(),
    ]
}

fn commands_of_verdicts() -> Vec<Command> {
    let influence = domain::Influence {
        cause: domain::InfluenceCause::Source("refs/heads/other".into()),
        level: domain::TrustLevel::Branch,
    };
    vec![
        state_machine::AddInfluences {
            attempt: ATTEMPT,
            fence: Fence(9),
            node: NodeId(1),
            influences: vec![influence],
        }
        .into(),
        state_machine::MountVolumes {
            attempt: ATTEMPT,
            fence: Fence(9),
            node: NodeId(1),
            volumes: Arc::new(domain::MountedVolumes {
                set: domain::VolumeSet { scope: domain::VolumeScope::ProtectedRefs, generation: 2 },
                names: vec!["data".to_owned()],
            }),
        }
        .into(),
        state_machine::AcceptForgeDispatch(Box::new(state_machine::AcceptDelivery {
            id: DeliveryId(1),
            repo: RepoId(1),
            key: "github:1".to_owned(),
            digest: [2; 32],
            event: domain::Event::new(domain::EventKind::WorkflowDispatch),
            only_path: "ci.yml".to_owned(),
        }))
        .into(),
        state_machine::BindGroups { connection: "forge".into(), ids: [("acme".to_owned(), 7)].into() }.into(),
        state_machine::SwitchRepo { repo: RepoId(1), is_enabled: false }.into(),
        state_machine::SwitchWorkflow { repo: RepoId(1), path: "ci.yml".into(), is_enabled: false }.into(),
        state_machine::MoveRefs {
            repo: RepoId(1),
            moves: vec![cluster_state::RefMove::end_of_first_list()],
            deliveries: Vec::new(),
        }
        .into(),
        state_machine::SetProtectedBranches { repo: RepoId(1), names: vec!["release".to_owned()] }.into(),
        state_machine::SetShadow { repo: RepoId(1), shadow: Some(domain::Shadow { has_secrets: true }) }
            .into(),
        state_machine::ContinueRunNumbers { repo: RepoId(1), path: "ci.yml".to_owned(), last: 41 }.into(),
        state_machine::DeleteRun { run: RunId(1) }.into(),
        state_machine::DeleteLogs { run: RunId(1), job: Some(2) }.into(),
        state_machine::DeleteRunArtifact { run: RunId(1), name: "a".into() }.into(),
        state_machine::ChooseMail {
            address: Some("a@b".to_owned()),
            on_failure: Some(false),
            on_approval: None,
        }
        .into(),
        state_machine::ClosePullRequest { runs: vec![RunId(1)] }.into(),
        state_machine::DeploymentSent {
            job: domain::JobId { run: RunId(1), index: 2 },
            fence: Fence(3),
            result: state_machine::DeploymentResult::Refused("why".to_owned()),
        }
        .into(),
    ]
}

fn commands_of_old_runs() -> Vec<Command> {
    let blob = Blob { digest: [1; 32], size: 2 };
    let kind = OutputKind::Artifacts(Some(Timestamp(3)));
    let quota_bytes = [(Some(RepoId(1)), 5)].into();
    let output = ArchivedOutput { bundle: Some(blob), bundled: 4, single: vec![blob], quota_bytes };
    let outputs = [(kind, output)].into();
    let segment =
        HistorySegment { records: blob, runs: 1, newest_run: RunId(5), finished_at: Timestamp(6), outputs };
    let copies = vec![([1; 32], CopyLocation::Node(NodeId(1)))];
    let records = vec![Record::Log(ATTEMPT, SealedLog { blob, frame_bytes: 7 })];
    vec![
        ArchiveRuns { groups: vec![(vec![RunId(5)], 8)], segment: Arc::new(segment), copies: copies.clone() }
            .into(),
        RestoreRuns {
            segment: 9,
            old_records: blob,
            group: RunGroup { records },
            single: [(OutputKind::Logs, blob)].into(),
            new_records: Some(blob),
            new_bundles: vec![(OutputKind::Files, blob)],
            copies,
        }
        .into(),
        ExpireHistory { segments: vec![9], outputs: vec![(10, kind)] }.into(),
        ExpireLogs { runs: vec![RunId(5)] }.into(),
    ]
}

fn commands_of_upkeep() -> Vec<Command> {
    let removal = ExpireHistory { segments: vec![9], outputs: vec![(10, OutputKind::Logs)] };
    vec![
        RelieveDisk { node: NodeId(1), step: ReliefStep::ShortenHistory(removal) }.into(),
        AcceptPossibleRepeat(Box::new(AcceptDelivery {
            id: DeliveryId(1),
            repo: RepoId(2),
            key: "k".to_owned(),
            digest: [3; 32],
            event: event(),
            only_path: String::new(),
        }))
        .into(),
        DropObjects { digests: vec![[2; 32]] }.into(),
        state_machine::CommitStatusSent {
            key: (RepoId(2), "c".into(), "n".into()),
            fence: Fence(4),
            should_resend: true,
        }
        .into(),
        state_machine::PrioritizeRun { run: RunId(1) }.into(),
        state_machine::KeepDownload {
            node: NodeId(1),
            key: domain::DownloadKey::Action { url: "u".to_owned(), git_ref: "v".to_owned() },
            download: domain::KeptDownload {
                blob: Blob { digest: [2; 32], size: 3 },
                commit: "c".to_owned(),
                full_ref: "r".to_owned(),
                confirmed_at: Timestamp(4),
            },
        }
        .into(),
        state_machine::PutJobSchedule {
            name: "n".into(),
            cron: "c".to_owned(),
            zone: "z".to_owned(),
            job: domain::ScheduledJob { request: "r".to_owned(), run: new_run() }.into(),
        }
        .into(),
        state_machine::RemoveJobSchedule { name: "n".into() }.into(),
        state_machine::TickJobSchedule {
            name: "n".into(),
            due: Timestamp(1),
            run: RunId(2),
            max_open_jobs: 3,
        }
        .into(),
        state_machine::StartRollback {
            id: RunId(1),
            to: JobId { run: RunId(2), index: 3 },
            reason: "r".to_owned(),
            sender: "t".to_owned(),
            key: "k".to_owned(),
        }
        .into(),
        StatementsErased { scopes: vec![(RunId(5), Some("n".into()))] }.into(),
        state_machine::ChangeNetworkList {
            target: domain::ListTarget::new("a/*", domain::ListedJobs::environment("live")),
            change: domain::ListChange::AddHosts {
                hosts: "*.a.test:443".parse().into_iter().collect(),
                mode: Some(domain::StoredMode::Warn),
            },
        }
        .into(),
        state_machine::SetRepoOptions {
            repo: RepoId(2),
            reuses_setup: Some(true),
            retries_flaky: Some(false),
            cancels_replaced: None,
            others: Default::default(),
        }
        .into(),
    ]
}

pub(super) fn replies() -> Vec<Reply> {
    let text = || "x".to_owned();
    vec![
        Reply::Done,
        Reply::Delivery { id: DeliveryId(1), duplicate: true },
        Reply::Run { id: RunId(1), number: 2, duplicate: false },
        Reply::Repo { id: RepoId(1), existed: true },
        Reply::Placed { placed: 1, refused: vec![(JOB, Refusal::QueueFull { open: 1, limit: 2 })] },
        Reply::Refused(Refusal::NotFound { what: text(), id: text() }),
        Reply::Refused(Refusal::StaleFence { given: Fence(1), present: Fence(2) }),
        Reply::Refused(Refusal::NumbersTaken { given: 1, present: 2 }),
        Reply::Refused(Refusal::WrongState { what: text(), state: text(), wanted: text() }),
        Reply::Refused(Refusal::NodeUnfit { node: NodeId(1), why: text() }),
        Reply::Refused(Refusal::KeyConflict { key: text() }),
        Reply::Refused(Refusal::QueueFull { open: 1, limit: 2 }),
        Reply::Refused(Refusal::Invalid { field: text(), why: text() }),
        Reply::Refused(Refusal::NameTaken { what: text(), name: text(), owner: text() }),
        Reply::Refused(Refusal::AlreadyDone { what: text() }),
        Reply::Refused(Refusal::TooManyOpen { scope: text(), open: 1, more: 2, limit: 3 }),
        Reply::Refused(Refusal::NotRebuildable { job: text(), why: text() }),
    ]
}
