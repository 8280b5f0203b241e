//! The pages of repositories, commits and pull requests.
