//! Finds secrets in a stream of bytes, however it is split into pieces. Uses the Aho-Corasick algorithm
//! (1975).
//!
//! The crate `aho-corasick` does not expose the depth of a state. The filter needs it to hold back exactly the bytes
//! that may start a secret. Holding back the length of the longest secret instead would delay live output.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::secret_forms::{encoded_forms, plain_forms};

/// Maximum total size of all patterns. Each byte takes about 30 bytes of memory.
pub(super) const MAX_BYTES: usize = 4 * 1024 * 1024;
const NONE: u32 = u32::MAX;
/// How the node's identity tokens begin: `{"alg":"RS256",` in base64. As a secret, it masks each such token to its end.
/// So tokens need no masks of their own, which a restart of the node would lose.
pub const IDENTITY_TOKEN_START: &str = "eyJhbGciOiJSUzI1NiIs";
/// Output is held back until a token ends, so one without an end must be cut off.
const MAX_TOKEN_BYTES: u32 = 16 * 1024;

#[derive(Debug, Clone, Copy)]
struct Node {
    /// The node for the longest proper suffix of this node's bytes that is also in the tree.
    fail: u32,
    child: u32,
    sibling: u32,
    depth: u32,
    /// Length of the longest pattern that ends here, or 0.
    match_len: u32,
    byte: u8,
    /// Whether [`IDENTITY_TOKEN_START`] is a secret, and ends here.
    starts_token: bool,
}

/// An automaton that finds secrets and their encoded forms. It is rebuilt whenever a secret is added.
#[derive(Debug, Clone)]
pub(super) struct Mask {
    patterns: BTreeSet<Vec<u8>>,
    bytes: usize,
    nodes: Arc<Vec<Node>>,
    /// Children of the root, by byte.
    root_children: Arc<[u32; 256]>,
}

/// A stream's position in the automaton: how much of a secret its latest bytes match.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct State {
    node: u32,
    /// How many of the latest bytes are an identity token.
    token_len: u32,
}

impl Default for Mask {
    fn default() -> Self {
        let root = Node {
            fail: 0,
            child: NONE,
            sibling: NONE,
            depth: 0,
            match_len: 0,
            byte: 0,
            starts_token: false,
        };
        Self {
            patterns: BTreeSet::new(),
            bytes: 0,
            nodes: Arc::new(vec![root]),
            root_children: Arc::new([NONE; 256]),
        }
    }
}

/// The encodings of a secret do not fit into [`MAX_BYTES`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct CapacityExceeded;

impl Mask {
    /// Builds a mask for these secrets. Also returns the names of those that did not fit.
    pub(super) fn from_secrets(secrets: &[(String, String)]) -> (Self, Vec<&str>) {
        let mut mask = Self::default();
        let mut left_out = Vec::new();
        // Add all plain secrets first, so that one secret's encoded forms cannot use up the room for another
        // secret.
        for forms in [plain_forms, encoded_forms] {
            for (name, secret) in secrets {
                let whole = forms(secret).into_iter().all(|form| mask.insert_pattern(form).is_ok());
                if !whole && !left_out.contains(&name.as_str()) {
                    left_out.push(name.as_str());
                }
            }
        }
        mask.build();
        (mask, left_out)
    }

    /// Adds a secret. Returns false if it was known already.
    pub(super) fn add(&mut self, secret: &str) -> Result<bool, CapacityExceeded> {
        let before = self.patterns.len();
        let mut forms = plain_forms(secret).into_iter().chain(encoded_forms(secret));
        let taken = forms.try_for_each(|form| self.insert_pattern(form));
        let more = self.patterns.len() > before;
        if more {
            self.build();
        }
        taken.map(|()| more)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.patterns.is_empty()
    }

    /// Returns the parts of a host name around its secrets, whatever the case of their letters. The host of a secret URL
    /// is a secret too.
    pub(super) fn split_host(&self, text: &str) -> Vec<String> {
        let mut bytes = Vec::from_iter(text.bytes().map(Some));
        for pattern in self.patterns.iter().filter(|pattern| !pattern.is_empty()) {
            if str::from_utf8(pattern)
                .ok()
                .and_then(host_of_url)
                .is_some_and(|host| host.eq_ignore_ascii_case(text))
            {
                bytes.fill(None);
            }
            for (at, window) in text.as_bytes().windows(pattern.len()).enumerate() {
                if window.eq_ignore_ascii_case(pattern) {
                    bytes[at..at + pattern.len()].fill(None);
                }
            }
        }
        bytes.dedup_by(|next, one| next.is_none() && one.is_none());
        let parts = bytes.split(Option::is_none).map(|part| Vec::from_iter(part.iter().flatten().copied()));
        parts.map(|part| String::from_utf8_lossy(&part).into_owned()).collect()
    }

