//! Reads JSON as Go's `encoding/json` does, which clients have come to rely on: a struct's members are found in any letter
//! case, `null` leaves a member as it is, and a member given twice is set twice. What a map or a list holds is data and
//! stays as it was typed.

use serde::de::value::{MapDeserializer, SeqDeserializer};
use serde::de::{
    Deserialize, DeserializeOwned, Deserializer, Error as _, IntoDeserializer, MapAccess, SeqAccess,
    Unexpected, Visitor,
};
use serde_json::{Error, Map, Number, Value};
use std::borrow::Cow;
use std::fmt;

/// A JSON value with its members in the order in which they came, those given twice included.
#[derive(Debug, Clone, PartialEq)]
pub enum Json {
    Null,
    Bool(bool),
    Number(Number),
    Text(String),
    List(Vec<Json>),
    Object(Vec<(String, Json)>),
}

/// Reads one value from text.
pub fn decode<T: DeserializeOwned>(json: &[u8]) -> Result<T, Error> {
    T::deserialize(serde_json::from_slice::<Json>(json)?)
}

/// [`decode`] for JSON that has been read already.
pub fn decode_value<T: DeserializeOwned>(value: Value) -> Result<T, Error> {
    T::deserialize(Json::deserialize(value)?)
}

/// Implements serde's traits for a struct whose `parts` are embedded in Go: their members stand beside its own. serde's
/// `flatten` alone looks for exact names. The struct is marked `#[serde(remote = "Self")]`, and each part
/// `#[serde(flatten, skip_deserializing)]`.
macro_rules! embeds {
    ($whole:ident: $($part:ident),+) => {
        impl<'de> ::serde::Deserialize<'de> for $whole {
            fn deserialize<D: ::serde::Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
                let json = <$crate::go::Json as ::serde::Deserialize>::deserialize(from)?;
                let failed = <D::Error as ::serde::de::Error>::custom;
                // The function that the derive made, not this one.
                let mut whole = $whole::deserialize(json.clone()).map_err(failed)?;
                $(whole.$part = ::serde::Deserialize::deserialize(json.clone()).map_err(failed)?;)+
                Ok(whole)
            }
        }
        impl ::serde::Serialize for $whole {
            fn serialize<S: ::serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
                $whole::serialize(self, to)
            }
        }
    };
}
pub(crate) use embeds;

impl Json {
    fn value(self) -> Value {
        match self {
            Json::Null => Value::Null,
            Json::Bool(value) => Value::Bool(value),
            Json::Number(number) => Value::Number(number),
            Json::Text(text) => Value::String(text),
            Json::List(items) => items.into_iter().map(Json::value).collect(),
            Json::Object(members) => {
                let members = members.into_iter().map(|(key, member)| (key, member.value()));
                Value::Object(Map::from_iter(members))
            }
        }
    }

    /// What is left when a member that is `self` is given again as `later`.
    fn then(self, later: Json) -> Json {
        match (self, later) {
            (Json::Object(mut members), Json::Object(more)) => {
                members.extend(more);
                Json::Object(members)
            }
            // Null takes away what Go keeps by reference, and leaves plain values as they are.
            (before @ (Json::Bool(_) | Json::Number(_) | Json::Text(_)), Json::Null) => before,
            (_, later) => later,
        }
    }
}

/// One type for the members of maps and structs, because each type's `visit_map` is compiled for each kind of input.
type Members = Vec<(Cow<'static, str>, Json)>;

fn visit_members<'de, V: Visitor<'de>>(members: Members, visitor: V) -> Result<V::Value, Error> {
    visitor.visit_map(MapDeserializer::new(members.into_iter()))
}

fn all_members(given: Vec<(String, Json)>) -> Members {
    given
        .into_iter()
        .map(|(key, member)| (key.into(), member))
        .collect()
}

/// The members that a struct has, each once and under its own name; others are ignored. A field with exactly the name given
/// is preferred to one that differs in letter case.
fn members_of(fields: &'static [&'static str], given: Vec<(String, Json)>) -> Members {
    let mut found: Members = Vec::with_capacity(given.len().min(fields.len()));
    for (key, member) in given {
        let exact = fields.iter().find(|field| **field == key);
        let Some(field) = exact.or_else(|| fields.iter().find(|field| field.eq_ignore_ascii_case(&key)))
        else {
            continue;
        };
        match found.iter_mut().find(|(name, _)| name == *field) {
            Some((_, before)) => *before = std::mem::replace(before, Json::Null).then(member),
            None => found.push((Cow::Borrowed(*field), member)),
        }
    }
    found.retain(|(_, member)| *member != Json::Null);
    found
}

impl<'de> Deserialize<'de> for Json {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_any(Reader)
    }
}

struct Reader;

