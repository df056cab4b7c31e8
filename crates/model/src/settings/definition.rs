//! Defines settings. One entry in [`settings!`] contains everything about a setting. Its errors,
//! its line in `config/tanist.toml` and the check of its range follow from the entry.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use super::alert_level::AlertLevel;
use super::mode::Mode;
use crate::basics::ids::{ClusterId, NodeId};
use crate::basics::units::{parse_duration, parse_rate};
use crate::kafka::authentication::SaslMechanism;

/// A setting with its current value.
pub struct Setting<'a> {
    /// The full name, such as `act.mode`.
    pub name: String,
    pub help: &'static str,
    pub presence: Presence,
    /// The default, or an example for a setting without one.
    pub example: Json,
    /// The smallest and the largest valid value.
    pub range: Option<[Json; 2]>,
    /// The value as in the settings file, or `Null` if it is not set.
    pub value: Json,
    set: Box<dyn FnMut(Json) -> Result<(), String> + 'a>,
}

/// Whether a setting must be given, has a default, or may stay unset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Presence {
    Required,
    HasDefault,
    Optional,
}

impl<'a> Setting<'a> {
    /// Describes the setting that is stored in `field`. A new value must lie in `range`, if there
    /// is one.
    pub fn new<T: SettingValue + 'a>(
        name: String,
        help: &'static str,
        presence: Presence,
        example: Json,
        range: Option<RangeInclusive<T>>,
        field: &'a mut T,
    ) -> Self {
        let value = field.to_file();
        let ends = range
            .as_ref()
            .map(|range| [range.start().to_file(), range.end().to_file()]);
        let set = move |written: Json| {
            let new = T::from_file(written)?;
            match &range {
                Some(range) if !range.contains(&new) => Err(format!(
                    "must be from {} to {}",
                    range.start().to_file(),
                    range.end().to_file()
                )),
                _ => {
                    *field = new;
                    Ok(())
                }
            }
        };

        Self {
            name,
            help,
            presence,
            example,
            range: ends,
            value,
            set: Box::new(set),
        }
    }

    /// Sets the value that the settings file contains. If the value is invalid, the error says what
    /// is wrong with it.
    pub fn set(&mut self, written: Json) -> Result<(), String> {
        let result = if written == "" {
            Err("must not be empty".to_owned())
        } else {
            (self.set)(written)
        };
        result.map_err(|error| match &self.example {
            Json::Array(_) | Json::Object(_) => error,
            example => format!("{error}; example: {example}"),
        })
    }
}

/// A type that the value of a setting can have. By default, the settings file contains the value as
/// serde writes it.
pub trait SettingValue: Serialize + DeserializeOwned + PartialOrd {
    /// Returns the value as in the settings file, or `Null` if it is not set.
    fn to_file(&self) -> Json {
        // Serialization fails only for maps whose keys are not simple. No setting has such a type.
        serde_json::to_value(self).unwrap_or_default()
    }

    /// Parses a value from the settings file. If the value is invalid, the error says what is wrong
    /// with it.
    fn from_file(written: Json) -> Result<Self, String> {
        serde_json::from_value(written).map_err(|error| error.to_string())
    }
}

impl SettingValue for bool {}
impl SettingValue for u8 {}
impl SettingValue for u32 {}
impl SettingValue for u64 {}
impl SettingValue for String {}
impl SettingValue for Mode {}
impl SettingValue for AlertLevel {}
impl SettingValue for ClusterId {}
impl SettingValue for NodeId {}
impl SettingValue for SaslMechanism {}
impl SettingValue for SocketAddr {}
impl<T: Serialize + DeserializeOwned + Ord> SettingValue for BTreeSet<T> {}
impl<K: Serialize + DeserializeOwned + Ord, T: Serialize + DeserializeOwned + PartialOrd>
    SettingValue for BTreeMap<K, T>
{
}

impl<T: SettingValue> SettingValue for Option<T> {
    fn to_file(&self) -> Json {
        self.as_ref().map_or(Json::Null, T::to_file)
    }

    fn from_file(written: Json) -> Result<Self, String> {
        T::from_file(written).map(Some)
    }
}

impl SettingValue for PathBuf {
    /// Parses the path of a file, and refuses a URL. Somebody may write a secret URL here instead
    /// of the path of the file that contains it, and `config print` would then show the secret.
    fn from_file(written: Json) -> Result<Self, String> {
        match String::from_file(written)? {
            text if text.contains("://") => {
                Err("expected the path of a file, not a URL".to_owned())
            }
            text => Ok(text.into()),
        }
    }
}

