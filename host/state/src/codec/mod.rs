//! The binary form of commands, as the rows of the log hold it.
//!
//! [`decode_row`] and [`encode_row`] handle every dialect; the other functions, `base`.

mod decode;
mod encode;
mod entries;
mod error;
mod reader;

pub use decode::{decode_batch, decode_command};
pub use encode::{encode_batch, encode_command};
pub(crate) use encode::{put_blob, put_len};
pub(crate) use entries::{Layout, names_sender, put_locations};
pub use entries::{decode_row, encode_row};
pub use error::{DecodeError, EncodeError};
pub(crate) use reader::Reader;

/// The version byte that every payload begins with.
pub const VERSION: u8 = 0;
