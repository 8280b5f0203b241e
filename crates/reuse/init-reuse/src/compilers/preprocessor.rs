//! The wrapper through which ccache runs the preprocessor (`prefix_command_cpp`).
//!
//! ccache compares only the preprocessor's output. But a compiler's warnings also depend on comments, on tabs, and on
//! whether code comes from a macro. So the wrapper adds a digest of all sources to that output, which is never compiled.

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::process::{Command, Stdio};

use super::step::digest;

/// The init acts as the wrapper if it is started through a link with this name.
pub const WRAPPER_NAME: &str = "cpp-wrapper";
/// After a failure of the preprocessor, ccache runs the compiler as if there were no cache.
const NOT_CACHEABLE: i32 = 1;

/// `words` are the compiler and its arguments. Returns the exit code.
pub fn run(words: &[OsString]) -> io::Result<i32> {
    let (compiler, arguments) = words.split_first().ok_or(io::ErrorKind::InvalidInput)?;
    let ended = Command::new(compiler).args(arguments).stderr(Stdio::inherit()).output()?;
    if !ended.status.success() {
        return Ok(NOT_CACHEABLE);
    }
    // Older versions of ccache read the standard output.
    let file = arguments.windows(2).rfind(|pair| pair[0] == "-o" && pair[1] != "-").map(|pair| &pair[1]);
    let output = file.map_or(Ok(ended.stdout), fs::read)?;
    let Some(sources) = sources_of(&output) else { return Ok(NOT_CACHEABLE) };
    let mut digests = Vec::new();
    // Markers also name the directory, `<built-in>`, and whatever a `#line` says.
    for source in sources.into_iter().filter(|source| source.is_file()) {
        // GCC would compile the precompiled header in place of this one.
        if Path::new(&format!("{}.gch", source.display())).exists() {
            return Ok(NOT_CACHEABLE);
        }
        digests.push(digest(fs::read(source)?));
    }
    let comment = format!("\n/* {} */\n", digest(digests));
    match file {
        Some(file) => File::options().append(true).open(file)?.write_all(comment.as_bytes())?,
        None => io::stdout().write_all(&[&output, comment.as_bytes()].concat())?,
    }
    Ok(0)
}

/// Returns the files of the markers `# LINE "FILE"`. None if they may not be all that the compiler reads.
fn sources_of(output: &[u8]) -> Option<BTreeSet<&Path>> {
    let mut sources = BTreeSet::new();
    let mut code = Vec::new();
    for line in output.split(|byte| *byte == b'\n') {
        if let [b'#', b' ', b'0'..=b'9', ..] = line {
            let name = line.split(|byte| *byte == b'"').nth(1).filter(|name| !name.contains(&b'\\'))?;
            sources.insert(Path::new(OsStr::from_bytes(name)));
        } else {
            code.extend(line);
        }
    }
    (!sources.is_empty() && !includes_for_assembler(&code)).then_some(sources)
}

/// Looks for `.incbin` and `.include`. The assembler ignores their case, and macros put them together from several
/// literals. A field named `include` has no quote after it.
fn includes_for_assembler(code: &[u8]) -> bool {
    code.split(|byte| *byte == b'.').skip(1).any(|rest| {
        let operand = strip_directive(rest, b"include").map(<[u8]>::trim_ascii_start);
        strip_directive(rest, b"incbin").is_some() || matches!(operand, Some([b'"' | b'\\', ..]))
    })
}

fn strip_directive<'a>(mut text: &'a [u8], name: &[u8]) -> Option<&'a [u8]> {
    for letter in name {
        let at = text.iter().position(|byte| *byte != b'"' && !byte.is_ascii_whitespace())?;
        text = text[at].eq_ignore_ascii_case(letter).then(|| &text[at + 1..])?;
    }
    Some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sources_are_known_only_if_plain_markers_name_them_all() {
        let found = sources_of(b"# 0 \"a.c\"\n# 1 \"my dir/a.h\" 1 3\nint a = b.include;\n# 2 \"a.c\" 2\n");
        assert_eq!(found, Some(["a.c", "my dir/a.h"].map(Path::new).into()));
        for output in ["int a;", "# 1 \"a\\\"b.c\"", "# 1 \"a.c\"\nasm(\".include \\\"b.s\\\"\");"] {
            assert_eq!(sources_of(output.as_bytes()), None, "{output}");
        }
        for code in [r#"".INCBIN\t\"b\"""#, "\".inc\"\n\"bin \" NAME", r#"".include " "\"b\"""#] {
            assert_eq!(sources_of(format!("# 1 \"a.c\"\nasm({code});").as_bytes()), None, "{code}");
        }
    }
}
