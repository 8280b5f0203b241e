//! Validates cache keys. Pure.

use domain::limits;

use super::Error;

/// Maximum number of keys in one step, including restore keys.
const MAX_KEYS: usize = 10;

/// # Errors
/// [`Error::BadKey`] if the key is empty or too long, or contains a comma or control character.
pub fn check(key: &str) -> Result<(), Error> {
    let bad = |why: String| Err(Error::BadKey { key: key.chars().take(100).collect(), why });
    if key.is_empty() {
        return bad("the key is empty".to_owned());
    }
    if key.len() > limits::MAX_NAME_BYTES {
        return bad(format!("the key has {} bytes, {} are allowed", key.len(), limits::MAX_NAME_BYTES));
    }
    if key.contains(',') || key.contains(char::is_control) {
        return bad("commas and control characters are not allowed".to_owned());
    }
    Ok(())
}

/// Returns the key followed by the restore keys, which are given one per line.
///
/// # Errors
/// [`Error::BadKey`] if a key is invalid or there are too many keys.
pub fn parse_keys(key: &str, restore_keys: &str) -> Result<Vec<String>, Error> {
    let lines = restore_keys.lines().map(str::trim).filter(|line| !line.is_empty());
    let keys: Vec<_> = std::iter::once(key).chain(lines).map(str::to_owned).collect();
    keys.iter().try_for_each(|key| check(key))?;
    if keys.len() > MAX_KEYS {
        let why = format!("there are {} keys with its restore keys, {MAX_KEYS} are allowed", keys.len());
        return Err(Error::BadKey { key: key.to_owned(), why });
    }
    Ok(keys)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_have_limits() {
        assert!(parse_keys("a", " b \n\nc\n").is_ok_and(|keys| keys == ["a", "b", "c"]));
        for (key, words) in [
            ("", "empty"),
            ("a,b", "commas"),
            ("a\nb", "control"),
            (&"x".repeat(limits::MAX_NAME_BYTES + 1), "are allowed"),
        ] {
            let error = check(key).err().map(|e| e.to_string()).unwrap_or_default();
            assert!(error.contains(words), "{key:.10}: {error}");
        }
        assert!(parse_keys("a", &"b\n".repeat(MAX_KEYS)).is_err());
    }
}
