//! A command that has replaced others means the same in its released form.

use cluster_state::{RerunScope, ValueScope};
use domain::{Release, RepoId, RerunOptions, RunId, Sealed, SecretLimits};
use state_machine::internals::in_current_form;
use state_machine::{Command, DeleteSecret, DeleteVariable, Rerun, StartRerun, StoreSecret, StoreVariable};

/// Checks that release 0.3 can read the released form of a command, and that it translates back to the command.
fn assert_same_meaning<C: Clone + Into<Command>>(command: C, for_release: fn(C, Release) -> Command) {
    let released = for_release(command.clone(), Release::THIRD);
    assert!(released.since() <= Release::THIRD, "{released:?}");
    assert_eq!(*in_current_form(&released), command.into());
}

#[test]
fn every_rerun_means_the_same_in_its_released_form() {
    let plain = StartRerun::from(Rerun { id: RunId(2), of: RunId(1), sender: "ada".into(), key: "k".into() });
    for scope in [None, Some(RerunScope::Failed), Some(RerunScope::Job(3))] {
        let mut all = vec![StartRerun { scope, is_from_forge: true, ..plain.clone() }];
        for (is_fresh, debug_seconds) in [(false, None), (true, None), (false, Some(9)), (true, Some(9))] {
            all.push(StartRerun {
                scope,
                options: RerunOptions { is_fresh, debug_seconds },
                ..plain.clone()
            });
        }
        for rerun in all {
            assert_same_meaning(rerun, StartRerun::for_release);
        }
    }
}

#[test]
fn every_change_of_a_secret_means_the_same_in_its_released_form() {
    let value = Some(Sealed([1].into()));
    let limits = Some(SecretLimits { refs: vec!["main".into()], ..SecretLimits::default() });
    for scope in [
        ValueScope::Prefix("acme/".into()),
        ValueScope::Repo(RepoId(1)),
        ValueScope::Environment(RepoId(1), "Live".into()),
    ] {
        for (value, limits) in [(&value, &None), (&None, &limits), (&value, &limits)] {
            let store = StoreSecret {
                scope: scope.clone(),
                name: "A".into(),
                value: value.clone(),
                limits: limits.clone(),
            };
            assert_same_meaning(store, StoreSecret::for_release);
        }
        assert_same_meaning(DeleteSecret { scope, name: "A".into() }, DeleteSecret::for_release);
    }
}

#[test]
fn every_change_of_a_variable_means_the_same_in_its_released_form() {
    for scope in [
        ValueScope::Prefix("acme/".into()),
        ValueScope::Repo(RepoId(1)),
        ValueScope::Environment(RepoId(1), "Live".into()),
    ] {
        let store = StoreVariable { scope: scope.clone(), name: "A".into(), value: "1".into() };
        assert_same_meaning(store, StoreVariable::for_release);
        assert_same_meaning(DeleteVariable { scope, name: "A".into() }, DeleteVariable::for_release);
    }
}
