//! Parses tokens into a tree and checks every name against the scope. Rules: actions/languageservices
//! `expressions/src/parser.ts`.

use std::sync::Arc;

use super::MAX_DEPTH;
use super::ast::{Comparison, Expression, Node};
use super::error::{Error, Kind, UnknownName};
use super::lexer::{Token, TokenKind, lex};
use super::scope::{GLOBAL_FUNCTIONS, Scope};
use super::value::Value;

impl Expression {
    /// Parses an expression, given without `${{` and `}}`. An empty expression evaluates to null.
    ///
    /// Fails if the syntax is wrong, a name is not in the scope, or the expression exceeds
    /// [`super::MAX_DEPTH`] or [`super::MAX_LENGTH`].
    pub fn parse(text: &str, scope: &Scope) -> Result<Self, Error> {
        let tokens = lex(text)?;
        let mut parser = Parser { text, tokens: &tokens, at: 0, depth: 0, scope };
        let root = if tokens.is_empty() { Node::Literal(Value::Null) } else { parser.parse_to_end()? };
        Ok(Self { text: Arc::from(text.trim()), root: Arc::new(root), interpolated: None })
    }
}

struct Parser<'a> {
    text: &'a str,
    tokens: &'a [Token<'a>],
    at: usize,
    depth: usize,
    scope: &'a Scope,
}

impl<'a> Parser<'a> {
    fn parse_to_end(&mut self) -> Result<Node, Error> {
        let node = self.expression()?;
        match self.peek() {
            None => Ok(node),
            Some(token) => Err(self.unexpected(token)),
        }
    }

    fn peek(&self) -> Option<&'a Token<'a>> {
        self.tokens.get(self.at)
    }

    fn take(&mut self, what: &TokenKind) -> bool {
        let found = self.peek().is_some_and(|token| token.kind == *what);
        self.at += usize::from(found);
        found
    }

    fn expect(&mut self, what: &TokenKind) -> Result<(), Error> {
        if self.take(what) { Ok(()) } else { Err(self.unexpected_here()) }
    }

    fn nested<T>(&mut self, read: impl FnOnce(&mut Self) -> Result<T, Error>) -> Result<T, Error> {
        self.enter()?;
        let read = read(self);
        self.depth -= 1;
        read
    }

    fn enter(&mut self) -> Result<(), Error> {
        self.depth += 1;
        if self.depth <= MAX_DEPTH {
            return Ok(());
        }
        Err(Error::without_position(Kind::Parsing, format!("Exceeded max expression depth {MAX_DEPTH}")))
    }

    fn expression(&mut self) -> Result<Node, Error> {
        self.nested(|parser| {
            parser.logical(&TokenKind::Or, Node::Or, |parser| {
                parser.logical(&TokenKind::And, Node::And, Self::equality)
            })
        })
    }

    /// Parses one or more operands separated by `operator`.
    fn logical(
        &mut self,
        operator: &TokenKind,
        make: fn(Vec<Node>) -> Node,
        operand: fn(&mut Self) -> Result<Node, Error>,
    ) -> Result<Node, Error> {
        let first = operand(self)?;
        if self.peek().is_none_or(|token| token.kind != *operator) {
            return Ok(first);
        }
        self.nested(|parser| {
            let mut operands = vec![first];
            while parser.take(operator) {
                operands.push(operand(parser)?);
            }
            Ok(make(operands))
        })
    }

    fn equality(&mut self) -> Result<Node, Error> {
        let operators = [(TokenKind::Equal, Comparison::Equal), (TokenKind::NotEqual, Comparison::NotEqual)];
        self.comparisons(&operators, |parser| {
            let operators = [
                (TokenKind::Greater, Comparison::Greater),
                (TokenKind::GreaterEqual, Comparison::GreaterEqual),
                (TokenKind::Less, Comparison::Less),
                (TokenKind::LessEqual, Comparison::LessEqual),
            ];
            parser.comparisons(&operators, Self::unary)
        })
    }

    /// Parses one or more operands separated by any of the comparison `operators`, from left to right.
    fn comparisons(
        &mut self,
        operators: &[(TokenKind, Comparison)],
        operand: fn(&mut Self) -> Result<Node, Error>,
    ) -> Result<Node, Error> {
        let first = operand(self)?;
        let mut rest = Vec::new();
        while let Some((_, comparison)) = operators.iter().find(|(what, _)| self.take(what)) {
            rest.push((*comparison, operand(self)?));
        }
        Ok(if rest.is_empty() { first } else { Node::Compare(Box::new(first), rest) })
    }

    fn unary(&mut self) -> Result<Node, Error> {
        if self.take(&TokenKind::Not) {
            return self.nested(|parser| Ok(Node::Not(Box::new(parser.unary()?))));
        }
        let depth = self.depth;
        let node = self.indexed();
        // `indexed` adds a level for each index and does not remove it, so restore the depth here.
        self.depth = depth;
        node
    }

