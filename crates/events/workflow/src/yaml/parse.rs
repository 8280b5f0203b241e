//! Builds the tree from the events of the YAML library, within limits.

use std::collections::HashMap;

use saphyr_parser::{Event, Marker, Parser, ScalarStyle, Span, StrInput, Tag};

use super::{
    ANCHORS_BUDGET, Key, MAX_BYTES, MAX_DEPTH, MAX_VALUES, Node, Scalar, ScalarType, TAG_HINT, TEXT_BUDGET,
    Value, indentation,
};
use crate::budget::Budget;
use crate::diagnostic::{Diagnostic, Position, excerpt};

impl From<&Marker> for Position {
    fn from(marker: &Marker) -> Self {
        Self { line: marker.line(), column: marker.col() + 1 }
    }
}

/// Parses a file with exactly one document.
pub(crate) fn parse(bytes: &[u8]) -> Result<Node, Diagnostic> {
    if bytes.len() > MAX_BYTES {
        let message = format!("the file is too large, the limit is {MAX_BYTES} bytes");
        return Err(Position::START.unsupported(message));
    }
    let text = std::str::from_utf8(bytes).map_err(|e| {
        let line = bytes[..e.valid_up_to()].iter().filter(|b| **b == b'\n').count() + 1;
        Position { line, column: 1 }.invalid("the file is not UTF-8")
    })?;
    indentation::read(text.strip_prefix('\u{feff}').unwrap_or(text), document)
}

fn document(text: &str) -> Result<Node, Diagnostic> {
    let lines = text.split('\n').collect();
    let mut reader = Reader {
        events: Parser::new_from_str(text),
        lines,
        values: 0,
        text: TEXT_BUDGET,
        anchors: ANCHORS_BUDGET,
        anchored: HashMap::new(),
        last_line: 1,
        last_lookup: (Position::START, 0),
    };
    loop {
        let (event, at) = reader.next()?;
        match event {
            Event::StreamStart | Event::DocumentStart(_) | Event::Nothing => {}
            Event::StreamEnd | Event::DocumentEnd => return Err(at.invalid("the file is empty")),
            first => {
                let node = reader.node(first, at, 0)?;
                return reader.end().map(|()| node.node);
            }
        }
    }
}

struct Reader<'input> {
    events: Parser<'input, StrInput<'input>>,
    lines: Vec<&'input str>,
    values: usize,
    text: Budget,
    anchors: Budget,
    anchored: HashMap<usize, MeasuredNode>,
    /// The line where the last event ended.
    last_line: usize,
    /// The last position passed to `rest_of_line`, and its byte offset within the line. The next lookup is
    /// usually further along the same line, so it can resume from here.
    last_lookup: (Position, usize),
}

/// A node with its size, so that an alias can be refused before it is copied.
#[derive(Clone)]
struct MeasuredNode {
    node: Node,
    values: usize,
    /// The total size of the node's keys and scalars, in bytes.
    text: usize,
    height: usize,
}

impl<'input> Reader<'input> {
    fn next(&mut self) -> Result<(Event<'input>, Position), Diagnostic> {
        match self.events.next_event() {
            Some(Ok((event, span))) => {
                let at = self.value_position(&event, &span);
                self.last_line = span.end.line();
                Ok((event, at))
            }
            Some(Err(error)) => {
                let at = Position::from(error.marker());
                let line = self.lines.get(at.line.saturating_sub(1)).copied().unwrap_or_default();
                let has_tag = [": !", "- !", "[!", ", !"].iter().any(|start| line.contains(start));
                let hint = if has_tag { format!(". {TAG_HINT}") } else { String::new() };
                Err(at.invalid(format!("not valid YAML: {}{hint}", error.info())))
            }
            None => Err(Position::START.invalid("unexpected end of file")),
        }
    }

