//! Reads `strategy`.

use super::fields::{Dynamic, Located, boolean, get, number, whole};
use crate::diagnostic::excerpt;
use crate::diagnostic_list::Diagnostics;
use crate::template::{Content, Template};

#[derive(Debug, Clone, PartialEq)]
pub struct Strategy {
    /// The matrix: a map, or an expression that yields a map.
    pub matrix: Option<Template>,
    /// Whether a failure cancels the other jobs of the matrix. The default is true.
    pub fail_fast: Option<Located<Dynamic<bool>>>,
    /// How many jobs of the matrix may run at the same time.
    pub max_parallel: Option<Located<Dynamic<f64>>>,
    /// The complete `strategy` value. Set only if it is an expression or has expressions as keys.
    pub whole: Option<Template>,
}

pub(super) fn strategy(template: &Template, diags: &mut Diagnostics) -> Strategy {
    let matrix = get(template, "matrix");
    if let Some(Template { content: Content::Map(vectors), .. }) = matrix {
        for (key, value) in vectors {
            let name = key.text().filter(|name| name != "include" && name != "exclude");
            if let (Some(name), Content::List(items)) = (name, &value.content)
                && items.is_empty()
            {
                diags.invalid(
                    value.at,
                    format!("Matrix vector '{}' does not contain any values", excerpt(&name)),
                );
            }
        }
    }
    Strategy {
        whole: whole(template),
        matrix: matrix.cloned(),
        fail_fast: get(template, "fail-fast").and_then(boolean),
        max_parallel: get(template, "max-parallel").and_then(number),
    }
}
