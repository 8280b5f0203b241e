//! Parses a workflow's container `options`, which are `docker create` arguments.
//!
//! Only what this module knows reaches the engine, so that an option added to Docker cannot open a way out of
//! the container. Pure.

mod apply;
mod catalog;
mod mount;
mod refusals;
mod settings;
mod values;

use apply::apply;
use refusals::{refused, unknown};
pub use settings::{CapabilityOptions, ContainerOptions, Health, NetworkOptions};
pub use values::parse_host_name;

use super::NotAllowed;

/// Maximum length of an `options` string, in bytes.
const MAX_BYTES: usize = 16 * 1024;

/// Parses a container's `options` string.
///
/// # Errors
/// Returns [`NotAllowed`] if an option is unknown or invalid, or would weaken the isolation of jobs.
pub fn parse(text: &str) -> Result<ContainerOptions, NotAllowed> {
    let (options, refusals) = parse_all(text);
    let all = Vec::from_iter(refusals.into_iter().map(|one| one.why));
    if all.is_empty() { Ok(options) } else { Err(refused(all.join("; "))) }
}

/// Returns the options that are allowed, and why each of the others is not.
#[must_use]
pub fn parse_all(text: &str) -> (ContainerOptions, Vec<NotAllowed>) {
    let mut options = ContainerOptions::default();
    let mut refusals = Vec::new();
    let unreadable = read_options(text, |name, treatment, value| {
        refusals.extend(apply(&mut options, name, treatment, value).err());
    });

    refusals.extend(unreadable.err());
    (options, refusals)
}

/// Stops at an unknown option, because the next word may be its value.
fn read_options(
    text: &str,
    mut found: impl FnMut(&str, catalog::Treatment, String),
) -> Result<(), NotAllowed> {
    let mut words = split(text)?.into_iter();
    while let Some(word) = words.next() {
        for (name, attached) in long_options(&word)? {
            let treatment = catalog::treatment(name).ok_or_else(|| unknown(&word))?;
            let value = match attached {
                Some(value) => value.to_owned(),
                None if catalog::is_flag(name) => "true".to_owned(),
                None => words.next().ok_or_else(|| refused(format!("{name} has no value")))?,
            };
            found(name, treatment, value);
        }
    }
    Ok(())
}

/// Adds the volumes and ports that a container's options name to its lists, so that one check covers both
/// notations. Leaves invalid options to the caller of [`parse`].
pub fn add_volumes_and_ports(container: &mut domain::Container) {
    if let Ok(options) = parse(&container.options) {
        container.volumes.extend(options.volumes);
        container.ports.extend(options.ports);
    }
}

/// Returns the options in one word by their long names, each with the value that is attached to it. A word
/// may hold several short options, as in `-itu0`.
fn long_options(word: &str) -> Result<Vec<(&str, Option<&str>)>, NotAllowed> {
    if word.starts_with("--") {
        return Ok(vec![word.split_once('=').map_or((word, None), |(name, value)| (name, Some(value)))]);
    }
    let letters =
        word.strip_prefix('-').filter(|letters| !letters.is_empty()).ok_or_else(|| unknown(word))?;
    let mut found = Vec::new();
    for (at, letter) in letters.char_indices() {
        let name = catalog::long_name(letter).ok_or_else(|| unknown(word))?;
        let rest = &letters[at + letter.len_utf8()..];
        if rest.is_empty() || catalog::is_flag(name) && !rest.starts_with('=') {
            found.push((name, None));
        } else {
            found.push((name, Some(rest.strip_prefix('=').unwrap_or(rest))));
            break;
        }
    }
    Ok(found)
}