    /// Returns the position that error messages should show for a value. The library's own position is the
    /// colon for an empty value, and the first content line for a block scalar.
    fn value_position(&mut self, event: &Event<'_>, span: &Span) -> Position {
        let at = Position::from(&span.start);
        match event {
            Event::Scalar(_, ScalarStyle::Literal | ScalarStyle::Folded, ..) => {
                let lines = (self.last_line..=at.line).rev();
                lines.filter_map(|line| block_header(line, self.lines.get(line - 1)?)).next().unwrap_or(at)
            }
            Event::Scalar(text, ..) if text.is_empty() && span.start == span.end => {
                let colon = self.rest_of_line(at).is_some_and(|rest| rest.starts_with(':'));
                Position { column: at.column + usize::from(colon), ..at }
            }
            _ => at,
        }
    }

    /// Returns the text from a position to the end of its line.
    fn rest_of_line(&mut self, at: Position) -> Option<&'input str> {
        let line: &'input str = self.lines.get(at.line - 1)?;
        let (column, bytes) = match self.last_lookup {
            (before, bytes) if before.line == at.line && before.column <= at.column => (before.column, bytes),
            _ => (1, 0),
        };
        let rest = line.get(bytes..)?;
        let skipped: usize = rest.chars().take(at.column - column).map(char::len_utf8).sum();
        self.last_lookup = (at, bytes + skipped);
        rest.get(skipped..)
    }

    fn end(&mut self) -> Result<(), Diagnostic> {
        loop {
            match self.next()? {
                (Event::StreamEnd, _) => return Ok(()),
                (Event::DocumentEnd | Event::Nothing, _) => {}
                (_, at) => return Err(at.invalid("only one YAML document is allowed in a file")),
            }
        }
    }

    /// Checks the number of values and the depth before anything is allocated for them.
    fn count(&mut self, at: Position, values: usize, depth: usize) -> Result<(), Diagnostic> {
        self.values += values;
        if self.values > MAX_VALUES {
            return Err(at.unsupported(format!("more than {MAX_VALUES} values in the file")));
        }
        if depth > MAX_DEPTH {
            return Err(
                at.invalid(format!("Maximum object depth exceeded: nested deeper than {MAX_DEPTH} levels"))
            );
        }
        Ok(())
    }

    fn count_text(&mut self, at: Position, bytes: usize) -> Result<(), Diagnostic> {
        self.text.take(bytes).map_err(|over| {
            at.unsupported(format!(
                "the file has {over} of text, because each alias counts as what it stands for"
            ))
        })
    }

    fn node(&mut self, event: Event<'input>, at: Position, depth: usize) -> Result<MeasuredNode, Diagnostic> {
        let anchor = match &event {
            Event::Scalar(_, _, anchor, _)
            | Event::SequenceStart(anchor, _)
            | Event::MappingStart(anchor, _) => *anchor,
            Event::Alias(anchor) => return self.alias(*anchor, at, depth),
            other => return Err(at.invalid(format!("unexpected {other:?}"))),
        };
        self.count(at, 1, depth)?;
        let values_before = self.values;
        let text_before = self.text.used();
        let (value, height) = match event {
            Event::Scalar(text, style, _, tag) => {
                self.count_text(at, text.len())?;
                (Value::Scalar(scalar(&text, style, tag.as_deref(), at)?), 0)
            }
            Event::SequenceStart(_, tag) => {
                refuse_tag(tag.as_deref(), "seq", at)?;
                self.list(depth)?
            }
            Event::MappingStart(_, tag) => {
                refuse_tag(tag.as_deref(), "map", at)?;
                self.map(depth)?
            }
            other => return Err(at.invalid(format!("unexpected {other:?}"))),
        };
        let values = self.values - values_before + 1;
        let text = self.text.used() - text_before;
        let measured = MeasuredNode { node: Node { at, value }, values, text, height };
        if anchor != 0 {
            self.anchors.take(measured.node.size()).map_err(|over| {
                at.unsupported(format!(
                    "the values with anchors take {over}; put fewer anchors inside each other"
                ))
            })?;
            self.anchored.insert(anchor, measured.clone());
        }
        Ok(measured)
    }

    /// Copies the anchored value. The copy keeps the anchor's position, because that is where errors must be
    /// fixed.
    fn alias(&mut self, anchor: usize, at: Position, depth: usize) -> Result<MeasuredNode, Diagnostic> {
        let Some(measured) = self.anchored.get(&anchor) else {
            return Err(at.invalid("the alias refers to a value that contains it"));
        };
        let values = measured.values;
        let text = measured.text;
        let height = measured.height;
        self.count(at, values, depth + height)?;
        self.count_text(at, text)?;
        self.anchored.get(&anchor).cloned().ok_or_else(|| at.invalid("the alias refers to an unknown anchor"))
    }

    fn list(&mut self, depth: usize) -> Result<(Value, usize), Diagnostic> {
        let mut items = Vec::new();
        let mut height = 0;
        loop {
            match self.next()? {
                (Event::SequenceEnd, _) => return Ok((Value::List(items), height)),
                (event, at) => {
                    let item = self.node(event, at, depth + 1)?;
                    height = height.max(item.height + 1);
                    items.push(item.node);
                }
            }
        }
    }

    fn map(&mut self, depth: usize) -> Result<(Value, usize), Diagnostic> {
        let mut entries = Vec::new();
        let mut height = 0;
        loop {
            let key = match self.next()? {
                (Event::MappingEnd, _) => return Ok((Value::Map(entries), height)),
                (Event::Scalar(text, style, 0, tag), at) => {
                    self.count_text(at, text.len())?;
                    Key { at, text: scalar(&text, style, tag.as_deref(), at)?.as_text() }
                }
                (_, at) => return Err(at.invalid("a key must be a single value without an anchor")),
            };
            let (event, at) = self.next()?;
            let value = self.node(event, at, depth + 1)?;
            height = height.max(value.height + 1);
            entries.push((key, value.node));
        }
    }
}

