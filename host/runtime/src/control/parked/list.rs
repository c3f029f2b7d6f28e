//! The parked objects as people are shown them: the same on the command line and in the
//! admin API.

use aedile_state::{ObjectId, State};
use serde::Serialize;

use super::{Parked, ParkedObject, ParkedProblem, Request};
use crate::model::report::operation_name;

/// A parked object, with what only the catalog and the store know.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Listed {
    /// The object.
    #[serde(flatten)]
    #[cfg_attr(feature = "openapi", schema(inline))]
    pub object: ParkedObject,
    /// Its key in the store.
    pub key: String,
    /// What its mark wants: `delete`, `deep-delete`, `keep-data`; `none` if it is gone.
    #[cfg_attr(feature = "openapi", schema(schema_with = crate::model::schema::parked_operation))]
    pub operation: &'static str,
}

/// All that is parked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = Parked))]
pub struct ParkedList {
    /// The objects.
    #[cfg_attr(feature = "openapi", schema(inline))]
    pub parked: Vec<Listed>,
    /// What operators have asked for and no holder has carried out yet.
    #[cfg_attr(feature = "openapi", schema(inline))]
    pub requests: Vec<Request>,
    /// What cannot be read.
    #[cfg_attr(feature = "openapi", schema(inline))]
    pub problems: Vec<ParkedProblem>,
}

impl ParkedList {
    /// What a view has.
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
