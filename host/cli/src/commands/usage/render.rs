//! The breakdown as text.

use aedile_ops::usage::{Category, CategoryUsage, LiveUsage, Price, Usage};
use aedile_ops::{Listing, Subject};
use unicode_width::UnicodeWidthStr as _;

use crate::output::style::Style;
use crate::output::table::Align::{Left, Right};
use crate::output::table::Table;
use crate::output::wrap::wrap;
use crate::output::{self, format};

/// The width of the report, in columns.
const WIDTH: usize = 100;
const INDENT: usize = 2;
/// Longer stream names are shortened to this many characters.
const NAME_CHARS: usize = 120;

pub(super) fn print(usage: &Usage, price: Option<&Price>, settings: &[String], listing: &Listing) {
    summary(usage, price, listing);
    list(&Style::stdout().bad("INCOMPLETE"), &usage.problems);
    categories(usage, price, listing);
    live(&usage.live);
    remedies(usage, price);
    list(&Style::stdout().bold("Notes"), &usage.notes);
    if listing.shows(Subject::PicomqSettings) || shows_reclaimable(usage, listing) {
        list(&Style::stdout().bold("Settings"), settings);
    }
}

fn shows_reclaimable(usage: &Usage, listing: &Listing) -> bool {
    !usage.complete || listing.shows(Subject::PicomqFigures(&[usage.reclaimable_bytes]))
}

fn shows_category(category: Category, found: &CategoryUsage, listing: &Listing) -> bool {
    let is_general = matches!(
        category,
        Category::Aedile
            | Category::Foreign
            | Category::NoncurrentVersions
            | Category::IncompleteUploads
    );
    match (found.bytes, found.objects) {
        (Some(bytes), Some(objects)) if found.complete && !is_general => {
            listing.shows(Subject::PicomqFigures(&[bytes, objects]))
        }
        _ => true,
    }
}

/// A category's name and meaning.
fn label(category: Category) -> (&'static str, &'static str) {
    match category {
        Category::Live => ("live", "in the catalog"),
        Category::CompositeParts => ("composite parts", "data of live composites"),
        Category::AwaitingDeletion => ("awaiting deletion", "destroyed, not yet deleted"),
        Category::Held => ("held", "kept only by a hold"),
        Category::Parked => ("parked", "deletes keep failing"),
        Category::Reserved => ("reserved", "uploaded, not committed"),
        Category::Orphaned => ("orphaned", "not in the catalog; includes the trash"),
        Category::WalAndIndex => ("WAL and index", "PicoMQ's, in this store only"),
        Category::Aedile => ("Aedile's own", "backups, plugin modules and files"),
        Category::Foreign => ("foreign", "unknown to this cluster"),
        Category::NoncurrentVersions => ("noncurrent versions", "deleted or overwritten"),
        Category::IncompleteUploads => ("incomplete uploads", "unfinished multipart uploads"),
    }
}

fn summary(usage: &Usage, price: Option<&Price>, listing: &Listing) {
    paragraph("Store        ", &escape(&usage.store));
    let mut stored = format!(
        "{} in {}",
        format::bytes(usage.total_bytes),
        format::count(usage.total_objects, "object")
    );
    let mut reclaimable = format::bytes(usage.reclaimable_bytes);
    if let Some(price) = price {
        stored += &format!(
            ", {} a month at {price}",
            price.format_cost(usage.total_bytes)
        );
    }
    if usage.reclaimable_bytes > 0 {
        reclaimable += &format!(" ({})", share(usage.reclaimable_bytes, usage.total_bytes));
        if let Some(price) = price {
            reclaimable += &format!(", {} a month", price.format_cost(usage.reclaimable_bytes));
        }
    }
    if !usage.complete {
        stored = format!("at least {stored}");
        reclaimable = match usage.reclaimable_bytes {
            0 => "unknown".to_owned(),
            _ => format!("at least {reclaimable}"),
        };
    } else if usage
        .categories
        .values()
        .any(|found| found.command.is_none() && found.note.is_some())
    {
        reclaimable += "; more is blocked, see below";
    }
    paragraph("Stored       ", &stored);
    if shows_reclaimable(usage, listing) {
        paragraph("Reclaimable  ", &reclaimable);
    }
    if let Some(backup) = usage.backup {
        let age = format::ago(backup.written_at, usage.measured_at);
        paragraph(
            "Backups      ",
            &format!("{}, last written {age}", format::bytes(backup.bytes)),
        );
    }
}

