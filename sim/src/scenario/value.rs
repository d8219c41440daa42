//! Serde representations of scenario values that have no native TOML type.

use crate::{
    duration::{format_duration, parse_duration},
    world::net::Latency,
};
use core::{fmt, time::Duration};
use ifrit_core::params::Preset;
use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{
        self, Unexpected, Visitor,
        value::{MapAccessDeserializer, SeqAccessDeserializer},
    },
};

/// A visitor that parses a string, given a description of what it expects and a parser.
struct Parsed<T>(&'static str, fn(&str) -> Option<T>);

impl<T> Visitor<'_> for Parsed<T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0)
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<T, E> {
        self.1(text).ok_or_else(|| E::invalid_value(Unexpected::Str(text), &self))
    }
}

/// A `Duration` or `Option<Duration>`, written with a unit.
pub(super) mod duration {
    use super::*;

    pub(crate) fn serialize<S: Serializer>(
        value: &(impl Copy + Into<Option<Duration>>),
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        (*value).into().map(format_duration).serialize(serializer)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>, T: From<Duration>>(
        deserializer: D,
    ) -> Result<T, D::Error> {
        let expected = r#"a duration in quotes, such as "500ms", "5s" or "2m""#;
        deserializer.deserialize_str(Parsed(expected, |text| parse_duration(text).map(T::from)))
    }
}

/// A signed number of milliseconds or an `Option` of one, written as a duration.
pub(super) mod signed_ms {
    use super::*;

    pub(crate) fn serialize<S: Serializer>(
        ms: &(impl Copy + Into<Option<i64>>),
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        let format = |ms: i64| {
            let sign = if ms < 0 { "-" } else { "" };
            format!("{sign}{}", format_duration(Duration::from_millis(ms.unsigned_abs())))
        };
        (*ms).into().map(format).serialize(serializer)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>, T: From<i64>>(
        deserializer: D,
    ) -> Result<T, D::Error> {
        let expected = r#"a duration in quotes, such as "5s" or "-2m""#;
        deserializer.deserialize_str(Parsed(expected, |text| parse(text).map(T::from)))
    }

    fn parse(text: &str) -> Option<i64> {
        let (sign, magnitude) = text.strip_prefix('-').map_or((1, text), |rest| (-1, rest));
        let ms = i64::try_from(parse_duration(magnitude)?.as_millis()).ok()?;
        Some(sign * ms)
    }
}

/// Deserialises a number from 0 to 1.
pub(super) fn fraction<'de, D: Deserializer<'de>, T: From<f64>>(
    deserializer: D,
) -> Result<T, D::Error> {
    match f64::deserialize(deserializer)? {
        value @ 0.0..=1.0 => Ok(value.into()),
        value => Err(de::Error::custom(format!("must be a number from 0 to 1, not {value}"))),
    }
}

/// Deserialises a finite, non-negative number.
pub(super) fn non_negative<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<f64>, D::Error> {
    match f64::deserialize(deserializer)? {
        value @ 0.0..=f64::MAX => Ok(Some(value)),
        value => Err(de::Error::custom(format!("must be a non-negative number, not {value}"))),
    }
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Preset", rename_all = "lowercase")]
pub(super) enum PresetName {
    Lan,
    Wan,
    Local,
}

/// Numbers, written as a list or as `{ from, count }`.
pub(super) mod list_or_range {
    use super::*;

    /// Maximum length of a range of numbers, which is expanded in memory.
    const COUNT_MAX: u64 = crate::scenario::SEED_COUNT_MAX;

    #[derive(Serialize, Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Range {
        from: u64,
        count: u64,
    }

    pub(crate) fn serialize<S: Serializer>(
        numbers: &[u64],
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        let is_range =
            |from: u64| numbers.iter().copied().eq((from..=u64::MAX).take(numbers.len()));
        match numbers {
            [from, ..] if numbers.len() > 8 && is_range(*from) => {
                Range { from: *from, count: numbers.len() as u64 }.serialize(serializer)
            }
            _ => numbers.serialize(serializer),
        }
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Vec<u64>, D::Error> {
        deserializer.deserialize_any(ListOrRange)
    }

    // An untagged enum would discard the errors of its variants.
    struct ListOrRange;

    impl<'de> Visitor<'de> for ListOrRange {
        type Value = Vec<u64>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a list of numbers, or { from, count }")
        }

        fn visit_seq<A: de::SeqAccess<'de>>(self, list: A) -> Result<Vec<u64>, A::Error> {
            Vec::deserialize(SeqAccessDeserializer::new(list))
        }

        fn visit_map<A: de::MapAccess<'de>>(self, table: A) -> Result<Vec<u64>, A::Error> {
            let Range { from, count } = Range::deserialize(MapAccessDeserializer::new(table))?;
            if count > COUNT_MAX {
                return Err(de::Error::custom(format!(
                    "count {count} exceeds the maximum of {COUNT_MAX}"
                )));
            }

            let end = from
                .checked_add(count)
                .ok_or_else(|| de::Error::custom("numbers must be below 2⁶⁴"))?;
            Ok((from..end).collect())
        }
    }
}

/// A latency distribution, written as a table with a `kind`.
pub(super) mod latency {
    use super::*;

    // An internally tagged enum would lose the key path in errors.
    #[derive(Serialize, Deserialize)]
    #[serde(
        deny_unknown_fields,
        expecting = r#"a table such as { kind = "fixed", value = "20ms" }"#
    )]
    struct Table {
        kind: Kind,
        min: Option<Span>,
        mean: Option<Span>,
        max: Option<Span>,
        value: Option<Span>,
    }

    #[derive(Serialize, Deserialize)]
    #[serde(rename_all = "lowercase")]
    enum Kind {
        Uniform,
        Exp,
        Fixed,
    }

    #[derive(Serialize, Deserialize)]
    #[serde(transparent)]
    struct Span(#[serde(with = "duration")] Duration);

    pub(crate) fn serialize<S: Serializer>(
        latency: &Latency,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        let (kind, spans) = match *latency {
            Latency::Fixed(value) => (Kind::Fixed, [None, None, None, Some(value)]),
            Latency::Uniform(min, max) => (Kind::Uniform, [Some(min), None, Some(max), None]),
            Latency::Exponential { min, mean, max } => {
                (Kind::Exp, [Some(min), Some(mean), Some(max), None])
            }
        };

        let [min, mean, max, value] = spans.map(|span| span.map(Span));
        Table { kind, min, mean, max, value }.serialize(serializer)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Latency, D::Error> {
        let Table { kind, min, mean, max, value } = Table::deserialize(deserializer)?;
        let spans = [min, mean, max, value].map(|span| span.map(|span| span.0));

        let latency = match (kind, spans) {
            _ if !spans[..3].iter().flatten().is_sorted() => {
                Err("min, mean and max must be in ascending order")
            }
            (Kind::Fixed, [None, None, None, Some(value)]) => Ok(Latency::Fixed(value)),
            (Kind::Uniform, [Some(min), None, Some(max), None]) => Ok(Latency::Uniform(min, max)),
            (Kind::Exp, [Some(min), Some(mean), Some(max), None]) => {
                Ok(Latency::Exponential { min, mean, max })
            }
            (Kind::Fixed, _) => Err("kind `fixed` requires `value` and no other keys"),
            (Kind::Uniform, _) => Err("kind `uniform` requires `min`, `max` and no other keys"),
            (Kind::Exp, _) => Err("kind `exp` requires `min`, `mean`, `max` and no other keys"),
        };
        latency.map_err(de::Error::custom)
    }
}
