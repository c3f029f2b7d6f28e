//! Results of probing a bucket's capabilities.

/// Whether a bucket has a feature.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Found {
    /// The feature is present.
    Yes,
    /// The feature is absent.
    No,
    /// The probe was inconclusive, for this reason.
    Unknown(String),
}

/// A bucket's versioning state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Versioning {
    /// A delete frees the bytes.
    Off,
    /// Deleted objects use space until a lifecycle rule removes them.
    On,
    /// Versions written while versioning was on are retained; later writes are not.
    Suspended,
    /// The probe was inconclusive, for this reason.
    Unknown(String),
}

/// The result of [`Store::probe`](crate::Store::probe).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreProbe {
    /// Whether the service supports bulk deletes.
    pub bulk_delete: Found,
    /// The bucket's versioning state.
    pub versioning: Versioning,
    /// Whether Object Lock is enabled. Deletes of locked objects are reported as denied.
    pub object_lock: Found,
}

/// Whether the current credentials may delete data objects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DeleteAccess {
    /// Deletes are allowed.
    Allowed,
    /// Deletes are denied, for this reason.
    Denied(String),
    /// Access could not be verified without side effects, for this reason.
    Unverified(String),
}
