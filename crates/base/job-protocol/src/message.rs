//! Encodes the messages between a node and an agent.
//!
//! A message is `length: u32, body`. Numbers are little-endian, texts and lists begin with their length, and a choice
//! begins with the tag of its variant. `codec` would bring serde into the build of the init.

use std::io::{self, Read, Write};

use crate::wire::{self, Error, Reader};

/// A value that can be part of a message.
pub trait Field: Sized {
    fn put(&self, out: &mut Vec<u8>);

    /// # Errors
    /// Fails if the bytes are no such value.
    fn take(from: &mut Reader<'_>) -> Result<Self, Error>;
}

/// Bytes that need not be text, such as the name of a file.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct Bytes(pub Vec<u8>);

impl Field for Bytes {
    fn put(&self, out: &mut Vec<u8>) {
        wire::put(out, &self.0);
    }

    fn take(from: &mut Reader<'_>) -> Result<Self, Error> {
        Ok(Self(from.bytes()?.to_vec()))
    }
}

impl Field for String {
    fn put(&self, out: &mut Vec<u8>) {
        wire::put(out, self.as_bytes());
    }

    fn take(from: &mut Reader<'_>) -> Result<Self, Error> {
        wire::text(from.bytes()?)
    }
}

impl Field for bool {
    fn put(&self, out: &mut Vec<u8>) {
        out.push(u8::from(*self));
    }

    fn take(from: &mut Reader<'_>) -> Result<Self, Error> {
        Ok(u8::take(from)? == 1)
    }
}

impl<T: Field> Field for Vec<T> {
    fn put(&self, out: &mut Vec<u8>) {
        (self.len() as u32).put(out);
        self.iter().for_each(|item| item.put(out));
    }

    fn take(from: &mut Reader<'_>) -> Result<Self, Error> {
        (0..u32::take(from)?).map(|_| T::take(from)).collect()
    }
}

impl<A: Field, B: Field> Field for (A, B) {
    fn put(&self, out: &mut Vec<u8>) {
        self.0.put(out);
        self.1.put(out);
    }

    fn take(from: &mut Reader<'_>) -> Result<Self, Error> {
        Ok((A::take(from)?, B::take(from)?))
    }
}

macro_rules! numbers {
    ($($type:ty),*) => {$(
        impl Field for $type {
            fn put(&self, out: &mut Vec<u8>) {
                out.extend(self.to_le_bytes());
            }

            fn take(from: &mut Reader<'_>) -> Result<Self, Error> {
                from.array().map(Self::from_le_bytes)
            }
        }
    )*};
}
numbers!(u8, u16, u32, u64, i32);

/// Defines a struct that is encoded as its fields, in their order.
macro_rules! record {
    ($(#[$about:meta])* $name:ident { $($(#[$doc:meta])* $field:ident: $type:ty,)* }) => {
        $(#[$about])*
        #[derive(Debug, Clone, PartialEq, Eq, Hash)]
        pub struct $name { $($(#[$doc])* pub $field: $type,)* }

        impl $crate::message::Field for $name {
            fn put(&self, out: &mut Vec<u8>) {
                $(self.$field.put(out);)*
            }

            fn take(from: &mut $crate::wire::Reader<'_>) -> Result<Self, $crate::wire::Error> {
                Ok(Self { $($field: <$type>::take(from)?,)* })
            }
        }
    };
}
pub(crate) use record;

/// Defines an enum that is encoded as the variant's tag and then its fields.
macro_rules! choice {
    ($(#[$about:meta])* $name:ident {
        $($(#[$doc:meta])* $tag:literal => $variant:ident $({ $($field:ident: $type:ty),* })?,)*
    }) => {
        $(#[$about])*
        #[derive(Debug, Clone, PartialEq, Eq, Hash)]
        pub enum $name { $($(#[$doc])* $variant $({ $($field: $type),* })?,)* }

        impl $crate::message::Field for $name {
            fn put(&self, out: &mut Vec<u8>) {
                match self {$(
                    Self::$variant $({ $($field),* })? => {
                        out.push($tag);
                        $($($field.put(out);)*)?
                    }
                )*}
            }

            fn take(from: &mut $crate::wire::Reader<'_>) -> Result<Self, $crate::wire::Error> {
                match u8::take(from)? {
                    $($tag => Ok(Self::$variant $({ $($field: <$type>::take(from)?),* })?),)*
                    _ => Err($crate::wire::Error::Malformed(concat!("unknown kind of ", stringify!($name)))),
                }
            }
        }
    };
}
pub(crate) use choice;

/// # Errors
/// Fails if `to` does.
pub fn send(to: &mut impl Write, message: &impl Field) -> io::Result<()> {
    let mut bytes = vec![0; 4];
    message.put(&mut bytes);
    let length = (bytes.len() - 4) as u32;
    bytes[..4].copy_from_slice(&length.to_le_bytes());
    to.write_all(&bytes)
}

/// Reads a message of at most `limit` bytes.
///
/// # Errors
/// Fails with `InvalidData` if the message is longer or malformed.
pub fn receive<T: Field>(from: &mut impl Read, limit: usize) -> io::Result<T> {
    let invalid = |error: Error| io::Error::new(io::ErrorKind::InvalidData, error);
    let mut length = [0; 4];
    from.read_exact(&mut length)?;
    let found = u32::from_le_bytes(length) as usize;
    if found > limit {
        return Err(invalid(Error::Length { found, limit }));
    }
    let mut body = vec![0; found];
    from.read_exact(&mut body)?;
    let mut reader = Reader(&body);
    T::take(&mut reader).and_then(|message| reader.end().map(|()| message)).map_err(invalid)
}
