//! Merges the messages of different jobs that have the same cause.

use std::collections::HashMap;

/// What stands for a job's own name in a merged message.
const NAME: &str = "NAME";
const CLAUSE_END: &str = "; ";
/// A longer difference would not be understood without its sentence.
const MAX_GAP_WORDS: usize = 12;

/// A message about a job.
pub(super) struct Message<'a> {
    pub(super) job: &'a str,
    pub(super) text: &'a str,
}

/// Messages of one job, or the common part of several jobs' messages.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Cause {
    /// The position of a message that no other job has.
    Own(usize),
    Shared(Shared),
}

/// What several jobs' messages have in common.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Shared {
    /// Their text with `…` where they differ, or else the clauses that they all end with.
    text: String,
    /// Whether `text` is such an ending, which must follow the causes.
    is_ending: bool,
    /// Each message's position, and what `text` lacks of it.
    pub(super) cases: Vec<(usize, String)>,
}

impl Shared {
    /// Puts the common text before or after these lines about the cases.
    pub(super) fn lines(&self, mut cases: Vec<String>) -> Vec<String> {
        let mut heading = format!("{} jobs:", self.cases.len());
        if self.is_ending {
            cases.push(format!("for each: {}", self.text));
        } else {
            heading = format!("{heading} {}", self.text);
        }
        let indented = cases.iter().map(|line| format!("  {line}"));
        std::iter::once(heading).chain(indented).collect()
    }
}

/// The line about one case, whose `words` may be empty.
pub(super) fn case_line(place: &str, words: &str) -> String {
    match words {
        "" => place.to_owned(),
        _ => format!("{place}: {words}"),
    }
}

