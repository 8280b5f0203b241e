//! Commands of earlier releases that newer ones have replaced. Logs still contain them, and a cluster sends them until
//! all its nodes are upgraded. Each only translates itself to the command that has replaced it.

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

mod reruns;
mod secrets;
mod variables;
pub use reruns::*;
pub use secrets::*;
pub use variables::*;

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