impl<'de> Visitor<'de> for Reader {
    type Value = Json;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any valid JSON value")
    }
    fn visit_unit<E>(self) -> Result<Json, E> {
        Ok(Json::Null)
    }
    fn visit_none<E>(self) -> Result<Json, E> {
        Ok(Json::Null)
    }
    fn visit_some<D: Deserializer<'de>>(self, from: D) -> Result<Json, D::Error> {
        Json::deserialize(from)
    }
    fn visit_bool<E>(self, value: bool) -> Result<Json, E> {
        Ok(Json::Bool(value))
    }
    fn visit_i64<E>(self, value: i64) -> Result<Json, E> {
        Ok(Json::Number(value.into()))
    }
    fn visit_u64<E>(self, value: u64) -> Result<Json, E> {
        Ok(Json::Number(value.into()))
    }
    fn visit_f64<E>(self, value: f64) -> Result<Json, E> {
        Ok(Number::from_f64(value).map_or(Json::Null, Json::Number))
    }
    fn visit_str<E>(self, text: &str) -> Result<Json, E> {
        Ok(Json::Text(text.to_owned()))
    }
    fn visit_string<E>(self, text: String) -> Result<Json, E> {
        Ok(Json::Text(text))
    }
    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Json, A::Error> {
        let mut list = Vec::new();
        while let Some(item) = items.next_element()? {
            list.push(item);
        }
        Ok(Json::List(list))
    }
    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<Json, A::Error> {
        let mut object = Vec::new();
        while let Some(member) = members.next_entry()? {
            object.push(member);
        }
        Ok(Json::Object(object))
    }
}

impl<'de> IntoDeserializer<'de, Error> for Json {
    type Deserializer = Self;
    fn into_deserializer(self) -> Self {
        self
    }
}

/// `null` in a list or a map stands for the zero value of whatever is kept there.
macro_rules! zero_for_null {
    ($($method:ident: $visit:ident($zero:expr);)*) => {
        $(fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            match self {
                Json::Null => visitor.$visit($zero),
                other => other.deserialize_any(visitor),
            }
        })*
    };
}

