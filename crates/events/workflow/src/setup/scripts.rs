//! Finds the part of a script that belongs to a set-up.

use super::commands::{Effect, effect, fixedness, installs_project, only_installing};
use super::syntax::{self, Statement};
use super::{Fixedness, LockFile, Obstacle};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum ScriptPart {
    /// No command of it may test or publish.
    Whole {
        installs: bool,
    },
    /// It installs, and then does something else.
    Head(SplitScript),
    Nothing,
}

/// Two scripts that do together what one does.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SplitScript {
    /// The script up to its last leading install.
    pub head: String,
    /// The whole script, in which the head only repeats its changes to the shell. Lines keep their numbers.
    pub rest: String,
}

/// Splits a script that installs, and then does something else.
#[must_use]
pub fn split_script(script: &str) -> Option<SplitScript> {
    if let ScriptPart::Head(split) = setup_part(script) { Some(split) } else { None }
}

pub(super) fn setup_part(script: &str) -> ScriptPart {
    let (statements, is_complete) = syntax::read(script);
    let mut known = Vec::from_iter(statements.iter().map_while(|one| Some((one, effects(one).ok()?))));
    // If an install before `&&` fails, the shell goes on after that list. So the set-up must end with the list.
    let unchecked =
        known.iter().position(|(one, effects)| one.guards_next && effects.contains(&Effect::Installs));
    let mut next = statements.get(known.len());
    if let Some(last) = unchecked.and_then(|from| (from..known.len()).find(|at| !known[*at].0.guards_next)) {
        known.truncate(last + 1);
        next = None;
    }
    if is_complete && known.len() == statements.len() {
        let installs = known.iter().any(|(_, effects)| effects.contains(&Effect::Installs));
        return ScriptPart::Whole { installs };
    }
    split(script, &known, next).map_or(ScriptPart::Nothing, ScriptPart::Head)
}

/// Says why a script is not wholly set-up.
pub(super) fn first_obstacle(script: &str) -> Obstacle {
    let (statements, _) = syntax::read(script);
    statements.iter().find_map(|statement| effects(statement).err()).unwrap_or(Obstacle::Script)
}

/// Returns the installs that surely run, with their lock files. Those under a condition are left to the trace.
pub(super) fn lock_files(script: &str) -> Vec<(String, LockFile)> {
    let (statements, _) = syntax::read(script);
    let mut found = Vec::new();
    let mut is_guarded = false;
    for statement in &statements {
        if let [command] = &statement.commands[..]
            && let Some((name, Fixedness::Locked(file))) = fixedness(command, None)
            && !is_guarded
        {
            found.push((name, file));
        }
        let asks = effects(statement).is_ok_and(|effects| effects.contains(&Effect::Asks));
        is_guarded = statement.guards_next && (is_guarded || asks);
    }
    found
}

/// Fails if one of its commands may test or publish, or floats.
fn effects(statement: &Statement) -> Result<Vec<Effect>, Obstacle> {
    let commands = &statement.commands;
    let of_command =
        |index: usize| match effect(&commands[index], commands[..index].last(), commands.get(index + 1))? {
            Effect::ChangesShell if commands[index].is_in_subshell => Some(Effect::Prepares),
            other => Some(other),
        };
    let effects = (0..commands.len()).map(of_command).collect::<Option<_>>().ok_or(Obstacle::Script)?;

    for (index, command) in commands.iter().enumerate() {
        if let Some((command, Fixedness::Floating(advice))) = fixedness(command, commands.get(index + 1)) {
            return Err(Obstacle::Floating { command, advice: advice.to_owned() });
        }
    }
    Ok(effects)
}

