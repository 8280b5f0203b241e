//! Says how strongly one line speaks for being the cause of a failure.

use std::sync::LazyLock;

use regex::Regex;

use crate::keywords::{self, Level, first_word};
use crate::result_line::{ResultLine, is_number};

/// Words are searched only in this much of a line, because every line of every log passes here.
const SEARCHED_BYTES: usize = 200;

/// From the weakest evidence to the strongest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Evidence {
    /// Something has passed, so the program has gone on after its earlier errors.
    Success,
    Warning,
    /// A tool says only that another one has failed, or counts its findings.
    Epilogue,
    /// The line has a word of complaint, or begins with a place in a file.
    Complaint,
    /// Programs and passing tests print such lines, too.
    LooksLikeError,
    /// Also a linter's error, or a crash.
    BuildError,
    ResultLine,
}

struct Patterns {
    /// Matches whatever one of the others does.
    any: Regex,
    crash: Regex,
    epilogue: Regex,
    complaint: Regex,
    no_failures: Regex,
    success: Regex,
    warning: Regex,
}

const CRASH: &str = "(ERROR|WARNING): [A-Za-z]+Sanitizer: |^terminate called |has overflowed its stack$|Assertion .* failed\\.$\
    |[\\]0-9] +(Segmentation fault|Bus error|Illegal instruction|Floating point exception)|^==[0-9]+== Invalid (read|write|free)\
    |^(double free or corruption|free\\(\\): |\\*\\*\\* stack smashing)";
const EPILOGUE: &str = "(?i)exit (code|status)|exited (with|\\()|(failed|returned) with (status|code|error code)|ELIFECYCLE\
    |ResolutionImpossible|command failed|not remade because|^(found|✖) [0-9]+ |^[0-9]+ (errors?|problems?|files?) |evaluation failed\
    |\\.\\.\\.Failed$|: FAIL code [0-9]|: exit [0-9]|^(build|done|task) failed|^(error: )?([a-z]+[ -]){0,3}failed[.!]?$\
    |^Result: FAIL$|Encountered error while|^\\++ (echo|trap) ";
const COMPLAINT: &str = "(?i)(^|[ (\\[])(errors?|fail(s|ed|ure)?|fatal|cannot|can't|couldn't|could not|unable to|invalid|illegal|missing\
    |unexpected|unknown|undefined|unsatisfiable|denied|refused|not found|no such|differs?|mismatch|conflicts?|exceeds?|exceeded\
    |(does|is|was|do) not|timed out|out of (date|memory|sync)|would reformat|exception|aborted|vulnerabilit(y|ies))([ :;,.!)\\]]|$)";
const NO_FAILURES: &str = "(?i)\\b(0|no) (errors?|fail[a-z]*)|(errors?|fail[a-z]*)[:=] ?0\\b";
const SUCCESS: &str = "(?i)(^| )(passed|passing|ok|succeeded|success(ful(ly)?)?)([ ,.!]|$)";
const WARNING: &str = "(?i)(^|[ \\[])(warn(ing)?|note|notice|info|hint|help|debug)([ :\\]\\[]|$)|deprecat|⚠";

static PATTERNS: LazyLock<Option<Patterns>> = LazyLock::new(|| {
    // Without Unicode classes, the search stays in the fastest engine.
    let regex = |pattern: &str| {
        Regex::new(&pattern.replace("(?i)", "(?i-u)").replace('✖', "(?u:✖)").replace('⚠', "(?u:⚠)")).ok()
    };
    let all = [CRASH, EPILOGUE, COMPLAINT, NO_FAILURES, SUCCESS, WARNING];
    Some(Patterns {
        any: regex(&all.map(|pattern| format!("(?:{pattern})")).join("|"))?,
        crash: regex(CRASH)?,
        epilogue: regex(EPILOGUE)?,
        complaint: regex(COMPLAINT)?,
        no_failures: regex(NO_FAILURES)?,
        success: regex(SUCCESS)?,
        warning: regex(WARNING)?,
    })
});

