//! Recognises the lines in which a forge refuses something that a job on GitHub's own runners may do.

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ForgeRefusal {
    /// A registry of GitHub Packages refuses a token.
    Packages,
    /// The installation of an App has used up its calls.
    RateLimit,
    /// GitLab refuses a push to a protected branch.
    ProtectedBranch,
    /// The forge refuses a request about runs, or does not know the run.
    Runs,
}

const REGISTRIES: [&str; 4] = ["ghcr.", ".pkg.github.", "GitHub Packages", "GitHub Package Registry"];
const DENIALS: [&str; 7] =
    ["denied", "unauthorized", "forbidden", "authenticate", " 401", " 403", "bad username"];
/// GitHub's errors link to the documentation of their endpoint.
const RUN_DOCUMENTS: [&str; 3] =
    ["rest/actions/workflow-runs", "rest/actions/workflow-jobs", "rest/actions/artifacts"];

pub(crate) fn find_refusal(line: &str) -> Option<ForgeRefusal> {
    let has_any = |line: &str, parts: &[&str]| parts.iter().any(|part| line.contains(part));
    if has_any(line, &REGISTRIES) && has_any(&line.to_lowercase(), &DENIALS)
        || line.contains("installation not allowed to")
    {
        Some(ForgeRefusal::Packages)
    } else if line.contains("API rate limit exceeded for installation") {
        Some(ForgeRefusal::RateLimit)
    } else if line.contains("You are not allowed to push code to protected branches") {
        Some(ForgeRefusal::ProtectedBranch)
    } else {
        has_any(line, &RUN_DOCUMENTS).then_some(ForgeRefusal::Runs)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn registry_counts_only_if_it_is_githubs_and_refuses() {
        for (line, is_refusal) in [
            ("denied: installation not allowed to Create organization package", true),
            ("Head \"https://ghcr.example/v2/a/b/manifests/1\": denied", true),
            ("npm ERR! 401 Unauthorized - GET https://npm.pkg.github.example/@a%2fb", true),
            ("pushing ghcr.example/a/b@sha256:401403", false),
            ("Head \"https://images.example/v2/a/b/manifests/1\": denied", false),
        ] {
            assert_eq!(find_refusal(line), is_refusal.then_some(ForgeRefusal::Packages), "{line}");
        }
    }
}