    fn insert_pattern(&mut self, form: Vec<u8>) -> Result<(), CapacityExceeded> {
        if self.patterns.contains(&form) {
            return Ok(());
        }
        if self.bytes + form.len() > MAX_BYTES {
            return Err(CapacityExceeded);
        }
        self.bytes += form.len();
        self.patterns.insert(form);
        Ok(())
    }

    fn build(&mut self) {
        // Free the old automaton before building the new one, because it may take 100 MiB.
        self.nodes = Self::default().nodes;
        let mut nodes = Vec::with_capacity(self.bytes + 1);
        let mut first = [NONE; 256];
        nodes.push(self.nodes[0]);
        for pattern in &self.patterns {
            let mut at = 0;
            for byte in pattern {
                at = match child(&nodes, &first, at, *byte) {
                    Some(next) => next,
                    None => push(&mut nodes, &mut first, at, *byte),
                };
            }
            nodes[at as usize].match_len = pattern.len() as u32;
            nodes[at as usize].starts_token = pattern == IDENTITY_TOKEN_START.as_bytes();
        }
        // Process nodes by depth, so that the target of a `fail` link is always complete.
        let mut queue: std::collections::VecDeque<u32> =
            first.iter().copied().filter(|n| *n != NONE).collect();
        while let Some(at) = queue.pop_front() {
            let mut next = nodes[at as usize].child;
            while next != NONE {
                let byte = nodes[next as usize].byte;
                let fail = step(&nodes, &first, nodes[at as usize].fail, byte);
                let suffix = nodes[fail as usize];
                let node = &mut nodes[next as usize];
                node.fail = fail;
                node.match_len = node.match_len.max(suffix.match_len);
                node.starts_token |= suffix.starts_token;
                queue.push_back(next);
                next = node.sibling;
            }
        }
        self.nodes = Arc::new(nodes);
        self.root_children = Arc::new(first);
    }

    /// Processes one byte. Returns the length of the longest secret that ends with it, or 0.
    pub(super) fn next(&self, state: &mut State, byte: u8) -> usize {
        state.node = step(&self.nodes, &self.root_children, state.node, byte);
        if state.token_len > 0 {
            let goes_on = byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
            state.token_len = if goes_on { (state.token_len + 1) % MAX_TOKEN_BYTES } else { 0 };
        } else if self.nodes[state.node as usize].starts_token {
            state.token_len = IDENTITY_TOKEN_START.len() as u32;
        }

        self.nodes[state.node as usize].match_len.max(state.token_len) as usize
    }

    /// Whether some secret starts with this byte.
    pub(super) fn starts_with(&self, byte: u8) -> bool {
        self.root_children[usize::from(byte)] != NONE
    }

    /// Returns how many of the latest bytes may be the start of a secret.
    pub(super) fn partial_match_len(&self, state: State) -> usize {
        self.nodes[state.node as usize].depth.max(state.token_len) as usize
    }
}

fn child(nodes: &[Node], first: &[u32; 256], at: u32, byte: u8) -> Option<u32> {
    if at == 0 {
        return Some(first[usize::from(byte)]).filter(|child| *child != NONE);
    }
    let mut next = nodes[at as usize].child;
    while next != NONE && nodes[next as usize].byte != byte {
        next = nodes[next as usize].sibling;
    }
    Some(next).filter(|child| *child != NONE)
}

fn push(nodes: &mut Vec<Node>, first: &mut [u32; 256], at: u32, byte: u8) -> u32 {
    let new = nodes.len() as u32;
    let parent = nodes[at as usize];
    let sibling = if at == 0 { NONE } else { parent.child };
    nodes.push(Node {
        fail: 0,
        child: NONE,
        sibling,
        depth: parent.depth + 1,
        match_len: 0,
        byte,
        starts_token: false,
    });
    if at == 0 {
        first[usize::from(byte)] = new;
    } else {
        nodes[at as usize].child = new;
    }
    new
}

