//! Parses a workflow's container `options`, which are `docker create` arguments.
//!
//! Options are checked against an allowlist, so that an option added to Docker cannot open a way out of the
//! container. Pure.

use std::time::Duration;

use super::Error;

/// Maximum length of an `options` string, in bytes.
const MAX_BYTES: usize = 16 * 1024;
/// The shortest health check duration that the engine accepts.
const MIN_HEALTH_DURATION: Duration = Duration::from_millis(1);

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ContainerOptions {
    pub health: Health,
    pub hostname: Option<String>,
    /// User, or `USER:GROUP`.
    pub user: Option<String>,
    /// The working directory; an absolute path.
    pub workdir: Option<String>,
    /// One program that replaces the image's entrypoint. Empty for no entrypoint.
    pub entrypoint: Option<String>,
    /// Size of `/dev/shm`.
    pub shm_bytes: Option<u64>,
    /// Path and mount options of each in-memory directory.
    pub tmpfs: Vec<(String, String)>,
    /// Name, soft limit and hard limit; -1 means unlimited.
    pub ulimits: Vec<(String, i64, i64)>,
    /// The memory limit, in bytes.
    pub memory: Option<u64>,
    /// The CPU limit, in thousandths of a CPU.
    pub cpu_millis: Option<u32>,
    /// Additional host names under which the job's other containers reach this container.
    pub aliases: Vec<String>,
    pub env: Vec<(String, String)>,
    /// The workflow's container labels. Names starting with `troupe.` are rejected.
    pub labels: Vec<(String, String)>,
    /// The root filesystem is read-only; mounts may be written.
    pub read_only: bool,
}

/// A health check that replaces the image's.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Health {
    /// Runs in the container's shell.
    pub command: Option<String>,
    /// Disables the image's health check.
    pub none: bool,
    /// Time between two checks.
    pub interval: Option<Duration>,
    /// Timeout of one check.
    pub timeout: Option<Duration>,
    /// Failures during this time after the start do not count.
    pub start_period: Option<Duration>,
    /// The container is unhealthy after this many failures in a row.
    pub retries: Option<u32>,
}

/// The allowlist, formatted for error messages.
const ALLOWED_OPTIONS: &str = "--health-cmd, --health-interval, --health-timeout, --health-retries, --health-start-period, \
                       --no-healthcheck, --hostname, --user, --workdir, --entrypoint, --shm-size, --tmpfs, --ulimit, \
                       --memory, --cpus, --name, --network-alias, --env, --label, --read-only";

/// Limits that `--ulimit` may set. Left out are those that give a job priority over others on its machine
/// (`nice`, `rtprio`, `rttime`) and those that let it hold kernel memory (`msgqueue`, `sigpending`).
const ULIMITS: [&str; 9] = ["as", "core", "cpu", "data", "fsize", "memlock", "nofile", "nproc", "stack"];

/// Parses a container's `options` string.
///
/// # Errors
/// Returns [`Error::NotAllowed`] if an option is invalid or not on the allowlist.
pub fn parse(text: &str) -> Result<ContainerOptions, Error> {
    let mut options = ContainerOptions::default();
    let mut words = split(text)?.into_iter();
    while let Some(word) = words.next() {
        let (name, explicit) = match word.split_once('=') {
            Some((name, value)) if name.starts_with("--") => (name.to_owned(), Some(value.to_owned())),
            _ => (word.clone(), None),
        };
        let (name, explicit) = expand_short_option(&name, explicit);
        if set_flag(&mut options, &name, explicit.as_deref())? {
            continue;
        }
        if !takes_value(&name) {
            return Err(not_allowed(&word));
        }
        let value = match explicit {
            Some(value) => value,
            None => words.next().ok_or_else(|| refused(format!("{name} has no value")))?,
        };
        set(&mut options, &name, value)?;
    }
    Ok(options)
}

/// Turns a short option into its long form. The value may follow a short option without a space.
fn expand_short_option(name: &str, explicit: Option<String>) -> (String, Option<String>) {
    for (short, long) in [
        ("-h", "--hostname"),
        ("-u", "--user"),
        ("-w", "--workdir"),
        ("-m", "--memory"),
        ("-e", "--env"),
        ("-l", "--label"),
    ] {
        match name.strip_prefix(short) {
            Some("") => return (long.to_owned(), explicit),
            Some(value) if explicit.is_none() => return (long.to_owned(), Some(value.to_owned())),
            _ => {}
        }
    }
    (name.to_owned(), explicit)
}

