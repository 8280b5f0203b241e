//! Reads a workflow file as GitHub does.

use crate::diagnostic::Diagnostic;
use crate::diagnostic_list::Diagnostics;
use crate::model::{self, Workflow};
use crate::template::Template;
use crate::{schema, yaml};

/// Reads a workflow file as GitHub does, whether Troupe supports it or not. Returns the model and the errors
/// that GitHub would report.
///
/// With errors, the model has what could be read. It is None only if the file is not valid YAML. There are at
/// most 100 errors, in file order.
#[must_use]
pub fn read(bytes: &[u8]) -> (Option<Workflow>, Vec<Diagnostic>) {
    let (read, diags) = read_all(bytes);
    (read.map(|(workflow, _)| workflow), diags.into_errors())
}

/// As [`read`], but returns the collected problems so that more can be added, and the template of the model.
pub(crate) fn read_all(bytes: &[u8]) -> (Option<(Workflow, Template)>, Diagnostics) {
    let mut diags = Diagnostics::default();
    let node = match yaml::parse(bytes) {
        Ok(node) => node,
        Err(error) => {
            diags.add(error);
            return (None, diags);
        }
    };
    let template = schema::read(&node, &schema::WORKFLOW, &mut diags);
    // Like GitHub, check the meaning only if the structure is valid. Fixing the structure may fix the rest,
    // too.
    if diags.any_invalid() {
        let workflow = model::workflow(&template, &mut Diagnostics::default());
        return (Some((workflow, template)), diags);
    }
    let workflow = model::workflow(&template, &mut diags);
    (Some((workflow, template)), diags)
}
