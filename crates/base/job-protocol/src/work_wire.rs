//! How the node reaches a workspace that is no mount.

/// As on GitHub's runners, the workspace is `NAME/NAME` below this folder.
pub const WORK_FOLDER: &str = "/home/runner/work";
/// `RUNNER_TEMP` on GitHub's runners.
pub const TEMP: &str = "/home/runner/work/_temp";

/// A file in the control directory. It asks the init to create both folders, and to listen at [`SOCKET`].
pub const REQUEST_FILE: &str = "work";
/// A socket in the control directory. The init answers each connection with a descriptor of [`WORK_FOLDER`].
/// One of the container's root follows.
pub const SOCKET: &str = "work.sock";

/// The init's exit code when the image has something in the way of these folders.
pub const BLOCKED_EXIT_CODE: u8 = 73;

/// The home of a job with `container:` on GitHub's runners.
pub const CONTAINER_HOME: &str = "/github/home";
/// A variable of such a job. It asks the init to create their other paths.
pub const CONTAINER_PATHS_VARIABLE: &str = "TROUPE_CONTAINER_PATHS";
