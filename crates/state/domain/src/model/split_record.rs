//! Splits a record into its own mutable fields and fields shared with other records. Many jobs and runs have
//! the same definition, which is then held in memory only once.
//!
//! [`split_record!`] creates both structs from one list of fields. In memory, a record has its own fields and
//! a pointer to the shared struct. It is encoded and hashed as a flat record, in the order of the list. Add
//! new fields only at the end of the list. A field that was renamed keeps its released name with `NAME as "OLD"`.

/// Defines a record struct with the `own` fields, and a struct behind an `Arc` with the `shared` fields.
macro_rules! split_record {
    (
        $(#[$record_doc:meta])* $record:ident,
        $(#[$shared_doc:meta])* $shared:ident,
        $($fields:tt)*
    ) => {
        split_record! { @sort ($(#[$record_doc])* $record) ($(#[$shared_doc])* $shared) [] [] [] $($fields)* }
    };
    (@sort $record:tt $shared:tt [$($own:tt)*] [$($common:tt)*] [$($all:tt)*]
        $(#[$doc:meta])* own $name:ident: $type:ty, $($rest:tt)*) => {
        split_record! { @sort $record $shared [$($own)* { $(#[$doc])* $name: $type }] [$($common)*]
            [$($all)* { $name: $type }] $($rest)* }
    };
    (@sort $record:tt $shared:tt [$($own:tt)*] [$($common:tt)*] [$($all:tt)*]
        $(#[$doc:meta])* shared $name:ident $(as $released:literal)?: $type:ty, $($rest:tt)*) => {
        split_record! { @sort $record $shared [$($own)*] [$($common)* { $(#[$doc])* $name: $type }]
            [$($all)* { $name $(as $released)?: $type }] $($rest)* }
    };
    (@sort ($(#[$record_doc:meta])* $record:ident) ($(#[$shared_doc:meta])* $shared:ident)
        [$({ $(#[$own_doc:meta])* $own:ident: $own_type:ty })*]
        [$({ $(#[$common_doc:meta])* $common:ident: $common_type:ty })*]
        [$({ $name:ident $(as $released:literal)?: $type:ty })*]
    ) => {
        $(#[$shared_doc])*
        #[derive(Debug, Clone, PartialEq, Eq)]
        pub struct $shared {
            $($(#[$common_doc])* pub $common: $common_type,)*
        }

        $(#[$record_doc])*
        #[derive(Debug, Clone, PartialEq, Eq)]
        pub struct $record {
            /// The fields that this record may share with other records.
            pub kind: Arc<$shared>,
            $($(#[$own_doc])* pub $own: $own_type,)*
        }

        impl $record {
            /// Creates a record whose unshared fields have default values.
            #[must_use]
            pub fn new(kind: $shared) -> Self {
                Self { kind: Arc::new(kind), $($own: Default::default(),)* }
            }
        }

        impl Deref for $record {
            type Target = $shared;

            fn deref(&self) -> &$shared {
                &self.kind
            }
        }

        impl Hash for $record {
            fn hash<H: Hasher>(&self, hasher: &mut H) {
                $(self.$name.hash(hasher);)*
            }
        }

        impl Serialize for $record {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                const FIELDS: usize = [$(stringify!($name)),*].len();
                let mut fields = serializer.serialize_struct(stringify!($record), FIELDS)?;
                $(fields.serialize_field([$($released,)? stringify!($name)][0], &self.$name)?;)*
                fields.end()
            }
        }

        impl<'de> Deserialize<'de> for $record {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                #[derive(Deserialize)]
                struct Fields {
                    $($(#[serde(rename = $released)])? $name: $type,)*
                }
                let fields = Fields::deserialize(deserializer)?;
                let kind = Arc::new($shared { $($common: fields.$common,)* });
                Ok(Self { kind, $($own: fields.$own,)* })
            }
        }
    };
}

pub(crate) use split_record;

#[cfg(test)]
mod tests {
    use std::hash::{Hash, Hasher};

    use crate::{Job, Run};

    /// The expected JSON.
    const JOB: &str = concat!(
        r#"{"key":"build","name":"Build","group":3,"form":"Job","may_fail":true,"concurrency":null,"state":{"Waiting":1},"priority":-2,"condition":"Always","lasting":true,"cancel_requested":true,"#,
        r#""attempts":1,"retry":{"attempts":3,"backoff_seconds":30,"lost":true,"failed":true,"timed_out":false,"is_explicit":false},"#,
        r#""spread":true,"environment":"live","losses":2,"failures":1,"node":4,"fence":5,"labels":["big","linux"],"#,
        r#""resources":{"cpu_millis":6,"memory_mib":7},"queued_at":8,"placed_at":9,"started_at":10,"#,
        r#""finished_at":11,"needs":[12,13],"requirements":null,"image":null,"#,
        r#""sizing":{"is_unsized":false,"has_idle_cpus":false,"has_fair_memory":false},"closed_pools":null,"waits_since":0,"is_of_fork":false,"#,
        r#""needed_release":null,"ranks_from":0,"network":null,"needs_network_guard":false}"#
    );
    const RUN: &str = concat!(
        r#"{"repo":1,"number":2,"delivery":3,"rerun_of":4,"rerun_by":"bob","name":"ci","title":"T","path":"ci.yml","event":{"kind":"Push","#,
        r#""git_ref":"refs/heads/main","commit":"c","before":"","sender":"ada","title":"t","payload":"","from_fork":false,"#,
        r#""base_ref":"","cause":null,"whole":[],"merge":null,"verified":null,"trial":null,"is_from_member":false,"ref_move":null,"warm_up":null},"jobs":5,"declared":4,"concurrency":null,"#,
        r#""open_jobs":6,"created_at":7,"finished_at":8,"outcome":"Lost","cancel_requested":true,"error":"ci.yml:1:1: no","#,
        r#""counted":0,"is_like_github":false}"#
    );

    fn hash(value: &impl Hash) -> u64 {
        let mut hasher = siphasher::sip::SipHasher13::new();
        value.hash(&mut hasher);
        hasher.finish()
    }

    #[test]
    fn encoding_and_hash_of_jobs_and_runs_are_unchanged() -> Result<(), serde_json::Error> {
        let job: Job = serde_json::from_str(JOB)?;
        let run: Run = serde_json::from_str(RUN)?;
        assert_eq!(serde_json::to_string(&job)?, JOB);
        assert_eq!(serde_json::to_string(&run)?, RUN);
        assert_eq!((hash(&job), hash(&run)), (0x1c6b_4fac_dff3_9640, 0xb2c6_5320_1fd3_7a46));
        Ok(())
    }
}