/// Sets an option without a value. Returns false if `name` is not such an option.
fn set_flag(options: &mut ContainerOptions, name: &str, explicit: Option<&str>) -> Result<bool, Error> {
    let flag = match name {
        "--no-healthcheck" => &mut options.health.none,
        "--read-only" => &mut options.read_only,
        _ => return Ok(false),
    };
    *flag = match explicit {
        None | Some("true") => true,
        Some("false") => false,
        Some(other) => return Err(refused(format!("{name}={other:?} is neither true nor false"))),
    };
    Ok(true)
}

fn takes_value(name: &str) -> bool {
    // `set_flag` has already handled the options without a value.
    ALLOWED_OPTIONS.split(", ").any(|allowed| allowed == name)
}

fn set(options: &mut ContainerOptions, name: &str, value: String) -> Result<(), Error> {
    let bad = |why: &str| refused(format!("{name}={value:?} {why}"));
    let time = || parse_go_duration(&value).ok_or_else(|| bad("is not a time such as 500ms, 10s or 1m30s"));
    let size = || parse_size(&value).ok_or_else(|| bad("is not a size such as 64m or 2g"));
    match name {
        "--health-cmd" => options.health.command = Some(value),
        "--health-interval" => options.health.interval = Some(time()?),
        "--health-timeout" => options.health.timeout = Some(time()?),
        "--health-start-period" => options.health.start_period = Some(time()?),
        "--health-retries" => {
            options.health.retries = Some(value.parse().map_err(|_| bad("is not a number"))?);
        }
        "--hostname" => {
            options.hostname = Some(parse_host_name(&value).ok_or_else(|| bad("is not a host name"))?)
        }
        // Treat `--name` as a network alias, because concurrent jobs may ask for the same container name.
        "--name" | "--network-alias" => {
            options.aliases.push(parse_host_name(&value).ok_or_else(|| bad("is not a host name"))?)
        }
        "--user" => options.user = Some(value),
        "--workdir" if !value.starts_with('/') => return Err(bad("is not an absolute path")),
        "--workdir" => options.workdir = Some(value),
        "--entrypoint" => options.entrypoint = Some(value),
        "--shm-size" => options.shm_bytes = Some(size()?),
        "--memory" => options.memory = Some(size()?),
        "--cpus" => {
            options.cpu_millis = Some(parse_cpus(&value).ok_or_else(|| bad("is not a number such as 0.5"))?)
        }
        "--tmpfs" => {
            let (path, how) = value.split_once(':').unwrap_or((&value, ""));
            if !path.starts_with('/') {
                return Err(bad("is not an absolute path"));
            }
            options.tmpfs.push((path.to_owned(), how.to_owned()));
        }
        "--ulimit" => {
            let limit = parse_ulimit(&value).ok_or_else(|| bad("is not NAME=SOFT or NAME=SOFT:HARD"))?;
            if !ULIMITS.contains(&limit.0.as_str()) {
                return Err(bad(&format!("is not one of {}", ULIMITS.join(", "))));
            }
            options.ulimits.push(limit);
        }
        "--env" => {
            // Without a value, Docker would copy the caller's variable, which here is the node's.
            let (name, value) = value.split_once('=').ok_or_else(|| bad("is not NAME=VALUE"))?;
            options.env.push((name.to_owned(), value.to_owned()));
        }
        _ => {
            let (label, text) = value.split_once('=').unwrap_or((&value, ""));
            if label.starts_with("troupe.") || label.is_empty() {
                return Err(bad(
                    "is not for a job to set: Troupe uses labels of troupe.* to find its containers",
                ));
            }
            options.labels.push((label.to_owned(), text.to_owned()));
        }
    }
    Ok(())
}

fn refused(why: String) -> Error {
    Error::NotAllowed { action: "create a container with these options", why }
}

fn not_allowed(word: &str) -> Error {
    let named: String = word.chars().filter(|c| !c.is_control()).take(100).collect();
    let is_device = word.starts_with("--gpus") || word.starts_with("--device");
    let hint = if is_device { "; ask for devices with x-troupe.resources.devices" } else { "" };
    refused(format!("the option {named:?} is not allowed; allowed are {ALLOWED_OPTIONS}{hint}"))
}

/// Splits text into words as a shell does. Only quotes and backslashes are special.
pub fn split(text: &str) -> Result<Vec<String>, Error> {
    if text.len() > MAX_BYTES {
        return Err(refused(format!("the options have {} bytes, more than {MAX_BYTES}", text.len())));
    }
    if text.contains('\0') {
        return Err(refused("the options contain a NUL".to_owned()));
    }
    let (mut words, mut word, mut quote) = (Vec::new(), None::<String>, None);
    let mut characters = text.chars();
    while let Some(character) = characters.next() {
        match (quote, character) {
            (Some(open), character) if character == open => quote = None,
            (None, '\'' | '"') => {
                quote = Some(character);
                word.get_or_insert_default();
            }
            (None, character) if character.is_whitespace() => words.extend(word.take()),
            (None | Some('"'), '\\') => {
                let next =
                    characters.next().ok_or_else(|| refused("the options end in a backslash".to_owned()))?;
                let word = word.get_or_insert_default();
                if quote.is_some() && !matches!(next, '"' | '\\' | '$' | '`') {
                    word.push('\\');
                }
                word.push(next);
            }
            (_, character) => word.get_or_insert_default().push(character),
        }
    }
    match quote {
        Some(quote) => Err(refused(format!("the quote {quote} is not closed"))),
        None => {
            words.extend(word);
            Ok(words)
        }
    }
}

