//! Reading the table in windows.

pub(crate) mod explain;
pub(crate) mod pages;
pub(crate) mod range;
pub(crate) mod route;
pub(crate) mod statements;
pub(crate) mod stride;
pub(crate) mod timing;
pub(crate) mod walk;
