//! The jobs that clients submit. Their scripts, outputs, artifacts and outcomes are known in advance, so that
//! every byte can be checked. Pure.

use serde::Serialize;

/// The artifact that some jobs store.
pub const ARTIFACT: &str = "kept";
/// The time limit of each job: far more than it needs, and far less than a fault shifts clocks.
pub const TIMEOUT_SECONDS: u32 = 120;
/// The prefix of Troupe's own messages in an attempt's output. No script here prints it.
const WORDS: &str = "troupe: ";
/// A label that no node has.
pub const NO_NODE: &str = "no-such-node";

/// When a job with needs runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum After {
    /// If all of them succeeded.
    Success,
    /// Whatever their outcome.
    Always,
}

/// A job of a graph and its expected results.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Job {
    pub key: &'static str,
    /// Keys of the jobs that it needs.
    pub needs: &'static [&'static str],
    /// When it runs.
    pub after: After,
    /// The number of lines that it prints, one every tenth of a second.
    pub lines: u32,
    pub exit: i32,
    /// Whether it stores [`ARTIFACT`].
    pub keeps: bool,
}

/// A job without anything special.
const PLAIN: Job = Job { key: "job", needs: &[], after: After::Success, lines: 8, exit: 0, keeps: false };

/// A kind of run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// One job that takes about a second.
    Short,
    /// One job that takes longer than a lease.
    Long,
    /// One job that fails.
    Fails,
    /// One job that stores an artifact.
    Keeps,
    /// One job that no node can run.
    Stuck,
    /// Three jobs in sequence.
    Chain,
    /// One job, then two in parallel, then one that needs both.
    Diamond,
    /// One job that fails, one that is skipped because of it, and one that always runs.
    Broken,
    /// One job in a concurrency group that takes longer than a lease. It ends with its node's lease.
    Exclusive,
}

impl Kind {
    /// Kinds with a single job, which are submitted directly. `Long` is listed twice to make it more
    /// frequent, because only long jobs can outlive a lease.
    pub const AD_HOC: [Self; 5] = [Self::Short, Self::Long, Self::Long, Self::Fails, Self::Keeps];
    /// Kinds that are pushed. Each has a branch with its name.
    pub const GRAPHS: [Self; 4] = [Self::Chain, Self::Diamond, Self::Broken, Self::Exclusive];

    /// The name of the kind. For a graph, also that of its branch and workflow file.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Short => "short",
            Self::Long => "long",
            Self::Fails => "fails",
            Self::Keeps => "keeps",
            Self::Stuck => "stuck",
            Self::Chain => "chain",
            Self::Diamond => "diamond",
            Self::Broken => "broken",
            Self::Exclusive => "exclusive",
        }
    }

    #[must_use]
    pub fn jobs(self) -> Vec<Job> {
        let after = |key, needs| Job { key, needs, ..PLAIN };
        match self {
            Self::Short | Self::Stuck => vec![PLAIN],
            Self::Long => vec![Job { lines: 120, ..PLAIN }],
            Self::Exclusive => vec![Job { lines: 60, ..PLAIN }],
            Self::Fails => vec![Job { exit: 3, ..PLAIN }],
            Self::Keeps => vec![Job { keeps: true, ..PLAIN }],
            Self::Chain => vec![
                after("first", &[]),
                Job { keeps: true, ..after("second", &["first"]) },
                after("third", &["second"]),
            ],
            Self::Diamond => vec![
                after("top", &[]),
                after("left", &["top"]),
                Job { lines: 20, ..after("right", &["top"]) },
                after("bottom", &["left", "right"]),
            ],
            Self::Broken => vec![
                Job { exit: 3, ..after("bad", &[]) },
                after("skipped", &["bad"]),
                Job { after: After::Always, ..after("cleanup", &["bad"]) },
            ],
        }
    }

    /// Returns a job's outcome if nothing interferes.
    #[must_use]
    pub fn outcome(self, key: &str) -> Option<&'static str> {
        let jobs = self.jobs();
        let job = jobs.iter().find(|job| job.key == key)?;
        let succeeded = |key: &&str| self.outcome(key) == Some("succeeded");
        Some(if job.after == After::Success && !job.needs.iter().all(succeeded) {
            "skipped"
        } else if job.exit == 0 {
            "succeeded"
        } else {
            "failed"
        })
    }

    /// Returns the workflow file of a graph.
    #[must_use]
    pub fn workflow(self) -> String {
        let name = self.name();
        let mut text = format!("on:\n  push:\n    branches: [{name}]\njobs:\n");
        for job in self.jobs() {
            let minutes = TIMEOUT_SECONDS / 60;
            text += &format!("  {}:\n    runs-on: linux\n    timeout-minutes: {minutes}\n", job.key);
            if !job.needs.is_empty() {
                text += &format!("    needs: [{}]\n", job.needs.join(", "));
            }
            if self == Self::Exclusive {
                text += "    concurrency: ${{ github.run_id }}-${{ github.run_attempt }}\n";
            }
            if job.after == After::Always {
                text += "    if: always()\n";
            }
            let keeps = if job.keeps { format!(", artifacts: {ARTIFACT}") } else { String::new() };
            text += &format!(
                "    x-troupe: {{ retry: {{ attempts: 5, on: [lost] }}{keeps} }}\n    steps:\n      - run: |\n"
            );
            for line in job.script().lines() {
                text += &format!("          {line}\n");
            }
        }
        text
    }
}