/// Groups messages by their last clause, which is the remedy if they have one. The first message of
/// each cause decides their order.
pub(super) fn merge(messages: &[Message<'_>]) -> Vec<Cause> {
    let texts: Vec<String> = messages.iter().map(anonymous).collect();
    let mut groups: Vec<Vec<usize>> = Vec::new();
    let mut by_remedy = HashMap::new();
    for (position, text) in texts.iter().enumerate() {
        let remedy = text.rsplit(CLAUSE_END).next().unwrap_or(text);
        let group = *by_remedy.entry(remedy).or_insert(groups.len());
        groups.resize_with(groups.len().max(group + 1), Vec::new);
        groups[group].push(position);
    }
    let causes = |group: Vec<usize>| {
        let job = messages[group[0]].job;
        if group.iter().all(|&other| messages[other].job == job) {
            group.into_iter().map(Cause::Own).collect()
        } else {
            let texts = group
                .iter()
                .map(|&position| texts[position].as_str())
                .collect::<Vec<_>>();
            let whole = with_gap(&texts);
            let is_ending = whole.is_none();
            let (text, rests) = whole.unwrap_or_else(|| common_ending(&texts));
            let cases = group.into_iter().zip(rests).collect();
            vec![Cause::Shared(Shared {
                text,
                is_ending,
                cases,
            })]
        }
    };
    groups.into_iter().flat_map(causes).collect()
}

/// The text without its job's name. A name without a dot could be an ordinary word.
fn anonymous(Message { job, text }: &Message<'_>) -> String {
    let is_of_name = |character: char| character.is_ascii_alphanumeric() || character == '-';
    let mut anonymous = String::new();
    let mut done = 0;
    for (start, name) in text.match_indices(job).filter(|_| job.contains('.')) {
        let end = start + name.len();
        if !text[..start].ends_with(is_of_name) && !text[end..].starts_with(is_of_name) {
            anonymous.extend([&text[done..start], NAME]);
            done = end;
        }
    }
    anonymous + &text[done..]
}

/// The texts as one with a gap, and what fills that in each, if they differ in only a few words.
fn with_gap(texts: &[&str]) -> Option<(String, Vec<String>)> {
    let parts: Vec<_> = texts.iter().map(|text| tokens(text)).collect();
    let (start, end) = (common_start(&parts), common_end(&parts));
    let first = &parts[0];
    if parts.iter().all(|own| own == first) {
        return Some((first.concat(), vec![String::new(); texts.len()]));
    }
    let gap = |own: &Vec<&str>| {
        let gap = own.get(start..own.len() - end)?.concat();
        let is_short = (1..=MAX_GAP_WORDS).contains(&gap.split_whitespace().count());
        (is_short && !gap.contains(CLAUSE_END)).then_some(gap)
    };
    let gaps = parts.iter().map(gap).collect::<Option<_>>()?;
    let (before, after) = (first[..start].concat(), first[first.len() - end..].concat());
    Some((format!("{before}…{after}"), gaps))
}

/// The clauses that all texts end with, and the other clauses of each.
fn common_ending(texts: &[&str]) -> (String, Vec<String>) {
    let parts: Vec<Vec<_>> = texts
        .iter()
        .map(|text| text.split(CLAUSE_END).collect())
        .collect();
    let end = common_end(&parts);
    let own_clauses = parts
        .iter()
        .map(|own| own[..own.len() - end].join(CLAUSE_END));
    let ending = parts[0][parts[0].len() - end..].join(CLAUSE_END);
    (ending, own_clauses.collect())
}

/// Splits a text into its words and what separates them. A quotation is one word.
fn tokens(text: &str) -> Vec<&str> {
    let mut tokens = Vec::new();
    let (mut start, mut is_quoted) = (0, false);
    for (at, character) in text.char_indices() {
        is_quoted ^= character == '`';
        if character == ' ' && !is_quoted {
            let end = start + text[start..at].trim_end_matches([':', ';', ',']).len();
            tokens.extend([&text[start..end], &text[end..=at]]);
            start = at + 1;
        }
    }
    tokens.push(&text[start..]);
    tokens
}

/// How many parts all lists begin with.
fn common_start(lists: &[Vec<&str>]) -> usize {
    let is_shared =
        |(at, part): &(usize, &&str)| lists.iter().all(|own| own.get(*at) == Some(part));
    lists[0].iter().enumerate().take_while(is_shared).count()
}

fn common_end(lists: &[Vec<&str>]) -> usize {
    let reversed = lists.iter().map(|own| own.iter().rev().copied().collect());
    common_start(&reversed.collect::<Vec<_>>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shared_cause_appears_once_and_nothing_is_lost() {
        for (texts, common, rests, is_ending) in [
            (
                [
                    "no `zone`: t.at, a date; set it",
                    "no `zone`: the u.at, a date; set it",
                ],
                "no `zone`: …, a date; set it",
                ["t.at", "the u.at"],
                false,
            ),
            (
                ["sql.ab may fail; run sql.a", "sql.ab may fail; run sql.b"],
                "sql.ab may fail; run NAME",
                ["", ""],
                false,
            ),
            (
                ["`0 1 x` is wrong; fix it", "`0 2 x` is wrong; fix it"],
                "… is wrong; fix it",
                ["`0 1 x`", "`0 2 x`"],
                false,
            ),
            (
                ["it is x; so y; stop; fix it", "it is z; stop; fix it"],
                "stop; fix it",
                ["it is x; so y", "it is z"],
                true,
            ),
            (
                ["a a; fix it", "a a a; fix it"],
                "fix it",
                ["a a", "a a a"],
                true,
            ),
            (
                ["fix it", "it is x; fix it"],
                "fix it",
                ["", "it is x"],
                true,
            ),
        ] {
            let messages = ["sql.a", "sql.b"].into_iter().zip(texts);
            let messages = messages
                .map(|(job, text)| Message { job, text })
                .collect::<Vec<_>>();
            let cases = (0..).zip(rests.map(str::to_owned)).collect();
            let text = common.to_owned();
            let shared = Shared {
                text,
                is_ending,
                cases,
            };
            assert_eq!(merge(&messages), [Cause::Shared(shared)]);
        }
    }

    #[test]
    fn one_jobs_messages_stay_apart() {
        let messages = [
            "statement 1 is unchecked; look",
            "statement 2 is unchecked; look",
        ];
        let messages = messages.map(|text| Message { job: "sql.a", text });
        assert_eq!(merge(&messages), [Cause::Own(0), Cause::Own(1)]);
    }
}
