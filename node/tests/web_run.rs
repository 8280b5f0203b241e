//! A run's page, and those of its tests and artifacts.
