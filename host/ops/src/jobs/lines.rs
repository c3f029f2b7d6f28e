//! Decodes a jobs file, and finds the lines of its keys.

use std::sync::Arc;

use encoding_rs::UTF_8;
use serde_json::Value;
use toml::Spanned;
use toml::de::DeValue;

/// Later keys and items get the line of their table or list. A job has at most this many statements.
const MAX_CHILDREN: usize = 1000;
/// How much of a message is searched for a key.
const SEARCHED_BYTES: usize = 1024;

/// The file's text with plain line feeds, so that its jobs are the same on every system. An error
/// has a line and a reason.
pub(super) fn decode(bytes: &[u8]) -> Result<String, (usize, &'static str)> {
    let (text, _, is_malformed) = UTF_8.decode(bytes);
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    if is_malformed {
        let fault = text.find(char::REPLACEMENT_CHARACTER).unwrap_or(0);
        let line = LineIndex::new(&text).line(fault);
        return Err((line, "this is not UTF-8 text; save the file as UTF-8"));
    }
    Ok(text)
}

/// The offsets of a text's line feeds.
pub(super) struct LineIndex(Vec<usize>);

impl LineIndex {
    pub(super) fn new(text: &str) -> Self {
        Self(text.match_indices('\n').map(|(at, _)| at).collect())
    }

    /// The line of a byte, counted from 1.
    pub(super) fn line(&self, offset: usize) -> usize {
        self.0.partition_point(|&end| end < offset) + 1
    }
}

/// The line of a value, and those of its keys or items. List items count from 0.
#[derive(Clone, Debug)]
pub(super) struct KeyLines {
    line: usize,
    children: Arc<[(String, Self)]>,
}

impl KeyLines {
    pub(super) fn of(value: &Spanned<DeValue<'_>>, index: &LineIndex) -> Self {
        Self::at(value.span().start, value.get_ref(), index)
    }

    fn at(offset: usize, value: &DeValue<'_>, index: &LineIndex) -> Self {
        let children = match value {
            DeValue::Table(table) => (table.iter().take(MAX_CHILDREN))
                .map(|(key, value)| {
                    let lines = Self::at(key.span().start, value.get_ref(), index);
                    (key.get_ref().to_string(), lines)
                })
                .collect(),
            DeValue::Array(items) => (items.iter().take(MAX_CHILDREN).enumerate())
                .map(|(position, item)| (position.to_string(), Self::of(item, index)))
                .collect(),
            _ => Arc::default(),
        };
        Self {
            line: index.line(offset),
            children,
        }
    }

    fn child(&self, key: &str) -> Option<&Self> {
        let found = self.children.iter().find(|(name, _)| name == key);
        found.map(|(_, child)| child)
    }

    /// The line of a dotted key or, if it is missing, of the nearest table that should have it.
    pub(super) fn line(&self, path: &str) -> usize {
        let (first, rest) = path.split_once('.').unwrap_or((path, ""));
        match (self.child(path), self.child(first)) {
            (Some(key), _) => key.line,
            (None, Some(table)) => table.line(rest),
            (None, None) => self.line,
        }
    }

    /// The line of the configuration that a plugin's or its schema's message is about. Those have no
    /// structure, so this is the line of the first key or value that the message names.
    pub(super) fn blamed_by(&self, message: &str, config: &Value) -> usize {
        let Some(table) = self.child("config") else {
            return self.line("name");
        };
        let message = &message[..message.floor_char_boundary(SEARCHED_BYTES)];
        let first = table.first_mention("", message, config);
        first.map_or(table.line, |(_, line)| line)
    }

    /// Where `message` first names something below `prefix`, and that thing's line.
    fn first_mention(&self, prefix: &str, message: &str, config: &Value) -> Option<(usize, usize)> {
        let mentions = self.children.iter().flat_map(|(key, child)| {
            let path = format!("{prefix}{key}");
            if path.len() > message.len() {
                return [None, None];
            }
            let names = names_of(&path, config);
            let own = names.iter().filter_map(|name| message.find(name)).min();
            let inner = child.first_mention(&format!("{path}."), message, config);
            [own.map(|at| (at, child.line)), inner]
        });
        mentions.flatten().min()
    }
}

/// The ways in which messages refer to a part of the configuration.
fn names_of(path: &str, config: &Value) -> Vec<String> {
    let pointer = format!("/{}", path.replace('.', "/"));
    let value = config.pointer(&pointer).and_then(Value::as_str);
    // The second of `statements` is "statement 2".
    let item = path.rsplit_once("s.").and_then(|(noun, position)| {
        let position: usize = position.parse().ok()?;
        Some(format!("{noun} {}:", position.saturating_add(1)))
    });
    let quoted = [Some(path), value].into_iter().flatten();
    let names = quoted.map(|name| format!("`{name}`"));
    names.chain([format!("{pointer}:")]).chain(item).collect()
}
