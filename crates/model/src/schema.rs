//! JSON schemas for types that write themselves in another form. All others derive theirs.

/// Gives types the schema of another one, in which they are written: `schema_as!(String: TopicId, Digest)`.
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

pub(crate) use schema_as;