/// Parses a duration in Go's notation: numbers with units, such as `1m30s`. `common::duration` would refuse
/// `.5s`, `1.s` and `0.0001h`, which Docker accepts.
fn parse_go_duration(text: &str) -> Option<Duration> {
    if text == "0" {
        return Some(Duration::ZERO);
    }
    let (mut rest, mut seconds) = (text, 0.0);
    while !rest.is_empty() {
        let number = rest.find(|c: char| !c.is_ascii_digit() && c != '.')?;
        let unit = rest[number..].find(|c: char| c.is_ascii_digit()).map_or(rest.len(), |at| number + at);
        let each = match &rest[number..unit] {
            "ns" => 1e-9,
            "us" | "µs" => 1e-6,
            "ms" => 1e-3,
            "s" => 1.0,
            "m" => 60.0,
            "h" => 3600.0,
            _ => return None,
        };
        seconds += rest[..number].parse::<f64>().ok()? * each;
        rest = &rest[unit..];
    }
    let found = Duration::try_from_secs_f64(seconds).ok().filter(|_| !text.is_empty())?;
    (found.is_zero() || found >= MIN_HEALTH_DURATION && found <= Duration::from_secs(24 * 3600))
        .then_some(found)
}

/// Parses a size such as `64m`. Units are powers of 1024.
fn parse_size(text: &str) -> Option<u64> {
    let (number, unit) = text.split_at(text.trim_end_matches(|c: char| c.is_ascii_alphabetic()).len());
    // Docker also accepts a sign and an exponent, as in `1e9`.
    let number: f64 = number.trim_end().parse().ok()?;
    common::size::parse(&format!("{number}{unit}"), 1)
        .ok()
        .filter(|bytes| (1..i64::MAX as u64).contains(bytes))
}

fn parse_cpus(text: &str) -> Option<u32> {
    let millis = text.parse::<f64>().ok()? * 1000.0;
    (1.0..=1_000_000.0).contains(&millis).then_some(millis as u32)
}

fn parse_ulimit(text: &str) -> Option<(String, i64, i64)> {
    let (name, limits) = text.split_once('=')?;
    let (soft, hard) = limits.split_once(':').unwrap_or((limits, limits));
    let number = |text: &str| text.parse::<i64>().ok().filter(|limit| *limit >= -1);
    Some((name.to_owned(), number(soft)?, number(hard)?))
}