/// A type for the items of a setting that is a list. By default, the settings file contains the
/// list as an array.
pub trait ListItem: Serialize + DeserializeOwned + PartialOrd {
    fn list_to_file(list: &[Self]) -> Json {
        serde_json::to_value(list).unwrap_or_default()
    }

    fn list_from_file(written: Json) -> Result<Vec<Self>, String> {
        serde_json::from_value(written).map_err(|error| error.to_string())
    }
}

impl ListItem for String {}

impl<T: ListItem> SettingValue for Vec<T> {
    fn to_file(&self) -> Json {
        T::list_to_file(self)
    }

    fn from_file(written: Json) -> Result<Self, String> {
        T::list_from_file(written)
    }
}

impl SettingValue for Duration {
    /// Uses the largest unit that gives a whole number.
    fn to_file(&self) -> Json {
        let ms = self.as_millis();
        let units = [
            (86_400_000, "d"),
            (3_600_000, "h"),
            (60_000, "m"),
            (1000, "s"),
        ];
        let whole = units
            .into_iter()
            .find(|(unit, _)| ms != 0 && ms.is_multiple_of(*unit));
        let (unit, name) = whole.unwrap_or((1, "ms"));
        format!("{}{name}", ms / unit).into()
    }

    fn from_file(written: Json) -> Result<Self, String> {
        let span = written.as_str().and_then(|text| parse_duration(text).ok());
        // Audit records store whole milliseconds. A finer value would change when it is read back.
        span.filter(|span| span.subsec_nanos() % 1_000_000 == 0)
            .ok_or_else(|| "expected a time in whole milliseconds, with its unit".to_owned())
    }
}

/// A number of bytes. The settings file contains `"50MB"` for `Bytes(50_000_000)`.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(transparent)]
pub struct Bytes(pub u64);

impl SettingValue for Bytes {
    /// Uses the largest unit that gives a whole number.
    fn to_file(&self) -> Json {
        let units = [
            (1_000_000_000, "GB"),
            (1_000_000, "MB"),
            (1000, "kB"),
            (1, "B"),
        ];
        let whole = units
            .into_iter()
            .find(|(unit, _)| self.0.is_multiple_of(*unit));
        let (unit, name) = whole.unwrap_or((1, "B"));
        format!("{}{name}", self.0 / unit).into()
    }

    fn from_file(written: Json) -> Result<Self, String> {
        let text = written
            .as_str()
            .map_or_else(|| written.to_string(), str::to_owned);
        parse_rate(&text)
            .map(Self)
            .map_err(|wanted| format!("expected {wanted}"))
    }
}

/// A share or a factor in 1/1000, because decisions use no floating-point numbers. The settings
/// file contains 1.5 for `Permille(1500)`.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(transparent)]
pub struct Permille(pub u32);

impl SettingValue for Permille {
    fn to_file(&self) -> Json {
        format!("{}.{:03}", self.0 / 1000, self.0 % 1000)
            .parse()
            .unwrap_or_default()
    }

    fn from_file(written: Json) -> Result<Self, String> {
        let text = written.to_string();
        let (whole, decimals) = text.split_once('.').unwrap_or((text.as_str(), ""));
        match format!("{whole}{decimals:0<3}").parse() {
            Ok(permille) if decimals.len() <= 3 => Ok(Self(permille)),
            _ => Err("expected a number with at most three decimals".to_owned()),
        }
    }
}