fn step(nodes: &[Node], first: &[u32; 256], mut at: u32, byte: u8) -> u32 {
    loop {
        match child(nodes, first, at, byte) {
            Some(next) => return next,
            None if at == 0 => return 0,
            None => at = nodes[at as usize].fail,
        }
    }
}

/// Also takes `HOST:PORT`, `USER@HOST:PATH` and the URLs of JDBC.
fn host_of_url(url: &str) -> Option<&str> {
    let (scheme, rest) = url.split_once("://").unwrap_or(("", url));
    let is_url =
        url.contains(':') && scheme.chars().all(|one| one.is_ascii_alphanumeric() || "+-:".contains(one));
    let server = rest.split(['/', '?', ';']).next().filter(|_| is_url)?.rsplit('@').next()?;
    match server.strip_prefix('[') {
        Some(address) => address.split(']').next(),
        None => server.split(':').next(),
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD_NO_PAD;

    use super::*;

    fn ends(mask: &Mask, text: &[u8]) -> Vec<(usize, usize)> {
        let mut state = State::default();
        let found = |(at, byte): (usize, &u8)| (at, mask.next(&mut state, *byte));
        text.iter().enumerate().map(found).filter(|(_, len)| *len > 0).collect()
    }

    #[test]
    fn identity_token_is_masked_to_its_end() {
        let token = format!("{}.e30.c2ln-_", STANDARD_NO_PAD.encode(r#"{"alg":"RS256","typ":"JWT"}"#));
        let line = format!("T={token} next");
        let found =
            ends(&known(&[IDENTITY_TOKEN_START, &format!("T={IDENTITY_TOKEN_START}other")]), line.as_bytes());
        assert_eq!(found.last(), Some(&(token.len() + 1, token.len())));
    }

    #[test]
    fn host_loses_its_secrets_in_any_case_and_is_secret_as_part_of_a_secret_url() {
        let secrets = named(&[
            "Hunter2",
            "jdbc:postgresql://me:word@DB.test:5432/app",
            "registry=https://public.test/",
        ]);
        let (mask, _) = Mask::from_secrets(&secrets);
        let masked =
            ["a.hunter2hunter2.test", "db.test", "public.test"].map(|host| mask.split_host(host).join("***"));
        assert_eq!(masked, ["a.***.test", "***", "public.test"]);
    }

    fn named(secrets: &[&str]) -> Vec<(String, String)> {
        secrets.iter().enumerate().map(|(at, secret)| (format!("S{at}"), (*secret).to_owned())).collect()
    }

    fn known(secrets: &[&str]) -> Mask {
        let secrets = named(secrets);
        let (mask, left_out) = Mask::from_secrets(&secrets);
        assert!(left_out.is_empty(), "{left_out:?}");
        mask
    }

    #[test]
    fn escaped_secrets_are_recognized() {
        let mask = known(&["p\"w<1>&'/ü x"]);
        for text in [
            r#"{"token":"p\"w<1>&'/ü x"}"#,
            r#"{"token": "p\"w<1>&'/\u00fc x"}"#,
            "https://me:p%22w%3C1%3E%26%27%2F%C3%BC%20x@host/",
            "?p%22w%3C1%3E%26'%2F%C3%BC%20x",
            "?p%22w%3C1%3E%26%27/%C3%BC%20x",
            "<a>p\"w&lt;1&gt;&amp;'/ü x</a>",
            "<a b='p&quot;w&lt;1&gt;&amp;&apos;/ü x'>",
            "<a b='p&quot;w&lt;1&gt;&amp;&#39;/ü x'>",
        ] {
            assert!(!ends(&mask, text.as_bytes()).is_empty(), "{text}");
        }
    }

    #[test]
    fn secret_is_recognized_after_echo_has_expanded_it() {
        for secret in [r"BEGIN\nMIIEvQ\nEND", r"two\\slashes\tand\q", r"stops\chere"] {
            let printed =
                Command::new("dash").args(["-c", "echo \"$S\""]).env("S", secret).output().unwrap().stdout;
            assert!(!ends(&known(&[secret]), &printed).is_empty(), "{}", printed.escape_ascii());
        }
        assert!(ends(&known(&[r"C:\certs"]), b"C: is full").is_empty());
    }

    #[test]
    fn secret_is_recognized_in_the_trace_of_a_comparison() {
        for (secret, locale) in
            [("hunter2Tok3n", "C"), ("Grüße, it's $x", "C"), ("Grüße, it's $x", "C.UTF-8")]
        {
            let mut bash = Command::new("bash");
            bash.args(["-xc", "[[ x == \"$S\" ]]"]).env("S", secret).env("LC_ALL", locale);
            let printed = bash.output().unwrap().stderr;
            assert!(!ends(&known(&[secret]), &printed).is_empty(), "{}", printed.escape_ascii());
        }
    }

    #[test]
    fn secrets_are_recognized_as_shells_print_them() {
        let scripts = ["set -x; : \"$S\"", "set -x; : \"--key=$S \"", "set -x; T=$S", "set", "export -p"];
        let of_bash = ["printf %q \"$S\"", "declare -p S", "echo \"${S@Q}\""];
        let shells = [&["bash"][..], &["dash"], &["busybox", "sh"]];
        let secrets = [
            "it's $x \"q\" `b` \\ e!",
            "'both''ends'",
            "Grüße, it's\ttab",
            "Grüße*",
            "a=~b:~c #d",
            "esc\x1b\x7fend",
        ];

        for (shell, secret) in shells.iter().flat_map(|shell| secrets.map(|secret| (shell, secret))) {
            let mask = known(&[secret]);
            for script in scripts.iter().chain(of_bash.iter().filter(|_| shell[0] == "bash")) {
                for locale in ["C", "C.UTF-8"] {
                    let mut command = Command::new(shell[0]);
                    command.args(&shell[1..]).args(["-c", script]).env("S", secret).env("LC_ALL", locale);
                    let output = command.output().unwrap();

                    let printed = [output.stdout, output.stderr].concat();
                    let shown = String::from_utf8_lossy(&printed);
                    let own =
                        Vec::from_iter(shown.lines().filter(|line| line.contains("S=") || line.len() < 99));
                    assert!(
                        !ends(&mask, &printed).is_empty(),
                        "{shell:?} in {locale}: {script}: {secret:?}: {own:?}"
                    );
                }
            }
        }
    }

    #[test]
    fn secrets_that_do_not_fit_are_named_and_the_others_are_masked() {
        let long = "l".repeat(MAX_BYTES - 1000);
        let longer = "m".repeat(2000);
        let secrets = named(&[&long, &longer, "short-one"]);
        let (mask, left_out) = Mask::from_secrets(&secrets);
        assert_eq!(left_out, ["S1", "S0"]);
        assert!(!ends(&mask, b"the short-one").is_empty());
        let mut mask = known(&["a"]);
        assert_eq!(mask.add("other"), Ok(true));
        assert_eq!(mask.add("other"), Ok(false));
        assert_eq!(mask.add(&long), Err(CapacityExceeded));
    }

    #[test]
    fn the_longest_that_ends_at_a_byte_is_found_and_a_beginning_is_held() {
        let mask = known(&["abcd", "bc", "cdx"]);
        assert_eq!(ends(&mask, b"abcdx"), [(2, 2), (3, 4), (4, 3)]);
        let mut state = State::default();
        for (byte, held) in [(b'x', 0), (b'a', 1), (b'b', 2), (b'c', 3), (b'a', 1), (b'z', 0)] {
            mask.next(&mut state, byte);
            assert_eq!(mask.partial_match_len(state), held);
        }
        assert!(known(&["", " \n"]).is_empty());
    }

    #[test]
    fn single_lines_and_base64_of_a_secret_are_recognized() {
        let mask = known(&["first line\n  {\nlast-line\n"]);
        assert!(!ends(&mask, b"only last-line here").is_empty());
        assert!(ends(&mask, b"a { brace").is_empty(), "what is short is no secret");
        let mask = known(&["hunter2!"]);
        for before in ["", "a", "ab", "user:"] {
            for after in ["", "z", "zz"] {
                let encoded = STANDARD_NO_PAD.encode(format!("{before}hunter2!{after}"));
                assert!(!ends(&mask, encoded.as_bytes()).is_empty(), "{before} {after}: {encoded}");
            }
        }
    }
}
