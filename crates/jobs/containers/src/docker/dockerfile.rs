//! Checks a Dockerfile before the engine reads it. The engine downloads `ADD` sources over the host's
//! network, which would bypass the firewall. Pure.
//!
//! The engine gets a rewritten Dockerfile with one instruction per line and image ids in place of names. So
//! an engine version that parses Dockerfiles differently still runs exactly what was checked.

use std::collections::{BTreeSet, HashMap};

const REMOTE_ADD_ERROR: &str = "ADD can only copy files beside the Dockerfile, with neither variables nor backslashes in \
     their names, because Docker would download anything else from outside the job's network; use RUN curl, \
     or put the file beside the Dockerfile";
const UNKNOWN_FROM_ERROR: &str = "the image that FROM names cannot be known before the build; write its name, or give each \
     variable a value with ARG before the first FROM";
const UNKNOWN_COPY_ERROR: &str = "the image or stage that COPY names cannot be known before the build; use one --from, \
     without variables and backslashes";

#[derive(Debug)]
pub(super) struct Dockerfile(Vec<Instruction>);

/// One instruction, split around the image or stage name that it uses.
#[derive(Debug, Default)]
struct Instruction {
    before: String,
    /// The image or stage that the instruction uses. Empty if it uses none.
    name: String,
    is_image: bool,
    after: String,
}

impl Dockerfile {
    /// Parses and checks a Dockerfile.
    ///
    /// # Errors
    /// Returns a message with the line number, the problem and what to write instead.
    pub(super) fn read(text: &str) -> Result<Self, String> {
        let mut reader = Reader::default();
        let lines = instructions(text)?.into_iter().map(|(number, text)| {
            reader.read(&text).map_err(|why| format!("line {number} of the Dockerfile: {why}"))
        });
        lines.collect::<Result<_, _>>().map(Self)
    }

    /// The names of the images that the build uses.
    pub(super) fn images(&self) -> BTreeSet<&str> {
        self.0.iter().filter(|line| line.is_image).map(|line| line.name.as_str()).collect()
    }

    /// Returns whether a step runs a program, and so can use the network.
    pub(super) fn runs_programs(&self) -> bool {
        self.0.iter().any(|line| runs_program(&line.before))
    }

    /// Renders the Dockerfile for the engine, replacing image names with `ids`. Each stage begins with the lines `first`.
    pub(super) fn render(&self, ids: &HashMap<String, String>, first: &str) -> String {
        let text = |line: &Instruction| {
            let id = ids.get(&line.name).filter(|_| line.is_image);
            let next = if split(&line.before).0.eq_ignore_ascii_case("FROM") { first } else { "" };
            format!("{}{}{}\n{next}", line.before, id.unwrap_or(&line.name), line.after)
        };
        self.0.iter().map(text).collect()
    }
}

/// Counts `ONBUILD RUN` too, because a later stage can trigger it.
pub(super) fn runs_program(instruction: &str) -> bool {
    let mut words = instruction.split_whitespace().skip_while(|word| word.eq_ignore_ascii_case("ONBUILD"));
    words.next().is_some_and(|keyword| keyword.eq_ignore_ascii_case("RUN"))
}

/// Checks an `ONBUILD` instruction inherited from a base image.
///
/// # Errors
/// Fails if the instruction would download something, copies from another image, or spans several lines.
pub(super) fn check_trigger(text: &str) -> Result<(), &'static str> {
    check_add(text)?;
    let copies = split(text).0.eq_ignore_ascii_case("COPY") && Reader::default().copy(text)?.is_image;
    match copies || text.contains('\n') {
        true => Err("base images can add neither COPY with --from nor instructions of several lines"),
        false => Ok(()),
    }
}

