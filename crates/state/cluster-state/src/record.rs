//! Single records of runs and deliveries, in the form in which they leave the state and return to it.

use domain::{AttemptId, JobId, Rebuild, RunId};
use serde::{Deserialize, Serialize};

use crate::ownership::owned_records;
use crate::{ClusterState, Owner};

/// Defines [`Record`] from the tables whose owner is a run or a delivery.
macro_rules! records {
    (@sort [$($kept:tt)*] { Run $($table:tt)* } $($rest:tt)*) => {
        records! { @sort [$($kept)* { Run $($table)* }] $($rest)* }
    };
    (@sort [$($kept:tt)*] { Delivery $($table:tt)* } $($rest:tt)*) => {
        records! { @sort [$($kept)* { Delivery $($table)* }] $($rest)* }
    };
    (@sort $kept:tt $other:tt $($rest:tt)*) => {
        records! { @sort $kept $($rest)* }
    };
    (@sort [$({ $owner:ident $table:ident $record:ident ($key:ty) ($value:ty) })*]) => {
        /// The variant order is part of the stored format. It follows that of the tables.
        #[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
        pub enum Record {
            /// The first job has the specification of the second, whose record comes earlier.
            SameSpec(JobId, JobId),
            Rebuild((AttemptId, RunId), Rebuild),
            $($record($key, $value),)*
        }

        impl ClusterState {
            /// Appends the records that a run or a delivery owns.
            pub(crate) fn copy_records_of(&self, owner: Owner, all: &mut Vec<Record>) {
                $(if let Owner::$owner(id) = owner {
                    let own = owned_records(&self.$table, id);
                    all.extend(own.map(|(key, value)| Record::$record(Clone::clone(key), Clone::clone(value))));
                })*
            }

            /// Adds a record, but no reference to the blobs that it names.
            pub(crate) fn insert_record(&mut self, record: Record) {
                match record {
                    Record::SameSpec(job, earlier) => {
                        if let Some(spec) = self.specs.get(&earlier).cloned() {
                            self.specs.insert(job, spec);
                        }
                    }
                    Record::Rebuild(key, rebuild) => drop(self.rebuilds.insert(key, rebuild)),
                    Record::Run(id, run) => self.put_run(id, run),
                    Record::Job(id, job) => self.put_job(id, job),
                    $(#[allow(unreachable_patterns, reason = "those above")]
                    Record::$record(key, value) => drop(self.$table.insert(key, value)),)*
                }
            }
        }
    };
    ($($(#[$doc:meta])* $table:ident: $record:ident($key:ty => $value:ty) of $owner:ident $(naming $named:ident)?,)*) => {
        records! { @sort [] $({ $owner $table $record ($key) ($value) })* }
    };
}
crate::tables!(records);
