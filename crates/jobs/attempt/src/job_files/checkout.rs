//! Writes a checkout on the node, and sends it if the machine is remote. So a machine needs no git, and no way to the forge.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use common::size;
use common::system::System;
use machines::{SentTree, local_paths};
use traced::blocking;

use super::checkout_record::CheckoutRecord;
use super::{JobFiles, warn_of_plain_links};
use crate::disk::checked_out::CheckedOut;
use crate::machine::files::{CheckoutPlan, CopyMode, FilesError, TreeCopy, TreeEntry};
use crate::machine::step::StepContext;

pub async fn write(step: &StepContext, files: &JobFiles, mut plan: CheckoutPlan) -> Result<(), FilesError> {
    let JobFiles { machine, directories, layout, .. } = files;
    let workspace = &layout.workspace_on_node;
    let path = plan.path.clone();
    let from = directories.workspace.join(&path);
    let to = Path::new(&layout.workspace).join(&path).components().collect();
    let owner = directories.owner().await?;
    let record = CheckoutRecord::new(directories, &plan);
    let over = record.commit_to_replace(workspace.clone(), &plan).await?;
    // The copy of a remote workspace has only what checkouts have written, so these are the files of the earlier commit.
    let earlier = if over.is_some() && layout.is_remote() { Some(list(from.clone()).await?) } else { None };

    plan.config.insert_str(0, git_config(layout.system));
    let mut checkout =
        git::Checkout { over, owner, ..plan.clone().into_checkout(step, directories, workspace.clone()) };
    if let Some(containers) = machine.containers() {
        containers.speed_up_checkout(step, plan.own_repo, &mut checkout).await;
    }
    let git::CheckoutReport { lines, remains } = git::checkout(checkout).await?;
    if let Some((containers, remains)) = machine.containers().zip(remains) {
        containers.keep_checkout(step, &plan, remains).await;
    }

    for line in lines {
        step.output.write_line(&line).await;
    }
    if step.is_builder {
        let listed = CheckedOut::write(directories, workspace.clone(), path).await;
        listed.map_err(|error| FilesError::file("list", "the checkout", error))?;
    }
    record.write().await?;

    let mode = match earlier {
        Some(earlier) => {
            let current = list(from.clone()).await?;
            let removed = earlier.into_iter().rev().filter(|entry| !current.contains(entry)).collect();
            CopyMode::UpdatedCheckout { removed }
        }
        None => CopyMode::NewCheckout,
    };
    let write_guard = Some(step.write_guard.clone());
    if let Some(sent) = machine.send_tree(TreeCopy { from, to, mode, write_guard }).await? {
        log_transfer(step, sent).await;
    }
    Ok(())
}

/// Returns what `git init` would have set for the system's usual file system.
fn git_config(system: System) -> &'static str {
    match system {
        System::Windows => "[core]\n\tfilemode = false\n\tignorecase = true\n",
        System::MacOs => "[core]\n\tignorecase = true\n\tprecomposeunicode = true\n",
        System::Linux | System::FreeBsd => "",
    }
}

/// No job may be able to write to the directory.
async fn list(directory: PathBuf) -> io::Result<BTreeSet<TreeEntry>> {
    let found = blocking(move || local_paths(&directory)).await?;
    Ok(found.into_iter().map(|(path, kind)| TreeEntry { path, is_directory: kind.is_dir() }).collect())
}

async fn log_transfer(step: &StepContext, sent: SentTree) {
    let [new, all] = [sent.sent_bytes, sent.total_bytes].map(size::format);
    step.output.write_line(&format!("Sent {new} of {all} to the machine")).await;
    if step.workspace.system == System::Windows {
        let note = "Line ends stay as in the commit, unless .gitattributes sets `eol=crlf`; GitHub's runners convert them";
        step.output.write_line(note).await;
    }
    warn_of_plain_links(step, sent.written.plain_links).await;
}
