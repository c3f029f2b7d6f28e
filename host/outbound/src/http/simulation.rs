//! Lets a simulation answer the plugins' requests.

use std::cell::RefCell;
use std::rc::Rc;

use aedile_clock::SharedClock;
use futures_util::future::BoxFuture;
use reqwest::{Request, Response};

/// Answers a request of the process that has this clock. `None` is a connection that has failed.
pub type Receiver = Rc<dyn Fn(&SharedClock, &Request) -> BoxFuture<'static, Option<Response>>>;

thread_local! {
    static RECEIVER: RefCell<Option<Receiver>> = const { RefCell::new(None) };
}

/// Sets or removes the receiver of all requests that this thread sends.
pub fn route(receiver: Option<Receiver>) {
    RECEIVER.set(receiver);
}

pub(super) fn send(
    clock: &SharedClock,
    request: &Request,
) -> Option<BoxFuture<'static, Option<Response>>> {
    let receiver = RECEIVER.with_borrow(Clone::clone)?;
    Some(receiver(clock, request))
}
