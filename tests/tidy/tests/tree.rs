//! Runs all rules on the files of this repository.

use tidy::tree::{self, File};
use tidy::{
    Violation, boundaries, conventions, documents, floors, loops, manifests, modules, report, skips, texts,
};

fn check(rule: impl Fn(&[File]) -> Vec<Violation>) {
    let files = tree::files().expect("failed to read the files of the repository");
    assert!(files.len() > 20, "only {} files found in {}", files.len(), tree::root().display());
    let found = rule(&files);
    assert!(found.is_empty(), "{} violations\n{}", found.len(), report(found));
}

fn check_each(rule: impl Fn(&File) -> Vec<Violation>) {
    check(|files| files.iter().flat_map(&rule).collect());
}

#[test]
fn modules_have_a_description() {
    check_each(modules::head);
}

#[test]
fn files_are_short() {
    check_each(modules::size);
}

#[test]
fn every_file_of_tests_runs() {
    check(modules::unlisted_tests);
    check(modules::tests_without_a_binary);
}

#[test]
fn crates_use_only_what_they_may() {
    check_each(boundaries::never);
}

#[test]
fn libraries_are_named_only_in_their_files() {
    check_each(boundaries::homes);
}

#[test]
fn attempts_see_neither_the_whole_state_nor_shared_files() {
    check_each(boundaries::confined);
}

#[test]
fn code_asks_for_capabilities() {
    check_each(boundaries::releases);
}

#[test]
fn code_has_no_forbidden_patterns() {
    check_each(conventions::habits);
}

#[test]
fn each_let_binds_one_value() {
    check_each(conventions::tuple_bindings);
}

#[test]
fn background_loops_report_to_health() {
    check_each(loops::unreported);
}

#[test]
fn no_test_skips_itself() {
    check_each(skips::self_skips);
}

#[test]
fn every_crate_uses_the_lints_of_the_workspace() {
    check_each(manifests::lints);
}

#[test]
fn every_debug_assertion_runs() {
    check(manifests::debug_assertions);
}

#[test]
fn dependencies_between_crates_are_allowed() {
    check_each(manifests::arrows);
}

#[test]
fn no_crate_uses_a_higher_floor() {
    check(|_| floors::order());
}

#[test]
fn tests_named_in_documents_exist() {
    check(documents::tests);
    check(documents::promises);
}

#[test]
fn files_name_no_registry() {
    check_each(texts::registries);
}

#[test]
fn files_name_no_machine_path() {
    check_each(texts::machine_paths);
}

#[test]
fn files_have_no_markers_of_unfinished_work() {
    check_each(texts::unfinished_work);
}

#[test]
fn links_in_documents_work() {
    check(documents::links);
}

#[test]
fn paths_named_in_documents_exist() {
    check(documents::paths);
}

#[test]
fn pages_are_short() {
    check_each(documents::length);
}

#[test]
fn only_the_core_knows_old_rules() {
    check_each(boundaries::old_rules);
}

#[test]
fn decisions_have_unique_numbers() {
    check(documents::decisions);
}
