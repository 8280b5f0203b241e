//! Runs the filter of `--jq`.

use std::str::FromStr;

use jaq_core::load::{self, Arena, File, Loader};
use jaq_core::{Compiler, Ctx, Vars, data};
use jaq_json::Val;

/// What jq has and jaq's library lacks, or defines differently.
const DEFINITIONS: &str = r#"
def join($separator): [.[] | $separator, (values | tostring)][1:] | add // "";
def INDEX(rows; key): reduce rows as $row ({}; .[$row | key | tostring] = $row);
def INDEX(key): INDEX(.[]; key);
def @csv: map(if isstring then "\"" + gsub("\""; "\"\"") + "\"" elif . == null then "" end) | join(",");
def @tsv: map(if . == null then "" else tostring end
    | gsub("\\\\"; "\\\\") | gsub("\t"; "\\t") | gsub("\n"; "\\n") | gsub("\r"; "\\r")) | join("\t");
def IN(candidates): . as $value | any(candidates; . == $value);
"#;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("expected {expected} at {}", if found.is_empty() { "the end" } else { found })]
    Syntax { expected: String, found: String },
    #[error("cannot import modules")]
    Import,
    #[error("found no definition of {names}")]
    Undefined { names: String },
    #[error("cannot apply --jq: {why:.300}")]
    Evaluation { why: String },
}

/// A filter that is known to compile, so that a mistake in it shows before the command changes anything.
#[derive(Debug, Clone)]
pub struct Expression(String);

impl FromStr for Expression {
    type Err = Error;

    fn from_str(code: &str) -> Result<Self, Error> {
        Filter::compile(code).map(|_| Self(code.to_owned()))
    }
}

impl Expression {
    pub fn compile(&self) -> Result<Filter, Error> {
        Filter::compile(&self.0)
    }
}

pub struct Filter(jaq_core::Filter<data::JustLut<Val>>);

impl Filter {
    fn compile(code: &str) -> Result<Self, Error> {
        let own = load::parse(DEFINITIONS, |parser| parser.defs()).unwrap_or_default();
        let definitions = jaq_core::defs().chain(jaq_std::defs()).chain(jaq_json::defs()).chain(own);
        let arena = Arena::default();
        let modules = Loader::new(definitions).load(&arena, File { code, path: () }).map_err(|errors| {
            errors.iter().find_map(|(_, error)| syntax_error(error)).unwrap_or(Error::Import)
        })?;
        let functions = jaq_core::funs().chain(jaq_std::funs()).chain(jaq_json::funs());
        Compiler::default().with_funs(functions).compile(modules).map(Self).map_err(|errors| {
            let names = errors.iter().flat_map(|(_, undefined)| undefined).map(|(name, _)| *name);
            Error::Undefined { names: Vec::from_iter(names).join(", ") }
        })
    }

    /// Passes each result to `print` as gh formats it: a string without quotes, null as nothing, and the rest as JSON.
    pub fn apply<E: From<Error>>(
        &self,
        json: &str,
        mut print: impl FnMut(String) -> Result<(), E>,
    ) -> Result<(), E> {
        let input = jaq_json::read::parse_single(json.as_bytes())
            .map_err(|error| Error::Evaluation { why: error.to_string() })?;
        let context = Ctx::<data::JustLut<Val>>::new(&self.0.lut, Vars::new([]));
        for result in self.0.id.run((context, input)) {
            let value = result.map_err(|exception| Error::Evaluation {
                why: exception
                    .get_err()
                    .map_or_else(|_| "it has halted".to_owned(), |error| error.to_string()),
            })?;
            print(match value {
                Val::Null => String::new(),
                Val::TStr(text) => String::from_utf8_lossy(&text).into_owned(),
                Val::Num(number) => number.to_string().trim_end_matches(".0").to_owned(),
                other => other.to_string(),
            })?;
        }
        Ok(())
    }
}

fn syntax_error(error: &load::Error<&str>) -> Option<Error> {
    let (expected, found) = match error {
        load::Error::Lex(all) => all.first().map(|(expected, found)| (expected.as_str(), *found))?,
        load::Error::Parse(all) => all.first().map(|(expected, found)| (expected.as_str(), *found))?,
        load::Error::Io(_) => return None,
    };
    Some(Error::Syntax { expected: expected.to_owned(), found: found.to_owned() })
}
