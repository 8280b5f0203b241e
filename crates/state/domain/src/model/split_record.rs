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
