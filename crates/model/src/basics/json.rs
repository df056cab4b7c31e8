//! Helpers for types whose JSON form or schema cannot be derived.

/// Gives types the JSON Schema of the type as which they are serialized. For example,
/// `schema_as!(String: TopicId, Digest)` describes both types as strings.
macro_rules! schema_as {
    ($other:ty: $($name:ty),+) => { $(
        impl ::schemars::JsonSchema for $name {
            fn inline_schema() -> bool {
                true
            }

            fn schema_name() -> ::std::borrow::Cow<'static, str> {
                stringify!($name).into()
            }

            fn json_schema(generator: &mut ::schemars::SchemaGenerator) -> ::schemars::Schema {
                <$other as ::schemars::JsonSchema>::json_schema(generator)
            }
        }
    )+ };
}

/// Writes types as strings with `Display`, and reads them with `FromStr`, which validates them.
macro_rules! serde_as_text {
    ($($name:ty),+) => { $(
        impl ::serde::Serialize for $name {
            fn serialize<S: ::serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.collect_str(self)
            }
        }

        impl<'de> ::serde::Deserialize<'de> for $name {
            fn deserialize<D: ::serde::Deserializer<'de>>(
                deserializer: D,
            ) -> Result<Self, D::Error> {
                <String as ::serde::Deserialize>::deserialize(deserializer)?
                    .parse()
                    .map_err(::serde::de::Error::custom)
            }
        }

        $crate::basics::json::schema_as!(String: $name);
    )+ };
}

pub(crate) use {schema_as, serde_as_text};

/// Tells serde to leave out a field that has its default value, which keeps audit records small.
pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