    /// Parses a value followed by any number of `.name` and `[index]` suffixes. Each suffix adds a nesting
    /// level.
    fn indexed(&mut self) -> Result<Node, Error> {
        let (mut node, can_be_indexed) = self.value()?;
        if !can_be_indexed {
            return Ok(node);
        }
        loop {
            if self.take(&TokenKind::LeftBracket) {
                let index = if self.take(&TokenKind::Star) { None } else { Some(self.expression()?) };
                self.expect(&TokenKind::RightBracket)?;
                self.enter()?;
                node = index_node(node, index);
            } else if self.take(&TokenKind::Dot) {
                self.enter()?;
                let Some(name) = self.peek() else { return Err(self.unexpected_here()) };
                let index = match &name.kind {
                    TokenKind::Star => None,
                    TokenKind::Name => Some(Node::Literal(Value::text(name.text))),
                    _ => return Err(self.unexpected(name)),
                };
                self.at += 1;
                node = index_node(node, index);
            } else {
                return Ok(node);
            }
        }
    }

    /// Parses a literal, context, function call or parenthesized expression. The flag says whether an index
    /// may follow, which is false for literals.
    fn value(&mut self) -> Result<(Node, bool), Error> {
        let Some(token) = self.peek() else { return Err(self.unexpected_here()) };
        self.at += 1;
        let literal = match &token.kind {
            TokenKind::True => Value::Boolean(true),
            TokenKind::False => Value::Boolean(false),
            TokenKind::Null => Value::Null,
            TokenKind::Number(value) => Value::Number(*value),
            TokenKind::Text(value) => Value::text(value),
            TokenKind::LeftParen => {
                let node = self.expression()?;
                self.expect(&TokenKind::RightParen)?;
                return Ok((node, true));
            }
            TokenKind::Name if self.take(&TokenKind::LeftParen) => return Ok((self.call(token)?, true)),
            TokenKind::Name if self.scope.has_context(token.text) => {
                return Ok((Node::Context(token.text.to_owned()), true));
            }
            TokenKind::Name => {
                let unknown = Some(UnknownName::Context(token.text.to_owned()));
                return Err(Error { unknown, ..self.error_at("Unrecognized named-value", token) });
            }
            _ => return Err(self.unexpected(token)),
        };
        Ok((Node::Literal(literal), false))
    }

    fn call(&mut self, name: &Token<'_>) -> Result<Node, Error> {
        let mut arguments = Vec::new();
        if !self.take(&TokenKind::RightParen) {
            loop {
                arguments.push(self.expression()?);
                if self.take(&TokenKind::RightParen) {
                    break;
                }
                self.expect(&TokenKind::Comma)?;
            }
        }
        self.check_call(name, arguments.len())?;
        Ok(Node::Call(name.text.to_ascii_lowercase(), arguments))
    }

    fn check_call(&self, name: &Token<'_>, arguments: usize) -> Result<(), Error> {
        let mut known = GLOBAL_FUNCTIONS.iter().chain(self.scope.functions);
        let Some(function) = known.find(|known| known.name.eq_ignore_ascii_case(name.text)) else {
            let unknown = Some(UnknownName::Function(name.text.to_owned()));
            return Err(Error { unknown, ..self.error_at("Unrecognized function", name) });
        };
        if arguments < function.min_arguments {
            return Err(self.error_at("Too few parameters supplied", name));
        }
        if arguments > function.max_arguments {
            return Err(self.error_at("Too many parameters supplied", name));
        }
        if function.name == "case" && arguments.is_multiple_of(2) {
            let what = "Even number of parameters supplied, requires an odd number of parameters";
            return Err(self.error_at(what, name));
        }
        Ok(())
    }

    fn error_at(&self, what: &str, token: &Token<'_>) -> Error {
        Error::at(Kind::Parsing, format!("{what}: '{}'", token.text), self.text, token.at)
    }

    fn unexpected(&self, token: &Token<'_>) -> Error {
        self.error_at("Unexpected symbol", token)
    }

    /// Builds the error for an unexpected token. At the end of the input, the error names the last token.
    fn unexpected_here(&self) -> Error {
        match (self.peek(), self.tokens.last()) {
            (Some(token), _) => self.unexpected(token),
            (None, Some(last)) => self.error_at("Unexpected end of expression", last),
            (None, None) => Error::without_position(Kind::Parsing, "Unexpected end of expression"),
        }
    }
}

fn index_node(node: Node, index: Option<Node>) -> Node {
    match index {
        None => Node::All(Box::new(node)),
        Some(index) => Node::Index(Box::new(node), Box::new(index)),
    }
}
