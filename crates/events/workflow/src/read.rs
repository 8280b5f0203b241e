//! Reads a workflow file as GitHub does.

use crate::diagnostic::Diagnostic;
use crate::diagnostic_list::Diagnostics;
use crate::dialect::Dialect;
use crate::model::{self, Workflow};
use crate::template::Template;
use crate::{empty_properties, schema, yaml};

/// Reads a workflow file as GitHub does, whether Troupe supports it or not. Returns the model and the errors
/// that GitHub would report.
///
/// If there are errors, the model holds whatever could be read. It is None only if the file is not valid
/// YAML. At most 100 errors are returned, in file order.
#[must_use]
pub fn read(bytes: &[u8]) -> (Option<Workflow>, Vec<Diagnostic>) {
    Dialect::GitHub.read(bytes)
}

impl Dialect {
    /// Works like [`read`] for a file in this dialect.
    #[must_use]
    pub fn read(self, bytes: &[u8]) -> (Option<Workflow>, Vec<Diagnostic>) {
        let (read, diags) = read_all(bytes, self);
        (read.map(|(workflow, _)| workflow), diags.into_errors())
    }
}

/// Works like [`read`], but also returns the template, and a diagnostics list that the caller can add to.
pub(crate) fn read_all(bytes: &[u8], dialect: Dialect) -> (Option<(Workflow, Template)>, Diagnostics) {
    let mut diags = Diagnostics::default();
    let mut node = match yaml::parse(bytes) {
        Ok(node) => node,
        Err(error) => {
            diags.add(error);
            return (None, diags);
        }
    };
    dialect.translate(&mut node, &mut diags);
    let template = schema::read(&node, &schema::WORKFLOW, &mut diags);
    for warning in empty_properties::never_set(&template) {
        diags.warn(warning.at(), warning.message);
    }
    // Like GitHub, report semantic errors only if the file matches the schema. They may just be consequences
    // of the schema errors.
    if diags.any_invalid() {
        let workflow = model::workflow(&template, dialect, &mut Diagnostics::default());
        return (Some((workflow, template)), diags);
    }
    let workflow = model::workflow(&template, dialect, &mut diags);
    (Some((workflow, template)), diags)
}