/// Splits a Dockerfile into instructions, each with its starting line number. Skips comments and empty lines,
/// even inside a continued instruction.
fn instructions(text: &str) -> Result<Vec<(usize, String)>, String> {
    let mut all = Vec::new();
    let mut open = None;
    for (at, line) in text.trim_start_matches('\u{feff}').lines().enumerate() {
        let line = line.trim_end();
        let start = line.trim_start();
        if let Some(comment) = start.strip_prefix('#') {
            let words: String = comment.to_ascii_lowercase().split_whitespace().collect();
            if words == "escape=`" {
                return Err(format!("line {}: the escape character of a Dockerfile can only be \\", at + 1));
            }
        }
        if start.is_empty() || start.starts_with('#') {
            continue;
        }
        let (number, mut whole): (usize, String) = open.take().unwrap_or_default();
        let number = if number == 0 { at + 1 } else { number };
        whole.push_str(line.strip_suffix('\\').unwrap_or(line));
        match line.ends_with('\\') {
            true => open = Some((number, whole)),
            false => all.push((number, whole.trim().to_owned())),
        }
    }
    all.extend(open.map(|(number, whole)| (number, whole.trim().to_owned())));
    all.retain(|(_, whole)| !whole.is_empty());
    Ok(all)
}

/// Splits an instruction into its keyword and the rest.
fn split(text: &str) -> (&str, &str) {
    let text = text.trim();
    text.split_once(char::is_whitespace).map_or((text, ""), |(keyword, rest)| (keyword, rest.trim()))
}

/// Removes all quotes, as the engine does when it parses a word.
fn unquoted(text: &str) -> String {
    text.replace(['"', '\''], "")
}

/// Fails if the instruction is an `ADD` or `ONBUILD ADD` that could make the engine download something.
fn check_add(text: &str) -> Result<(), &'static str> {
    let (keyword, rest) = split(text);
    // The engine ignores case in keywords, and case folding turns some non-ASCII letters into ASCII ones.
    if !keyword.is_ascii() {
        return Err("an instruction begins with a letter that is not ASCII");
    }
    let (keyword, rest) = if keyword.eq_ignore_ascii_case("ONBUILD") { split(rest) } else { (keyword, rest) };
    match keyword.eq_ignore_ascii_case("ADD") && !is_local(rest) {
        true => Err(REMOTE_ADD_ERROR),
        false => Ok(()),
    }
}

/// Returns whether all sources of an `ADD` are files in the build context.
fn is_local(arguments: &str) -> bool {
    let mut rest = arguments;
    while rest.starts_with("--") {
        rest = split(rest).1;
    }
    // The last word is the destination, which may contain variables. In the JSON form it follows a comma.
    // Look for `[` anywhere, because part of a flag that contains spaces may precede the list.
    let is_list = rest.contains('[');
    let end = rest.rfind(|c: char| c.is_whitespace() || is_list && c == ',').unwrap_or(rest.len());
    let sources = unquoted(&rest[..end]);
    let mut words = sources.split(|c: char| c.is_whitespace() || matches!(c, '[' | ','));
    let is_git = |word: &str| word.starts_with("git@") || word.starts_with("github.com/");
    !sources.contains("://") && !sources.contains(['$', '\\']) && !words.any(is_git)
}

/// The variables and stages that earlier instructions defined.
#[derive(Debug, Default)]
struct Reader {
    /// Variables available to `FROM`, defined by `ARG` before the first `FROM`.
    variables: HashMap<String, String>,
    /// The names of earlier stages.
    stages: Vec<String>,
    /// The current stage's name, which may be empty. `None` before the first `FROM`.
    current: Option<String>,
}