/// Finds the `|` or `>` that starts a block scalar at the end of this line, if there is one.
fn block_header(line: usize, text: &str) -> Option<Position> {
    let is_header = |at: usize| {
        let rest = text[at + 1..].trim_start_matches(['+', '-', '1', '2', '3', '4', '5', '6', '7', '8', '9']);
        let comment = rest.trim_start();
        comment.is_empty() || (comment.starts_with('#') && comment.len() < rest.len())
    };
    let begins = |at: usize| at == 0 || text[..at].ends_with([' ', '\t']);
    let at = text.match_indices(['|', '>']).map(|(at, _)| at).find(|at| begins(*at) && is_header(*at))?;
    Some(Position { line, column: text[..at].chars().count() + 1 })
}

fn scalar(text: &str, style: ScalarStyle, tag: Option<&Tag>, at: Position) -> Result<Scalar, Diagnostic> {
    let plain = match tag {
        None if style == ScalarStyle::Plain => ScalarType::infer(text),
        None => ScalarType::Text,
        // The tag `!` alone makes the value a string.
        Some(tag) if tag.handle.is_empty() && tag.suffix == "!" => ScalarType::Text,
        Some(tag) => {
            let name = core_tag_name(tag).ok_or_else(|| unknown_tag(tag, at))?;
            ScalarType::from_tag(name, text).ok_or_else(|| {
                let text = excerpt(text);
                let Position { line, column } = at;
                let of = format!("invalid for the type '{CORE_TAG_PREFIX}{name}'");
                at.invalid(format!("The value '{text}' on line {line} and column {column} is {of}"))
            })?
        }
    };
    Ok(Scalar { text: text.to_owned(), plain, has_tag: tag.is_some() })
}

const CORE_TAG_PREFIX: &str = "tag:yaml.org,2002:";

