//! Lets the route table compile without schemas. The router needs only each route's method.

#![expect(
    clippy::extra_unused_type_parameters,
    reason = "the signatures are those of `document::Operation`"
)]

/// The method of one route. Its documentation is discarded.
#[derive(PartialEq, Eq)]
pub(crate) enum Operation {
    Get,
    Post,
}

impl Operation {
    pub(crate) fn text(_id: &str, _summary: &str, _content_type: &str) -> Self {
        Self::Get
    }

    pub(crate) fn object(_id: &str, _summary: &str) -> Self {
        Self::Get
    }

    pub(crate) fn get<R>(_id: &str, _summary: &str) -> Self {
        Self::Get
    }

    pub(crate) fn post<B, R>(_id: &str, _summary: &str) -> Self {
        Self::Post
    }

    pub(crate) fn query<Q>(self) -> Self {
        self
    }

    pub(crate) fn errors(self, _errors: &[u16]) -> Self {
        self
    }

    pub(crate) fn or_status(self, _status: u16, _description: &str) -> Self {
        self
    }

    pub(crate) fn is_post(&self) -> bool {
        *self == Self::Post
    }
}
