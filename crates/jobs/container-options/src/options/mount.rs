//! Parses the value of `--mount`, such as `type=tmpfs,destination=/data`.

use super::values::{parse_boolean, parse_size};

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Mount {
    /// `settings` are mount options, as after the colon of `--tmpfs`.
    Tmpfs { path: String, settings: String },
    /// A volume or a folder, in the notation of a container's `volumes`.
    Volume(String),
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum InvalidMount {
    #[error("has no absolute target")]
    Target,
    #[error("has no source")]
    Source,
    #[error("has a colon in its source or target")]
    Colon,
    #[error("has a type other than tmpfs, volume and bind")]
    Type,
    #[error("has an invalid tmpfs-size; expected a size such as 64m")]
    Size,
    #[error("has an invalid tmpfs-mode; expected a mode such as 1770")]
    Mode,
    #[error("has a readonly that is neither true nor false")]
    ReadOnly,
    /// Other settings, such as a volume's driver options, can reach the node's files.
    #[error("a mount can have only type, source, target, readonly, consistency, tmpfs-size and tmpfs-mode")]
    Setting,
}

pub(super) fn parse(text: &str) -> Result<Mount, InvalidMount> {
    let mut kind = "volume";
    let mut source = "";
    let mut target = "";
    let mut read_only = false;
    let mut settings = Vec::new();
    for field in text.split(',') {
        let (key, value) = field.split_once('=').unwrap_or((field, "true"));
        match key.to_ascii_lowercase().as_str() {
            "type" => kind = value,
            "source" | "src" => source = value,
            "target" | "destination" | "dst" => target = value,
            "readonly" | "ro" => read_only = parse_boolean(value).ok_or(InvalidMount::ReadOnly)?,
            // Only Docker for macOS reads this.
            "consistency" => {}
            "tmpfs-size" => settings.push(format!("size={}", parse_size(value).ok_or(InvalidMount::Size)?)),
            "tmpfs-mode" => {
                let mode = u16::from_str_radix(value, 8).map_err(|_| InvalidMount::Mode)?;
                settings.push(format!("mode={mode:o}"));
            }
            _ => return Err(InvalidMount::Setting),
        }
    }
    if !target.starts_with('/') {
        return Err(InvalidMount::Target);
    }
    if source.contains(':') || target.contains(':') {
        return Err(InvalidMount::Colon);
    }
    match (kind, source) {
        ("tmpfs", _) => {
            settings.extend(read_only.then(|| "ro".to_owned()));
            Ok(Mount::Tmpfs { path: target.to_owned(), settings: settings.join(",") })
        }
        ("volume", "") => Ok(Mount::Volume(target.to_owned())),
        ("bind", "") => Err(InvalidMount::Source),
        ("volume" | "bind", _) => {
            Ok(Mount::Volume(format!("{source}:{target}{}", if read_only { ":ro" } else { "" })))
        }
        _ => Err(InvalidMount::Type),
    }
}
