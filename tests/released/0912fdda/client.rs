//! Uses the public items that the client library of `0912fdda` added to that of `9944062c`. The
//! test is that this file compiles. Never edit it to fix a compile error; fix the library.

use anneal_client::{
    Client, ConfigurationPlan, Error, PlanOptions, RequestId, StackName, snapshot_stack, v1,
};

/// Calls every new method, and uses every new field.
pub(crate) async fn program(
    client: &Client,
    plan: &ConfigurationPlan,
    options: &mut PlanOptions,
) -> Result<(), Error> {
    let (id, stack) = (RequestId::fresh(), StackName::new("web"));
    let _: String = client.cluster_id().await?;
    let settings = v1::ClusterConfiguration::default();
    let _: v1::ClusterConfiguration = client.configure_cluster(settings).await?;
    let _: v1::ForgetHostPreview = client.preview_forget_host("host-a").await?;
    let _: Vec<v1::ProviderType> = client.provider_types_in("team", Some("Type")).await?;
    let secrets = [("KEY".to_owned(), "value".to_owned())];
    let _: v1::ChangeReply = client.set_secrets(&id, "team", &secrets).await?;

    let _: v1::Stack = client.stack_status(&stack).await?;
    let _: Option<v1::Event> = client.newest_event(&stack).await?;
    let _: serde_json::Value = client.applied_properties(&stack, "page").await?;
    let _: String = snapshot_stack("1");

    let _: &[v1::PreviewResource] = &plan.resources;
    let _: &[u8] = &plan.show_json;
    let _: &[u8] = &plan.messages;
    options.template_link = Some(v1::TemplateLink::default());
    Ok(())
}
