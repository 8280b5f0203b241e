//! Commands that are typed as for `gh`.
