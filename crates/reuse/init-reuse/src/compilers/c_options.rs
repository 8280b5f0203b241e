//! The calls of GCC and Clang whose result follows from what ccache compares: the options, and the preprocessor's
//! output and sources. Any other call may read or write files that ccache does not know of. Pure.

/// Assembly is left out, because the assembler reads files by itself.
const SOURCE_ENDINGS: [&str; 6] = [".c", ".cc", ".cpp", ".cxx", ".c++", ".C"];

/// Each list has its words separated by spaces.
const PLAIN: &str = "-c -w -pipe -pthread -ansi -pedantic -pedantic-errors -nostdinc -nostdinc++ -nostdlib -undef \
    -static -shared -rdynamic -pie -no-pie -Qunused-arguments -MD -MMD -MP -Wa,--noexecstack -Wa,-mbig-obj \
    -O -O0 -O1 -O2 -O3 -Os -Oz -Og -Ofast -g -g0 -g1 -g2 -g3 -ggdb -ggdb1 -ggdb2 -ggdb3 -gdwarf -gdwarf-2 -gdwarf-3 \
    -gdwarf-4 -gdwarf-5 -gline-tables-only -gz -grecord-gcc-switches -gno-record-gcc-switches";
/// The value follows in the same word, or in the next one.
const WITH_VALUE: &str =
    "-o -D -U -I -L -l -isystem -iquote -idirafter -include -imacros -MF -MT -MQ -target --param";
const PREFIXES: &str = "-std= --std= -stdlib= --target= -Wl,";
/// After `-f` or `-fno-`, and before any `=`. None of them takes the name of a file to read or write.
const FEATURES: &str = "PIC PIE pic pie plt common builtin freestanding hosted exceptions cxx-exceptions rtti \
    non-call-exceptions unwind-tables asynchronous-unwind-tables omit-frame-pointer function-sections data-sections \
    visibility visibility-inlines-hidden semantic-interposition strict-aliasing strict-overflow strict-enums \
    strict-flex-arrays wrapv trapv delete-null-pointer-checks signed-char unsigned-char short-enums short-wchar \
    stack-protector stack-protector-strong stack-protector-all stack-clash-protection stack-check cf-protection \
    trivial-auto-var-init zero-call-used-regs zero-initialized-in-bss fast-math math-errno trapping-math \
    finite-math-only rounding-math signed-zeros unsafe-math-optimizations fp-contract excess-precision inline \
    inline-functions inline-limit unroll-loops tree-vectorize vectorize slp-vectorize optimize-sibling-calls \
    align-functions align-loops merge-constants merge-all-constants lto fat-lto-objects use-ld openmp openmp-simd \
    sanitize sanitize-recover sanitize-trap sanitize-address-use-after-scope permissive ms-extensions gnu89-inline \
    coroutines concepts char8_t sized-deallocation aligned-new threadsafe-statics elide-constructors operator-names \
    template-depth template-backtrace-limit constexpr-depth constexpr-steps constexpr-ops-limit tls-model ident \
    diagnostics-color color-diagnostics diagnostics-show-option caret-diagnostics message-length max-errors \
    error-limit var-tracking var-tracking-assignments standalone-debug limit-debug-info random-seed \
    debug-prefix-map file-prefix-map macro-prefix-map input-charset exec-charset";
/// After `-m`, and before `=`.
const MACHINE_SETTINGS: &str = "arch tune cpu fpu fpmath abi float-abi cmodel branch-protection tls-dialect \
    prefer-vector-width preferred-stack-boundary";
/// Clang's options that begin with `-m`, but say nothing about the machine.
const NOT_MACHINE: [&str; 3] = ["llvm", "mlir", "odule"];

/// Takes the words after the compiler's name.
pub(super) fn are_covered(arguments: &[&str]) -> bool {
    let mut sources = 0;
    let mut words = arguments.iter().copied();
    while let Some(word) = words.next() {
        let is_covered = match word {
            "-x" => matches!(words.next(), Some("c" | "c++")),
            // The compiler takes a word with `@` for a file with more options, wherever it stands.
            _ if has(WITH_VALUE, word) => words.next().is_some_and(|value| !value.starts_with('@')),
            _ if word.starts_with('-') => is_covered_option(word),
            _ => {
                sources += 1;
                !word.starts_with('@') && SOURCE_ENDINGS.iter().any(|ending| word.ends_with(ending))
            }
        };
        if !is_covered {
            return false;
        }
    }
    sources == 1 && arguments.contains(&"-c")
}

