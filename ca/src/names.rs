//! Decides which namespaces have a claim to a name. Everything here is a pure function.

/// Stands for any text in a pattern. No name contains it.
pub(super) const ANY: &str = "*";

/// The names that one rule can grant in one namespace.
#[derive(Clone, Debug)]
pub(super) struct Names<'a> {
    /// The issuer and the namespace.
    pub(super) namespace: (&'a str, &'a str),
    /// The text of a name, split wherever a workload can choose any text.
    pub(super) parts: Vec<String>,
}

/// Returns the patterns that have a claim to `name`: those that fit it, unless another that fits is
/// narrower.
///
/// Whoever creates a pod chooses its name. A workload therefore gets a name only if all these
/// patterns belong to its own namespace. Otherwise it could take a name that another namespace is
/// about to use.
pub(super) fn name_owners<'a, 'b>(name: &str, patterns: &'a [Names<'b>]) -> Vec<&'a Names<'b>> {
    let fitting: Vec<_> = patterns.iter().filter(|names| fits(name, &names.parts)).collect();
    let covers = |wide: &Names<'_>, narrow: &Names<'_>| fits(&narrow.parts.join(ANY), &wide.parts);
    let is_wider = |names: &Names<'_>| {
        fitting.iter().any(|other| covers(names, other) && !covers(other, names))
    };

    fitting.iter().copied().filter(|names| !is_wider(names)).collect()
}

/// Returns `true` if `name` consists of `parts`, with any text between them.
fn fits(name: &str, parts: &[String]) -> bool {
    let name = name.to_ascii_lowercase();
    let parts: Vec<String> = parts.iter().map(|part| part.to_ascii_lowercase()).collect();
    let [first, inner @ .., last] = &parts[..] else { return parts == [name] };

    let middle = name.strip_prefix(first).and_then(|rest| rest.strip_suffix(last));
    let rest = middle.and_then(|middle| {
        inner.iter().try_fold(middle, |rest, part| Some(rest.split_once(part)?.1))
    });
    rest.is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_belongs_to_the_narrowest_patterns() {
        for (name, patterns, expected) in [
            ("db-1", &["*", "*"][..], &["*", "*"][..]),
            ("db-1.prod", &["*", "*.prod"], &["*.prod"]),
            ("db-1.PROD", &["*", "*.prod"], &["*.prod"]),
            ("db-1.prod.dev", &["*.prod", "*.dev"], &["*.dev"]),
            ("db", &["d*", "db"], &["db"]),
            ("pg-1.prod", &["pg-*", "*.prod"], &["pg-*", "*.prod"]),
            ("a-x-b", &["*-y-*", "*-x-*"], &["*-x-*"]),
            ("a", &["a*a", "b"], &[]),
        ] {
            let names = |pattern: &&str| Names {
                namespace: ("", ""),
                parts: pattern.split('*').map(String::from).collect(),
            };
            let patterns: Vec<_> = patterns.iter().map(names).collect();
            let owners = name_owners(name, &patterns).into_iter().map(|it| it.parts.join("*"));
            assert_eq!(owners.collect::<Vec<_>>(), expected, "{name}");
        }
    }
}