/// `next` is the statement after the known ones.
fn split(
    script: &str,
    known: &[(&Statement, Vec<Effect>)],
    mut next: Option<&Statement>,
) -> Option<SplitScript> {
    // `$_` is the last argument of a command that would be left out.
    let is_name_part = |c: char| c.is_ascii_alphanumeric() || c == '_';
    if script.contains("${_}") || script.split("$_").skip(1).any(|after| !after.starts_with(is_name_part)) {
        return None;
    }
    let mut rest = String::new();
    let mut at = 0;
    let mut has_changed_shell = false;
    // Where the last install ends, in the script and in `rest`.
    let mut cut = None;
    for (statement, effects) in known {
        let is_repeated = effects[..] == [Effect::ChangesShell] && !statement.commands[0].is_captured;
        let is_needed = effects.contains(&Effect::ChangesShell)
            // A repeated `cd` may need what is removed.
            || has_changed_shell && effects.contains(&Effect::Removes)
            || statement.guards_next && effects.contains(&Effect::Asks);
        // With the project in it, the snapshot of the earlier steps would fit no other commit.
        let builds_project =
            effects.contains(&Effect::Installs) && statement.commands.iter().any(installs_project);
        if statement.has_document || builds_project || is_needed && !is_repeated {
            next = None;
            break;
        }
        let text = &script[statement.range.clone()];
        rest.push_str(&script[at..statement.range.start]);
        rest.push_str(&if is_repeated { text.to_owned() } else { nothing_in_place_of(text) });
        at = statement.range.end;
        has_changed_shell |= is_repeated;
        if effects.contains(&Effect::Installs) {
            cut = Some((at, rest.len()));
        }
    }
    if let Some(next) = next.filter(|next| !next.has_document)
        && let [command] = &next.commands[..]
        && let Some(installing) = only_installing(command, &script[next.range.clone()])
    {
        let head = format!("{}{installing}\n", &script[..next.range.start]);
        return Some(SplitScript { head, rest: rest + &script[at..] });
    }
    let (end, length) = cut?;
    rest.truncate(length);
    Some(SplitScript { head: format!("{}\n", &script[..end]), rest: rest + &script[end..] })
}

