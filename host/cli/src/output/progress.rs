//! Progress indicators for slow operations, on standard error.

use std::io::{self, IsTerminal};
use std::time::Duration;

use aedile_clock::SharedClock;

use super::{escape, format, stderr, style};

/// Delay before the indicator appears.
const DELAY: Duration = Duration::from_secs(1);
/// Redraw interval.
const INTERVAL: Duration = Duration::from_millis(200);
/// Interval between progress lines where they cannot be redrawn.
const LINE_INTERVAL: Duration = Duration::from_secs(10);
/// Width of the bar, in columns.
const WIDTH: u64 = 24;

/// Awaits `work` while showing progress on a terminal. `position` is `(done, total)` if known.
pub(crate) async fn during<T>(
    clock: &SharedClock,
    what: &str,
    work: impl Future<Output = T>,
    position: impl Fn() -> Option<(u64, u64)>,
) -> T {
    if !can_redraw() {
        return work.await;
    }
    show(clock, work, |elapsed| bar(what, position(), elapsed)).await
}

/// Awaits `work` while showing its `status`. Without a terminal, prints a line now and then.
pub(crate) async fn reporting<T>(
    clock: &SharedClock,
    work: impl Future<Output = T>,
    status: impl Fn() -> String,
) -> T {
    show(clock, work, |elapsed| bar(&status(), None, elapsed)).await
}

fn can_redraw() -> bool {
    io::stderr().is_terminal() && !style::dumb()
}

async fn show<T>(
    clock: &SharedClock,
    work: impl Future<Output = T>,
    text: impl Fn(Duration) -> String,
) -> T {
    let redraw = can_redraw();
    let interval = if redraw { INTERVAL } else { LINE_INTERVAL };
    let began = clock.boot();
    let mut drawn = false;
    tokio::pin!(work);
    loop {
        tokio::select! {
            biased;
            done = &mut work => {
                if drawn {
                    draw("");
                }
                return done;
            }
            () = clock.sleep(interval) => {}
        }
        let elapsed = clock.boot().since(began);
        if !redraw {
            stderr::line(&text(elapsed));
        } else if elapsed >= DELAY {
            draw(&text(elapsed));
            drawn = true;
        }
    }
}

/// Leaves the cursor at the start of the line, so that a log line overwrites the indicator.
fn draw(text: &str) {
    let text = escape::controls(text, style::Style::stderr);
    stderr::raw(format!("\r{text}\x1b[K\r"));
}

fn bar(what: &str, position: Option<(u64, u64)>, elapsed: Duration) -> String {
    let elapsed = format::span(Duration::from_secs(elapsed.as_secs()));
    let Some((done, all)) = position else {
        return format!("{what}, {elapsed}");
    };
    let full = (WIDTH * done).checked_div(all).unwrap_or(0).min(WIDTH) as usize;
    format!(
        "[{}{}] {} of {} {what}, {elapsed}",
        "#".repeat(full),
        "-".repeat(WIDTH as usize - full),
        format::grouped(done),
        format::grouped(all),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bar_is_as_full_as_it_should_be() {
        let elapsed = Duration::from_millis(2700);
        assert_eq!(bar("planning", None, elapsed), "planning, 2.0 s");
        let half = bar("marks cleaned", Some((1000, 2000)), elapsed);
        assert_eq!(
            half,
            "[############------------] 1 000 of 2 000 marks cleaned, 2.0 s"
        );
        assert!(bar("x", Some((0, 0)), elapsed).contains("[----"));
        assert!(bar("x", Some((9, 3)), elapsed).contains("####]"));
    }
}
