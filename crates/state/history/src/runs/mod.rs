//! The index of old runs. It has each group's frame, so that a peer answers from its own disk.

pub(crate) mod deployments;
pub(crate) mod filter;
pub(crate) mod hosts;
pub(crate) mod query;
pub(crate) mod rows;
mod search;
pub(crate) mod signatures;
mod sql;
pub(crate) mod term;
mod texts;
mod tokens;

/// Ids are big endian, so they sort as in the state. `repo` is empty for ad hoc runs. The columns that end in `_key` are
/// in lower case. `artifacts` is `/NAME/:ID/` for each artifact; no name has one of these signs.
pub(crate) const TABLES: &str = "
    CREATE TABLE groups (
        id INTEGER PRIMARY KEY, source INTEGER NOT NULL REFERENCES sources ON DELETE CASCADE, frame BLOB NOT NULL
    );
    CREATE INDEX groups_by_source ON groups (source);

    CREATE TABLE runs (
        repo BLOB NOT NULL, id BLOB NOT NULL, grp INTEGER NOT NULL REFERENCES groups ON DELETE CASCADE,
        is_listed INTEGER, words_key TEXT, head TEXT, outcome TEXT, event TEXT, git_ref TEXT, pull_branch TEXT,
        sender_key TEXT, rerun_by_key TEXT, name_key TEXT, path_key TEXT, file_key TEXT, path TEXT,
        is_trial INTEGER, counts_for_ref INTEGER, jobs INTEGER, number INTEGER, github_id INTEGER, delivery BLOB,
        status_commit TEXT, artifacts TEXT, github_run_number INTEGER, pull_request INTEGER, created_at INTEGER,
        detail INTEGER, is_protected INTEGER,
        PRIMARY KEY (repo, id)
    ) WITHOUT ROWID;
    CREATE UNIQUE INDEX runs_by_id ON runs (id);
    CREATE INDEX runs_by_group ON runs (grp);
    CREATE INDEX runs_by_github_id ON runs (github_id);
    CREATE INDEX runs_by_number ON runs (repo, number);
    CREATE INDEX runs_by_github_run_number ON runs (repo, github_run_number);
    CREATE INDEX runs_by_head ON runs (repo, head);
    CREATE INDEX runs_by_status_commit ON runs (repo, status_commit);
    CREATE INDEX runs_by_path ON runs (repo, path, id, git_ref);
    CREATE INDEX runs_by_ref ON runs (repo, git_ref, path, delivery) WHERE counts_for_ref;
    CREATE INDEX runs_by_pull_request ON runs (repo, pull_request);

    CREATE TABLE details (
        id INTEGER PRIMARY KEY, grp INTEGER NOT NULL REFERENCES groups ON DELETE CASCADE,
        has_unknown_hosts INTEGER, jobs_key TEXT, hosts TEXT, failures_key TEXT
    );
    CREATE INDEX details_by_group ON details (grp);

    CREATE TABLE blocks (
        id INTEGER PRIMARY KEY, free INTEGER, oldest BLOB, newest BLOB, first_created_at INTEGER,
        last_created_at INTEGER, members BLOB
    );
    CREATE INDEX blocks_by_free ON blocks (free);
    CREATE INDEX blocks_by_newest ON blocks (newest, oldest, first_created_at, last_created_at);
    CREATE TABLE signatures (id INTEGER PRIMARY KEY, slices BLOB);
    CREATE TABLE source_blocks (
        source INTEGER REFERENCES sources ON DELETE CASCADE, block INTEGER, PRIMARY KEY (source, block)
    ) WITHOUT ROWID;

    CREATE TABLE deliveries (
        repo BLOB NOT NULL, id BLOB NOT NULL, grp INTEGER NOT NULL REFERENCES groups ON DELETE CASCADE,
        PRIMARY KEY (repo, id)
    ) WITHOUT ROWID;
    CREATE UNIQUE INDEX deliveries_by_id ON deliveries (id);
    CREATE INDEX deliveries_by_group ON deliveries (grp);

    CREATE TABLE deployments (
        repo BLOB NOT NULL, id BLOB NOT NULL, grp INTEGER NOT NULL REFERENCES groups ON DELETE CASCADE,
        environment_key TEXT, succeeded_at INTEGER, ended_at INTEGER NOT NULL,
        PRIMARY KEY (repo, id)
    ) WITHOUT ROWID;
    CREATE INDEX deployments_by_group ON deployments (grp);
    CREATE INDEX deployments_in_order ON deployments (repo, ended_at, id);
    CREATE INDEX deployments_by_environment ON deployments (repo, environment_key, ended_at, id);
    CREATE INDEX deployments_by_end ON deployments (repo, environment_key, succeeded_at);";
