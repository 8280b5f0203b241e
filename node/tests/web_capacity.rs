//! The pages of the queue and of usage.