/// Splits text into words as a shell does. Only quotes and backslashes are special.
pub fn split(text: &str) -> Result<Vec<String>, NotAllowed> {
    if text.len() > MAX_BYTES {
        return Err(refused(format!("the options have {} bytes, more than {MAX_BYTES}", text.len())));
    }
    if text.contains('\0') {
        return Err(refused("the options contain a NUL".to_owned()));
    }
    let mut words = Vec::new();
    let mut word = None::<String>;
    let mut quote = None;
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

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn usual_options_are_parsed() -> Result<(), NotAllowed> {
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
                start_interval: None,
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
            ..ContainerOptions::default()
        };
        assert_eq!(found, wanted);
        assert_eq!(parse("  \n ")?, ContainerOptions::default());
        assert!(parse("--no-healthcheck")?.health.none);
        assert_eq!(parse("-eA=1 -uroot")?.user.as_deref(), Some("root"));
        Ok(())
    }

    #[test]
    fn harmless_options_have_their_effect() -> Result<(), NotAllowed> {
        let found = parse(
            "--health-start-interval 1s --add-host a.test:192.0.2.1 --add-host=b=[2001:db8::1] --dns 192.0.2.53 \
             --dns-search corp.test --dns-opt ndots:2 --domainname corp.test --group-add 44 --pids-limit 50 \
             --sysctl net.core.somaxconn=1024 --security-opt no-new-privileges:true --net-alias pg \
             --mount type=tmpfs,destination=/data,tmpfs-size=1m,tmpfs-mode=1770 --mount src=a,dst=/a,readonly \
             --mount target=/b -v c:/c -p5432:5432",
        )?;
        let wanted = ContainerOptions {
            health: Health { start_interval: Some(Duration::from_secs(1)), ..Health::default() },
            network: NetworkOptions {
                hosts: vec!["a.test:192.0.2.1".to_owned(), "b:2001:db8::1".to_owned()],
                dns_servers: vec!["192.0.2.53".to_owned()],
                dns_search: vec!["corp.test".to_owned()],
                dns_options: vec!["ndots:2".to_owned()],
                domain_name: Some("corp.test".to_owned()),
                sysctls: vec![("net.core.somaxconn".to_owned(), "1024".to_owned())],
            },
            groups: vec!["44".to_owned()],
            pids: Some(50),
            no_new_privileges: true,
            aliases: vec!["pg".to_owned()],
            tmpfs: vec![("/data".to_owned(), "size=1048576,mode=1770".to_owned())],
            volumes: ["a:/a:ro", "/b", "c:/c"].map(String::from).to_vec(),
            ports: vec!["5432:5432".to_owned()],
            ..ContainerOptions::default()
        };
        assert_eq!(found, wanted);
        Ok(())
    }

    #[test]
    fn options_whose_effect_jobs_have_change_nothing() -> Result<(), NotAllowed> {
        let text = "--init --ipc=host --rm -it --tty=false --restart no --pull always --expose 80 --userns host \
                    --stop-signal SIGINT --stop-timeout 1 --privileged=false --cgroupns private --link db";
        assert_eq!(parse(text)?, ContainerOptions::default());
        Ok(())
    }

    #[test]
    fn options_without_effect_give_a_warning_and_nothing_else() -> Result<(), NotAllowed> {
        for text in [
            "--restart always",
            "--memory-swap -1",
            "--cpu-shares 4096",
            "--oom-kill-disable",
            "--oom-score-adj=-1000",
            "--pids-limit -1",
            "--ip 192.0.2.9",
            "--log-driver syslog",
            "--cap-add IPC_LOCK",
            "--platform linux/s390x",
            "--link db:other",
            "--env HOME",
            "--publish-all",
        ] {
            let mut found = parse(text)?;
            let warnings = std::mem::take(&mut found.warnings);
            let name = text.split([' ', '=']).next().unwrap_or_default();
            assert!(matches!(&warnings[..], [one] if one.starts_with(name)), "{text}: {warnings:?}");
            assert_eq!(found, ContainerOptions::default(), "{text}");
        }
        Ok(())
    }

    #[test]
    fn cap_add_only_undoes_cap_drop() -> Result<(), NotAllowed> {
        let capabilities = parse("--cap-add cap_chown --cap-drop all")?.capabilities;
        assert!(capabilities.keeps("CHOWN") && !capabilities.keeps("SETUID"));
        let capabilities = parse("--cap-drop FOWNER")?.capabilities;
        assert!(capabilities.keeps("CHOWN") && !capabilities.keeps("FOWNER"));
        Ok(())
    }

    /// Row 37: ways out of a container, in every notation.
    #[test]
    fn options_that_weaken_the_isolation_are_refused_by_name() {
        for text in [
            "--privileged",
            "--privileged=true",
            "--pid host",
            "--pid=host",
            "--ipc=container:other",
            "--uts host",
            "--network host",
            "--net=host",
            "--cgroupns=host",
            "--cgroup-parent=/",
            "--mount type=volume,dst=/host,volume-opt=device=/",
            "--volumes-from other",
            "--volume-driver nfs",
            "--use-api-socket",
            "--device /dev/sda",
            "--device=/dev/kmsg",
            "--device-cgroup-rule='c *:* rwm'",
            "--gpus all",
            "--cap-add=SYS_ADMIN",
            "--cap-add all",
            "--security-opt seccomp=unconfined",
            "--sysctl kernel.shmmax=1",
            "--sysctl net.ipv4.ip_forward=1",
            "--runtime=runsc",
            "--env-file /etc/shadow",
            "--label-file x",
            "--cidfile /x",
            "\"--privileged\"",
            "--health-cmd x --privileged",
        ] {
            let error = parse(text).err().map(|error| error.to_string()).unwrap_or_default();
            assert!(error.contains("\" is not allowed: "), "{text}: {error}");
        }
    }

    /// Row 37: options name volumes in the form of `volumes`, whose parser knows no folder of the node.
    #[test]
    fn folders_of_the_node_are_refused_in_every_notation() {
        for text in ["-v /:/host", "-v/:/host", "--volume=/etc:/etc:ro", "--mount type=bind,src=/,dst=/host"]
        {
            let mut container = domain::Container { options: text.to_owned(), ..Default::default() };
            add_volumes_and_ports(&mut container);
            let [volume] = &container.volumes[..] else { panic!("{text}: {container:?}") };
            let error = crate::Volume::parse(volume, Some(domain::RepoId(1))).err();
            assert!(
                error.is_some_and(|error| error.to_string().contains("directories of the host")),
                "{text}"
            );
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
            ("--add-host db", "NAME:ADDRESS"),
            ("--add-host 'a b:192.0.2.1'", "NAME:ADDRESS"),
            ("--dns dns.test", "is not an IP address"),
            ("--dns-option 'a\nnameserver'", "is not one word"),
            ("--mount type=tmpfs", "has no absolute target"),
            ("--mount type=tmpfs,dst=/a,tmpfs-mode=rw", "invalid tmpfs-mode"),
            ("--mount type=bind,dst=/a", "has no source"),
            ("--mount src=a:b,dst=/a", "has a colon"),
            ("--helth-cmd x", "is no option of docker create"),
            ("image", "is no option of docker create"),
            ("--", "is no option of docker create"),
            ("-iz", "is no option of docker create"),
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
    fn words_are_split_as_a_shell_does() -> Result<(), NotAllowed> {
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