/// `text` has no escape sequences, and no white space at its end.
pub(crate) fn weigh(text: &str) -> Option<Evidence> {
    if ResultLine::parse(text).is_some() {
        return Some(Evidence::ResultLine);
    }
    let (first, rest) = first_word(text);
    let head = text[..text.floor_char_boundary(SEARCHED_BYTES)].trim_ascii_start();
    let words = PATTERNS.as_ref().filter(|patterns| patterns.any.is_match(head));
    let has =
        |pattern: fn(&Patterns) -> &Regex| words.is_some_and(|patterns| pattern(patterns).is_match(head));
    // This spares most lines the searches for a location.
    let may_be_located = first.contains(':') || matches!(first, "[ERROR]" | "CMake");
    let level = keywords::level(text);
    Some(
        if may_be_located && is_build_error(first, rest)
            || ends_test_program(text, first, rest)
            || has(|p| &p.crash)
        {
            Evidence::BuildError
        } else if is_epilogue(first, rest) || has(|p| &p.epilogue) {
            Evidence::Epilogue
        } else if text.ends_with("(ignored)") {
            Evidence::Success
        } else if matches!(first, "rm:" | "rmdir:" | "ls:" | "kill:") {
            // Scripts often tolerate their errors.
            Evidence::Complaint
        } else if level == Some(Level::Error) || is_other_error(first, rest) || begins_diff(first, rest) {
            Evidence::LooksLikeError
        } else if is_listed_by_prettier(first, rest) {
            Evidence::Complaint
        } else if level == Some(Level::Warning) || has(|p| &p.warning) {
            Evidence::Warning
        } else if has(|p| &p.complaint) && !has(|p| &p.no_failures)
            || may_be_located && is_located(text, first, rest)
        {
            Evidence::Complaint
        } else if has(|p| &p.success) {
            Evidence::Success
        } else {
            return None;
        },
    )
}

/// Returns whether a tool says that it fails because of its warnings.
pub(crate) fn blames_warnings(text: &str) -> bool {
    ["warnings treated as errors", "warnings in strict mode", "too many warnings"]
        .iter()
        .any(|words| text.contains(words))
}

fn begins_diff(first: &str, rest: &str) -> bool {
    first == "diff" && rest.starts_with("--git ") || first == "Diff" && rest.starts_with("in ")
}

/// Prettier calls the files that fail its check warnings.
fn is_listed_by_prettier(first: &str, rest: &str) -> bool {
    first == "[warn]" && rest.contains('.') && !rest.contains(' ')
}

/// The frames of a stack are indented.
fn is_located(text: &str, first: &str, rest: &str) -> bool {
    text.starts_with(first) && !rest.is_empty() && numbers_in_location(first) > 0
}

/// `Illegal division by zero at report.pl line 3.`
fn is_perl_death(rest: &str) -> bool {
    let place = rest.trim_end_matches('.').rsplit_once(" line ");
    place.is_some_and(|(before, line)| {
        is_number(line) && before.contains("at ") && !before.contains("uninitialized")
    })
}

/// Cargo reports a signal, or pytest-timeout ends the process.
fn ends_test_program(text: &str, first: &str, rest: &str) -> bool {
    first == "process" && rest.starts_with("didn't exit successfully") && rest.contains("(signal: ")
        || text.ends_with("++") && text.contains("+ Timeout +")
}

pub(crate) fn is_missing_command(rest: &str) -> bool {
    rest.ends_with("command not found") || rest.ends_with(": not found")
}

/// Recognises the errors that have none of the usual labels.
fn is_other_error(first: &str, rest: &str) -> bool {
    const ENDINGS: [&str; 5] =
        ["No such file or directory", "Permission denied", "unbound variable", "(core dumped)", "Error)"];
    match first {
        "Segmentation" => rest.starts_with("fault"),
        "Killed" => rest.is_empty(),
        "fatal" => rest.starts_with("error:") || rest.starts_with("runtime error:"),
        "Exception" => rest.starts_with("in thread ") || rest.starts_with("during run: "),
        // Node, webpack, esbuild, Gradle and apt
        "Error" | "TypeError" | "AssertionError" => rest.starts_with("[ERR_"),
        "ERROR" => rest.starts_with("in "),
        "✘" => rest.starts_with("[ERROR]"),
        "*" => rest == "What went wrong:",
        "E:" => true,
        // Yarn and webpack-cli, Miette and uv, and pnpm
        "error" | "×" => !rest.is_empty(),
        _ if first.starts_with("ERR_") => true,
        // Perl
        _ if rest.ends_with('.') && is_perl_death(rest) => true,
        _ if first.ends_with("Exception:") => true,
        // A program's name or a location comes first.
        _ => {
            first.contains(':')
                && !first.starts_with(|c: char| c.is_ascii_digit())
                && !matches!(first, "warning:" | "Warning:" | "WARNING:")
                && (is_missing_command(rest) || ENDINGS.iter().any(|ending| rest.ends_with(ending)))
        }
    }
}

