//! The crate's tests, in one binary: each further binary would compile and link the same code again.

mod damage;
mod failing;
mod full;
mod killed;