fn categories(usage: &Usage, price: Option<&Price>, listing: &Listing) {
    let mut columns = vec![
        ("category", Left),
        ("size", Right),
        ("share", Right),
        ("objects", Right),
    ];
    columns.extend(price.map(|_| ("per month", Right)));
    columns.push(("", Left));
    let mut table = Table::new(&columns).max_width(WIDTH - INDENT);
    for (&category, found) in &usage.categories {
        if !shows_category(category, found, listing) {
            continue;
        }
        let figure = |text: Option<String>| match text {
            Some(text) if found.complete => text,
            Some(text) => format!("≥ {text}"),
            None => "unknown".to_owned(),
        };
        let (name, meaning) = label(category);
        let bytes = found.bytes.filter(|&bytes| bytes > 0);
        let mut row = vec![
            name.to_owned(),
            figure(found.bytes.map(format::bytes)),
            bytes
                .map(|bytes| share(bytes, usage.total_bytes))
                .unwrap_or_default(),
            figure(found.objects.map(format::grouped)),
        ];
        row.extend(price.map(|price| {
            bytes
                .map(|bytes| price.format_cost(bytes))
                .unwrap_or_default()
        }));
        row.push(meaning.to_owned());
        table.row(row);
    }
    output::line("");
    table.print(INDENT);
}

fn live(live: &LiveUsage) {
    if live.streams.is_empty() && live.dead.bytes == 0 {
        return;
    }
    let size = |bytes, estimated| {
        if estimated && bytes > 0 {
            format!("~{}", format::bytes(bytes))
        } else {
            format::bytes(bytes)
        }
    };
    let style = Style::stdout();
    let estimated = live.trimmed.estimated
        || live.dead.estimated
        || live.streams.iter().any(|stream| stream.estimated);
    let legend = if estimated {
        " (~ is estimated from offsets)"
    } else {
        ""
    };
    output::heading(&format!("{}{legend}", style.bold("Within live data")));
    for (name, range, meaning) in [
        ("trimmed", live.trimmed, "below a stream's start offset"),
        (
            "dead",
            live.dead,
            "of deleted streams, in shared objects that only PicoMQ can rewrite",
        ),
    ] {
        output::line(&format!(
            "  {name:7} {:>11}  {meaning}",
            size(range.bytes, range.estimated)
        ));
    }
    let columns = [
        ("largest streams", Left),
        ("id", Right),
        ("size", Right),
        ("trimmed", Right),
    ];
    let mut table = Table::new(&columns).max_width(WIDTH - INDENT);
    for stream in &live.streams {
        let mut name = escape(stream.name.as_deref().unwrap_or("(no known name)"));
        if let Some((end, _)) = name.char_indices().nth(NAME_CHARS) {
            name.replace_range(end.., "…");
        }
        table.row([
            name,
            stream.id.to_string(),
            size(stream.bytes, stream.estimated),
            size(stream.trimmed_bytes, stream.estimated),
        ]);
    }
    if !live.streams.is_empty() {
        output::line("");
        table.print(INDENT);
    }
    let rest = live.stream_count - live.streams.len() as u64;
    if rest > 0 {
        output::line(&format!(
            "  … {} more; --all lists them",
            format::grouped(rest)
        ));
    }
}

fn remedies(usage: &Usage, price: Option<&Price>) {
    let style = Style::stdout();
    if usage.reclaimable_bytes > 0 {
        let hint = "(with the same database and store; `aedile plan --enable NAME` previews a job)";
        output::heading(&format!("{} {hint}", style.bold("To reclaim")));
    }
    let mut blocked: Vec<(String, &str)> = Vec::new();
    for (&category, found) in &usage.categories {
        let (name, _) = label(category);
        let Some(note) = &found.note else { continue };
        let Some(command) = &found.command else {
            match blocked.iter_mut().find(|(_, reason)| reason == note) {
                Some((names, _)) => *names += &format!(", {name}"),
                None => blocked.push((name.to_owned(), note)),
            }
            continue;
        };
        let bytes = found.reclaimable_bytes;
        let cost = price.map(|price| format!(", {} a month", price.format_cost(bytes)));
        paragraph(
            "  ",
            &format!(
                "{name}, {}{}: {note}",
                format::bytes(bytes),
                cost.unwrap_or_default()
            ),
        );
        // A shell continues a line that ends with `&&`.
        for step in command.split_inclusive("&&") {
            output::line(&format!("      {}", style.good(step.trim())));
        }
    }
    let blocked: Vec<_> = blocked
        .iter()
        .map(|(names, reason)| format!("{names}: {reason}"))
        .collect();
    list(&style.warn("Blocked"), &blocked);
}

fn list(heading: &str, items: &[String]) {
    if !items.is_empty() {
        output::heading(heading);
    }
    for item in items {
        paragraph("  - ", &escape(item));
    }
}

/// Prints wrapped text with a hanging indent.
fn paragraph(mut prefix: &str, text: &str) {
    let indent = prefix.width();
    for line in wrap(text, WIDTH - indent) {
        output::line(&format!("{:indent$}{line}", std::mem::take(&mut prefix)));
    }
}

/// Escapes control, bidirectional and other invisible characters, but not quotes.
fn escape(text: &str) -> String {
    text.escape_debug()
        .to_string()
        .replace("\\'", "'")
        .replace("\\\"", "\"")
}

fn share(bytes: u64, total: u64) -> String {
    match 100.0 * bytes as f64 / total.max(1) as f64 {
        ..0.05 => "< 0.1%".to_owned(),
        percent => format!("{percent:.1}%"),
    }
}
