//! GitLab's roles, as the access levels by which its API names them.

use domain::Right;

pub(super) const GUEST: u8 = 10;
pub(super) const REPORTER: u8 = 20;
pub(super) const DEVELOPER: u8 = 30;
/// Reporter, Developer and Maintainer, in ascending order. Guests and Planners cannot read private code.
pub(super) const ACCESS_LEVELS: [(u8, Right); 3] =
    [(REPORTER, Right::Read), (DEVELOPER, Right::Submit), (40, Right::Admin)];