impl Reader {
    fn read(&mut self, text: &str) -> Result<Instruction, &'static str> {
        check_add(text)?;
        match split(text).0.to_ascii_uppercase().as_str() {
            "ARG" if self.current.is_none() => self.record_args(text),
            "FROM" => return self.from(text),
            "COPY" => return self.copy(text),
            _ => {}
        }
        Ok(Instruction { before: text.to_owned(), ..Instruction::default() })
    }

    fn record_args(&mut self, text: &str) {
        for word in text.split_whitespace().skip(1).map(unquoted) {
            let Some((name, value)) = word.split_once('=') else { continue };
            match self.expand_variables(value) {
                Some(value) => drop(self.variables.insert(name.to_owned(), value)),
                None => drop(self.variables.remove(name)),
            }
        }
    }

    /// Replaces `$NAME`, `${NAME}` and `${NAME:-DEFAULT}`. None if a value is unknown.
    fn expand_variables(&self, text: &str) -> Option<String> {
        let mut parts = text.split('$');
        let mut whole = parts.next()?.to_owned();
        for part in parts {
            let is_end = |c: char| !c.is_ascii_alphanumeric() && c != '_';
            let (name, rest) = match part.strip_prefix('{') {
                Some(part) => part.split_once('}')?,
                None => part.split_at(part.find(is_end).unwrap_or(part.len())),
            };
            let (name, default) =
                name.split_once(":-").map_or((name, None), |(name, text)| (name, Some(text)));
            let known = self.variables.get(name).map(String::as_str);
            whole.push_str(known.filter(|value| !value.is_empty()).or(default).or(known)?);
            whole.push_str(rest);
        }
        Some(whole)
    }

    fn from(&mut self, text: &str) -> Result<Instruction, &'static str> {
        self.stages.extend(self.current.take());
        let mut words = text.split_whitespace().skip(1).filter(|word| !word.starts_with("--"));
        let word = words.next().unwrap_or_default();
        // After the image comes `AS NAME`.
        self.current = Some(words.nth(1).unwrap_or_default().to_ascii_lowercase());
        let name =
            self.expand_variables(&unquoted(word)).filter(|name| !name.is_empty() && !name.contains('\\'));
        let name = name.ok_or(UNKNOWN_FROM_ERROR)?;
        let is_image = name != "scratch" && !self.is_stage(&name);
        let (before, after) = split_around(text, word);
        Ok(Instruction { before: before.to_owned(), name, is_image, after: after.to_owned() })
    }

    fn copy(&self, text: &str) -> Result<Instruction, &'static str> {
        let flags = || text.split_whitespace().filter(|word| word.starts_with("--"));
        let name = |flag: &str| unquoted(flag).strip_prefix("--from=").map(str::to_owned);
        let mut named = flags().filter_map(|flag| Some((flag, name(flag)?)));
        let first = named.next();
        let second = named.next();
        if flags().any(|flag| flag.contains('\\')) || second.is_some() {
            return Err(UNKNOWN_COPY_ERROR);
        }
        let Some((flag, name)) = first else {
            return Ok(Instruction { before: text.to_owned(), ..Instruction::default() });
        };
        if name.is_empty() || name.contains('$') {
            return Err(UNKNOWN_COPY_ERROR);
        }
        // A stage can also be referred to by its number.
        let is_image = name.parse::<i64>().is_err() && !self.is_stage(&name);
        let (before, after) = split_around(text, flag);
        Ok(Instruction { before: format!("{before}--from="), name, is_image, after: after.to_owned() })
    }

    fn is_stage(&self, name: &str) -> bool {
        self.stages.contains(&name.to_ascii_lowercase())
    }
}

