//! What a service's specification needs to be a stored type, shared by managers of different builds.
//!
//! - Members that a newer build wrote are kept in [`Unknown`] and written again. A request never fills it:
//!   [`decode`](crate::decode) drops unknown members first, as Docker does.
//! - Build b149a57 compares a container's members as untyped trees, and refuses a write to a task whose tree has changed. It
//!   stored no `null` and no ulimit of 0, so binary formats leave these out. JSON shows them, as Docker does.

use serde::de::{DeserializeSeed, Deserializer, IntoDeserializer, MapAccess, Visitor};
use serde::ser::{Error as _, Serialize, Serializer};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fmt;

/// The members that this build has no field for, by name.
pub type Unknown = BTreeMap<String, Value>;

/// Implements serde's traits for a `#[serde(remote = "Self")]` struct with a field `unknown`, which is marked
/// `#[serde(flatten, skip_deserializing)]`. `flatten` alone would hide the field names that `decode` matches in any case.
macro_rules! keeps_unknown {
    ($spec:ident) => {
        impl<'de> ::serde::Deserialize<'de> for $spec {
            fn deserialize<D: ::serde::Deserializer<'de>>(inner: D) -> Result<Self, D::Error> {
                let mut unknown = $crate::swarm::stored::Unknown::new();
                // The function that the derive made, not this one.
                let known = $spec::deserialize($crate::swarm::stored::Split::new(inner, &[], &mut unknown))?;
                Ok($spec { unknown, ..known })
            }
        }
        impl ::serde::Serialize for $spec {
            fn serialize<S: ::serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
                $spec::serialize(self, to)
            }
        }
    };
}
pub(super) use keeps_unknown;

/// Passes a struct's `fields` on and collects its other members. It wraps the deserializer, the visitor and the map in turn.
pub(super) struct Split<'a, T> {
    inner: T,
    fields: &'static [&'static str],
    unknown: &'a mut Unknown,
}

impl<'a, T> Split<'a, T> {
    pub fn new(inner: T, fields: &'static [&'static str], unknown: &'a mut Unknown) -> Self {
        Self {
            inner,
            fields,
            unknown,
        }
    }
}

impl<'de, D: Deserializer<'de>> Deserializer<'de> for Split<'_, D> {
    type Error = D::Error;

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, D::Error> {
        let visitor = Split::new(visitor, fields, self.unknown);
        self.inner.deserialize_struct(name, fields, visitor)
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        self.inner.deserialize_any(visitor)
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit unit_struct
        newtype_struct seq tuple tuple_struct map enum identifier ignored_any
    }
}

impl<'de, V: Visitor<'de>> Visitor<'de> for Split<'_, V> {
    type Value = V::Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.expecting(f)
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<V::Value, A::Error> {
        self.inner.visit_map(Split::new(map, self.fields, self.unknown))
    }
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for Split<'_, A> {
    type Error = A::Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, A::Error> {
        while let Some(name) = self.inner.next_key::<String>()? {
            if self.fields.contains(&name.as_str()) {
                return seed.deserialize(name.into_deserializer()).map(Some);
            }
            self.unknown.insert(name, self.inner.next_value()?);
        }
        Ok(None)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, A::Error> {
        self.inner.next_value_seed(seed)
    }
}

pub(super) fn without_nulls<S: Serializer>(value: &impl Serialize, to: S) -> Result<S::Ok, S::Error> {
    without(&Value::Null, value, to)
}

pub(super) fn without_zeros<S: Serializer>(value: &impl Serialize, to: S) -> Result<S::Ok, S::Error> {
    without(&Value::from(0), value, to)
}

/// Writes an object or a list of objects; in a binary format, without the members that equal `omitted`.
fn without<S: Serializer>(omitted: &Value, value: &impl Serialize, to: S) -> Result<S::Ok, S::Error> {
    if to.is_human_readable() {
        return value.serialize(to);
    }
    let mut tree = serde_json::to_value(value).map_err(S::Error::custom)?;
    let objects = match &mut tree {
        Value::Array(objects) => objects.as_mut_slice(),
        object => std::slice::from_mut(object),
    };
    for members in objects.iter_mut().filter_map(Value::as_object_mut) {
        members.retain(|_, member| member != omitted);
    }
    tree.serialize(to)
}
