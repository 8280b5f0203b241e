//! What only old logs need: replaced commands, old rules, and the steps that raise a release (docs/adr/0051).
//!
//! A replaced command only translates itself to the command that has replaced it.

use std::borrow::Cow;

use crate::Command;

/// Applies released commands by converting them to the `$current` one.
macro_rules! apply_as {
    ($current:ident: $($released:ident),*) => {
        $(impl ApplyCommand for $released {
            const ADDS_WORK: bool = $current::ADDS_WORK;

            fn authority(&self) -> $crate::Authority {
                $current::from(self.clone()).authority()
            }

            fn apply(&self, context: &mut $crate::apply::ApplyContext<'_>) -> $crate::apply::ApplyResult {
                $current::from(self.clone()).apply(context)
            }
        })*
    };
}

mod presets;
mod push_keys;
mod reruns;
mod secrets;
mod upgrades;
mod variables;
mod warm_ups;
pub use presets::*;
pub use reruns::*;
pub use secrets::*;
pub(super) use upgrades::upgrade;
pub use variables::*;
pub(super) use warm_ups::whole_job_title;

macro_rules! replacements {
    ($($current:ident: $($released:ident),*;)*) => {
        impl Command {
            /// Returns the command that has replaced this one, or else this one.
            pub(crate) fn in_current_form(&self) -> Cow<'_, Self> {
                match self {
                    $($(Self::$released(command) => Cow::Owned(Self::$current(command.clone().into())),)*)*
                    current => Cow::Borrowed(current),
                }
            }
        }
    };
}

replacements! {
    StartRerun: Rerun, RerunJobs, RerunFromForge, RerunFresh, RerunDebug;
    StoreSecret: PutSecret, PutEnvironmentSecret, PutLimitedSecret, PutPrefixSecret;
    DeleteSecret: RemoveSecret, RemoveEnvironmentSecret, RemovePrefixSecret;
    StoreVariable: PutVariable, PutEnvironmentVariable, PutPrefixVariable;
    DeleteVariable: RemoveVariable, RemoveEnvironmentVariable, RemovePrefixVariable;
}
