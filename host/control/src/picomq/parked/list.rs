//! Lists parked objects for the CLI and the admin API.

use aedile_state::{ObjectId, State};
use serde::Serialize;

use super::{Parked, ParkedObject, ParkedProblem, Request};
use crate::model::report::operation_name;

/// A parked object with its storage key and mark operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Listed {
    /// The object.
    #[serde(flatten)]
    #[cfg_attr(feature = "openapi", schema(inline))]
    pub object: ParkedObject,
    /// Its key in the store.
    pub key: String,
    /// The mark's operation: `delete`, `deep-delete` or `keep-data`; `none` if it is
    /// unmarked.
    #[cfg_attr(feature = "openapi", schema(schema_with = crate::model::schema::parked_operation))]
    pub operation: &'static str,
}

/// All parked objects and pending requests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = Parked))]
pub struct ParkedList {
    /// The objects.
    #[cfg_attr(feature = "openapi", schema(inline))]
    pub parked: Vec<Listed>,
    /// Operator requests that the leader has not yet applied.
    #[cfg_attr(feature = "openapi", schema(inline))]
    pub requests: Vec<Request>,
    /// Records that cannot be parsed.
    #[cfg_attr(feature = "openapi", schema(inline))]
    pub problems: Vec<ParkedProblem>,
}

impl ParkedList {
    /// Builds the list from a state.
    pub fn of(state: &State) -> Self {
        let parked = Parked::read(state);
        let listed = parked.objects().map(|object| Listed {
            object: object.clone(),
            key: aedile_storage::object_key(object.id),
            operation: state
                .mark(ObjectId(object.id))
                .map_or("none", |(_, operation)| operation_name(operation)),
        });
        Self {
            parked: listed.collect(),
            requests: parked.requests().cloned().collect(),
            problems: parked.problems,
        }
    }
}
