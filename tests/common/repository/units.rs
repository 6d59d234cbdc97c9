//! Reads the systemd units as systemd does.

use std::collections::BTreeMap;
use std::fs;

use super::{files, name};

/// A unit file. Each setting has its section, name and value.
pub struct SystemdUnit {
    pub name: String,
    pub settings: Vec<(String, String, String)>,
}

impl SystemdUnit {
    pub fn parse(name: &str, text: &str) -> Self {
        let (mut section, mut settings) = (String::new(), Vec::new());
        let mut lines = text.lines();
        while let Some(line) = lines.next() {
            let mut line = line.trim().to_owned();
            if line.is_empty() || line.starts_with(['#', ';']) {
                continue;
            }
            while let Some(first) = line.strip_suffix('\\') {
                line = format!("{first} {}", lines.next().unwrap().trim());
            }
            if let Some(heading) = line.strip_prefix('[') {
                heading.strip_suffix(']').unwrap().clone_into(&mut section);
            } else {
                let (key, value) = line.split_once('=').unwrap_or_else(|| panic!("{name}: {line}"));
                settings.push((section.clone(), key.trim().to_owned(), value.trim().to_owned()));
            }
        }
        Self { name: name.to_owned(), settings }
    }

    /// All values of a setting.
    pub fn values(&self, section: &str, key: &str) -> Vec<&str> {
        self.settings
            .iter()
            .filter(|(s, k, _)| s == section && k == key)
            .map(|(_, _, value)| value.as_str())
            .collect()
    }

    /// The value of a setting that must be there once.
    pub fn value(&self, section: &str, key: &str) -> &str {
        let values = self.values(section, key);
        assert_eq!(values.len(), 1, "{}: {key} of [{section}]: {values:?}", self.name);
        values[0]
    }

    /// The variables in `Environment=` and in the environment file, which has priority.
    pub fn environment(&self, file: &BTreeMap<String, String>) -> BTreeMap<String, String> {
        let mut found = BTreeMap::new();
        for line in self.values("Service", "Environment") {
            for word in split_words(&specifiers(line)) {
                let (name, value) = word.split_once('=').unwrap();
                found.insert(name.to_owned(), value.to_owned());
            }
        }
        found.extend(file.clone());
        found
    }

    /// The arguments of each `ExecStart=` command.
    pub fn commands(&self, file: &BTreeMap<String, String>) -> Vec<Vec<String>> {
        let environment = self.environment(file);
        self.values("Service", "ExecStart")
            .iter()
            .map(|line| {
                let mut args: Vec<_> =
                    split_words(&specifiers(line)).iter().flat_map(|w| expanded(w, &environment)).collect();
                assert_eq!(args.remove(0), "/usr/bin/etcdtop", "{}", self.name);
                args
            })
            .collect()
    }
}

pub fn units(kind: &str) -> Vec<SystemdUnit> {
    files("assets/systemd")
        .iter()
        .filter(|f| f.extension().is_some_and(|e| e == kind))
        .map(|f| SystemdUnit::parse(name(f), &fs::read_to_string(f).unwrap()))
        .collect()
}

/// Replaces the specifiers `%S` and `%%`. The units use no others.
fn specifiers(text: &str) -> String {
    let mut out = String::new();
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        match (c, if c == '%' { chars.next() } else { None }) {
            ('%', Some('S')) => out.push_str("/var/lib"),
            ('%', Some('%')) => out.push('%'),
            ('%', other) => panic!("{text}: unknown specifier %{other:?}"),
            _ => out.push(c),
        }
    }
    out
}

/// Splits a text into words like systemd: at white space, except in quotes and after a backslash.
pub fn split_words(text: &str) -> Vec<String> {
    let (mut found, mut word, mut quote) = (Vec::new(), None::<String>, None);
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        match (c, quote) {
            (c, Some(q)) if c == q => quote = None,
            ('"' | '\'', None) => {
                quote = Some(c);
                word.get_or_insert_default();
            }
            ('\\', _) => word.get_or_insert_default().push(chars.next().unwrap()),
            (c, None) if c.is_whitespace() => found.extend(word.take()),
            _ => word.get_or_insert_default().push(c),
        }
    }
    assert!(quote.is_none(), "a quote is open: {text}");
    found.extend(word);
    found
}

/// Replaces variables in a word. `$NAME` alone can become several words, `${NAME}` cannot. `$$` is a dollar sign.
pub fn expanded(word: &str, environment: &BTreeMap<String, String>) -> Vec<String> {
    let value = |name: &str| environment.get(name).unwrap_or_else(|| panic!("{word}: {name} is not set"));
    if let Some(name) = word.strip_prefix('$').filter(|name| !name.starts_with(['{', '$'])) {
        return split_words(value(name));
    }
    let mut out = String::new();
    let mut rest = word;
    while let Some((before, after)) = rest.split_once('$') {
        out.push_str(before);
        rest = if let Some(braced) = after.strip_prefix('{') {
            let (name, after) = braced.split_once('}').unwrap();
            out.push_str(value(name));
            after
        } else {
            out.push('$');
            after.strip_prefix('$').unwrap_or_else(|| panic!("{word}: a single $"))
        };
    }
    vec![out + rest]
}
