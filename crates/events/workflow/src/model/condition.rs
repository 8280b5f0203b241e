//! Reads `if` of a job or a step. Rules: GitHub, "Using conditions"; actions/languageservices
//! `workflow-parser/src/model/converter/if-condition.ts`.

use crate::diagnostic::Position;
use crate::diagnostic_list::Diagnostics;
use crate::expression::{Expression, Scope};
use crate::schema::message_with_hint;
use crate::template::{Content, Template};

#[derive(Debug, Clone, PartialEq)]
pub struct Condition {
    /// The condition's position, or the start of the file if the condition is the implicit default.
    pub at: Position,
    /// Always contains a status function. A condition written without one becomes `success() && (...)`.
    pub expression: Expression,
    /// The condition as written in the file, without `${{ }}`.
    pub written: String,
}

/// Builds the default condition, `success()`.
pub(super) fn default_condition(scope: &Scope) -> Option<Condition> {
    let expression = Expression::parse(SUCCESS, scope).ok()?;
    Some(Condition { at: Position::START, expression, written: SUCCESS.to_owned() })
}

const SUCCESS: &str = "success()";
/// The hint for a condition such as `${{ a }} == 'b'`.
const SURROUNDING_TEXT_HINT: &str =
    "there is text outside ${{ }}; put the whole condition inside, or leave ${{ }} out";
/// The hint for a condition in a YAML block scalar, which ends with a line break.
const WHITE_SPACE_HINT: &str =
    "there is a line break or a space next to ${{ }}; write it on one line, or use |- instead of |";

pub(super) fn condition(template: &Template, scope: &Scope, diags: &mut Diagnostics) -> Option<Condition> {
    let written = match &template.content {
        Content::Expression(expression) => {
            if let Some(around) = expression.surrounding_text() {
                let why = if around.trim().is_empty() { WHITE_SPACE_HINT } else { SURROUNDING_TEXT_HINT };
                diags.warn(template.at, format!("this condition is always true: {why}"));
            }
            expression.text().to_owned()
        }
        _ => template.text()?.trim().to_owned(),
    };
    let parsed = match written.as_str() {
        "" => Expression::parse(SUCCESS, scope),
        written => Expression::parse(written, scope).and_then(|expression| {
            if expression.has_status_function() {
                return Ok(expression);
            }
            Expression::parse(&format!("{SUCCESS} && ({written})"), scope)
        }),
    };
    match parsed {
        Ok(expression) => Some(Condition { at: template.at, expression, written }),
        Err(error) => {
            diags.invalid(template.at, message_with_hint(&error, scope));
            None
        }
    }
}
