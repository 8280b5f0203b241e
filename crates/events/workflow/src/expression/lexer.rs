//! Splits an expression into tokens. Rules: actions/languageservices `expressions/src/lexer.ts`.

use super::error::{Error, Kind};
use super::{MAX_LENGTH, number};

#[derive(Debug, Clone)]
pub(crate) struct Token<'a> {
    pub kind: TokenKind,
    /// The token's source text. For a string literal, the surrounding quotes are left out.
    pub text: &'a str,
    pub at: usize,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum TokenKind {
    LeftParen,
    RightParen,
    LeftBracket,
    RightBracket,
    Comma,
    Dot,
    Star,
    Not,
    NotEqual,
    Equal,
    Greater,
    GreaterEqual,
    Less,
    LessEqual,
    And,
    Or,
    Number(f64),
    Text(String),
    Name,
    True,
    False,
    Null,
}

struct Lexer<'a> {
    text: &'a str,
    at: usize,
    tokens: Vec<Token<'a>>,
}

pub(crate) fn lex(text: &str) -> Result<Vec<Token<'_>>, Error> {
    // Count UTF-16 units only if the byte length exceeds the limit. A text never has more units than bytes.
    if text.len() > MAX_LENGTH && text.encode_utf16().count() > MAX_LENGTH {
        let message = format!("Exceeded max expression length {MAX_LENGTH}");
        return Err(Error::without_position(Kind::Lexing, message));
    }
    let mut lexer = Lexer { text, at: 0, tokens: Vec::new() };
    while let Some(c) = lexer.peek() {
        lexer.token(c)?;
    }
    Ok(lexer.tokens)
}

impl<'a> Lexer<'a> {
    fn peek(&self) -> Option<char> {
        self.text[self.at..].chars().next()
    }

    fn token(&mut self, c: char) -> Result<(), Error> {
        let one = |this: &mut Self, what| this.push(what, 1);
        match c {
            '(' => one(self, TokenKind::LeftParen),
            ')' => one(self, TokenKind::RightParen),
            '[' => one(self, TokenKind::LeftBracket),
            ']' => one(self, TokenKind::RightBracket),
            ',' => one(self, TokenKind::Comma),
            '*' => one(self, TokenKind::Star),
            '.' if self.follows_a_value() => one(self, TokenKind::Dot),
            '.' | '-' | '+' | '0'..='9' => return self.number(),
            '!' => self.operator_with_optional_equals(TokenKind::Not, TokenKind::NotEqual),
            '>' => self.operator_with_optional_equals(TokenKind::Greater, TokenKind::GreaterEqual),
            '<' => self.operator_with_optional_equals(TokenKind::Less, TokenKind::LessEqual),
            '=' => return self.double_operator("==", TokenKind::Equal),
            '&' => return self.double_operator("&&", TokenKind::And),
            '|' => return self.double_operator("||", TokenKind::Or),
            '\'' => return self.quoted(),
            c if c.is_whitespace() => self.at += c.len_utf8(),
            _ => return self.name(),
        }
        Ok(())
    }

    fn push(&mut self, what: TokenKind, bytes: usize) {
        let shown = &self.text[self.at..self.at + bytes];
        self.tokens.push(Token { kind: what, text: shown, at: self.at });
        self.at += bytes;
    }

    fn follows_a_value(&self) -> bool {
        let last = self.tokens.last().map(|token| &token.kind);
        matches!(
            last,
            Some(TokenKind::Name | TokenKind::RightBracket | TokenKind::RightParen | TokenKind::Star)
        )
    }

    fn operator_with_optional_equals(&mut self, alone: TokenKind, equal: TokenKind) {
        if self.text[self.at + 1..].starts_with('=') { self.push(equal, 2) } else { self.push(alone, 1) }
    }

    fn double_operator(&mut self, wanted: &str, what: TokenKind) -> Result<(), Error> {
        if self.text[self.at..].starts_with(wanted) {
            self.push(what, wanted.len());
            return Ok(());
        }
        Err(self.unexpected(self.word_len(false)))
    }

    fn number(&mut self) -> Result<(), Error> {
        let bytes = self.word_len(true);
        let value = number::parse(&self.text[self.at..self.at + bytes]);
        if value.is_nan() {
            return Err(self.unexpected(bytes));
        }
        self.push(TokenKind::Number(value), bytes);
        Ok(())
    }

    fn quoted(&mut self) -> Result<(), Error> {
        let rest = &self.text[self.at + 1..];
        let mut value = String::new();
        let mut from = 0;
        while let Some(quote) = rest[from..].find('\'').map(|found| from + found) {
            value.push_str(&rest[from..quote]);
            if !rest[quote + 1..].starts_with('\'') {
                let token = Token { kind: TokenKind::Text(value), text: &rest[..quote], at: self.at };
                self.tokens.push(token);
                self.at += quote + 2;
                return Ok(());
            }
            value.push('\'');
            from = quote + 2;
        }
        Err(self.unexpected(self.text.len() - self.at))
    }

    fn name(&mut self) -> Result<(), Error> {
        let bytes = self.word_len(false);
        let word = &self.text[self.at..self.at + bytes];
        let after_dot = matches!(self.tokens.last(), Some(Token { kind: TokenKind::Dot, .. }));
        let what = match word {
            "true" if !after_dot => TokenKind::True,
            "false" if !after_dot => TokenKind::False,
            "null" if !after_dot => TokenKind::Null,
            "NaN" if !after_dot => TokenKind::Number(f64::NAN),
            "Infinity" if !after_dot => TokenKind::Number(f64::INFINITY),
            _ if is_name(word) => TokenKind::Name,
            _ => return Err(self.unexpected(bytes)),
        };
        self.push(what, bytes);
        Ok(())
    }

    /// Returns the length in bytes of the word at the current position. The word has at least one character
    /// and ends at the next operator, bracket, comma or space. A dot also ends it, unless `dots` is true.
    fn word_len(&self, dots: bool) -> usize {
        let rest = &self.text[self.at..];
        let boundary = |c: char| {
            matches!(c, '(' | '[' | ')' | ']' | ',' | '!' | '>' | '<' | '=' | '&' | '|')
                || (c == '.' && !dots)
                || c.is_whitespace()
        };
        let end = rest.char_indices().skip(1).find(|(_, c)| boundary(*c));
        end.map_or(rest.len(), |(at, _)| at)
    }

    fn unexpected(&self, bytes: usize) -> Error {
        let word = &self.text[self.at..self.at + bytes];
        Error::at(Kind::Lexing, format!("Unexpected symbol: '{word}'"), self.text, self.at)
    }
}

/// Returns true if the word has only letters, digits, `_` and `-`, and starts with a letter or `_`.
fn is_name(word: &str) -> bool {
    word.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
        && word.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_' || b == b'-')
}

/// Returns the name in a leading `.NAME` or `['NAME']`, and the offset at which that ends.
pub(crate) fn property<'a>(tokens: &[Token<'a>]) -> Option<(&'a str, usize)> {
    match Vec::from_iter(tokens.iter().take(3).map(|token| &token.kind))[..] {
        [TokenKind::Dot, TokenKind::Name, ..] => Some((tokens[1].text, tokens[1].at + tokens[1].text.len())),
        [TokenKind::LeftBracket, TokenKind::Text(_), TokenKind::RightBracket] => {
            Some((tokens[1].text, tokens[2].at + 1))
        }
        _ => None,
    }
}
