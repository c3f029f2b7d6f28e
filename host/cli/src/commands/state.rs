//! `aedile state`: a summary of the metadata.

use aedile_control::Counted;
use aedile_ops::{Listing, Subject};

use crate::config::Config;
use crate::exit::Exit;
use crate::output::table::{Align, Table};
use crate::output::{self, format};
use crate::{commands, settings};

/// Prints the counts.
pub(crate) async fn run(config: &Config) -> anyhow::Result<Exit> {
    let json = config.switch(settings::JSON)?;
    let (view, now) = commands::read_view(config).await?;
    let counted = Counted::new(&view, now);
    if json {
        output::json(&counted)?;
    } else {
        print(&counted, &Listing::of(&view.state));
    }
    Ok(Exit::Ok)
}

fn print(counted: &Counted, listing: &Listing) {
    let mut table = Table::new(&[
        ("item", Align::Left),
        ("count", Align::Right),
        ("details", Align::Left),
    ]);
    let number = |count: usize| format::grouped(count as u64);
    let mut row = |what: &str, count: String, of: String| table.row([what.to_owned(), count, of]);
    row("log index", format::grouped(counted.index), String::new());
    let figures = [
        counted.streams,
        counted.nodes,
        counted.objects,
        counted.reservations,
        counted.destroyed,
    ];
    if !listing.shows(Subject::PicomqFigures(&figures.map(|count| count as u64))) {
        row("keys", number(counted.keys), String::new());
        return table.print(0);
    }
    row(
        "streams",
        number(counted.streams),
        format!(
            "{} open, {} being transferred",
            counted.opened_streams, counted.pending_transfers
        ),
    );
    row("nodes", number(counted.nodes), String::new());
    row(
        "live objects",
        number(counted.objects),
        format!(
            "{} single-stream, {} stream-set; {} composite; {}",
            counted.stream_objects,
            counted.stream_set_objects,
            counted.composites,
            format::bytes(u64::try_from(counted.live_bytes).unwrap_or(u64::MAX))
        ),
    );
    row(
        "reservations",
        number(counted.reservations),
        format!("{} expired", counted.lapsed_reservations),
    );
    row(
        "destroyed queue",
        number(counted.destroyed),
        format!(
            "{} delete, {} keep-data, {} deep-delete",
            counted.destroyed_delete, counted.destroyed_keep_data, counted.destroyed_deep_delete
        ),
    );
    row("keys", number(counted.keys), String::new());
    row(
        "next object id",
        counted.next_object_id.to_string(),
        String::new(),
    );
    table.print(0);
}