fn is_build_error(first: &str, rest: &str) -> bool {
    let says_error =
        ["error:", "error ", "fatal error:", "- error TS"].iter().any(|word| rest.starts_with(word));
    match first {
        // Maven: `[ERROR] /src/A.java:[3,5] cannot find symbol`
        "[ERROR]" => first_word(rest).0.split_once(":[").is_some_and(|(_, place)| place.ends_with(']')),
        "CMake" => rest.starts_with("Error"),
        // Kotlin
        "e:" => rest.starts_with("file://"),
        "vet:" => true,
        // UndefinedBehaviorSanitizer
        _ if rest.starts_with("runtime error: ") => numbers_in_location(first) > 0,
        // ESLint: `3:5  error  'a' is not defined`
        _ if (rest.starts_with("error  ") || rest.starts_with("✖  ")) && first.split(':').all(is_number) => {
            true
        }
        _ if first.starts_with("error[E") => true,
        _ if first.ends_with("ld:") && rest.starts_with("cannot find") => true,
        _ if rest.contains("undefined reference to") || rest.contains("multiple definition of") => true,
        _ if rest.starts_with("*** ") => rest.ends_with("Stop."),
        // Go's compiler says no "error". Unlike the lines that tests log, it gives a column.
        _ => match numbers_in_location(first) {
            0 => false,
            1 => says_error && !first.contains(".go:"),
            _ => says_error || first.contains(".go:") || is_lint_code(first_word(rest).0),
        },
    }
}

/// `F401`, as Flake8 and Ruff print it.
fn is_lint_code(word: &str) -> bool {
    // Pylint adds a colon, and markdownlint the rule's name.
    let word = word.split([':', '/']).next().unwrap_or(word);
    let number = word.trim_start_matches(|c: char| c.is_ascii_uppercase());
    number.len() < word.len() && is_number(number)
}

/// Counts the numbers at the end of `a.c:3:5:` or `a.ts(3,5):`.
fn numbers_in_location(word: &str) -> usize {
    let parts = word.trim_end_matches([':', ')']).rsplit([':', '(', ',']);
    let numbers = parts.clone().take_while(|part| is_number(part)).count();
    // A time of day has no file before it.
    if parts.skip(numbers).any(|file| file.contains('.')) { numbers } else { 0 }
}

fn is_epilogue(first: &str, rest: &str) -> bool {
    const SUMMARIES: [&str; 7] = [
        "could not compile",
        "test failed",
        "test run failed",
        "aborting due",
        "Recipe `",
        "recipe `",
        "script \"",
    ];
    match first {
        "collect2:" => true,
        "npm" => matches!(first_word(rest).0, "ERR!" | "error"),
        "error:" => SUMMARIES.iter().any(|summary| rest.starts_with(summary)),
        // Go, without a result line
        "FAIL" => rest.is_empty() || rest.contains('\t') || rest.ends_with(" failed]"),
        _ => first.ends_with(':') && rest.starts_with("*** "),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_count_only_as_whole_words() {
        assert_eq!(weigh("Coverage failure: 81 is less than 90"), Some(Evidence::Complaint));
        assert_eq!(weigh("12 checks passed, 0 failed"), Some(Evidence::Success));
        assert_eq!(weigh("copied failed_payments.sql and dist/error-page.js"), None);
        assert_eq!(weigh(&"é".repeat(150)), None);
    }
}
