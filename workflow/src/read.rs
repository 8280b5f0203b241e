//! Reads a workflow file as GitHub does.

use crate::complaints::Complaints;
use crate::diagnostic::Diagnostic;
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
    let (read, complaints) = read_all(bytes);
    (read.map(|(workflow, _)| workflow), complaints.sorted())
}

/// As [`read`], but returns the collected problems so that more can be added, and the template of the model.
pub(crate) fn read_all(bytes: &[u8]) -> (Option<(Workflow, Template)>, Complaints) {
    let mut complaints = Complaints::default();
    let node = match yaml::parse(bytes) {
        Ok(node) => node,
        Err(error) => {
            complaints.add(error);
            return (None, complaints);
        }
    };
    let template = schema::read(&node, &schema::WORKFLOW, &mut complaints);
    // Like GitHub, check the meaning only if the structure is valid. Fixing the structure may fix the rest,
    // too.
    if complaints.any_invalid() {
        let workflow = model::workflow(&template, &mut Complaints::default());
        return (Some((workflow, template)), complaints);
    }
    let workflow = model::workflow(&template, &mut complaints);
    (Some((workflow, template)), complaints)
}