/// Returns the text before and after the first occurrence of `word` that follows white space.
fn split_around<'a>(text: &'a str, word: &str) -> (&'a str, &'a str) {
    let begins = |(at, _): &(usize, &str)| text[..*at].ends_with(char::is_whitespace);
    let at = text.match_indices(word).find(begins).map_or(text.len(), |(at, _)| at);
    (&text[..at], text.get(at + word.len()..).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sources_that_the_engine_would_download_are_refused() -> Result<(), String> {
        for bad in [
            "ADD http://x/y /y",
            "add --chown=1:1 https://x/y /y",
            "ADD \\\n  # why\n\n  file \\\n  http://x/y /y/",
            "ADD [\"http://x/y\",\"/y\"]",
            "ADD --chown=\"a b\" [\"http://x/y\",\"/y\"]",
            "ADD [ \"a\", \"h\\u0074tp:/\\/x/y\", \"/y\" ]",
            "ADD ht\"tp:/\"/x/y /y",
            "ADD ht\\tp:\\//x/y /y",
            "ADD $URL /y",
            "ADD git@github.com:a/b.git /y",
            "ADD github.com/a/b /y",
            "ONBUILD ADD http://x/y /y",
            "onbuild  add [\"http://x/y\", \"/y\"]",
            "ONBU\u{130}LD ADD http://x/y /y",
            "\\\nADD http://x/y /y",
        ] {
            let why = Dockerfile::read(&format!("FROM a\n{bad}")).err().ok_or(bad)?;
            assert!(why.starts_with("line 2 of the Dockerfile: "), "{bad}: {why}");
        }
        for valid in [
            "ADD file.tar vendor/github.com/x $HOME/",
            "ADD --chown=$ID [\"a file\", \"$HOME\"]",
            "RUN curl http://x/y \\\n  && add http://x/y z",
            "COPY file /y\n# ADD http://x/y /y",
        ] {
            Dockerfile::read(&format!("FROM a\n{valid}"))?;
        }
        let why = Dockerfile::read("# escape=`\nFROM a").err().ok_or("another escape character")?;
        assert!(why.starts_with("line 1: the escape character"), "{why}");
        Ok(())
    }

    #[test]
    fn images_are_told_from_stages_and_replaced_by_ids() -> Result<(), String> {
        let text = "ARG TAG=\"3.1\" OF=team\nARG NAME=$OF/tool\nFROM --platform=linux/amd64 one:$TAG AS one\n\
             COPY --from=one /a /a\nFROM ${NAME}:${NONE:-2} as Two\nFROM scratch\nCOPY --from=0 /a  /a\n\
             COPY --from=two /a /a\nCOPY --chown=1:1 --from=\"three:3\" [\"a  b\", \"/a\"]\nFROM TWO\n";
        let read = Dockerfile::read(text)?;
        assert_eq!(read.images(), BTreeSet::from(["one", "one:3.1", "team/tool:2", "three:3"]));
        let ids = read.images().into_iter().map(|name| (name.to_owned(), format!("<{name}>"))).collect();
        let expected = "ARG TAG=\"3.1\" OF=team\nARG NAME=$OF/tool\n\
             FROM --platform=linux/amd64 <one:3.1> AS one\nCOPY --from=<one> /a /a\n\
             FROM <team/tool:2> as Two\n\
             FROM scratch\nCOPY --from=0 /a  /a\nCOPY --from=two /a /a\n\
             COPY --chown=1:1 --from=<three:3> [\"a  b\", \"/a\"]\nFROM TWO\n";
        assert_eq!(read.render(&ids, ""), expected);
        for (bad, reason) in [
            ("FROM $NONE", UNKNOWN_FROM_ERROR),
            ("ARG X\nFROM a:$X", UNKNOWN_FROM_ERROR),
            ("FROM a\nARG X=1\nFROM b:$X", UNKNOWN_FROM_ERROR),
            ("FROM", UNKNOWN_FROM_ERROR),
            ("FROM a\\b", UNKNOWN_FROM_ERROR),
            ("FROM a\nCOPY --from=$X a b", UNKNOWN_COPY_ERROR),
            ("FROM a\nCOPY --from=0 --from=b a b", UNKNOWN_COPY_ERROR),
            ("FROM a\nCOPY --fr\\om=b a b", UNKNOWN_COPY_ERROR),
        ] {
            let why = Dockerfile::read(bad).err().ok_or(bad)?;
            assert!(why.ends_with(reason), "{bad}: {why}");
        }
        Ok(())
    }

    #[test]
    fn instruction_is_one_line_for_every_engine() -> Result<(), String> {
        let text = "FROM a\r\nRUN one \\ \r\n\r\n  # no\n  two\\\\\nADD x /x\nRUN three\\";
        let one = "FROM a\nRUN one   two\\ADD x /x\nRUN three\n";
        assert_eq!(Dockerfile::read(text)?.render(&HashMap::new(), ""), one);
        Ok(())
    }

    #[test]
    fn only_a_run_step_can_use_the_network() -> Result<(), String> {
        for (text, runs) in [("run a", true), ("ONBUILD RUN a", true), ("COPY RUN /\nCMD run", false)] {
            assert_eq!(Dockerfile::read(&format!("FROM a\n{text}"))?.runs_programs(), runs, "{text}");
        }
        Ok(())
    }

    #[test]
    fn instructions_of_base_images_are_checked() {
        for (bad, reason) in [
            ("ADD http://x/y /y", REMOTE_ADD_ERROR),
            ("COPY --from=x a b", "neither COPY with --from"),
            ("ADD \\\n  x /", REMOTE_ADD_ERROR),
            ("\u{feff}ADD http://x/y /y", "not ASCII"),
        ] {
            let why = check_trigger(bad).expect_err(bad);
            assert!(why.contains(reason), "{bad}: {why}");
        }
        for valid in ["ADD . /app", "COPY --from=0 a b", "COPY . /app", "RUN curl http://x"] {
            assert_eq!(check_trigger(valid), Ok(()), "{valid}");
        }
    }
}
