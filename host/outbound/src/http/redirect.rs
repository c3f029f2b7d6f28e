//! Applies the rules for redirects, whether the host follows them or the plugin's library does.

use std::sync::{Mutex, PoisonError};

use aedile_engine::wit::{CallError, ErrorKind};
use reqwest::{StatusCode, Url};

use super::request::{CheckedRequest, Chooser};
use super::secret::Secrets;

/// The path that a plugin sees in place of one that would reveal a secret.
const HIDDEN_PATH: &str = "/***";

/// A redirect that is safe to follow if its origin is listed.
pub(super) struct Redirect {
    pub(super) next: CheckedRequest,
    /// The target as the plugin may see it.
    pub(super) shown: Url,
}

impl Redirect {
    pub(super) fn new(
        mut request: CheckedRequest,
        status: StatusCode,
        location: &str,
        secrets: &Secrets,
    ) -> Result<Self, CallError> {
        let from = request.origin.clone();
        request.redirect(status, location)?;
        let has_secret = secrets.mask_text(location) != location;
        if has_secret && request.chooser == Chooser::OtherOrigin {
            return Err(CallError::new(
                ErrorKind::Denied,
                format!("{from} redirects to another origin with a secret in the URL"),
            ));
        }
        let mut shown = request.url.clone();
        shown.set_fragment(None);
        // A relative target keeps part of the previous path, which may have been hidden.
        let mut root = shown.clone();
        root.set_path(HIDDEN_PATH);
        root.set_query(None);
        let inherits_path = root
            .join(location)
            .is_ok_and(|url| url.path() != shown.path());
        let inherits_secret = inherits_path
            && (secrets.url.is_some() || secrets.mask_text(shown.as_str()) != shown.as_str());
        if has_secret || inherits_secret {
            shown = root;
        }
        Ok(Self {
            next: request,
            shown,
        })
    }

    pub(super) fn is_hidden(&self) -> bool {
        self.shown.path() == HIDDEN_PATH
    }
}

/// How far a plugin has got with a redirect that the host returned to it.
enum Progress {
    Returned(Redirect),
    /// Only a retry of the same request still belongs to the redirect.
    Followed(Redirect),
}

impl Progress {
    /// The redirect, if `request` follows it.
    fn followed_by(self, request: &CheckedRequest) -> Option<Redirect> {
        match self {
            // Libraries respell URLs, and that must not earn a request its secret headers.
            Self::Returned(mut redirect) if redirect.next.chooser == Chooser::OtherOrigin => {
                if !redirect.is_hidden() {
                    redirect.shown = request.url.clone();
                }
                redirect.next.method = request.method.clone();
                (request.origin == redirect.next.origin).then_some(redirect)
            }
            Self::Returned(redirect) | Self::Followed(redirect) => {
                let is_same =
                    request.url == redirect.shown && request.method == redirect.next.method;
                is_same.then_some(redirect)
            }
        }
    }
}

/// The redirect that a tick received last.
#[derive(Default)]
pub struct LastRedirect(Mutex<Option<Box<Progress>>>);

impl LastRedirect {
    pub(super) fn set(&self, redirect: Redirect) {
        self.replace(Some(Progress::Returned(redirect)));
    }

    /// Treats a request for the target as the next hop. Any other request ends the chain.
    pub(super) fn resume(&self, request: &mut CheckedRequest) {
        let Some(redirect) = self
            .replace(None)
            .and_then(|redirect| redirect.followed_by(request))
        else {
            return;
        };
        request.chooser = redirect.next.chooser;
        if redirect.is_hidden() && request.url == redirect.shown {
            request.url = redirect.next.url.clone();
        }
        self.replace(Some(Progress::Followed(redirect)));
    }

    fn replace(&self, progress: Option<Progress>) -> Option<Box<Progress>> {
        let mut last = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        std::mem::replace(&mut *last, progress.map(Box::new))
    }
}

/// Any part of a URL can be a secret.
impl std::fmt::Debug for LastRedirect {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("LastRedirect")
            .finish_non_exhaustive()
    }
}
