//! A plugin's own files in the store.

mod calls;
pub(crate) mod quota;