/// Returns the name of a core schema tag, whether the tag is written in short form (`!!int`) or in full.
fn core_tag_name(tag: &Tag) -> Option<&str> {
    match tag.handle.as_str() {
        CORE_TAG_PREFIX => Some(&tag.suffix),
        "" => tag.suffix.strip_prefix(CORE_TAG_PREFIX),
        _ => None,
    }
}

fn refuse_tag(tag: Option<&Tag>, own: &str, at: Position) -> Result<(), Diagnostic> {
    match tag {
        Some(tag) if core_tag_name(tag) != Some(own) => Err(unknown_tag(tag, at)),
        _ => Ok(()),
    }
}

fn unknown_tag(tag: &Tag, at: Position) -> Diagnostic {
    let shown = excerpt(&tag.to_string());
    at.invalid(format!(
        "unknown tag {shown:?}. {TAG_HINT}. Allowed tags: !!str, !!int, !!float, !!bool, !!null"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn places(text: &str) -> Vec<(String, usize, usize)> {
        fn walk(node: &Node, found: &mut Vec<(String, usize, usize)>) {
            match &node.value {
                Value::Scalar(scalar) => found.push((scalar.text.clone(), node.at.line, node.at.column)),
                Value::List(items) => items.iter().for_each(|item| walk(item, found)),
                Value::Map(entries) => entries.iter().for_each(|(_, value)| walk(value, found)),
            }
        }
        let mut found = Vec::new();
        walk(&parse(text.as_bytes()).unwrap(), &mut found);
        found
    }

    #[test]
    fn values_begin_where_a_person_would_say() {
        let text =
            "a:\nb: |-  # | not this\n\n  x\n\nc: {d: , e}\nf:\n  # a comment\n  - >2\n    y\n  - 'z'\n";
        let found = places(text);
        let found: Vec<_> =
            found.iter().map(|(text, line, column)| (text.as_str(), *line, *column)).collect();
        assert_eq!(found[0], ("", 1, 3));
        assert_eq!(found[1], ("\nx", 2, 4));
        assert_eq!(found[2], ("", 6, 7));
        assert_eq!(found[4].1, 9);
        assert_eq!(found[4].2, 5);
        assert_eq!(found[5], ("z", 11, 5));
    }

    #[test]
    fn empty_values_in_a_long_line_have_their_columns() {
        let found = places("{é: , ü: x, b: , c, d: }\n");
        let columns: Vec<_> = found.iter().map(|(_, line, column)| (*line, *column)).collect();
        assert_eq!(columns, [(1, 4), (1, 10), (1, 15), (1, 19), (1, 23)]);
    }

    #[test]
    fn aliases_are_resolved_within_limits() {
        assert_eq!(places("a: &x [1, {b: 2}]\nc: *x\n").len(), 4);
        let bomb: String = (0..20).fold("a0: &a0 [x, x]\n".to_owned(), |text, i| {
            format!("{text}a{}: &a{} [*a{i}, *a{i}]\n", i + 1, i + 1)
        });
        let deep: String = (0..60)
            .fold("a0: &a0 [x]\n".to_owned(), |text, i| format!("{text}a{}: &a{} [*a{i}]\n", i + 1, i + 1));
        for (text, wanted) in [
            (bomb.as_str(), "more than 20000 values"),
            ("? &a b\n: c\n", "a key must be a single value"),
            (&deep, "nested deeper than 50 levels"),
            ("a: &a [*a]\n", "a value that contains it"),
            ("a: *b\n", "not valid YAML"),
            (
                "a: !!int x\n",
                "The value 'x' on line 1 and column 4 is invalid for the type 'tag:yaml.org,2002:int'",
            ),
            ("a: !mine x\n", "unknown tag"),
            ("a: !!set {x}\n", "unknown tag"),
            ("[a]: b\n", "a key must be a single value"),
            ("a: b\n---\nc: d\n", "only one YAML document"),
        ] {
            let found = parse(text.as_bytes()).unwrap_err();
            assert!(found.message.contains(wanted), "{text}: {found}");
        }
    }
}
