//! Uses the public items that the client library of `12486eb21` added to that of `0912fdda`. The
//! test is that this file compiles. Never edit it to fix a compile error; fix the library.

use anneal_client::{
    Client, ClientBuilder, ConfigurationPlan, ConfigurationRequest, Error, PlanOptions, Read,
    RequestId, ResourceName, v1,
};
use bytes::Bytes;
use tokio::sync::watch;

/// Calls every new method, and uses every new field.
pub(crate) async fn program(
    builder: ClientBuilder,
    client: &Client,
    resource: &ResourceName,
    request: &mut ConfigurationRequest,
    plan: &ConfigurationPlan,
    options: &mut PlanOptions,
) -> Result<(), Error> {
    let id = RequestId::fresh();
    let stack = &resource.stack;
    let _: ClientBuilder = builder.note(v1::ChangeNote::default());
    let _: Client = client.with_plan_progress(watch::Sender::new(v1::PlanProgress::default()));

    request.credentials = Some(v1::PassedCredentials::default());
    let _: Bytes = client.complete_plan_json(request, plan).await?;
    let _: &v1::GeneratedFilesReply = &plan.files;
    let _: v1::GeneratedFilesReply = client.generated_files(stack, vec![Bytes::new()]).await?;
    let logs = v1::ProviderLogsRequest::default();
    let _: v1::ProviderLogsReply = client.provider_logs(&logs).await?;

    let tainted = client.resolve_resource_as_tainted(&id, resource, 1, "id");
    let _: v1::ChangeReply = tainted.await?;
    let _: v1::ChangeReply = client.stop_revision(&id, stack, 1).await?;
    let _: Option<Vec<v1::Redefinition>> = client.redefined_after(stack, 1).await?;
    let plans = client.revision_plans(stack, Read::default(), v1::HistoryRequest::default());
    let _: Option<Vec<v1::Revision>> = plans.await?;

    options.restores = true;
    options.is_auto_approved = true;
    options.is_for_viewers = true;
    options.stored_source = true;
    options.downstream = Some(v1::Downstream::default());
    Ok(())
}
