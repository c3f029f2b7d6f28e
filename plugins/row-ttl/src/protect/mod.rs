//! Which rows must stay.

pub(crate) mod blind_spots;
pub(crate) mod cascades;
pub(crate) mod guards;
pub(crate) mod hazards;
pub(crate) mod protection;
pub(crate) mod triggers;
