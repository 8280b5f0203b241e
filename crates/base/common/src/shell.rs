//! Quotes words for a POSIX shell.
//!
//! The crate `shlex` does not serve here. It leaves plain words bare and sometimes uses double quotes, while the
//! `git-shell` of a server accepts only single quotes. It would also change the commands that messages suggest.

/// Puts a word in single quotes, so that a shell takes every character literally.
#[must_use]
pub fn quote(word: &str) -> String {
    format!("'{}'", word.replace('\'', r"'\''"))
}

/// Like [`quote`], but leaves a plain word as it is. For commands that people read.
#[must_use]
pub fn quote_if_needed(word: &str) -> String {
    let is_plain = !word.is_empty() && word.chars().all(|c| c.is_ascii_alphanumeric() || "-_./:".contains(c));
    if is_plain { word.to_owned() } else { quote(word) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_plain_word_may_stay_bare() {
        assert_eq!(quote("acme/web"), "'acme/web'");
        assert_eq!(quote_if_needed("acme/web"), "acme/web");

        for (word, quoted) in [("", "''"), ("a b", "'a b'"), ("*.test", "'*.test'"), ("it's", r"'it'\''s'")] {
            assert_eq!(quote(word), quoted);
            assert_eq!(quote_if_needed(word), quoted);
        }
    }
}
