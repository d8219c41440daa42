//! Deserialises TOML, with errors that name the file, line and key.

use super::{Line, Setting};
use serde::de::DeserializeOwned;
use std::{collections::BTreeMap, fmt};
use toml::{
    Spanned,
    de::{DeTable, DeValue, Deserializer},
};

/// The stack and the action that serve only Ifrit's own tests. Errors do not suggest them.
const UNSTABLE: [&str; 2] = ["node", "attack"];

/// An error in a scenario file.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Error {
    /// The file name, as given by the user.
    pub file: String,
    /// The line number, starting at 1, or 0 if the error concerns the whole file.
    pub line: usize,
    /// The full path of the key, such as `at[0].do.crash`. Empty for syntax and I/O errors.
    pub key: String,
    /// A description of the problem.
    pub reason: String,
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.file)?;
        if self.line > 0 {
            write!(f, ":{}", self.line)?;
        }
        if !self.key.is_empty() {
            write!(f, ": {}", self.key)?;
        }
        write!(f, ": {}", self.reason)
    }
}

impl std::error::Error for Error {}

/// A syntactically valid TOML document.
pub(super) struct Document<'a> {
    file: &'a str,
    /// The offset of each line break.
    breaks: Vec<usize>,
    root: Spanned<DeTable<'a>>,
    /// The settings that have replaced values of the text.
    settings: Vec<&'a Setting>,
}

impl<'a> Document<'a> {
    pub(super) fn parse(file: &'a str, text: &'a str) -> Result<Self, Error> {
        let breaks = Vec::from_iter(text.match_indices('\n').map(|(offset, _)| offset));
        match DeTable::parse(text) {
            Ok(root) => Ok(Self { file, breaks, root, settings: Vec::new() }),
            Err(error) => Err(Error {
                file: file.into(),
                line: line_at(&breaks, error.span().map_or(0, |span| span.start)),
                key: String::new(),
                reason: error.message().replace('\n', ", "),
            }),
        }
    }

    /// Replaces a value, or adds it along with any tables that it needs.
    pub(super) fn set(&mut self, setting: &'a Setting) -> Result<(), Error> {
        self.settings.push(setting);
        let text = || Spanned::new(0..0, DeValue::String(setting.value().into()));
        let value = DeValue::parse(setting.value()).unwrap_or_else(|_| text());

        let mut root = Spanned::new(0..0, DeValue::Table(self.root.get_ref().clone()));
        let mut segments = setting.key().split(['.', '[']);
        *segments
            .try_fold(&mut root, child)
            .map_err(|reason| self.error(setting.key(), reason))? = value;

        if let DeValue::Table(table) = root.into_inner() {
            *self.root.get_mut() = table;
        }
        Ok(())
    }

    /// Replaces each selector `{ group = NAME }` by `{ ids = LIST }`, given the list of each name.
    pub(super) fn expand_groups(
        &mut self,
        lists: &'a BTreeMap<String, String>,
    ) -> Result<(), Error> {
        let mut root = self.root.get_ref().clone();
        for key in ["site", "adversary", "at"] {
            if let Some(value) = root.get_mut(key) {
                self.expand_groups_in(key, value.get_mut(), lists)?;
            }
        }

        *self.root.get_mut() = root;
        Ok(())
    }

