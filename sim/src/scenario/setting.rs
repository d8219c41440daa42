//! Values that replace those in a scenario file, as given by `--set`.

use std::{fmt, str::FromStr};

/// A replacement for one value of a scenario, written as `KEY=VALUE`.
///
/// The key is a path, such as `cluster_params.patience` or `at[0].do.pause.for`; `at.0` is the same
/// as `at[0]`. The value is TOML, except that a string needs no quotes.
///
/// ```
/// # use ifrit_sim::{Scenario, Setting};
/// let setting: Setting = "until=2m".parse()?;
/// let scenario = Scenario::read_with("crash".as_ref(), &[setting])?;
/// assert_eq!(scenario.until.as_secs(), 120);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setting {
    key: String,
    value: String,
}

impl Setting {
    /// Returns the setting for the initial number of members.
    pub fn members(count: usize) -> Self {
        Self { key: "members".into(), value: count.to_string() }
    }

    /// Returns the key, with indices in brackets.
    pub fn key(&self) -> &str {
        &self.key
    }

    /// Returns the value as it was written.
    pub fn value(&self) -> &str {
        &self.value
    }

    /// Splits `KEY=A,B,C` into one setting per value. Commas within brackets, braces or quotes do
    /// not count.
    #[doc(hidden)]
    pub fn alternatives(&self) -> Vec<Self> {
        let mut depth = 0;
        let mut is_quoted = false;
        let is_separator = |c: char| {
            match c {
                '"' => is_quoted = !is_quoted,
                '[' | '{' if !is_quoted => depth += 1,
                ']' | '}' if !is_quoted => depth -= 1,
                _ => {}
            }
            c == ',' && depth == 0 && !is_quoted
        };

        let with = |value: &str| Self { key: self.key.clone(), value: value.trim().into() };
        self.value.split(is_separator).map(with).collect()
    }
}

impl FromStr for Setting {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let expected = "expected KEY=VALUE, such as cluster_params.patience=5s";
        let (path, value) = text.split_once('=').ok_or(expected)?;

        let mut key = String::new();
        for segment in path.trim().split(['.', '[']) {
            match segment.trim_end_matches(']').parse::<usize>() {
                _ if segment.is_empty() => return Err(expected),
                Ok(index) => key += &format!("[{index}]"),
                Err(_) if key.is_empty() => key += segment,
                Err(_) => key += &format!(".{segment}"),
            }
        }
        Ok(Self { key, value: value.trim().into() })
    }
}

impl fmt::Display for Setting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.key, self.value)
    }
}
