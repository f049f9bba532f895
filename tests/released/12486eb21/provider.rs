//! Uses the trait methods and names that the provider API of `12486eb21` added to that of
//! `0912fdda`. The test is that this file compiles. Never edit it to fix a compile error; fix the
//! library.

use anneal_provider::{Failure, PlanRequest, PlanResponse, Provider, Values};
use bytes::Bytes;

/// Calls every new method.
pub(crate) async fn program(
    provider: &dyn Provider,
    request: PlanRequest<'_>,
    declared: &Values,
) -> Result<PlanResponse, Failure> {
    let editor = provider.delete_editor();
    if let Some(edited) = editor.and_then(|editor| editor.edit(&[], false, declared)) {
        let _: (Bytes, Option<bool>) = (edited.private, edited.follows_edit);
    }
    provider.plan(request).await
}
