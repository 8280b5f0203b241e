//! Lowers the `--ulimit` values of a new container to what its engine can give. It would not start with higher ones.

use std::fs;

use super::json::Object;

/// Docker's names for the rows of `/proc/self/limits`, in their order.
const NAMES: [&str; 16] = [
    "cpu",
    "fsize",
    "data",
    "stack",
    "core",
    "rss",
    "nproc",
    "nofile",
    "memlock",
    "as",
    "locks",
    "sigpending",
    "msgqueue",
    "nice",
    "rtprio",
    "rttime",
];
/// The width of that file's first column, whose words vary in number.
const LABEL_WIDTH: usize = 26;

/// The content of an engine's `/proc/self/limits`. Empty for an engine that may raise its limits.
#[derive(Default, Clone)]
pub struct HardLimits(pub String);

pub struct LoweredRequest {
    pub body: String,
    warnings: Vec<String>,
}

impl HardLimits {
    pub fn of_this_process() -> Self {
        Self(fs::read_to_string("/proc/self/limits").unwrap_or_default())
    }

    /// None if there is no limit.
    fn get(&self, name: &str) -> Option<u64> {
        let (_, row) = NAMES.into_iter().zip(self.0.lines().skip(1)).find(|(own, _)| *own == name)?;
        row.get(LABEL_WIDTH..)?.split_whitespace().nth(1)?.parse().ok()
    }

    /// Returns None if the request to create a container can pass as it is.
    pub fn lower(&self, request: &str) -> Option<LoweredRequest> {
        let mut container = Object::parse(request)?;
        let mut host: Object = container.get("HostConfig")?;
        let mut limits: Vec<Object> = host.get("Ulimits")?;
        let warnings = Vec::from_iter(limits.iter_mut().filter_map(|limit| self.lower_one(limit)));
        if warnings.is_empty() {
            return None;
        }

        host.set("Ulimits", limits).ok()?;
        container.set("HostConfig", host).ok()?;
        Some(LoweredRequest { body: serde_json::to_string(&container).ok()?, warnings })
    }

    /// Returns a warning if it has changed the limit.
    fn lower_one(&self, limit: &mut Object) -> Option<String> {
        let name = limit.get::<String>("Name")?.to_ascii_lowercase();
        let most = self.get(&name)?;
        let mut is_lowered = false;
        for field in ["Soft", "Hard"] {
            let wanted = limit.get::<i64>(field);
            // -1 stands for no limit.
            if wanted.is_some_and(|wanted| wanted.cast_unsigned() > most) {
                limit.set(field, most).ok()?;
                is_lowered = true;
            }
        }
        is_lowered.then(|| {
            format!(
                "ulimit {name} is lowered to {most}, the most that the job's engine can give; \
                 raise it with default-ulimits in the daemon.json of the node"
            )
        })
    }
}

impl LoweredRequest {
    /// Adds to the warnings in the engine's answer, which clients print.
    pub fn add_warnings(&self, answer: &str) -> Option<String> {
        let mut created = Object::parse(answer)?;
        let mut warnings = created.get::<Option<Vec<String>>>("Warnings")?.unwrap_or_default();
        warnings.extend_from_slice(&self.warnings);
        created.set("Warnings", warnings).ok()?;
        serde_json::to_string(&created).ok()
    }
}

/// Returns whether this process has `CAP_SYS_RESOURCE`.
pub fn may_raise_limits() -> bool {
    const SYS_RESOURCE: u64 = 1 << 24;
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let set =
        status.lines().find_map(|line| u64::from_str_radix(line.strip_prefix("CapEff:")?.trim(), 16).ok());
    set.is_some_and(|set| set & SYS_RESOURCE != 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(soft: i64, hard: i64) -> String {
        format!(r#"{{"HostConfig":{{"Ulimits":[{{"Name":"nofile","Soft":{soft},"Hard":{hard}}}]}}}}"#)
    }

    #[test]
    fn only_a_limit_above_the_engines_is_lowered() {
        let shell = std::process::Command::new("sh").args(["-c", "ulimit -Hn"]).output().unwrap();
        let most: i64 = String::from_utf8(shell.stdout).unwrap().trim().parse().unwrap();
        let limits = HardLimits::of_this_process();
        assert!(limits.lower(&request(5, most)).is_none());
        assert!(HardLimits::default().lower(&request(-1, -1)).is_none());
        assert_eq!(limits.lower(&request(-1, -1)).unwrap().body, request(most, most));
        let lowered = limits.lower(&request(5, most + 1)).unwrap();
        assert_eq!(lowered.body, request(5, most));
        let answer = lowered.add_warnings(r#"{"Id":"a","Warnings":["own"]}"#).unwrap();
        assert!(answer.starts_with(r#"{"Id":"a","Warnings":["own","ulimit nofile is lowered"#), "{answer}");
    }
}
