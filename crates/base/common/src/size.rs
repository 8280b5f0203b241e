//! Parses and prints sizes. Units are powers of 1024 in every spelling, as for Docker.

pub const MIB: u64 = 1 << 20;

const UNITS: [(char, u64); 4] = [('T', 1 << 40), ('G', 1 << 30), ('M', MIB), ('K', 1 << 10)];

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("expected a size such as 512Mi, 2Gi or 1.5g")]
    Syntax,
    #[error("too large")]
    TooLarge,
}

/// Parses a size such as `512Mi`, `2g` or `1.5 GiB` into bytes. A number without a unit counts `default_unit`
/// bytes.
pub fn parse(text: &str, default_unit: u64) -> Result<u64, Error> {
    let number = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let unit = match text[number.len()..].to_ascii_uppercase().as_str() {
        "" => default_unit,
        "B" => 1,
        name => {
            let is_spelled = |letter| matches!(name.strip_prefix(letter), Some("" | "I" | "B" | "IB"));
            UNITS.into_iter().find(|(letter, _)| is_spelled(*letter)).ok_or(Error::Syntax)?.1
        }
    };
    let number = number.trim_end();
    if !number.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.') {
        return Err(Error::Syntax);
    }
    let bytes = number.parse::<f64>().map_err(|_| Error::Syntax)? * unit as f64;
    if bytes < u64::MAX as f64 { Ok(bytes as u64) } else { Err(Error::TooLarge) }
}

#[must_use]
pub fn format(bytes: u64) -> String {
    match UNITS.into_iter().find(|(_, unit)| bytes >= *unit) {
        Some((letter, unit)) => format!("{:.1} {letter}iB", bytes as f64 / unit as f64),
        None => format!("{bytes} B"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_read_in_every_spelling() {
        for text in
            ["1536", "1536Mi", "1536m", "1.5g", "1.5GB", "1.5 GiB", "1610612736b", &format(1536 * MIB)]
        {
            assert_eq!(parse(text, MIB), Ok(1536 * MIB), "{text}");
        }
        for text in ["", "g", "-1", "1e3", "1.2.3", "2 apples", "inf"] {
            assert_eq!(parse(text, 1), Err(Error::Syntax), "{text}");
        }
        assert_eq!(parse("99999999T", 1), Err(Error::TooLarge));
    }
}
