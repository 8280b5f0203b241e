//! Lists the forms in which programs print a secret. Pure.

use std::fmt::Write as _;

use base64::Engine;
use base64::engine::general_purpose::{STANDARD_NO_PAD, URL_SAFE_NO_PAD};

/// In a secret with several lines, each line of at least this many bytes is also masked alone. A single brace
/// is not a secret.
const MIN_LINE_BYTES: usize = 4;
/// Secrets of at least this many bytes are also masked in base64.
const MIN_BASE64_BYTES: usize = 6;
/// Scripts do not compare longer secrets, whose further forms would use up the room for masks.
const MAX_COMPARED_BYTES: usize = 8 * 1024;

/// Extra characters that URL encoders leave unescaped: none for strict RFC 3986, then JavaScript's and
/// Python's.
const UNESCAPED_IN_URLS: [&[u8]; 3] = [b"", b"!'()*", b"/"];
/// What bash's `printf %q` escapes anywhere in a word.
const SPECIAL_IN_WORDS: &str = " !\"$&'()*,;<>?[\\]^`{|}";
const SPECIAL_IN_DOUBLE_QUOTES: &str = "\"$\\`";

/// Returns the texts to mask for a secret: the whole secret, and each of its lines that is long enough.
fn secret_and_lines(secret: &str) -> impl Iterator<Item = &str> {
    let secret = secret.trim_end_matches(['\r', '\n']);
    let whole = std::iter::once(secret).filter(|secret| !secret.trim().is_empty());
    whole.chain(
        secret.lines().map(str::trim).filter(move |line| line.len() >= MIN_LINE_BYTES && *line != secret),
    )
}

pub(super) fn plain_forms(secret: &str) -> Vec<Vec<u8>> {
    secret_and_lines(secret).map(|text| text.as_bytes().to_vec()).collect()
}

/// Returns common encodings in which a secret may be printed: base64 at each of the three alignments, the
/// JSON, URL and XML escapes, and the quoting of shells.
pub(super) fn encoded_forms(secret: &str) -> Vec<Vec<u8>> {
    let mut forms = plain_forms(&expand_like_echo(secret));
    // `echo` stops at `\c`, and what comes before that in `C:\certs` is no secret.
    forms.retain(|form| form.len() >= MIN_LINE_BYTES);

    for text in secret_and_lines(secret) {
        if text.len() >= MIN_BASE64_BYTES {
            for shift in 0..3 {
                let padded = [&[0; 2][..shift], text.as_bytes()].concat();
                // Leave out characters that also encode neighbouring bytes.
                let from = (shift * 8).div_ceil(6);
                let to = padded.len() * 8 / 6;
                for encoded in [STANDARD_NO_PAD.encode(&padded), URL_SAFE_NO_PAD.encode(&padded)] {
                    forms.push(encoded.as_bytes()[from..to].to_vec());
                }
            }
        }
        let quoted = serde_json::Value::from(text).to_string();
        let json = &quoted[1..quoted.len() - 1];
        forms.extend([json.to_owned(), ascii_json(json)].map(String::into_bytes));
        forms.extend(shell_forms(text).map(String::into_bytes));
        if secret.len() <= MAX_COMPARED_BYTES {
            forms.extend(pattern_forms(text));
        }
        forms.extend(UNESCAPED_IN_URLS.map(|kept| percent_encode(text, kept)));
        let xml = text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
        forms.push(xml.clone().into_bytes());
        for apostrophe in ["&apos;", "&#39;"] {
            forms.push(xml.replace('"', "&quot;").replace('\'', apostrophe).into_bytes());
        }
    }
    forms
}

fn percent_encode(text: &str, kept: &[u8]) -> Vec<u8> {
    let mut escaped = Vec::with_capacity(text.len());
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || b"-_.~".contains(&byte) || kept.contains(&byte) {
            escaped.push(byte);
        } else {
            escaped.extend(format!("%{byte:02X}").into_bytes());
        }
    }
    escaped
}

/// Python and PHP escape all other characters than ASCII by default.
fn ascii_json(json: &str) -> String {
    let mut escaped = String::new();
    for unit in json.encode_utf16() {
        match u8::try_from(unit).ok().filter(u8::is_ascii) {
            Some(byte) => escaped.push(char::from(byte)),
            None => _ = write!(escaped, "\\u{unit:04x}"),
        }
    }
    escaped
}

/// Returns what traces, `set`, `export -p` and `printf %q` print, without the quotes around it.
fn shell_forms(text: &str) -> impl Iterator<Item = String> {
    // bash and zsh, dash and BusyBox, Python's `shlex`, and PowerShell.
    let in_single_quotes = [
        text.replace('\'', r"'\''"),
        quote_like_dash(text),
        text.replace('\'', r#"'"'"'"#),
        text.replace('\'', "''"),
    ];
    // A shell may leave out an empty pair of quotes at either end.
    let in_single_quotes = in_single_quotes.map(|form| form.trim_matches('\'').to_owned());

    let as_word = with_backslashes(text, SPECIAL_IN_WORDS);
    let others = [
        as_word.replace("=~", r"=\~").replace(":~", r":\~"),
        as_word,
        with_backslashes(text, SPECIAL_IN_DOUBLE_QUOTES),
        with_c_escapes(text, char::is_control),
        // Without a UTF-8 locale, which most images lack, bash takes only ASCII for printable.
        with_c_escapes(text, |one| one.is_control() || !one.is_ascii()),
    ];
    in_single_quotes.into_iter().chain(others).filter(|form| !form.is_empty())
}

/// The `echo` of dash and zsh expands backslashes, such as each `\n` in a key that is stored as JSON.
fn expand_like_echo(text: &str) -> String {
    let mut expanded = String::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once('\\') {
        expanded += before;
        if after.starts_with('c') {
            return expanded;
        }

        let place = after.chars().next().and_then(|letter| "abefnrtv\\".find(letter));
        expanded += place.map_or("\\", |place| &"\x07\x08\x1b\x0c\n\r\t\x0b\\"[place..=place]);
        rest = if place.is_some() { &after[1..] } else { after };
    }
    expanded + rest
}

/// bash traces the right side of `[[ a == "$b" ]]` with a backslash before each character, or before each byte.
fn pattern_forms(text: &str) -> [Vec<u8>; 2] {
    let by_character = String::from_iter(text.chars().flat_map(|one| ['\\', one]));
    [by_character.into_bytes(), text.bytes().flat_map(|byte| [b'\\', byte]).collect()]
}

fn quote_like_dash(text: &str) -> String {
    let mut quoted = String::new();
    for part in Vec::from_iter(text.chars()).chunk_by(|one, next| (*one == '\'') == (*next == '\'')) {
        let part = String::from_iter(part);
        quoted += &if part.starts_with('\'') { format!("'\"{part}\"'") } else { part };
    }
    quoted
}

fn with_backslashes(text: &str, special: &str) -> String {
    text.chars().flat_map(|one| special.contains(one).then_some('\\').into_iter().chain([one])).collect()
}

/// Returns the inside of bash's `$'...'`.
fn with_c_escapes(text: &str, is_unprintable: impl Fn(char) -> bool) -> String {
    let mut escaped = String::new();
    for one in text.chars() {
        if let Some(place) = "\x07\x08\t\n\x0b\x0c\r\x1b\\'".find(one) {
            escaped.extend(["\\", &"abtnvfrE\\'"[place..=place]]);
        } else if is_unprintable(one) {
            one.encode_utf8(&mut [0; 4]).bytes().for_each(|byte| _ = write!(escaped, "\\{byte:03o}"));
        } else {
            escaped.push(one);
        }
    }
    escaped
}