/// Defines a section of the settings file as a struct. Several sections can use the same struct.
///
/// An entry consists of the help text, the name, the type, the default, and the valid range if
/// there is one:
///
/// ```text
/// /// Interval between pings to each broker.
/// ping_interval: Duration, default ms(250), within ms(50)..=secs(5);
/// ```
///
/// - `as "tls.cert"` after the name sets a different name for the settings file.
/// - Instead of a default, a setting can have `required EXAMPLE` or, if its type is an `Option`,
///   `optional EXAMPLE`.
/// - `#[serde(...)]` below the help text sets the name and the format in audit records. Add the
///   unit to the name.
/// - A secret stands in a file of its own. The setting contains only the path:
///   `key_file: Option<PathBuf>`.
#[macro_export]
macro_rules! settings {
    ($(#[$attribute:meta])* pub struct $section:ident {
        $( $(#[doc = $help:literal])+ $(#[serde($($serde:tt)+)])?
           $field:ident $(as $name:literal)?: $kind:ty,
               $presence:ident $value:expr $(, within $range:expr)?; )+
    }) => {
        $(#[$attribute])*
        #[derive(Debug, Clone, PartialEq, Eq)]
        pub struct $section {
            $( $(#[doc = $help])+ $(#[serde($($serde)+)])? pub $field: $kind, )+
        }

        impl Default for $section {
            fn default() -> Self {
                Self { $( $field: settings!(@default $presence $value), )+ }
            }
        }

        impl $section {
            /// Returns the settings of this section, in the order of the settings file.
            pub fn entries(&mut self, section: &str) -> Vec<$crate::settings::definition::Setting<'_>> {
                vec![$( $crate::settings::definition::Setting::new(
                    format!("{section}.{}", settings!(@name $field $($name)?)),
                    concat!($($help, "\n"),+),
                    settings!(@presence $presence),
                    settings!(@example $kind, $presence $value),
                    settings!(@range $($range)?),
                    &mut self.$field,
                ), )+]
            }
        }
    };
    (@default optional $example:expr) => { None };
    (@default $presence:ident $value:expr) => { $value };
    (@name $field:ident) => { stringify!($field) };
    (@name $field:ident $name:literal) => { $name };
    (@presence optional) => { $crate::settings::definition::Presence::Optional };
    (@presence required) => { $crate::settings::definition::Presence::Required };
    (@presence default) => { $crate::settings::definition::Presence::HasDefault };
    (@example $kind:ty, optional $example:expr) => { serde_json::Value::from($example) };
    (@example $kind:ty, $presence:ident $value:expr) => {
        <$kind as $crate::settings::definition::SettingValue>::to_file(&$value)
    };
    (@range) => { None };
    (@range $range:expr) => { Some($range) };
}
pub use settings;

/// Short for `Duration::from_millis`, for the entries of [`settings!`].
pub const fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

/// Short for [`Duration::from_secs`], for the defaults and ranges of settings.
pub const fn secs(count: u64) -> Duration {
    Duration::from_secs(count)
}

/// 24 hours, for the defaults and ranges of settings.
pub const DAY: Duration = secs(86_400);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn factors_are_written_as_decimal_numbers() {
        for (permille, text) in [
            (1500, "1.5"),
            (3000, "3.0"),
            (340, "0.34"),
            (5, "0.005"),
            (0, "0.0"),
        ] {
            assert_eq!(Permille(permille).to_file().to_string(), text);
            assert_eq!(
                Permille::from_file(text.parse().unwrap()),
                Ok(Permille(permille))
            );
        }

        assert_eq!(Permille::from_file(Json::from(3)), Ok(Permille(3000)));
        for wrong in ["1.0005", "-1", "\"1.5\"", "true", "1e30"] {
            assert!(
                Permille::from_file(wrong.parse().unwrap()).is_err(),
                "{wrong}"
            );
        }
    }

    #[test]
    fn sizes_are_written_in_the_largest_whole_unit() {
        for (bytes, text) in [
            (50_000_000, "50MB"),
            (1_500_000, "1500kB"),
            (2_000_000_000, "2GB"),
            (7, "7B"),
        ] {
            assert_eq!(
                (Bytes(bytes).to_file(), Bytes::from_file(text.into())),
                (text.into(), Ok(Bytes(bytes)))
            );
        }

        assert_eq!(Bytes::from_file(50_000_000.into()), Ok(Bytes(50_000_000)));
        for wrong in [Json::from("50 apples"), Json::from(-1), Json::from("-1MB")] {
            assert!(Bytes::from_file(wrong.clone()).is_err(), "{wrong}");
        }
    }

    #[test]
    fn times_are_written_in_the_largest_whole_unit() {
        for (span, text) in [
            (ms(1500), "1500ms"),
            (secs(300), "5m"),
            (DAY * 30, "30d"),
            (ms(0), "0ms"),
        ] {
            assert_eq!(
                (span.to_file(), Duration::from_file(text.into())),
                (text.into(), Ok(span))
            );
        }

        assert!(Duration::from_file("1500us".into()).is_err());
        assert!(Duration::from_file(250.into()).is_err());
    }
}
