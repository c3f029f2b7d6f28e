//! Reads a response within the size limit, decompresses it and masks its secrets.

use aedile_clock::Workers;
use aedile_control::model::error::chain;
use aedile_engine::wit::{CallError, ErrorKind, Header, Response};
use reqwest::header::CONTENT_ENCODING;

use super::access::Origin;
use super::encoding::{DecodeError, Encoding};
use super::exchange::{Handling, blocking, failed};
use super::request::CheckedRequest;
use super::secret::Secrets;

/// The limit covers the headers and the body, both before and after decompression.
pub(super) async fn receive(
    mut response: reqwest::Response,
    origin: &Origin,
    secrets: &Secrets,
    handling: &Handling,
) -> Result<Response, CallError> {
    let encoding = Encoding::parse(response.headers().get_all(CONTENT_ENCODING))
        .filter(|encoding| handling.options.decompress || encoding.is_identity());
    if encoding.is_none() && !secrets.is_empty() {
        return Err(CallError::new(
            ErrorKind::Denied,
            format!("{origin} sent a compressed response, which cannot be checked for secrets"),
        ));
    }
    let too_large = || too_large(origin, handling);
    let headers: Vec<Header> = response
        .headers()
        .iter()
        .map(|(name, value)| Header {
            name: secrets.mask_text(name),
            value: secrets.mask_text(value),
        })
        .collect();
    let header_bytes = headers
        .iter()
        .map(|header| header.name.len() + header.value.len());
    let max_body = handling
        .max_bytes
        .checked_sub(header_bytes.sum())
        .ok_or_else(too_large)?;
    if response.content_length() > Some(max_body as u64) {
        return Err(too_large());
    }
    let broken = |error: reqwest::Error| {
        let reason = chain(&error.without_url());
        failed(origin, &format!("cannot read the body: {reason}"))
    };
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(broken)? {
        if body.len() + chunk.len() > max_body {
            return Err(too_large());
        }
        body.extend_from_slice(&chunk);
    }
    if let Some(encoding) = encoding.filter(|encoding| !encoding.is_identity()) {
        let decoded = blocking(
            Workers::Threads,
            move || Ok(encoding.decode(body, max_body)),
        )
        .await?;
        body = decoded.map_err(|error| undecodable(&error, origin, handling))?;
    }
    Ok(Response {
        status: response.status().as_u16(),
        headers,
        body: secrets.mask(&body),
    })
}

/// Decompresses a scripted response if a live one would be.
pub fn decode_scripted(
    mut response: Response,
    request: &CheckedRequest,
    handling: &Handling,
) -> Result<Response, CallError> {
    let headers = response.headers.iter();
    let listed = headers.filter(|header| CONTENT_ENCODING == *header.name);
    let encoding = Encoding::parse(listed.map(|header| &header.value));
    if let Some(encoding) = encoding.filter(|_| handling.options.decompress) {
        let decoded = encoding.decode(response.body, handling.max_bytes);
        response.body = decoded.map_err(|error| undecodable(&error, &request.origin, handling))?;
    }
    Ok(response)
}

fn undecodable(error: &DecodeError, origin: &Origin, handling: &Handling) -> CallError {
    match error {
        DecodeError::TooLarge => too_large(origin, handling),
        DecodeError::Invalid(reason) => {
            failed(origin, &format!("cannot decompress the body: {reason}"))
        }
    }
}

fn too_large(origin: &Origin, handling: &Handling) -> CallError {
    CallError::new(
        ErrorKind::ResponseTooLarge,
        format!(
            "the response from {origin} exceeds the job's host-call-bytes limit of {} bytes",
            handling.max_bytes
        ),
    )
}