    fn expand_groups_in(
        &self,
        key: &str,
        value: &mut DeValue<'a>,
        lists: &'a BTreeMap<String, String>,
    ) -> Result<(), Error> {
        match value {
            DeValue::Table(table) if table.len() == 1 && table.contains_key("group") => {
                let key = format!("{key}.group");
                let group = table.remove("group").expect("the table has this key");
                let name =
                    group.get_ref().as_str().ok_or_else(|| self.error(&key, "must be a string"))?;
                let list =
                    lists.get(name).ok_or_else(|| self.unknown_group(&key, name, lists.keys()))?;

                let list =
                    DeValue::parse(list).map_err(|error| self.error(&key, error.message()))?;
                table.insert(Spanned::new(group.span(), "ids".into()), list);
            }
            DeValue::Table(table) => {
                for (name, value) in table.iter_mut() {
                    self.expand_groups_in(&format!("{key}.{name}"), value.get_mut(), lists)?;
                }
            }
            DeValue::Array(list) => {
                for (i, value) in list.iter_mut().enumerate() {
                    self.expand_groups_in(&format!("{key}[{i}]"), value.get_mut(), lists)?;
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Rejects shapes that serde would accept: a list in place of a struct, and a table in place of
    /// a unit variant.
    ///
    /// `lists` and `strings` are the names of the keys that have these types.
    pub(super) fn check_shapes(
        &self,
        lists: &[&str],
        pairs: &[&str],
        strings: &[&str],
    ) -> Result<(), Error> {
        let root = self.root.get_ref().iter();
        let mut pending: Vec<_> =
            root.map(|(name, value)| (name.to_string(), value.get_ref())).collect();

        while let Some((key, value)) = pending.pop() {
            let name = key.rsplit('.').next().unwrap_or(&key);
            match value {
                // Strategies check their own parameters, and a group may have any name.
                DeValue::Table(_) if name == "params" || key == "groups" => {}
                DeValue::Table(_) if strings.contains(&name) => {
                    return Err(self.error(&key, "must be a string"));
                }
                DeValue::Table(table) => {
                    for (name, value) in table.iter() {
                        pending.push((format!("{key}.{name}"), value.get_ref()));
                    }
                }
                DeValue::Array(list) if pairs.contains(&name) && list.len() != 2 => {
                    return Err(self.error(&key, "must have two elements"));
                }
                DeValue::Array(list) if lists.contains(&name) => {
                    for (i, value) in list.iter().enumerate() {
                        pending.push((format!("{key}[{i}]"), value.get_ref()));
                    }
                }
                DeValue::Array(_) => return Err(self.error(&key, "must not be a list")),
                _ => {}
            }
        }
        Ok(())
    }

    pub(super) fn deserialize<T: DeserializeOwned>(&self) -> Result<T, Error> {
        serde_path_to_error::deserialize(Deserializer::from(self.root.clone())).map_err(|error| {
            let path = error.path().to_string();
            self.explain(path.trim_start_matches('.'), error.inner().message())
        })
    }

    /// Adds the offending key and a suggestion to serde's message.
    ///
    /// serde exposes the unknown name and the alternatives only as text: ``unknown field `a`,
    /// expected `b` or `c` ``.
    fn explain(&self, path: &str, message: &str) -> Error {
        let quoted: Vec<_> = message.split('`').skip(1).step_by(2).collect();
        let child =
            |name| if path.is_empty() { String::from(name) } else { format!("{path}.{name}") };

        // toml checks the keys of struct variants itself, and words the error differently.
        if let Some(rest) = message.strip_prefix("unexpected keys in table: ")
            && let Some((unknown, known)) = rest.split_once(", available keys: ")
        {
            let name = unknown.split(", ").next().unwrap_or(unknown);
            let known: Vec<_> = known.split_terminator(", ").collect();
            return self.unknown_key(&child(name), name, &known);
        }

        match (message.split(" `").next(), &quoted[..]) {
            (Some("missing field"), [name]) => self.error(&child(*name), "is missing"),
            // serde never sees the selector `group`, so it does not list it.
            (Some("unknown variant"), [name, "count", "fraction", "ids"]) => {
                let known = ["count", "fraction", "ids", "group"];
                match self.locate(&child(*name)) {
                    Ok(_) => self.unknown_key(&child(*name), name, &known),
                    Err(_) => self
                        .error(path, format!("must be a selector, such as {{ group = {name:?} }}")),
                }
            }
            (Some(kind @ ("unknown field" | "unknown variant")), [name, known @ ..]) => {
                if self.locate(&child(*name)).is_ok() {
                    self.unknown_key(&child(*name), name, known)
                } else if kind == "unknown field" {
                    self.unknown_key(path, name, known)
                } else {
                    self.unknown_value(path, name, known)
                }
            }
            _ if message.starts_with("wanted exactly 1 element") => {
                self.error(path, "must have exactly one key")
            }
            _ if message == "invalid type: map, expected a sequence" && !path.contains('.') => {
                self.error(path, format!("must be a list; write `[[{path}]]` above each entry"))
            }
            _ => self.error(path, message),
        }
    }

    pub(super) fn unknown_key(&self, key: &str, name: &str, known: &[&str]) -> Error {
        self.error(key, format!("unknown key; {}", suggestion(name, known)))
    }

    pub(super) fn unknown_value(&self, key: &str, name: &str, known: &[&str]) -> Error {
        self.error(key, format!("unknown value `{name}`; {}", suggestion(name, known)))
    }

    pub(super) fn unknown_group<'n>(
        &self,
        key: &str,
        name: &str,
        known: impl Iterator<Item = &'n String>,
    ) -> Error {
        match &Vec::from_iter(known.map(String::as_str))[..] {
            [] => self.error(key, format!("unknown group `{name}`; define it in `[groups]`")),
            known => {
                self.error(key, format!("unknown group `{name}`; {}", suggestion(name, known)))
            }
        }
    }

    pub(super) fn error(&self, key: &str, reason: impl Into<String>) -> Error {
        let is_cause =
            |setting: &&&Setting| is_within(key, setting.key()) || is_within(setting.key(), key);
        let (line, key) = match self.settings.iter().rfind(is_cause) {
            Some(setting) if setting.key() == key => (0, format!("--set {setting}")),
            Some(setting) => (0, format!("--set {setting}: {key}")),
            None => (self.line(key).0, key.into()),
        };

        Error { file: self.file.into(), line, key, reason: reason.into() }
    }

    /// Returns the line of `key`, or of its nearest ancestor if the key is absent.
    pub(super) fn line(&self, key: &str) -> Line {
        let (Ok(offset) | Err(offset)) = self.locate(key);
        Line(line_at(&self.breaks, offset))
    }

    /// Returns the byte offset of `key`, or `Err` with the offset of its nearest ancestor.
    fn locate(&self, key: &str) -> Result<usize, usize> {
        let mut table = Some(self.root.get_ref());
        let mut array = None;
        let mut offset = 0;

        for segment in key.split(['.', '[']) {
            let value: &DeValue<'_> = if let Some(index) = segment.strip_suffix(']') {
                let index: usize = index.parse().map_err(|_| offset)?;
                let element: &Spanned<DeValue<'_>> =
                    array.and_then(|array: &[_]| array.get(index)).ok_or(offset)?;

                // An entry of an array of tables starts at its first key, not at its header.
                let keys = element.get_ref().as_table().into_iter().flat_map(DeTable::keys);
                offset =
                    keys.map(|key| key.span().start).min().unwrap_or_else(|| element.span().start);
                element.get_ref()
            } else {
                let (name, value) =
                    table.and_then(|table| table.get_key_value(segment)).ok_or(offset)?;
                offset = name.span().start;
                value.get_ref()
            };

            table = value.as_table();
            array = value.as_array().map(AsRef::as_ref);
        }
        Ok(offset)
    }
}

/// Returns the entry of a table, which is created if necessary, or the element of a list. The
/// segment of an element is its index followed by `]`.
fn child<'v, 'a>(
    parent: &'v mut Spanned<DeValue<'a>>,
    segment: &'a str,
) -> Result<&'v mut Spanned<DeValue<'a>>, String> {
    let index = segment.strip_suffix(']').and_then(|index| index.parse::<usize>().ok());
    match (parent.get_mut(), index) {
        (DeValue::Table(table), None) => {
            let empty = || Spanned::new(0..0, DeValue::Table(DeTable::new()));
            Ok(table.entry(Spanned::new(0..0, segment.into())).or_insert_with(empty))
        }
        (DeValue::Array(list), Some(index)) => {
            let len = list.len();
            let missing =
                || format!("there is no entry {index}: the list has {len}, numbered from 0");
            list.get_mut(index).ok_or_else(missing)
        }
        (DeValue::Array(_), None) => {
            Err(format!("expected an index before `{segment}`, as in at[0]"))
        }
        (_, Some(index)) => Err(format!("the scenario has no list with an entry {index} there")),
        (_, None) => Err(format!("the value before `{segment}` is not a table")),
    }
}

/// Returns `true` if `key` is `ancestor`, or lies within it.
fn is_within(key: &str, ancestor: &str) -> bool {
    key.strip_prefix(ancestor).is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
}

fn line_at(breaks: &[usize], offset: usize) -> usize {
    1 + breaks.partition_point(|at| *at < offset)
}

/// Suggests the known name that is closest to `name`, or lists all known names if none is close.
fn suggestion(name: &str, known: &[&str]) -> String {
    let known = Vec::from_iter(known.iter().copied().filter(|name| !UNSTABLE.contains(name)));
    match known.iter().map(|known| (strsim::osa_distance(name, known), known)).min() {
        Some((distance, nearest)) if distance <= 1 + name.len() / 4 => {
            format!("did you mean `{nearest}`?")
        }
        Some(_) => format!("expected one of: {}", known.join(", ")),
        None => "expected an empty table".into(),
    }
}
