//! Plans the move of a repository from its forge's own Actions (docs/adr/0065). Only `facts` does I/O.

pub(crate) mod comparison;
pub(crate) mod copies;
pub(crate) mod facts;
pub(crate) mod left_behind;
mod protections;
pub(crate) mod readiness;
