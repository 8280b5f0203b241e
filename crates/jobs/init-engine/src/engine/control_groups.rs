//! Puts a rootless engine into a control group below the job's own, so that both have the same limits together.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::{chown, symlink};
use std::path::{Path, PathBuf};

use init_system::sys::namespaces::{self, Tree};

use super::Context;
use super::folders::JobMounts;

const MOUNT_POINT: &str = "/sys/fs/cgroup";
/// Where the job's own groups are mounted during the set-up. The engine never sees it.
const JOB_GROUPS: &str = "/run/job-groups";
const GROUP: &str = "docker";
/// What the owner of a group may write. The files with its limits stay the node's.
const DELEGATED_FILES: [&str; 5] = ["", "cgroup.procs", "cgroup.subtree_control", "cgroup.threads", "tasks"];

enum Entry {
    Hierarchy(Tree),
    /// The name of one controller in a hierarchy with several.
    Link(PathBuf),
}

/// Creates the engine's group in each hierarchy, gives it to `owner`, and mounts it below `root`. Returns the files
/// through which a process joins the groups.
pub fn delegate(job: &JobMounts, root: &Path, owner: (u32, u32)) -> io::Result<Vec<File>> {
    let entries = job.visit(find_hierarchies).context("find the job's control groups")?;
    let top = root.join(MOUNT_POINT.trim_start_matches('/'));
    if entries.iter().all(|(name, _)| !name.as_os_str().is_empty()) {
        namespaces::mount_new("tmpfs", &top, "mode=755")?;
    }
    let mut members = Vec::new();
    for (name, entry) in entries {
        match entry {
            Entry::Link(target) => symlink(target, top.join(name))?,
            Entry::Hierarchy(tree) => {
                let parent = Path::new(JOB_GROUPS).join(&name);
                fs::create_dir_all(&parent)?;
                tree.into_writable()?.attach(&parent)?;
                let group = create_group(&parent, owner).context("create a control group below the job's")?;
                members.push(OpenOptions::new().write(true).open(group.join("cgroup.procs"))?);
                fs::create_dir_all(top.join(&name))?;
                Tree::copy(&group)?.attach(&top.join(name))?;
            }
        }
    }
    if members.is_empty() {
        return Err(io::Error::other("the job's container has no control group to limit an engine with"));
    }
    Ok(members)
}

/// Version 2 has one hierarchy, whose name here is empty. Version 1 has a folder for each.
///
/// A workflow can mount other files at these paths. So only copies are returned that the kernel confirms as control
/// groups. They contain neither links nor other mounts.
fn find_hierarchies() -> io::Result<Vec<(PathBuf, Entry)>> {
    let top = Path::new(MOUNT_POINT);
    // The root of a hierarchy belongs to the whole machine. It lacks the first file, or has the second.
    let is_own_group = |path: &Path| {
        path.join("cgroup.events").exists()
            || path.join("tasks").exists() && !path.join("release_agent").exists()
    };
    let tree = Tree::copy_top(top)?;
    if tree.is_control_group()? {
        return Ok(Vec::from_iter(is_own_group(top).then(|| (PathBuf::new(), Entry::Hierarchy(tree)))));
    }
    let mut entries = Vec::new();
    for entry in fs::read_dir(top)? {
        let entry = entry?;
        let path = entry.path();
        if path.is_symlink() {
            entries.push((entry.file_name().into(), Entry::Link(fs::read_link(path)?)));
            continue;
        }
        let tree = Tree::copy_top(&path)?;
        if !tree.is_control_group()? {
            return Err(io::Error::other(format!("{} is not a control group", path.display())));
        }
        if is_own_group(&path) {
            entries.push((entry.file_name().into(), Entry::Hierarchy(tree)));
        }
    }
    // Links are created last, so that no path leads through one.
    entries.sort_by_key(|(_, entry)| matches!(entry, Entry::Link(_)));
    Ok(entries)
}

fn create_group(parent: &Path, (user, group): (u32, u32)) -> io::Result<PathBuf> {
    let own = parent.join(GROUP);
    fs::create_dir(&own)?;
    // In version 1, a new group has no processors and takes no process.
    if own.join("tasks").exists() {
        for name in ["cpuset.cpus", "cpuset.mems"].into_iter().filter(|name| own.join(name).exists()) {
            fs::write(own.join(name), fs::read(parent.join(name))?)?;
        }
    }
    for path in DELEGATED_FILES.map(|name| own.join(name)).iter().filter(|path| path.exists()) {
        chown(path, Some(user), Some(group))?;
    }
    Ok(own)
}
