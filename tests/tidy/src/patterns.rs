//! Compiles each regular expression once. Compiling it for every file would take most of a rule's time.

use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;

use regex::Regex;

thread_local! {
    static COMPILED: RefCell<HashMap<String, Rc<Regex>>> = RefCell::default();
}

/// Panics if the pattern is invalid. All patterns are written in this crate, and its tests use each.
pub(crate) fn regex(pattern: &str) -> Rc<Regex> {
    COMPILED.with_borrow_mut(|compiled| {
        let entry = compiled.entry(pattern.to_owned());
        Rc::clone(entry.or_insert_with(|| Rc::new(Regex::new(pattern).expect("an invalid pattern"))))
    })
}
