//! What the metadata database has lost in a failover or a restore.

pub mod losses;
pub mod lost_commits;