impl Job {
    /// Returns the script. It prints when it began and ended, in seconds since the machine booted.
    #[must_use]
    pub fn script(&self) -> String {
        let Self { lines, exit, .. } = self;
        let keep = if self.keeps {
            format!("printf 'kept by %s %s %s' \"$CI_RUN_ID\" \"$CI_JOB\" \"$CI_RUN_ATTEMPT\" > {ARTIFACT}\n")
        } else {
            String::new()
        };
        let count =
            format!("i=0\nwhile [ $i -lt {lines} ]; do\n  i=$((i + 1))\n  echo line $i\n  sleep 0.1\ndone\n");
        format!("{}{count}{keep}{}exit {exit}\n", print_time("begin"), print_time("end"))
    }

    /// Returns the content of the artifact that an attempt stores.
    #[must_use]
    pub fn artifact(&self, run: &str, attempt: u64) -> String {
        format!("kept by {run} {} {attempt}", self.key)
    }

    /// Checks the output of an attempt. If `whole` is false, only the beginning must match, and messages of
    /// Troupe may follow.
    pub fn check_output(&self, text: &str, run: &str, attempt: u64, whole: bool) -> Result<(), String> {
        let text = if whole { text } else { Self::without_words(text) };
        let head = |word: &str| format!("{word} {run} {} {attempt} ", self.key);
        let begin = head("begin");
        let end = head("end");
        let mut number = 0;
        let all: Vec<&str> = text.split_inclusive('\n').collect();
        let is_time = |words: &str| words.trim_end().parse::<f64>().is_ok();
        for (at, line) in all.iter().enumerate() {
            let expected = match at {
                0 => line.strip_prefix(&begin).is_some_and(is_time),
                _ if number < self.lines => {
                    number += 1;
                    line.trim_end() == format!("line {number}")
                }
                _ if at == self.lines as usize + 1 => line.strip_prefix(&end).is_some_and(is_time),
                _ => false,
            };
            // Interrupted output may end anywhere.
            let cut = !whole && at + 1 == all.len() && !line.ends_with('\n');
            if !(expected && line.ends_with('\n') || cut) {
                return Err(format!("unexpected line {} in the output: {line:?}", at + 1));
            }
        }
        let expected = self.lines as usize + 2;
        if whole && all.len() != expected {
            return Err(format!("the output has {} lines instead of {expected}", all.len()));
        }
        Ok(())
    }

    /// Removes the messages that Troupe added at the end of the output.
    #[must_use]
    pub fn without_words(text: &str) -> &str {
        let at =
            if text.starts_with(WORDS) { Some(0) } else { text.find(&format!("\n{WORDS}")).map(|at| at + 1) };
        at.map_or(text, |at| &text[..at])
    }

    /// Returns the run attempt that the script printed when it began.
    #[must_use]
    pub fn run_attempt(text: &str) -> Option<u64> {
        text.split_once('\n')?.0.strip_prefix("begin ")?.split(' ').nth(2)?.parse().ok()
    }

    /// Returns when the script began and ended according to its output, in seconds since the machine booted.
    #[must_use]
    pub fn times(text: &str) -> (Option<f64>, Option<f64>) {
        let time = |word: &str| {
            let line = text.lines().find(|line| line.starts_with(word))?;
            line.rsplit(' ').next()?.parse().ok()
        };
        (time("begin "), time("end "))
    }
}

/// Returns a line of a script whose output [`Job::times`] reads.
#[must_use]
pub fn print_time(word: &str) -> String {
    format!("echo {word} \"$CI_RUN_ID\" \"$CI_JOB\" \"$CI_RUN_ATTEMPT\" \"$(cut -d' ' -f1 /proc/uptime)\"\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn output() -> String {
        let mut text = "begin R job 2 7.25\n".to_owned();
        for number in 1..=8 {
            text += &format!("line {number}\n");
        }
        text + "end R job 2 8.50\n"
    }

    #[test]
    fn output_check_detects_every_wrong_line() {
        let good = output();
        let job = PLAIN;
        assert_eq!(job.check_output(&good, "R", 2, true), Ok(()));
        assert_eq!(Job::times(&good), (Some(7.25), Some(8.5)));
        for bad in [
            good.replace("line 4\n", ""),
            good.replace("line 4\n", "line 4\nline 4\n"),
            good.replace("line 4\n", "line 5\n"),
            good.replace(" 2 ", " 1 "),
            good.clone() + "more\n",
            good[..good.len() - 20].to_owned(),
            String::new(),
        ] {
            assert!(job.check_output(&bad, "R", 2, true).is_err(), "{bad}");
        }
    }

    #[test]
    fn interrupted_output_must_match_the_beginning() {
        let good = output();
        let job = PLAIN;
        for end in [0, 5, 19, 24, 40, good.len()] {
            assert_eq!(job.check_output(&good[..end], "R", 2, false), Ok(()), "{end}");
        }
        assert!(job.check_output(&good.replace("line 4\n", ""), "R", 2, false).is_err());
        for said in ["troupe: given up\n".to_owned(), good[..26].to_owned() + "troupe: cancelled\n"] {
            assert_eq!(job.check_output(&said, "R", 2, false), Ok(()), "{said}");
            assert!(job.check_output(&said, "R", 2, true).is_err(), "{said}");
        }
    }

    #[test]
    fn expected_outcomes_follow_from_the_graph() {
        let of = |key| Kind::Broken.outcome(key);
        assert_eq!(
            (of("bad"), of("skipped"), of("cleanup")),
            (Some("failed"), Some("skipped"), Some("succeeded"))
        );
        assert_eq!(of("nobody"), None);
        assert!(Kind::Diamond.jobs().iter().all(|job| Kind::Diamond.outcome(job.key) == Some("succeeded")));
        assert!(Kind::Broken.workflow().contains("if: always()"));
    }
}
