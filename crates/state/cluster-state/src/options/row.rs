//! The columns of the table of options.

use std::fmt;
use std::marker::PhantomData;

use domain::{Release, Repo};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::{Editor, Field, Shape};

/// Everything that Troupe knows of one option.
#[derive(Debug, Clone, Copy)]
pub struct Row {
    /// The key, type and help, and who may change the option.
    pub field: Field,
    pub(super) since: Release,
    default: Literal,
    pub(super) new_source: NewSource,
    protection: Option<Protection>,
    flag: Option<&'static str>,
}

/// A value in the table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Literal {
    Flag(bool),
    Number(u32),
    Text(&'static str),
    EmptyList,
    List(&'static [&'static str]),
    /// No list, which allows everything.
    NoList,
    /// A list with the repositories of the same owner, once the repository shares its actions.
    SameOwner,
}

/// What happens to an option when the clone URL changes to that of another repository, to which other people may push.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NewSource {
    Resets,
    Keeps,
    KeepsIfOff,
}

/// The change of an option that lifts a protection.
#[derive(Debug, Clone, Copy)]
pub enum Lift {
    Becomes(Literal),
    When(fn(RepoChange<'_>) -> bool),
}

/// A repository before and after a change.
#[derive(Debug, Clone, Copy)]
pub struct RepoChange<'a> {
    pub old: &'a Repo,
    pub new: &'a Repo,
    /// Empty if the default branch is not known yet.
    pub default_ref: &'a str,
}

#[derive(Debug, Clone, Copy)]
struct Protection {
    lift: Lift,
    /// Completes a sentence that begins with the repository's name.
    effect: &'static str,
    is_only_for_files: bool,
}

/// A type that an option can have.
pub trait OptionType: DeserializeOwned + Default {
    const SHAPE: Shape;
    /// The default of a row that names none.
    const DEFAULT: Literal;
}

impl OptionType for bool {
    const SHAPE: Shape = Shape::Flag;
    const DEFAULT: Literal = Literal::Flag(false);
}

impl OptionType for u32 {
    const SHAPE: Shape = Shape::Number(u32::MAX as u64);
    const DEFAULT: Literal = Literal::Number(0);
}

impl OptionType for String {
    const SHAPE: Shape = Shape::Text;
    const DEFAULT: Literal = Literal::Text("");
}

impl OptionType for Vec<String> {
    const SHAPE: Shape = Shape::List;
    const DEFAULT: Literal = Literal::EmptyList;
}

impl OptionType for Option<Vec<String>> {
    const SHAPE: Shape = Shape::List;
    const DEFAULT: Literal = Literal::NoList;
}

/// A row, with the type in which code reads its value.
#[derive(Debug)]
pub struct RepoOption<T> {
    pub row: Row,
    value: PhantomData<fn() -> T>,
}

impl<T: OptionType> RepoOption<T> {
    /// Describes an option that only administrators change, and that protects nothing. Forms show `label`.
    #[must_use]
    pub const fn new(key: &'static str, since: Release, label: &'static str, help: &'static str) -> Self {
        let row = Row {
            field: Field::new(key, T::SHAPE, label, help),
            since,
            default: T::DEFAULT,
            new_source: NewSource::Resets,
            protection: None,
            flag: None,
        };
        Self { row, value: PhantomData }
    }

    /// Returns the value that applies to the repository.
    #[must_use]
    pub fn get(&self, repo: &Repo) -> T {
        // Only values of the row's shape are stored.
        serde_json::from_value(self.row.value(repo)).unwrap_or_default()
    }

    #[must_use]
    pub const fn default(mut self, default: Literal) -> Self {
        self.row.default = default;
        self
    }

    /// Lets the repository's maintainers change the option too. It must grant nothing.
    #[must_use]
    pub const fn for_maintainers(mut self) -> Self {
        self.row.field.editor = Editor::Maintainer;
        self
    }

    #[must_use]
    pub const fn on_new_source(mut self, new_source: NewSource) -> Self {
        self.row.new_source = new_source;
        self
    }

