//! Who has started a run. Events and reruns store that as text, and only this type reads or writes its form.

use std::fmt;

use crate::{Token, TokenId};

const TOKEN_PREFIX: &str = "token:";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sender<'a> {
    /// A service token.
    Token(TokenId),
    /// A person, by the name that the forge or the cluster has for them.
    Name(&'a str),
}

impl<'a> Sender<'a> {
    #[must_use]
    pub fn from_stored(text: &'a str) -> Self {
        let token = text.strip_prefix(TOKEN_PREFIX).and_then(|id| id.parse().ok());
        token.map_or(Self::Name(text), Self::Token)
    }
}

/// Writes the stored form.
impl fmt::Display for Sender<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Token(id) => write!(f, "{TOKEN_PREFIX}{id}"),
            Self::Name(name) => f.write_str(name),
        }
    }
}

impl Token {
    /// Returns the name by which people see the token among persons: `token:NAME`.
    #[must_use]
    pub fn qualified_name(&self) -> String {
        format!("{TOKEN_PREFIX}{}", self.name)
    }
}
