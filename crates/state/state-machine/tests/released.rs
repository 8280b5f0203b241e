//! A released command means the same as the command that has replaced it.

use cluster_state::{RerunScope, ValueScope};
use domain::{RepoId, RerunOptions, RunId, Sealed, SecretLimits};
use state_machine::internals::in_current_form;
use state_machine::{
    Command, DeleteSecret, DeleteVariable, PutEnvironmentSecret, PutEnvironmentVariable, PutLimitedSecret,
    PutPrefixSecret, PutPrefixVariable, PutSecret, PutVariable, RemoveEnvironmentSecret,
    RemoveEnvironmentVariable, RemovePrefixSecret, RemovePrefixVariable, RemoveSecret, RemoveVariable, Rerun,
    RerunDebug, RerunFresh, RerunFromForge, RerunJobs, StartRerun, StoreSecret, StoreVariable,
};

const REPO: RepoId = RepoId(1);
const NAME: &str = "A";
const PREFIX: &str = "acme/";
const ENVIRONMENT: &str = "Live";

fn assert_same_meaning(released: impl Into<Command>, current: impl Into<Command>) {
    assert_eq!(*in_current_form(&released.into()), current.into());
}

fn of_prefix() -> ValueScope {
    ValueScope::Prefix(PREFIX.into())
}

fn of_environment() -> ValueScope {
    ValueScope::Environment(REPO, ENVIRONMENT.into())
}

#[test]
fn released_reruns_keep_their_scope_and_options() {
    let rerun = || Rerun { id: RunId(2), of: RunId(1), sender: "ada".into(), key: "k".into() };
    let start = |scope, is_fresh, debug_seconds| StartRerun {
        id: RunId(2),
        of: RunId(1),
        scope,
        options: RerunOptions { is_fresh, debug_seconds },
        sender: "ada".into(),
        is_from_forge: false,
        key: "k".into(),
    };

    assert_same_meaning(rerun(), start(None, false, None));
    let Rerun { id, of, sender, key } = rerun();
    let jobs = RerunJobs { id, of, scope: RerunScope::Failed, sender, key };
    assert_same_meaning(jobs, start(Some(RerunScope::Failed), false, None));

    for scope in [None, Some(RerunScope::Failed), Some(RerunScope::Job(3))] {
        let from_forge = StartRerun { is_from_forge: true, ..start(scope, false, None) };
        assert_same_meaning(RerunFromForge { rerun: rerun(), scope }, from_forge);
        assert_same_meaning(RerunFresh { rerun: rerun(), scope }, start(scope, true, None));
        for is_fresh in [false, true] {
            let debug = RerunDebug { rerun: rerun(), scope, is_fresh, keep_seconds: 9 };
            assert_same_meaning(debug, start(scope, is_fresh, Some(9)));
        }
    }
}

#[test]
fn released_changes_of_secrets_keep_their_scope_value_and_limits() {
    let sealed = || Sealed([1].into());
    let limits = || SecretLimits { refs: vec!["main".into()], ..SecretLimits::default() };
    let store = |scope, value, limits| StoreSecret { scope, name: NAME.into(), value, limits };

    let put = PutSecret { repo: REPO, name: NAME.into(), value: sealed() };
    assert_same_meaning(put, store(ValueScope::Repo(REPO), Some(sealed()), None));
    let put = PutEnvironmentSecret {
        repo: REPO,
        environment: ENVIRONMENT.into(),
        name: NAME.into(),
        value: sealed(),
    };
    assert_same_meaning(put, store(of_environment(), Some(sealed()), None));

    for (value, limits) in [(Some(sealed()), None), (None, Some(limits())), (Some(sealed()), Some(limits()))]
    {
        let put = PutPrefixSecret {
            prefix: PREFIX.into(),
            name: NAME.into(),
            value: value.clone(),
            limits: limits.clone(),
        };
        assert_same_meaning(put, store(of_prefix(), value, limits));
    }
    for value in [None, Some(sealed())] {
        for (environment, scope) in
            [(None, ValueScope::Repo(REPO)), (Some(ENVIRONMENT.into()), of_environment())]
        {
            let put = PutLimitedSecret {
                repo: REPO,
                environment,
                name: NAME.into(),
                value: value.clone(),
                limits: limits(),
            };
            assert_same_meaning(put, store(scope, value.clone(), Some(limits())));
        }
    }
}

#[test]
fn released_removals_of_secrets_keep_their_scope() {
    let delete = |scope| DeleteSecret { scope, name: NAME.into() };

    assert_same_meaning(RemoveSecret { repo: REPO, name: NAME.into() }, delete(ValueScope::Repo(REPO)));
    assert_same_meaning(RemovePrefixSecret { prefix: PREFIX.into(), name: NAME.into() }, delete(of_prefix()));
    let remove = RemoveEnvironmentSecret { repo: REPO, environment: ENVIRONMENT.into(), name: NAME.into() };
    assert_same_meaning(remove, delete(of_environment()));
}

#[test]
fn released_changes_of_variables_keep_their_scope() {
    let store = |scope| StoreVariable { scope, name: NAME.into(), value: "1".into() };
    let delete = |scope| DeleteVariable { scope, name: NAME.into() };

    let put = PutVariable { repo: REPO, name: NAME.into(), value: "1".into() };
    assert_same_meaning(put, store(ValueScope::Repo(REPO)));
    let put = PutPrefixVariable { prefix: PREFIX.into(), name: NAME.into(), value: "1".into() };
    assert_same_meaning(put, store(of_prefix()));
    let put = PutEnvironmentVariable {
        repo: REPO,
        environment: ENVIRONMENT.into(),
        name: NAME.into(),
        value: "1".into(),
    };
    assert_same_meaning(put, store(of_environment()));

    assert_same_meaning(RemoveVariable { repo: REPO, name: NAME.into() }, delete(ValueScope::Repo(REPO)));
    assert_same_meaning(
        RemovePrefixVariable { prefix: PREFIX.into(), name: NAME.into() },
        delete(of_prefix()),
    );
    let remove = RemoveEnvironmentVariable { repo: REPO, environment: ENVIRONMENT.into(), name: NAME.into() };
    assert_same_meaning(remove, delete(of_environment()));
}