    /// Makes forms and settings files ask before they lift the protection. `effect` completes "acme/web ...".
    #[must_use]
    pub const fn protects(mut self, lift: Lift, effect: &'static str) -> Self {
        self.row.protection = Some(Protection { lift, effect, is_only_for_files: false });
        self
    }

    /// Like [`Self::protects`], for a change that a command names clearly, but that is easy to overlook in a file.
    #[must_use]
    pub const fn protects_in_files(mut self, lift: Lift, effect: &'static str) -> Self {
        self.row.protection = Some(Protection { lift, effect, is_only_for_files: true });
        self
    }

    /// Names the flag of `troupe repo add`, if that is not the key with dashes.
    #[must_use]
    pub const fn flag(mut self, flag: &'static str) -> Self {
        self.row.flag = Some(flag);
        self
    }
}

impl RepoOption<bool> {
    /// Makes `settings apply --prune` restore this value if the file omits the option.
    #[must_use]
    pub const fn safe_if(mut self, value: bool) -> Self {
        self.row.field = self.row.field.safe_if(value);
        self
    }
}

impl RepoOption<u32> {
    #[must_use]
    pub const fn at_most(mut self, limit: u32) -> Self {
        self.row.field.shape = Shape::Number(limit as u64);
        self
    }
}

impl RepoOption<String> {
    /// Allows only these values. The first one is the default.
    #[must_use]
    pub const fn one_of(mut self, choices: &'static [&'static str]) -> Self {
        self.row.field.shape = Shape::Choice(choices);
        self.row.default = Literal::Text(choices[0]);
        self
    }

    /// Stores whether somebody has chosen a value. Only a released field can do that.
    pub(super) const fn optional(mut self) -> Self {
        self.row.field = self.row.field.optional();
        self
    }
}

impl Row {
    #[must_use]
    pub fn key(&self) -> &'static str {
        self.field.name
    }

    /// Returns the flag of `troupe repo add`, without its first dashes.
    #[must_use]
    pub fn flag(&self) -> String {
        self.flag.map_or_else(|| self.key().replace('_', "-"), str::to_owned)
    }

    #[must_use]
    pub fn default_value(&self) -> Literal {
        self.default
    }

    /// Returns the help for the reference. It also says what the default is, and who may change the option.
    #[must_use]
    pub fn reference(&self) -> String {
        let editors =
            if self.field.editor == Editor::Maintainer { " Maintainers may change it." } else { "" };
        let limit = match self.field.shape {
            Shape::Number(limit) => format!(" At most {limit}."),
            _ => String::new(),
        };
        format!("{}{limit} Default: {}.{editors}", self.field.help, self.default)
    }

    /// Returns the effect of a change that lifts the option's protection.
    pub(crate) fn lifted(&self, change: RepoChange<'_>, is_only_for_files: bool) -> Option<&'static str> {
        let protection = self.protection.filter(|one| one.is_only_for_files == is_only_for_files)?;
        let RepoChange { old, new, .. } = change;

        let is_lifted = match protection.lift {
            Lift::Becomes(value) => {
                self.value(old) != value.value(old) && self.value(new) == value.value(new)
            }
            Lift::When(lifts) => lifts(change),
        };
        is_lifted.then_some(protection.effect)
    }
}

impl Literal {
    #[must_use]
    pub fn value(self, repo: &Repo) -> Value {
        match self {
            Self::Flag(is_on) => is_on.into(),
            Self::Number(number) => number.into(),
            Self::Text(text) => text.into(),
            Self::EmptyList => json!([]),
            Self::List(items) => json!(items),
            Self::SameOwner if *repo.shares_actions => {
                let owner = repo.name.as_str().rsplit_once('/');
                Value::from_iter(owner.map(|(owner, _)| format!("{owner}/*")))
            }
            Self::NoList | Self::SameOwner => Value::Null,
        }
    }
}

impl fmt::Display for Literal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Flag(is_on) => write!(f, "{is_on}"),
            Self::Number(number) => write!(f, "{number}"),
            Self::Text("") | Self::EmptyList => f.write_str("none"),
            Self::Text(text) => f.write_str(text),
            Self::List(items) => f.write_str(&items.join(", ")),
            Self::NoList => f.write_str("all"),
            Self::SameOwner => f.write_str("those of the same owner"),
        }
    }
}