impl<'de> Deserializer<'de> for Json {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self {
            Json::Null => visitor.visit_unit(),
            Json::Bool(value) => visitor.visit_bool(value),
            Json::Number(number) => number.deserialize_any(visitor),
            Json::Text(text) => visitor.visit_string(text),
            Json::List(items) => visitor.visit_seq(SeqDeserializer::new(items.into_iter())),
            Json::Object(members) => visit_members(all_members(members), visitor),
        }
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        match self {
            Json::Null => visit_members(Vec::new(), visitor),
            Json::Object(given) => visit_members(members_of(fields, given), visitor),
            // A derived visitor would take the items for the members in their order.
            Json::List(_) => Err(Error::invalid_type(Unexpected::Seq, &visitor)),
            Json::Bool(value) => visitor.visit_bool(value),
            Json::Number(number) => number.deserialize_any(visitor),
            Json::Text(text) => visitor.visit_string(text),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self {
            Json::Null => visitor.visit_none(),
            other => visitor.visit_some(other),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        match name {
            // A value that is kept as text; only serde_json's own deserializers make it.
            "$serde_json::private::RawValue" => self.value().deserialize_newtype_struct(name, visitor),
            _ => visitor.visit_newtype_struct(self),
        }
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.value().deserialize_enum(name, variants, visitor)
    }

    zero_for_null! {
        deserialize_bool: visit_bool(false);
        deserialize_i8: visit_u64(0);
        deserialize_i16: visit_u64(0);
        deserialize_i32: visit_u64(0);
        deserialize_i64: visit_u64(0);
        deserialize_u8: visit_u64(0);
        deserialize_u16: visit_u64(0);
        deserialize_u32: visit_u64(0);
        deserialize_u64: visit_u64(0);
        deserialize_f32: visit_f64(0.0);
        deserialize_f64: visit_f64(0.0);
        deserialize_str: visit_str("");
        deserialize_string: visit_str("");
        deserialize_seq: visit_seq(SeqDeserializer::new(Vec::<Json>::new().into_iter()));
        deserialize_map: visit_map(MapDeserializer::new(Members::new().into_iter()));
    }

    serde::forward_to_deserialize_any! {
        i128 u128 char bytes byte_buf unit unit_struct tuple tuple_struct identifier ignored_any
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::container::{CreateRequest, UpdateConfig};
    use crate::swarm::{ServiceSpec, Spec};
    use crate::volume::VolumeCreateRequest;

    fn read<T: DeserializeOwned>(json: &str) -> T {
        decode(json.as_bytes()).unwrap_or_else(|error| panic!("{json}: {error}"))
    }

    #[test]
    fn members_are_found_in_any_letter_case() {
        let volume: VolumeCreateRequest =
            read(r#"{"name":"data","driverOpts":{"Type":"nfs"},"LABELS":{"A":"b","a":"c"}}"#);
        assert_eq!(volume.name, "data");
        assert_eq!(volume.driver_opts.get("Type").map(String::as_str), Some("nfs"));
        assert_eq!(volume.labels.len(), 2);

        let create: CreateRequest = read(
            r#"{"image":"busybox","cmd":["true"],"exposedports":{"80/tcp":{}},
                "hostconfig":{"memory":5,"readonlyrootfs":true,"restartpolicy":{"name":"always"},
                    "portbindings":{"80/tcp":[{"hostport":"8080"}]},"Sysctls":{"net.X":"1"}},
                "networkingconfig":{"endpointsconfig":{"Net1":{"aliases":["A"]},"net1":null}}}"#,
        );
        assert_eq!(
            (create.config.image.as_str(), &*create.config.cmd),
            ("busybox", &["true".to_owned()][..])
        );
        let host = &create.host_config;
        assert_eq!(
            (host.resources.memory, host.restart_policy.name.as_str()),
            (5, "always")
        );
        assert!(host.readonly_rootfs && host.sysctls.contains_key("net.X"));
        assert_eq!(host.port_bindings.get("80/tcp").unwrap()[0].host_port, "8080");
        let networks = &create.networking_config.endpoints_config;
        assert_eq!(networks.get("Net1").unwrap().as_ref().unwrap().aliases[0], "A");
        // No settings, but a network all the same.
        assert_eq!(networks.get("net1"), Some(&None));

        let update: UpdateConfig = read(r#"{"memory":7,"restartPolicy":{"Name":"no"}}"#);
        assert_eq!(
            (update.resources.memory, update.restart_policy.name.as_str()),
            (7, "no")
        );
    }

    #[test]
    fn services_and_clusters_are_read_so_too() {
        let spec: ServiceSpec = read(
            r#"{"name":"web","labels":{"Tier":"x"},"mode":{"global":{}},"rollbackconfig":{"order":"start-first"},
                "taskTemplate":{"containerSpec":{"image":"nginx","env":["a=b"]},"restartpolicy":null}}"#,
        );
        assert_eq!(
            (spec.name.as_str(), spec.mode.global),
            ("web", Some(crate::Empty))
        );
        assert!(spec.labels.contains_key("Tier"));
        assert_eq!(spec.rollback_config.unwrap().order, "start-first");
        assert_eq!(spec.task_template.container_spec.unwrap().image, "nginx");
        let spec: ServiceSpec = read(r#"{"Mode":{"replicated":{"Replicas":3}}}"#);
        assert_eq!(spec.mode.replicated.unwrap().replicas, Some(3));
        let spec: Spec = read(r#"{"name":"default","raft":{"snapshotinterval":7}}"#);
        assert_eq!(
            (spec.annotations.name.as_str(), spec.raft.snapshot_interval),
            ("default", 7)
        );
    }

    #[test]
    fn a_member_given_twice_is_set_twice() {
        for (json, name) in [
            (r#"{"name":"a","Name":"b"}"#, "b"),
            (r#"{"Name":"a","name":"b"}"#, "b"),
            (r#"{"Name":"a","name":"b","Name":"c"}"#, "c"),
            (r#"{"Name":"a","name":null}"#, "a"),
        ] {
            assert_eq!(read::<VolumeCreateRequest>(json).name, name, "{json}");
        }
        // What a plugin written in Go was shown is what is done.
        let create: CreateRequest = read(
            r#"{"HostConfig":{"ReadonlyRootfs":true,"Binds":["/a:/a"]},"hostConfig":{"Privileged":true,"Binds":null}}"#,
        );
        let host = &create.host_config;
        assert!(host.readonly_rootfs && host.privileged && host.binds.is_empty());
    }

    #[test]
    fn null_in_a_map_or_list_is_a_zero_value() {
        let create: CreateRequest =
            read(r#"{"Labels":{"a":null},"Env":[null,"B=1"],"Tty":null,"Cmd":"ls","x":[{"y":null}]}"#);
        assert_eq!(create.config.labels.get("a").map(String::as_str), Some(""));
        assert_eq!(&*create.config.env, ["", "B=1"]);
        assert_eq!(&*create.config.cmd, ["ls"]);
    }

    #[test]
    fn many_members_cost_no_more_than_their_number() {
        let many: Vec<String> = (0..200_000).map(|n| format!(r#""m{n}":1"#)).collect();
        let twice = vec![r#""hostconfig":{"memory":1}"#; 50_000];
        let json = format!("{{{},{}}}", many.join(","), twice.join(","));
        assert_eq!(read::<CreateRequest>(&json).host_config.resources.memory, 1);
    }
}
