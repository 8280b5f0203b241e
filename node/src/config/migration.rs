//! Lets a configuration load that was written for an earlier release.

use figment::value::Value;

/// Removes `cluster.edition`, which releases up to 0.6 know, and which `troupe init` may have written.
pub(super) fn remove_obsolete_keys(config: &mut Value) {
    if let Value::Dict(_, sections) = config
        && let Some(Value::Dict(_, cluster)) = sections.get_mut("cluster")
    {
        cluster.remove("edition");
    }
}