fn is_covered_option(word: &str) -> bool {
    if has(PLAIN, word) || PREFIXES.split(' ').any(|prefix| word.starts_with(prefix)) {
        return true;
    }
    if let Some(feature) = word.strip_prefix("-f") {
        let name = feature.trim_start_matches("no-").split('=').next().unwrap_or_default();
        return has(FEATURES, name) || feature.starts_with("no-builtin-");
    }
    if let Some(machine) = word.strip_prefix("-m") {
        // Code for the native processor may not run on another node.
        return match machine.split_once('=') {
            Some((name, value)) => has(MACHINE_SETTINGS, name) && !value.contains("native"),
            None => !NOT_MACHINE.iter().any(|start| machine.starts_with(start)),
        };
    }
    if let Some(warning) = word.strip_prefix("-W") {
        // A comma passes options on to another program.
        let rest = warning.strip_prefix("p,-D").or_else(|| warning.strip_prefix("p,-U"));
        return !rest.unwrap_or(warning).contains(',');
    }
    // Clang has other options that begin like these, such as `-include-pch` and `-object-file-name`.
    ["-D", "-U", "-I", "-L", "-l", "-isystem/", "-iquote/", "-MF", "-MT", "-MQ", "--param="]
        .iter()
        .any(|start| word.starts_with(start))
        || word.starts_with("-o") && word.ends_with(".o") && !word.contains('=')
        || matches!(word, "-xc" | "-xc++")
}

fn has(list: &str, word: &str) -> bool {
    list.split(' ').any(|known| known == word)
}

/// Returns the words that ccache leaves out of its key, although they shape the list of dependencies or the debug
/// information. Go maps another temporary folder in each build, to the same name.
pub(super) fn omitted_from_key<'a>(arguments: &[&'a str]) -> Vec<&'a str> {
    let mut omitted = Vec::new();
    let mut previous = "";
    for word in arguments.iter().copied() {
        let shapes_list =
            word.starts_with("-M") && !word.starts_with("-MF") || matches!(previous, "-MT" | "-MQ");
        if shapes_list || word.contains("-prefix-map=") && !word.ends_with("=/tmp/go-build") {
            omitted.push(word);
        }
        previous = word;
    }
    omitted
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_covered(line: &str) -> bool {
        are_covered(&line.split_whitespace().collect::<Vec<_>>())
    }

    #[test]
    fn calls_of_common_build_tools_are_covered() {
        for line in [
            // CMake
            "-DA_EXPORTS -I/a -isystem /b -O3 -DNDEBUG -std=gnu++17 -fPIC -fvisibility=hidden -flto=auto \
             -fno-fat-lto-objects -MD -MT a.cpp.o -MF a.cpp.o.d -o a.cpp.o -c /a/a.cpp",
            // Meson
            "-Ia.p -I.. -fdiagnostics-color=always -D_FILE_OFFSET_BITS=64 -Wall -Winvalid-pch -O0 -g -pthread \
             -MD -MQ a.c.o -MF a.c.o.d -o a.c.o -c ../a.c",
            // autotools
            "-DHAVE_CONFIG_H -I. -g -O2 -MT a.lo -MD -MP -MF .deps/a.Tpo -c a.c -fPIC -DPIC -o .libs/a.o",
            // cgo
            "-I . -fPIC -m64 -pthread -Wl,--no-gc-sections -fmessage-length=0 -ffile-prefix-map=/w=/tmp/go-build \
             -gno-record-gcc-switches -O2 -g -frandom-seed=a -fno-stack-protector -o _x001.o -c a.c",
            // cc-rs
            "-O0 -ffunction-sections -fdata-sections -fPIC -gdwarf-4 -fno-omit-frame-pointer -m64 -Wextra \
             --target=x86_64-unknown-linux-gnu -mavx2 -march=x86-64-v2 -o a.o -c a.c",
            // setuptools
            "-Wsign-compare -DNDEBUG -g -fwrapv -O2 -fstack-protector-strong -Werror=format-security -Wdate-time \
             -Wp,-D_FORTIFY_SOURCE=2 -fstack-clash-protection -fcf-protection -fPIC -c a.c -o a.o",
        ] {
            assert!(is_covered(line), "{line}");
        }
    }

    #[test]
    fn other_languages_and_unknown_options_are_left_to_the_compiler() {
        let options = "-fopt-info-all=report.txt -aux-info -fsave-optimization-record -fplugin=a.so -fprofile-use \
            --coverage -fauto-profile -fsanitize-ignorelist=a -specs=a -B. -Wa,-al=a -Wp,-DA,-MD,a -Xclang -mllvm \
            -march=native -include-pch -fmodules-ts -save-temps -fnew-in-the-next-release @options @a.c b.c";
        for option in options.split(' ') {
            assert!(!is_covered(&format!("-c a.c {option}")), "{option}");
        }
        for line in ["-c a.s", "-c a.S", "-c a.i", "-c a.h", "-x assembler -c a.c", "-c a.c -I @a", "-S a.c"]
        {
            assert!(!is_covered(line), "{line}");
        }
    }
}
