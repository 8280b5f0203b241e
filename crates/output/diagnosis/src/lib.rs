//! Finds errors and failed tests in the output of compilers and test runners. Pure.
//!
//! [`Ranking`] sees every line of every log, and chooses the one that best explains a failure. When somebody asks,
//! [`Comparison`] chooses again without the lines that the step also prints when it succeeds, and [`TestReader`] extracts the
//! failed tests. [`read_junit`] reads the reports that
//! runners write to files.

mod comparison;
mod details;
mod differences;
mod evidence;
mod failure_kind;
mod failure_trace;
pub mod junit;
mod keywords;
mod lacks;
mod prefix;
mod ranking;
mod reader;
mod refusals;
mod result_line;

pub use comparison::{Comparison, UsualOutput};
pub use differences::Difference;
pub use failure_kind::{BaseFailure, BaseOutcome, FailureEvidence, FailureKind, MissingEvidence};
pub use failure_trace::FailureTrace;
pub use junit::{ReportError, TestCase, TestStatus, read_junit};
pub use keywords::{Level, guess_level};
pub use lacks::{Lack, find_lack};
pub use ranking::Ranking;
pub use reader::{FailedTest, FailedTests, Line, TestReader};
pub use refusals::ForgeRefusal;
