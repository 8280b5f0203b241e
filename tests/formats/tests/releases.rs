//! Compares what nodes store and send with `released/FORMAT/`, which has the forms of that format's release.
//!
//! Stored records are kept for every format. Messages are kept only for the latest, because no older node can connect.
//!
//! `TROUPE_FREEZE=FORMAT` writes the files of a new release. It changes no file that exists.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use serde::{Deserialize, Serialize};
use workers::protocol;

use crate::frozen::Forms;

/// Defines the rows of a snapshot. `Scalars` keeps the indexes equal to those in `raft_store`'s private enum.
macro_rules! table_rows {
    ($($(#[$doc:meta])* $table:ident: $variant:ident($key:ty => $value:ty) of $owner:ident $(naming $named:ident)?,)*) => {
        #[derive(Serialize, Deserialize)]
        enum TableRow {
            Scalars,
            $($variant($key, $value),)*
        }
    };
}
cluster_state::tables!(table_rows);

fn assert_unchanged(file: &str, forms_of: fn(u8) -> Forms) {
    let released = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released");
    if let Ok(format) = std::env::var("TROUPE_FREEZE") {
        let path = released.join(&format).join(file);
        assert!(!path.exists(), "{} is frozen already", path.display());
        fs::create_dir_all(released.join(&format)).unwrap();
        fs::write(path, forms_of(format.parse().unwrap()).to_text()).unwrap();
    }
    let folders = fs::read_dir(released).unwrap().map(Result::unwrap);
    let folders = Vec::from_iter(folders.filter(|folder| folder.path().join(file).exists()));
    assert!(!folders.is_empty(), "no format has {file}");
    for folder in folders {
        let format = folder.file_name().to_str().unwrap().parse().unwrap();
        let differences =
            forms_of(format).differences(&fs::read_to_string(folder.path().join(file)).unwrap());
        assert!(differences.is_empty(), "format {format} has changed ({file}):\n{}", differences.join("\n"));
    }
}

#[test]
fn stored_records_keep_their_bytes() {
    assert_unchanged("stored.txt", |format| {
        Forms::new(format)
            .with::<state_machine::Entry>("Entry")
            .with::<TableRow>("TableRow")
            .with::<domain::JobSpec>("JobSpec")
            .with::<domain::GroupSpec>("GroupSpec")
            .with::<domain::UndecidedSpec>("UndecidedSpec")
            .with::<state_machine::AttemptReport>("AttemptReport")
            .with::<domain::AuditRecord>("AuditRecord")
            .with::<domain::TestResults>("TestResults")
            .with::<provenance::Summary>("StatementSummary")
            .with::<Vec<provenance::IndexEntry>>("StatementIndex")
            .with::<storage::logs::Outline>("LogOutline")
            .with::<history::segment::ArchivedGroup>("ArchivedGroup")
    });
}

#[test]
fn messages_between_workers_and_peers_keep_their_bytes() {
    assert_unchanged("workers.txt", |format| {
        Forms::new(format)
            .with::<protocol::Purpose>("Purpose")
            .with::<Result<(), protocol::LinkRefusal>>("PurposeAnswer")
            .with::<protocol::ToPeer>("ToPeer")
            .with::<protocol::ToWorker>("ToWorker")
            .with::<attempt::shells::ShellEvent>("ShellEvent")
            .with::<actors::gateway::LeaseAnswer>("HeartbeatAnswer")
            .with::<domain::Reply>("ProposeAnswer")
            .with::<()>("EmptyAnswer")
            .with::<job_context::job_secrets::JobSecrets>("SecretsAnswer")
            .with::<attempt::ForgeToken>("ForgeTokenAnswer")
            .with::<String>("IdentityTokenAnswer")
            .with::<BTreeSet<domain::RepoId>>("RepositoriesAnswer")
            .with::<(String, String)>("CertificateAnswer")
            .with::<Option<domain::Timestamp>>("TimeAnswer")
            .with::<attempt::TokenAnswer>("JobTokenAnswer")
            .with::<job_context::run_api::RunAnswer>("ReadRunsAnswer")
    });
}

#[test]
fn messages_between_peers_keep_their_bytes() {
    assert_unchanged("peers.txt", |format| {
        Forms::new(format)
            .with::<actors::gateway::Request>("Request")
            .with::<actors::gateway::Outcome>("Outcome")
            .with::<raft_store::Bearer>("Bearer")
            .with::<raft_store::JoinCredentials>("JoinCredentials")
    });
}
