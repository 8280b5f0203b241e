//! Searches for runs, and in their logs.
