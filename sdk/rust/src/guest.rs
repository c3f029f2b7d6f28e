//! Adapts the component's two exports to a [`Plugin`]. Used only by
//! [`export!`](crate::export).

use crate::error::located;
use crate::host::Logging;
use crate::imports::Imports;
use crate::{Failure, Plugin, Report, checkpoint};

/// The longest panic message that is reported.
const PANIC_BYTES: usize = 3000;

/// Decodes a configuration and runs the plugin's validation.
///
/// # Errors
/// Returns a message for the operator if either step fails.
pub fn validate<P: Plugin>(config: &str) -> Result<(), String> {
    report_panics();
    let config = parse::<P>(config)?;
    P::validate(&config)
}

/// Runs one tick on the component's imports.
///
/// # Errors
/// Returns the plugin's failure, or a rejection if the configuration cannot be decoded.
pub fn tick<P: Plugin>() -> Result<Report, Failure> {
    report_panics();
    let text = crate::bindings::aedile::maintenance::job::config();
    let config = parse::<P>(&text).map_err(Failure::Reject)?;
    let result = P::tick(&mut Imports::new(), &config).and_then(checkpoint::save_if_used);
    // The instance never exits, so nothing else would flush an unfinished line.
    #[cfg(target_os = "wasi")]
    let _ = std::io::Write::flush(&mut std::io::stdout());
    result
}

/// Decodes a JSON configuration.
pub(crate) fn parse<P: Plugin>(text: &str) -> Result<P::Config, String> {
    serde_json::from_str(text).map_err(|error| format!("configuration: {error}"))
}

/// Logs panic messages, because the resulting Wasm trap does not carry them.
fn report_panics() {
    std::panic::set_hook(Box::new(|panic| {
        let message = panic.payload_as_str().unwrap_or("the plugin panicked");
        // The host truncates long lines, which would cut off the location.
        let mut line = message[..message.floor_char_boundary(PANIC_BYTES)].replace('\n', " ");
        if let Some(location) = panic.location() {
            line = located(&line, location);
        }
        Imports::new().error(&line);
    }));
}

/// Copies a string into an array that can be placed in a custom section.
#[must_use]
pub const fn bytes<const N: usize>(text: &str) -> [u8; N] {
    let text = text.as_bytes();
    let mut array = [0; N];
    let mut at = 0;
    while at < N {
        array[at] = text[at];
        at += 1;
    }
    array
}
