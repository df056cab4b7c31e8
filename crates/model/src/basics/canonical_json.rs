//! Canonical JSON: every value has exactly one byte sequence, so equal values have equal hashes.
//!
//! The complete rules, for a second implementation:
//!
//! 1. The text is UTF-8 without a byte order mark, spaces or newlines between tokens.
//! 2. A value is `null`, `true`, `false`, an integer, a string, an array `[a,b]` or an object
//!    `{"k":v,"l":w}`.
//! 3. Integers are decimal, from -2^63 to 2^64-1, without `+`, leading zeros, fraction or exponent.
//!    Zero is `0`, not `-0`.
//! 4. Strings are in double quotes. `"`, backslash and U+0008, U+0009, U+000A, U+000C, U+000D are
//!    written as `\"`, `\\`, `\b`, `\t`, `\n`, `\f`, `\r`. Other characters below U+0020 are
//!    written as `\u00` and two lower-case hex digits. All remaining characters are not escaped.
//!    There are no lone surrogates and there is no Unicode normalisation.
//! 5. Each key of an object occurs once. Keys are sorted by code point, which is also the order of
//!    their UTF-8 bytes. Integer keys are written as decimal strings and sorted as strings: `"10"`
//!    comes before `"9"`.
//! 6. Arrays and objects nest at most [`DEPTH_MAX`] levels deep.
//!
//! In Python, `json.dumps(value, sort_keys=True, separators=(",", ":"), ensure_ascii=False)` writes
//! the same bytes for any value that these rules allow. Unlike RFC 8785, the rules sort keys by
//! code point and allow no fractions.

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use thiserror::Error;

/// The deepest nesting of arrays and objects. Audit records need about ten levels, and a recursive
/// parser can handle this depth.
pub const DEPTH_MAX: usize = 32;

/// A value cannot be written as canonical JSON, or bytes are not canonical JSON.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum CanonicalError {
    #[error("a float has no canonical form")]
    Float,
    #[error("a key occurs twice in one object")]
    DuplicateKey,
    #[error("nested deeper than {DEPTH_MAX} levels")]
    TooDeep,
    #[error("not serialisable: {0}")]
    Unserializable(String),
    #[error("not readable: {0}")]
    Unreadable(String),
    /// The bytes are valid JSON, but break one of the rules at the top of this file.
    #[error("not canonical from byte {at} on")]
    NotCanonical {
        /// The offset of the first byte that differs from the canonical form.
        at: usize,
    },
}

/// Serializes a value.
///
/// Returns an error for floats, integers beyond 64 bits, keys that are arrays or objects, repeated
/// keys, and values that nest deeper than [`DEPTH_MAX`]. `serde_json` turns NaN and infinity into
/// `null` before they can be refused.
pub fn to_canonical_bytes<T: Serialize + ?Sized>(value: &T) -> Result<Vec<u8>, CanonicalError> {
    let unserializable =
        |error: serde_json::Error| CanonicalError::Unserializable(error.to_string());
    let mut tree = serde_json::to_value(value).map_err(unserializable)?;
    check_tree(&tree, 0)?;
    tree.sort_all_objects();
    let bytes = serde_json::to_vec(&tree).map_err(unserializable)?;
    // Detect repeated keys by the length. The tree keeps only the last of two equal keys, so its
    // text is then shorter than the text of the original value.
    if bytes.len() != serde_json::to_vec(value).map_err(unserializable)?.len() {
        return Err(CanonicalError::DuplicateKey);
    }
    Ok(bytes)
}

/// Rejects floats and deep nesting. `depth` is the number of arrays and objects around `value`.
fn check_tree(value: &Value, depth: usize) -> Result<(), CanonicalError> {
    match value {
        Value::Number(number) if !number.is_u64() && !number.is_i64() => Err(CanonicalError::Float),
        Value::Array(_) | Value::Object(_) if depth >= DEPTH_MAX => Err(CanonicalError::TooDeep),
        Value::Array(items) => items
            .iter()
            .try_for_each(|item| check_tree(item, depth + 1)),
        Value::Object(fields) => fields
            .values()
            .try_for_each(|field| check_tree(field, depth + 1)),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => Ok(()),
    }
}

/// Parses a value and rejects input that is not canonical.
///
/// Unknown keys also return [`CanonicalError::NotCanonical`]. The type would drop them, and the
/// hash would no longer match.
pub fn from_canonical_bytes<T: Serialize + DeserializeOwned>(
    bytes: &[u8],
) -> Result<T, CanonicalError> {
    check_depth(bytes)?;
    let value: T = serde_json::from_slice(bytes)
        .map_err(|error| CanonicalError::Unreadable(error.to_string()))?;
    let fresh = to_canonical_bytes(&value)?;
    if fresh == bytes {
        return Ok(value);
    }

    let same = fresh
        .iter()
        .zip(bytes)
        .take_while(|(fresh, given)| fresh == given)
        .count();
    Err(CanonicalError::NotCanonical { at: same })
}

