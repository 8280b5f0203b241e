//! Lets equal values share their memory.

use std::sync::Arc;

/// Points `mine` at the allocation of `other` if their values are equal. Returns whether they are equal.
pub fn share<T: PartialEq + ?Sized>(mine: &mut Arc<T>, other: &Arc<T>) -> bool {
    let equal = Arc::ptr_eq(mine, other) || **mine == **other;
    if equal {
        *mine = Arc::clone(other);
    }
    equal
}
