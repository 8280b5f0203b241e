//! The operating systems that jobs run on, and how they write paths.
//!
//! A node handles all paths in one portable form, with `/` between the parts and at the start. On Windows, `C:\a\b` has the
//! portable form `/C:/a/b`.

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum System {
    #[default]
    Linux,
    MacOs,
    Windows,
    FreeBsd,
}

impl System {
    /// Takes a name in any case.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        let all = [Self::Linux, Self::MacOs, Self::Windows, Self::FreeBsd];
        all.into_iter().find(|system| system.name().eq_ignore_ascii_case(name))
    }

    /// Returns the value of `runner.os`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Linux => "Linux",
            Self::MacOs => "macOS",
            Self::Windows => "Windows",
            Self::FreeBsd => "FreeBSD",
        }
    }

    /// Converts an absolute or relative path of this system.
    #[must_use]
    pub fn portable_path(self, path: &str) -> String {
        if self != Self::Windows {
            return path.to_owned();
        }
        let path = path.replace('\\', "/");
        match drive(&path) {
            Some(letter) => format!("/{}{}", letter.to_ascii_uppercase(), &path[1..]),
            None => path,
        }
    }

    /// Converts a portable path. A path that has this system's form already stays as it is.
    #[must_use]
    pub fn native_path(self, path: &str) -> String {
        if self != Self::Windows {
            return path.to_owned();
        }
        path.strip_prefix('/').filter(|rest| drive(rest).is_some()).unwrap_or(path).replace('/', "\\")
    }
}

fn drive(path: &str) -> Option<char> {
    match path.as_bytes() {
        [letter, b':'] | [letter, b':', b'/', ..] if letter.is_ascii_alphabetic() => {
            Some(char::from(*letter))
        }
        _ => None,
    }
}

/// Returns the value of `runner.arch` for one of Rust's names of architectures.
#[must_use]
pub fn github_architecture(name: &str) -> &str {
    match name {
        "x86_64" => "X64",
        "aarch64" => "ARM64",
        "arm" => "ARM",
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn windows_paths_have_a_portable_form() {
        for (native, portable) in
            [(r"C:\a\b", "/C:/a/b"), (r"dist\*.exe", "dist/*.exe"), (r"~\.cargo", "~/.cargo"), ("D:", "/D:")]
        {
            assert_eq!(System::Windows.portable_path(native), portable);
            assert_eq!(System::Windows.native_path(portable), native);
            assert_eq!(System::Linux.portable_path(native), native);
        }
        assert_eq!(System::Windows.portable_path(r"c:\a/b"), "/C:/a/b");
        assert_eq!(System::Windows.native_path(r"C:\a/b"), r"C:\a\b");
    }
}