/// Checks that bytes are canonical JSON of any type. Returns the same errors as
/// [`from_canonical_bytes`].
pub fn require_canonical(bytes: &[u8]) -> Result<(), CanonicalError> {
    from_canonical_bytes::<Value>(bytes).map(|_| ())
}

/// Rejects deep nesting before the recursive parser runs.
fn check_depth(bytes: &[u8]) -> Result<(), CanonicalError> {
    let mut depth = 0_usize;
    let mut in_string = false;
    let mut escaped = false;
    for byte in bytes {
        match (in_string, *byte) {
            (true, _) if escaped => escaped = false,
            (true, b'\\') => escaped = true,
            (_, b'"') => in_string = !in_string,
            (false, b'{' | b'[') => depth += 1,
            (false, b'}' | b']') => depth = depth.saturating_sub(1),
            (true | false, _) => {}
        }
        if depth > DEPTH_MAX {
            return Err(CanonicalError::TooDeep);
        }
    }

    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use serde::Deserialize;
    use serde_json::json;
    use std::collections::BTreeMap;

    #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
    struct BrokerId(i32);

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Act {
        Wait,
        Elect { to: BrokerId },
        Fence(BrokerId),
        Pair(i32, i32),
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Sample {
        zone: Option<String>,
        actions: Vec<Act>,
        by_broker: BTreeMap<BrokerId, u64>,
    }

    fn check<T: Serialize>(value: &T, expected: &str) {
        let bytes = to_canonical_bytes(value).expect("canonical");
        assert_eq!(String::from_utf8(bytes).expect("utf-8"), expected);
    }

    #[test]
    fn keys_are_sorted_and_spaces_are_left_out() {
        check(
            &json!({"b": [1, {"y": null, "x": true}], "a": -3}),
            r#"{"a":-3,"b":[1,{"x":true,"y":null}]}"#,
        );
    }

    #[test]
    fn structs_and_enums_survive_a_round_trip() {
        let sample = Sample {
            zone: None,
            actions: vec![
                Act::Wait,
                Act::Elect { to: BrokerId(3) },
                Act::Fence(BrokerId(2)),
                Act::Pair(1, -1),
            ],
            by_broker: BTreeMap::from([(BrokerId(9), 1), (BrokerId(10), u64::MAX)]),
        };

        let text = r#"{"actions":["Wait",{"Elect":{"to":3}},{"Fence":2},{"Pair":[1,-1]}],"#
            .to_owned()
            + r#""by_broker":{"10":18446744073709551615,"9":1},"zone":null}"#;
        check(&sample, &text);
        assert_eq!(from_canonical_bytes::<Sample>(text.as_bytes()), Ok(sample));
    }

    #[test]
    fn only_documented_escapes_are_written() {
        check(
            &"\"\\/\u{8}\t\n\u{c}\r\u{1}\u{1f}\u{7f}é\u{1F600}",
            "\"\\\"\\\\/\\b\\t\\n\\f\\r\\u0001\\u001f\u{7f}é\u{1F600}\"",
        );
    }

    #[test]
    fn keys_are_sorted_by_code_point() {
        // In UTF-16 order, as in RFC 8785, the emoji would come first.
        check(
            &BTreeMap::from([("\u{1F600}", 1), ("\u{FF61}", 2)]),
            "{\"\u{FF61}\":2,\"\u{1F600}\":1}",
        );
    }

    #[test]
    fn types_without_canonical_form_are_rejected() {
        assert_eq!(to_canonical_bytes(&1.5_f64), Err(CanonicalError::Float));
        assert_eq!(to_canonical_bytes(&2.0_f32), Err(CanonicalError::Float));
        assert_eq!(
            to_canonical_bytes(&json!({"a": [0.5]})),
            Err(CanonicalError::Float)
        );
        assert!(matches!(
            to_canonical_bytes(&u128::MAX),
            Err(CanonicalError::Unserializable(_))
        ));

        assert!(matches!(
            to_canonical_bytes(&BTreeMap::from([((1, 2), 3)])),
            Err(CanonicalError::Unserializable(_))
        ));
    }

    #[test]
    fn repeated_key_is_rejected() {
        #[derive(Serialize)]
        struct Twice {
            a: u8,
            #[serde(flatten)]
            rest: BTreeMap<String, u8>,
        }
        let twice = Twice {
            a: 1,
            rest: BTreeMap::from([("a".to_owned(), 2)]),
        };

        assert_eq!(
            to_canonical_bytes(&twice),
            Err(CanonicalError::DuplicateKey)
        );
        assert!(require_canonical(br#"{"a":1,"a":2}"#).is_err());
    }

    #[test]
    fn nesting_depth_is_limited() {
        let nest = |levels: usize| format!("{}{}", "[".repeat(levels), "]".repeat(levels));
        assert_eq!(require_canonical(nest(DEPTH_MAX).as_bytes()), Ok(()));
        assert_eq!(
            require_canonical(nest(DEPTH_MAX + 1).as_bytes()),
            Err(CanonicalError::TooDeep)
        );
        assert_eq!(
            require_canonical("[".repeat(1_000_000).as_bytes()),
            Err(CanonicalError::TooDeep)
        );

        let deep = (0..=DEPTH_MAX).fold(Value::Null, |inner, _| json!([inner]));
        assert_eq!(to_canonical_bytes(&deep), Err(CanonicalError::TooDeep));
        // Brackets inside a string do not count.
        assert_eq!(
            require_canonical(format!("\"\\\"{}\"", "[".repeat(99)).as_bytes()),
            Ok(())
        );
    }

    #[test]
    fn non_canonical_json_is_rejected() {
        for (text, at) in [
            (r#"{"b":1,"a":2}"#, 2),
            ("[1, 2]", 3),
            (r#""\u00e9""#, 1),
            ("-0", 0),
            (r#""\/""#, 1),
            (" 1", 0),
        ] {
            let result = require_canonical(text.as_bytes());
            let float_or_other = matches!(result, Err(CanonicalError::Float));
            assert!(
                float_or_other || result == Err(CanonicalError::NotCanonical { at }),
                "{text}: {result:?}"
            );
        }

        for text in [
            "1.0",
            "1e3",
            "18446744073709551616",
            "",
            "{",
            "nul",
            "1 2",
            "\"\u{0}\"",
            r#""\ud800""#,
        ] {
            assert!(require_canonical(text.as_bytes()).is_err(), "{text}");
        }
    }

    #[test]
    fn unknown_key_is_rejected() {
        #[derive(Debug, PartialEq, Serialize, Deserialize)]
        struct Known {
            a: u8,
        }
        assert_eq!(
            from_canonical_bytes::<Known>(br#"{"a":1}"#),
            Ok(Known { a: 1 })
        );
        assert_eq!(
            from_canonical_bytes::<Known>(br#"{"a":1,"b":2}"#),
            Err(CanonicalError::NotCanonical { at: 6 })
        );
    }

    fn any_value() -> impl Strategy<Value = Value> {
        let leaf = prop_oneof![
            Just(Value::Null),
            any::<bool>().prop_map(Value::from),
            any::<i64>().prop_map(Value::from),
            any::<u64>().prop_map(Value::from),
            any::<String>().prop_map(Value::from),
        ];
        leaf.prop_recursive(5, 64, 6, |inner| {
            prop_oneof![
                prop::collection::vec(inner.clone(), 0..6).prop_map(Value::from),
                prop::collection::btree_map(any::<String>(), inner, 0..6)
                    .prop_map(|map| Value::Object(map.into_iter().collect())),
            ]
        })
    }

    proptest! {
        #[test]
        fn equal_values_have_equal_bytes(value in any_value()) {
            let bytes = to_canonical_bytes(&value).expect("canonical");
            prop_assert_eq!(from_canonical_bytes::<Value>(&bytes), Ok(value.clone()));
            let pretty = serde_json::to_string_pretty(&value).expect("json");
            let again: Value = serde_json::from_str(&pretty).expect("json");
            prop_assert_eq!(to_canonical_bytes(&again), Ok(bytes));
        }

        #[test]
        fn changed_byte_never_gives_the_same_value(
            value in any_value(),
            at in any::<prop::sample::Index>(),
            with in 1_u8..
        ) {
            let bytes = to_canonical_bytes(&value).expect("canonical");
            let mut changed = bytes.clone();
            let at = at.index(changed.len());
            changed[at] ^= with;
            if let Ok(other) = from_canonical_bytes::<Value>(&changed) {
                prop_assert_ne!(other, value);
            }
        }

        #[test]
        fn arbitrary_input_does_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..256)) {
            if require_canonical(&bytes).is_ok() {
                let value: Value = serde_json::from_slice(&bytes).expect("json");
                prop_assert_eq!(to_canonical_bytes(&value), Ok(bytes));
            }
        }
    }
}