/// Validates a host name. Allows underscores, because service names often contain them.
pub fn parse_host_name(text: &str) -> Option<String> {
    let is_valid_byte = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'_' | b'.');
    let first = text.bytes().next()?;
    (text.len() <= 63 && text.bytes().all(is_valid_byte) && (first.is_ascii_alphanumeric() || first == b'_'))
        .then(|| text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn usual_options_are_parsed() -> Result<(), Error> {
        let found = parse(
            "--health-cmd \"pg_isready -U 'a b'\" --health-interval 10s --health-timeout=5s\n  --health-retries 5 \
             --health-start-period 1m30s -e POSTGRES_PASSWORD=a=b --env X= --hostname db -u 999:999 \
             --shm-size 256mb --tmpfs /run:rw,size=64m --ulimit nofile=1024:2048 -m 512m --cpus 0.5 \
             --network-alias pg --label team=a --entrypoint '' -w /data --read-only",
        )?;
        let wanted = ContainerOptions {
            health: Health {
                command: Some("pg_isready -U 'a b'".to_owned()),
                none: false,
                interval: Some(Duration::from_secs(10)),
                timeout: Some(Duration::from_secs(5)),
                start_period: Some(Duration::from_secs(90)),
                retries: Some(5),
            },
            hostname: Some("db".to_owned()),
            user: Some("999:999".to_owned()),
            workdir: Some("/data".to_owned()),
            entrypoint: Some(String::new()),
            shm_bytes: Some(256 << 20),
            tmpfs: vec![("/run".to_owned(), "rw,size=64m".to_owned())],
            ulimits: vec![("nofile".to_owned(), 1024, 2048)],
            memory: Some(512 << 20),
            cpu_millis: Some(500),
            aliases: vec!["pg".to_owned()],
            env: vec![("POSTGRES_PASSWORD".to_owned(), "a=b".to_owned()), ("X".to_owned(), String::new())],
            labels: vec![("team".to_owned(), "a".to_owned())],
            read_only: true,
        };
        assert_eq!(found, wanted);
        assert_eq!(parse("  \n ")?, ContainerOptions::default());
        assert!(parse("--no-healthcheck")?.health.none);
        assert_eq!(parse("-eA=1 -uroot")?.user.as_deref(), Some("root"));
        Ok(())
    }

    /// Row 37: ways out of a container, in every notation.
    #[test]
    fn options_not_on_the_list_are_refused_by_name() {
        for text in [
            "--privileged",
            "--privileged=true",
            "--pid host",
            "--pid=host",
            "--ipc=host",
            "--uts host",
            "--userns=host",
            "--network host",
            "--net=host",
            "--cgroupns=host",
            "--cgroup-parent=/",
            "-v /:/host",
            "-v/:/host",
            "--volume=/var/run/docker.sock:/var/run/docker.sock",
            "--mount type=bind,src=/,dst=/host",
            "--volumes-from other",
            "--device /dev/sda",
            "--device=/dev/kmsg",
            "--device-cgroup-rule='c *:* rwm'",
            "--gpus all",
            "--cap-add=SYS_ADMIN",
            "--security-opt seccomp=unconfined",
            "--sysctl kernel.shmmax=1",
            "--runtime=runsc",
            "--pids-limit -1",
            "--oom-kill-disable",
            "--restart=always",
            "-p 80:80",
            "--publish=80",
            "-P",
            "--env-file /etc/shadow",
            "--label-file x",
            "--rm",
            "image",
            "--",
            "-it",
            "\"--privileged\"",
            "--health-cmd x --privileged",
        ] {
            let error = parse(text).err().map(|error| error.to_string()).unwrap_or_default();
            assert!(error.contains("is not allowed; allowed are --health-cmd,"), "{text}: {error}");
        }
    }

    #[test]
    fn invalid_values_are_refused_with_a_valid_example() {
        for (text, error_text) in [
            ("--health-interval often", "is not a time"),
            ("--health-interval 10", "is not a time"),
            ("--health-timeout 1us", "is not a time"),
            ("--health-timeout -1s", "is not a time"),
            ("--health-retries many", "is not a number"),
            ("--memory lots", "is not a size"),
            ("--memory -5m", "is not a size"),
            ("--memory nan", "is not a size"),
            ("--cpus 0", "is not a number such as"),
            ("--cpus inf", "is not a number such as"),
            ("--hostname 'a b'", "is not a host name"),
            ("--network-alias -x", "is not a host name"),
            ("--workdir data", "is not an absolute path"),
            ("--tmpfs data", "is not an absolute path"),
            ("--ulimit nofile", "NAME=SOFT"),
            ("--ulimit NOFILE=1", "is not one of as, core"),
            ("--ulimit rtprio=99", "is not one of as, core"),
            ("--ulimit nice=40", "is not one of as, core"),
            ("--env HOME", "NAME=VALUE"),
            ("--label troupe.attempt=1", "not for a job to set"),
            ("--user", "has no value"),
            ("--read-only=maybe", "neither true nor false"),
            ("--health-cmd 'open", "is not closed"),
            ("--user a\\", "end in a backslash"),
            ("--user a\0b", "NUL"),
            (&"x".repeat(MAX_BYTES + 1), "more than 16384"),
        ] {
            let error = parse(text).err().map(|error| error.to_string()).unwrap_or_default();
            assert!(error.contains(error_text), "{text}: {error}");
        }
    }

    #[test]
    fn sizes_are_read_as_docker_reads_them() {
        for text in ["512", "512b", ".5k", "0.5KB", "0.5 KiB", "+512", "5.12e2"] {
            assert_eq!(parse_size(text), Some(512), "{text}");
        }
        for text in ["", "0", "0.5", "m", "1e400", "9999999t"] {
            assert_eq!(parse_size(text), None, "{text}");
        }
    }

    #[test]
    fn words_are_split_as_a_shell_does() -> Result<(), Error> {
        for (text, wanted) in [
            ("a 'b c' \"d e\"", &["a", "b c", "d e"][..]),
            ("a\\ b", &["a b"]),
            ("''", &[""]),
            ("--x=\"$HOME `id`\"", &["--x=$HOME `id`"]),
            (r#""a\"b\n" 'a\b'"#, &["a\"b\\n", "a\\b"]),
            ("a'b'c", &["abc"]),
        ] {
            assert_eq!(split(text)?, wanted, "{text}");
        }
        Ok(())
    }
}
