//! Converts a line of terminal output with ANSI escape sequences to HTML with CSS classes.
//!
//! Styles do not carry over between lines, so a line looks the same whichever part of the log is shown.

use std::ops::Range;

use common::ansi::{Params, Scanner, Token};
use maud::{Markup, html};

use crate::html::text::urls;

/// All terminal colours are mapped to these hues. The style sheet has one readable colour for each.
const HUES: [&str; 8] = ["grey", "red", "green", "yellow", "blue", "magenta", "cyan", "white"];
/// Maximum number of styled spans per line, to limit the page size. Further style changes are ignored.
const MAX_SPANS: usize = 200;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Style {
    colour: Option<usize>,
    background: Option<usize>,
    bold: bool,
    dim: bool,
    italic: bool,
    underline: bool,
    inverse: bool,
}

impl Style {
    fn classes(self) -> String {
        // Text with a background always gets the page's colour, because other combinations may lack contrast.
        let fill =
            if self.inverse { self.colour.or(Some(7)) } else { self.background.filter(|hue| *hue > 0) };
        let hue = fill.or(self.colour).or(self.dim.then_some(0)).map(|hue| HUES[hue]);
        let flags = [
            (fill.is_some(), "fill"),
            (self.bold, "bold"),
            (self.italic, "italic"),
            (self.underline, "under"),
        ];
        let names =
            hue.into_iter().chain(flags.into_iter().filter_map(|(is_set, name)| is_set.then_some(name)));
        Vec::from_iter(names.map(|name| format!("a-{name}"))).join(" ")
    }

    fn apply(&mut self, params: &Params) {
        let mut params = params.iter();
        while let Some([code, parts @ ..]) = params.next() {
            let mut extended = || match parts {
                [] => extended_hue(params.by_ref().flatten().copied()),
                [2, _colour_space, red, green, blue] => Some(nearest_hue([*red, *green, *blue])),
                _ => extended_hue(parts.iter().copied()),
            };
            match *code {
                0 => *self = Self::default(),
                1 => self.bold = true,
                2 => self.dim = true,
                22 => {
                    self.bold = false;
                    self.dim = false;
                }
                3 | 23 => self.italic = *code == 3,
                4 | 24 => self.underline = *code == 4 && parts != [0],
                7 | 27 => self.inverse = *code == 7,
                30..=37 | 90..=97 => self.colour = Some(usize::from(code % 10)),
                40..=47 | 100..=107 => self.background = Some(usize::from(code % 10)),
                38 => self.colour = extended(),
                48 => self.background = extended(),
                // Consume the arguments of an underline colour, so that they are not read as style codes.
                58 => _ = extended(),
                39 => self.colour = None,
                49 => self.background = None,
                _ => {}
            }
        }
    }
}

/// Parses an extended colour, `5;INDEX` or `2;RED;GREEN;BLUE`, and returns the nearest hue.
fn extended_hue(mut values: impl Iterator<Item = u16>) -> Option<usize> {
    Some(match (values.next()?, values.next()?) {
        (2, red) => nearest_hue([red, values.next()?, values.next()?]),
        (5, index @ 0..16) => usize::from(index % 8),
        (5, index @ 16..232) => nearest_hue([36, 6, 1].map(|unit| (index - 16) / unit % 6 * 51)),
        (5, index @ 232..256) => nearest_hue([(index - 232) * 11; 3]),
        _ => return None,
    })
}

/// Returns the index in `HUES` that is closest to a colour. Bits 0, 1 and 2 of the index mean red, green and
/// blue.
fn nearest_hue([red, green, blue]: [u16; 3]) -> usize {
    let low = red.min(green).min(blue);
    let high = red.max(green).max(blue);
    if high - low < 40 {
        return if high < 180 { 0 } else { 7 };
    }
    let bit = |value| usize::from(value > low.midpoint(high));
    bit(red) | bit(green) << 1 | bit(blue) << 2
}

#[derive(Default)]
struct Screen {
    spans: Vec<(Style, String)>,
    style: Style,
    /// True after a carriage return. The next character then replaces the whole line, as progress bars
    /// expect.
    returned: bool,
}

impl Screen {
    fn from_line(line: &[u8]) -> Self {
        let mut screen = Self::default();
        let mut scanner = Scanner::default();
        String::from_utf8_lossy(line).chars().for_each(|c| scanner.advance(c, |token| screen.apply(token)));
        screen
    }

    fn apply(&mut self, token: Token<'_>) {
        match token {
            Token::Char('\r') => self.returned = true,
            // A line contains newlines only if it is an annotation with a multi-line message.
            Token::Char('\n') => {
                self.returned = false;
                self.put('\n');
            }
            Token::Char('\u{8}') => _ = self.spans.iter_mut().rev().find_map(|(_, text)| text.pop()),
            Token::Char(c) if c == '\t' || !c.is_control() => self.put(c),
            Token::Csi { action: b'm', params, .. } => self.style.apply(params),
            Token::Csi { action: b'G', params, .. } => {
                self.returned |= matches!(params.iter().next(), Some([0 | 1]))
            }
            _ => {}
        }
    }

    fn put(&mut self, character: char) {
        if std::mem::take(&mut self.returned) {
            self.spans.clear();
        }
        let is_full = self.spans.len() >= MAX_SPANS;
        match self.spans.last_mut() {
            Some((style, text)) if *style == self.style || is_full => text.push(character),
            _ => self.spans.push((self.style, character.into())),
        }
    }
}

impl Screen {
    fn text(&self) -> String {
        self.spans.iter().map(|(_, text)| text.as_str()).collect()
    }

    /// Renders a range of [`Self::text`].
    fn draw(&self, range: Range<usize>) -> Markup {
        let mut offset = 0;
        let parts = self.spans.iter().filter_map(|(style, text)| {
            let [start, end] = [range.start, range.end].map(|at| at.saturating_sub(offset).min(text.len()));
            offset += text.len();
            (start < end).then(|| (*style, &text[start..end]))
        });
        html! {
            @for (style, text) in parts {
                @if style == Style::default() { (text) } @else { span class=(style.classes()) { (text) } }
            }
        }
    }
}

pub fn coloured(line: &[u8]) -> Markup {
    Screen::from_line(line).draw(0..usize::MAX)
}

/// Like [`coloured`], and makes links of URLs.
pub fn linked(line: &[u8]) -> Markup {
    let screen = Screen::from_line(line);
    let text = screen.text();
    let mut done = 0;
    html! {
        @for url in urls(&text) {
            (screen.draw(std::mem::replace(&mut done, url.end)..url.start))
            a rel="nofollow noreferrer" href=(text[url.clone()]) { (screen.draw(url)) }
        }
        (screen.draw(done..text.len()))
    }
}

/// Like [`coloured`], and marks ranges of the [`plain`] text, which must be in order.
pub(super) fn marked(line: &[u8], ranges: &[Range<usize>]) -> Markup {
    let screen = Screen::from_line(line);
    let mut done = 0;
    html! {
        @for range in ranges {
            (screen.draw(std::mem::replace(&mut done, range.end)..range.start))
            mark { (screen.draw(range.clone())) }
        }
        (screen.draw(done..usize::MAX))
    }
}

/// Returns a line's text as the page shows it, without escape sequences or overwritten text.
#[must_use]
pub fn plain(line: &[u8]) -> String {
    Screen::from_line(line).text()
}
