//! A plugin's own files in the store.

mod calls;
