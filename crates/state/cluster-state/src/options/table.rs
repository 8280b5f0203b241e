//! The table of a repository's options. docs/internals/add-a-setting.md says how to add one.
//!
//! Never change the key, flag or type of a released row, because programs rely on them. Old logs also rely on its
//! default, so a new default needs a migration.

use domain::Release;

use super::Lift::{Becomes, When};
use super::Literal::*;
use super::NewSource::{Keeps, KeepsIfOff};
use super::{RepoOption, Row};
use crate::protections::{fetches_more, holds_fewer_senders, shares_with_more, trusts_more_refs};

macro_rules! options {
    ($($heading:literal { $($name:ident: $type:ty = $row:expr;)* })*) => {
        $($(pub static $name: RepoOption<$type> = $row;)*)*

        /// The rows, under the headings of the repository's settings page.
        pub static GROUPS: &[(&str, &[&Row])] = &[$(($heading, &[$(&$name.row),*])),*];
    };
}

options! {
    "Runs" {
        REUSE_SETUP: bool = RepoOption::new(
            "reuse_setup",
            Release::THIRD,
            "Reuse set-ups",
            "Start jobs from a snapshot of their set-up, and keep their compiled objects and downloads.",
        )
        .for_maintainers()
        .on_new_source(KeepsIfOff)
        .default(Flag(true));

        RETRY_FLAKY: bool = RepoOption::new(
            "retry_flaky",
            Release::FIFTH,
            "Retry flaky tests",
            "Retry a job once if all its failed tests are known to be flaky. Deployments are never retried.",
        )
        .for_maintainers();

        CANCEL_REPLACED: bool = RepoOption::new(
            "cancel_replaced",
            Release::FIFTH,
            "Cancel replaced runs",
            "Cancel the runs that a newer commit replaces, unless they may deploy or publish, or their branch \
             is protected.",
        )
        .for_maintainers();

        KEEP_VOLUMES: bool = RepoOption::new(
            "keep_volumes",
            Release::SEVENTH,
            "Keep volumes",
            "Keep named volumes for later jobs also under GitHub's hosted labels, such as ubuntu-latest.",
        )
        .for_maintainers();

        LABELS: Vec<String> = RepoOption::new(
            "labels",
            Release::FIRST,
            "Labels",
            "Add these labels to every job: at most 64, each of 1 to 100 bytes without spaces.",
        )
        .flag("label")
        .on_new_source(Keeps);
    }

    "Checks" {
        BUILDS_MERGE: bool = RepoOption::new(
            "builds_merge",
            Release::THIRD,
            "Build the merge",
            "Build each pull request as merged into its base, rather than its head.",
        )
        .flag("build-merge")
        .on_new_source(Keeps)
        .default(Flag(true));

        COMBINED_STATUS: bool = RepoOption::new(
            "combined_status",
            Release::FIFTH,
            "Combined status",
            "Send the commit status `troupe`, which covers all workflows of a commit.",
        )
        .on_new_source(Keeps)
        .default(Flag(true));

        JOB_STATUSES: bool = RepoOption::new(
            "job_statuses",
            Release::THIRD,
            "Job statuses",
            "Send a commit status for each job too, so that single jobs can be required.",
        )
        .on_new_source(Keeps)
        .default(Flag(true));

        SHARES_STATUS_NAMES: bool = RepoOption::new(
            "shares_status_names",
            Release::THIRD,
            "Shared status names",
            "Name the commit statuses of a merge queue like those of pull requests.",
        )
        .flag("share-status-names")
        .on_new_source(Keeps)
        .default(Flag(true));

        QUOTE_FAILURES: String = RepoOption::new(
            "quote_failures",
            Release::SIXTH,
            "Quote failures",
            "Choose when statuses and checks quote the log of a failed job. With auto they do, unless the forge may \
             show them to people who cannot read the log.",
        )
        .one_of(&["auto", "always", "never"])
        .default(Text("auto"))
        .protects(Becomes(Text("always")), "quotes its logs to everybody who can read it in the forge");

        FAILURE_COMMENT: bool = RepoOption::new(
            "failure_comment",
            Release::SIXTH,
            "Comment on failures",
            "Give a pull request one comment that says why its runs have failed, and keep it up to date.",
        )
        .for_maintainers();

        PUBLIC_BADGES: bool = RepoOption::new(
            "public_badges",
            Release::SECOND,
            "Public badges",
            "Let anyone read the badges, without a token.",
        )
        .safe_if(false)
        .protects_in_files(Becomes(Flag(true)), "shows its badges to anyone");
    }

    "Trust" {
        APPROVE_FORKS: bool = RepoOption::new(
            "approve_forks",
            Release::FIRST,
            "Forks need approval",
            "Hold the runs for commits from forks until somebody approves them.",
        )
        .default(Flag(true))
        .safe_if(true)
        .protects(Becomes(Flag(false)), "runs the pull requests of forks without approval");

        HELD_SENDERS: Vec<String> = RepoOption::new(
            "held_senders",
            Release::SIXTH,
            "Senders that need approval",
            "Hold the runs that these accounts of the forge start, such as coding agents, until somebody approves them.",
        )
        .flag("held-sender")
        .on_new_source(Keeps)
        .protects(When(holds_fewer_senders), "no longer holds the runs of all senders that it has listed")
        .default(List(&["Copilot", "copilot-swe-agent[bot]", "anthropic-code-agent[bot]", "openai-code-agent[bot]"]));

        APPROVE_PUBLIC_TARGETS: bool = RepoOption::new(
            "approve_public_targets",
            Release::SIXTH,
            "pull_request_target needs approval",
            "While the repository is public, hold the runs for pull_request_target until somebody approves them.",
        )
        .on_new_source(Keeps)
        .protects(Becomes(Flag(false)), "runs pull_request_target with secrets for anybody's pull request")
        .default(Flag(true));

        PROTECTED_REFS: Vec<String> = RepoOption::new(
            "protected_refs",
            Release::THIRD,
            "Protected refs",
            "Trust these branches or full refs like the default branch, such as release/* or refs/tags/v*. A \
             pattern that begins with ! excludes. Without any, a connected forge decides.",
        )
        .flag("protected-ref")
        .protects(When(trusts_more_refs), "trusts other refs like its default branch");

        SEPARATE_VOLUMES: bool = RepoOption::new(
            "separate_volumes",
            Release::THIRD,
            "Separate volumes",
            "Give protected refs their own named volumes, and give outside events none.",
        )
        .protects(Becomes(Flag(false)), "shares volumes between branches and protected refs")
        .default(Flag(true));

        ROOTLESS_DOCKER: String = RepoOption::new(
            "rootless_docker",
            Release::FOURTH,
            "Rootless Docker",
            "Choose which runs get a rootless Docker engine. Trusted means all but those for forks and outside \
             events.",
        )
        .one_of(&["off", "trusted", "all"])
        .optional()
        .on_new_source(KeepsIfOff)
        .protects(Becomes(Text("all")), "gives a Docker engine to forks and outside events")
        .default(Text("trusted"));

        DOCKER: bool = RepoOption::new(
            "docker",
            Release::SECOND,
            "Docker with root",
            "Give jobs a Docker engine with root instead of a rootless one. Whoever can push can then become \
             root on the nodes. Forks and outside events never get such an engine. Giving false to the command \
             or the API also turns rootless Docker off, unless somebody has chosen a value for that.",
        )
        .safe_if(false)
        .protects(Becomes(Flag(true)), "lets its jobs become root on their nodes");

        SHELLS: bool = RepoOption::new(
            "shells",
            Release::FOURTH,
            "Shells",
            "Let people open shells in its jobs.",
        )
        .default(Flag(true))
        .on_new_source(Keeps)
        .protects(Becomes(Flag(true)), "allows shells");

        TRIALS: bool = RepoOption::new(
            "trials",
            Release::FOURTH,
            "Trials",
            "Let people run their working tree as a trial.",
        )
        .default(Flag(true))
        .on_new_source(Keeps)
        .protects(Becomes(Flag(true)), "allows trials");

        SUBMODULES: Option<Vec<String>> = RepoOption::new(
            "submodules",
            Release::THIRD,
            "Private submodules",
            "Let its credentials fetch submodules and large files from these repositories of the same server: \
             paths such as acme/lib, prefixes such as acme/*, or URLs.",
        )
        .flag("submodule")
        .protects_in_files(When(fetches_more), "fetches other repositories with its credentials")
        .default(EmptyList);

        SHARES_ACTIONS: bool = RepoOption::new(
            "shares_actions",
            Release::SECOND,
            "Shares its actions",
            "Let other repositories use its actions and workflows, even if it is private. Runs for forks never \
             use the actions of a private repository.",
        )
        .flag("share-actions")
        .safe_if(false)
        .protects_in_files(Becomes(Flag(true)), "lets other repositories read its actions");

        SHARES_ACTIONS_WITH: Option<Vec<String>> = RepoOption::new(
            "shares_actions_with",
            Release::THIRD,
            "Shares them with",
            "Share its actions with these repositories: names such as acme/web, or prefixes such as acme/*.",
        )
        .flag("share-with")
        .protects_in_files(When(shares_with_more), "lets other repositories read its actions")
        .default(SameOwner);
    }
}