/// Returns the command that does nothing, on as many lines as `text` has.
fn nothing_in_place_of(text: &str) -> String {
    format!(":{}", " \\\n".repeat(text.matches('\n').count())) + if text.contains('\n') { " :" } else { "" }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scripts_that_only_install_are_set_up() {
        for script in [
            "npm ci",
            "yarn --frozen-lockfile",
            "sudo apt-get -q update && sudo DEBIAN_FRONTEND=noninteractive apt-get install -y \\\n  jq # tools; make",
            "set -e\r\npython3.12 -m venv .venv\n. .venv/bin/activate\n.venv/bin/pip install 'a>=1' -r dev.txt\n",
            "cd web; pnpm install",
            "rustup toolchain install 1.80.0",
            "if [ -f requirements.txt ]; then pip install -r requirements.txt; fi",
            "if [[ $A == 1 && ( -f a || -f b ) ]]\nthen\n  npm ci\nelif ! command -v x >/dev/null 2>&1; then npm i\nelse\n echo no; fi",
            "for part in web api; do (cd \"$part\" && npm ci); done",
            "case ${target} in\n  arm-*|x) sudo apt-get -y update ; sudo apt-get -y install gcc ;;\n  *) true\nesac\n",
            "echo \"deb [arch=$(dpkg --print-architecture)] x\" | sudo tee /etc/apt/a.list\nsudo apt update || true\nsudo apt install a",
            "cat >pip.conf <<'EOF'\n$(make) ; npm test\nEOF\npip install a > log",
            "npm ci\n{ echo A=1; echo B=$A; } >>\"$GITHUB_ENV\"",
            "curl -fLo a.deb https://example.com/a_1.2.3.deb && sudo dpkg -i a.deb && rm a.deb",
            "node --version && npm ci",
            "npm --workspace test ci",
            "npm --prefix=e2e ci --omit dev",
            "pnpm -r --filter web install",
            "yarn --cwd web --frozen-lockfile --prefer-offline",
            "timeout 5m sudo -E apt-get -yqq -o Acquire::Retries=3 install jq",
            "wget -qO- https://example.com/v1.2.3/a.tar.gz | tar -xz; npm ci",
            "go install golang.org/x/sys/tool@v0.1.0",
        ] {
            assert_eq!(setup_part(script), ScriptPart::Whole { installs: true }, "{script}");
        }
        for script in
            ["", "cd web", "npm --version", "go version", "echo \"dir=$(yarn cache dir)\" >>$GITHUB_OUTPUT"]
        {
            assert_eq!(setup_part(script), ScriptPart::Whole { installs: false }, "{script}");
        }
    }

    #[test]
    fn what_may_test_or_publish_is_never_set_up() {
        for script in [
            "npm install-test",
            "yarn test",
            "yarn --cwd web test",
            "npm version",
            "npm --workspace config test",
            "npm -w install test",
            "npm --unknown ci test",
            "npm --workspace --prefix test ci",
            "pnpm --filter fetch publish",
            "yarn --cwd config test",
            "yarn --unknown test",
            "yarn i",
            "uv --directory sync run pytest",
            "uv run --with playwright install",
            "cargo -Z install test",
            "go -C env test",
            "git -C config push",
            "env -C install make check",
            "sudo -u echo make check",
            "2to3 install",
            "command pytest -v",
            "python -m install",
            "python-tests -m pip install",
            "bash -v <tests.sh",
            "pip install --dry-run a",
            "uv sync --check",
            "tar -xf a.tar --to-command=./check",
            "echo >/dev/tcp/example.com/80",
            "curl -f https://example.com/health | tee out",
            "curl -fo out https://example.com/status.json",
            "curl -f https://example.com/hooks/install | tee out",
            "curl -fI https://example.com/a.zip >out",
            "curl -fO https://example.com/a.zip $HOOK",
            "curl -fO http://web:8080/a.zip",
            "wget -q https://example.com/deploy",
            "wget -q https://example.com/deploy?file=a.zip",
            "wget -q https://example.zip",
            "wget -q $HOOK",
            "wget --post-data=a https://example.com/a.zip",
            "curl https://example.com/install-and-test.sh | sh",
            "curl https://example.com/setup/deploy.sh | sh",
            "curl https://example.com/install.sh | sh - tests.sh",
            "make version",
            "./tool --version",
            "npm ci || true",
            "npm ci | tee log",
            "if npm ci; then echo ok; fi",
            "set +e; npm ci",
            "npm ci & make",
            "pip install $(./run-tests)",
            "pip install `./run-tests`",
            "pip install ${A:-$(./run-tests)}",
            "pip install <(./run-tests)",
            "echo \"$(./run-tests)\"; npm ci",
            "cat <<EOF\n$(./run-tests)\nEOF\nnpm ci",
            "A=(1 2); npm ci",
            "echo $'\\''; make; echo \\'; npm ci",
            "pip install \"a\nmake",
            "./tools/npm install",
            "$PIP install a",
            "python setup.py install",
            "python -m pytest",
            "source ./test.sh; npm ci",
            "test -f dist/app; npm ci",
            "grep -q 1.0 VERSION",
            "if [ -f a ]; then npm ci; npm test; fi",
            "echo id=$RANDOM >>$GITHUB_ENV; npm ci",
            "echo day=$(date) >>$GITHUB_ENV; npm ci",
            "curl -sd @report https://example.com -o answer",
            "curl --fail https://example.com/health",
            "wget --post-file report https://example.com",
            "curl https://example.com/lint.sh | bash",
            "curl https://example.com/install | bash run-tests.sh",
            "env | sort",
            "./bin/test && echo ok",
            "ninja -v",
            "wget -qO- https://example.com/deploy",
            "echo 127.0.0.1 app | sudo tee -a /etc/hosts",
            "echo 1 >/proc/sys/vm/drop_caches",
            "head -c8 /dev/urandom >id",
            "mkdir -p a && cd \"$_\"\nnpm ci\nnpm test",
            "pip install . && pytest",
            "f() { make; }; npm ci",
            "while true; do npm ci; done",
            // A job could not repeat these changes to its shell without running a program.
            "export A=$(npm root); npm ci; npm test",
            "if [ -d web ]; then cd web; fi; npm ci; npm test",
            "[ -d web ] && cd web\nnpm ci\nnpm test",
            "mkdir a; cd a; cd ..; rm -r a; npm ci; npm test",
        ] {
            assert_eq!(setup_part(script), ScriptPart::Nothing, "{script}");
        }
    }

    #[test]
    fn rest_of_a_script_keeps_its_shell_and_its_lines() {
        for (script, head, rest) in [
            ("npm ci && echo ok\npip install a", "npm ci\n", ": && echo ok\npip install a"),
            ("npm ci && npm test", "npm ci\n", ": && npm test"),
            (
                "cd web # here\nexport A=1\npip install \\\n  a\necho done\npytest &\nwait",
                "cd web # here\nexport A=1\npip install \\\n  a\n",
                "cd web # here\nexport A=1\n: \\\n :\necho done\npytest &\nwait",
            ),
            (
                "python -m venv v; . v/bin/activate\nif [ -f r ]; then\n pip install -r r\nfi\ntest -f a\npip install b",
                "python -m venv v; . v/bin/activate\nif [ -f r ]; then\n pip install -r r\nfi\n",
                ":; . v/bin/activate\n: \\\n \\\n :\ntest -f a\npip install b",
            ),
        ] {
            let expected = SplitScript { head: head.to_owned(), rest: rest.to_owned() };
            assert_eq!(split_script(script), Some(expected), "{script}");
        }
    }

    #[test]
    fn tox_installs_in_the_head_and_runs_whole_in_the_rest() {
        for (script, head, rest) in [
            ("tox", "tox OPTIONS\n", "tox"),
            (
                "python -m tox -e py -- $ARGS\nmake",
                "python -m tox OPTIONS -e py -- $ARGS\n",
                "python -m tox -e py -- $ARGS\nmake",
            ),
            (
                "cd a\npip install tox && A=1 tox run -e tox",
                "cd a\npip install tox && A=1 tox run OPTIONS -e tox\n",
                "cd a\n: && A=1 tox run -e tox",
            ),
            // The shell would go on after a failed install, so the head must end there.
            ("pip install tox && echo ok\ntox", "pip install tox\n", ": && echo ok\ntox"),
        ] {
            let head = head.replace("OPTIONS", "--notest --skip-pkg-install --no-recreate-pkg");
            assert_eq!(split_script(script), Some(SplitScript { head, rest: rest.to_owned() }), "{script}");
        }
        for script in [
            "tox exec -- make",
            "tox || true",
            "tox | tee log",
            "A=' tox ' tox",
            "./tox",
            "pip install . && tox",
            "tox -e $(./pick)",
        ] {
            assert_eq!(split_script(script), None, "{script}");
        }
    }

    #[test]
    fn deep_or_cut_off_scripts_are_read_without_a_crash() {
        for opening in ["( ", "echo $(", "if ", "{ ", "case a in a) "] {
            assert_eq!(setup_part(&opening.repeat(100_000)), ScriptPart::Nothing, "{opening}");
        }
        let script = "for ä in \"$(ls 2>&1)\"; do if [[ ${a} ]]; then cat <<-E | tee 'ü'\n\tE\nfi; done; case a in b|c) npm ci;; esac";
        assert_eq!(setup_part(&script.replace('ä', "a")), ScriptPart::Whole { installs: true });
        for (end, _) in script.char_indices() {
            assert_ne!(setup_part(&script[..end]), ScriptPart::Whole { installs: true }, "{end}");
        }
    }
}
