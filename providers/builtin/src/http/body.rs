//! An HTTP request body that refuses to be sent after the provider call's lease or deadline has
//! expired.
//!
//! The process can be suspended while connecting. Its lease may then expire, and another engine may
//! repeat the create. Sending the original request afterwards would create a duplicate. Checking
//! the lease just before writing the body minimizes this race, which only fencing tokens can
//! eliminate.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};

use anneal_provider_core::call::CallContext;

pub(super) struct ExpiringBody {
    unsent: Option<Bytes>,
    call: CallContext,
}

impl ExpiringBody {
    pub(super) fn new(content: String, call: &CallContext) -> Self {
        Self {
            unsent: Some(content.into()),
            call: call.clone(),
        }
    }
}

impl Body for ExpiringBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        Poll::Ready(self.unsent.take().map(|content| {
            if self.call.may_act() {
                Ok(Frame::data(content))
            } else {
                Err(io::Error::other("the call expired before it was sent"))
            }
        }))
    }

    fn is_end_stream(&self) -> bool {
        self.unsent.is_none()
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.unsent.as_ref().map_or(0, Bytes::len) as u64)
    }
}
