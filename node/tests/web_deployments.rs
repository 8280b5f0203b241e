//! The pages for approvals and deployments.
