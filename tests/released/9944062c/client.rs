//! Uses the public items that the client library of `9944062c` added to that of `4b966fbe`. The
//! test is that this file compiles. Never edit it to fix a compile error; fix the library.

use std::time::{Duration, SystemTime};

use anneal_client::{
    Client, ClientBuilder, ConfigurationPlan, ConfigurationRequest, Error, FlowHandle, FlowOutcome,
    NewToken, PlanOptions, Preview, RequestId, SharedToken, StackName, Submission, SubmitOptions,
    Text, TokenError, Wait, v1,
    worker::{Context, Failed, Step},
};

/// Calls every new method.
pub(crate) async fn program(builder: ClientBuilder) -> Result<(), Error> {
    let token: Result<SharedToken, TokenError> = SharedToken::new(NewToken::generate().text());
    let token = token.expect("a generated token is valid");
    let _: Result<(), TokenError> = token.replace("renewed");
    let client: Client = builder.shared_token(token).build()?;
    client.renew_open_calls().await;
    let _: Vec<v1::LoginIssuer> = client.login_issuers().await?;
    let (id, stack) = (RequestId::fresh(), StackName::new("web"));
    plans(&client, &id, &stack).await?;
    configurations(&client, &id, &stack).await?;
    reviews(&client, &id).await?;
    namespaces(&client, &id).await?;
    step();
    flows(&client, &id, stack).await
}

async fn plans(client: &Client, id: &RequestId, stack: &StackName) -> Result<(), Error> {
    let mut options = PlanOptions::from(SubmitOptions::default());
    options.submit.adopt = true;
    options.refresh = true;
    options.replace = vec!["page".to_owned()];
    options.to_revision = Some(1);
    for change in [
        Submission::delete(stack.clone()),
        Submission::rollback(stack.clone()),
    ] {
        let _: Preview = client.plan(&change, &options).await?;
        let _: v1::SubmitReply = client.apply(&change, &options).await?;
        let _: v1::CreateReviewRequest = change.review_request(&options);
    }
    let _: v1::CheckReply = client.detect_drift(stack).await?;
    let held: Vec<v1::HeldAction> = client.list_held(stack).await?;
    let _: v1::ChangeReply = client.approve(id, stack, &held).await?;
    Ok(())
}

async fn configurations(client: &Client, id: &RequestId, stack: &StackName) -> Result<(), Error> {
    let mut request = ConfigurationRequest::new(stack, v1::Configuration::default());
    request.header.refresh = true;
    request.files = vec![Text::decoded("main.tf", "")];
    request.terraform_state = Some(Text::new("terraform.tfstate", "{}"));
    let _: (StackName, v1::CreateReviewRequest) = (request.stack(), request.review_request());
    let plan: ConfigurationPlan = client.plan_configuration(&request).await?;
    let _: (&v1::PreviewSummary, &[u8], &[u8]) = (&plan.summary, &plan.document, &plan.record);
    let _: v1::SubmitReply = client.apply_configuration(id, &request, &plan).await?;
    Ok(())
}

async fn reviews(client: &Client, id: &RequestId) -> Result<(), Error> {
    let _: Vec<v1::Review> = client.list_reviews(Some("team")).await?;
    let (create, show) = <(v1::CreateReviewRequest, v1::ShowReviewRequest)>::default();
    let _: v1::ReviewDetails = client.create_review(id, create).await?;
    let _: v1::ReviewDetails = client.show_review(show).await?;
    let (decision, apply) = <(v1::DecideReviewRequest, v1::ApplyReviewRequest)>::default();
    let _: v1::Review = client.approve_review(id, decision.clone()).await?;
    let _: v1::Review = client.reject_review(id, decision).await?;
    let _: v1::SubmitReply = client.apply_review(id, apply).await?;
    Ok(())
}

async fn namespaces(client: &Client, id: &RequestId) -> Result<(), Error> {
    let (policy, webhook) = <(v1::SetPolicyRequest, v1::AddWebhookRequest)>::default();
    let _: v1::PolicyChangeReply = client.set_policy(id, policy).await?;
    let _: v1::PolicyChangeReply = client.unset_policy(id, "team").await?;
    let _: v1::NamespaceInfo = client.get_namespace("team").await?;
    let _: Vec<v1::NamespaceInfo> = client.list_namespaces().await?;
    let _: Vec<v1::SecretInfo> = client.list_secrets("team").await?;
    let _: Vec<v1::WebhookInfo> = client.list_webhooks("team").await?;
    let _: v1::TestWebhookReply = client.test_webhook("team", "chat").await?;
    let _: [v1::ChangeReply; 4] = [
        client.set_secret(id, "team", "KEY", "value").await?,
        client.delete_secret(id, "team", "KEY").await?,
        client.add_webhook(id, webhook).await?,
        client.remove_webhook(id, "team", "chat").await?,
    ];
    Ok(())
}

async fn flows(client: &Client, id: &RequestId, stack: StackName) -> Result<(), Error> {
    let second = Duration::from_secs(1);
    let _: [Wait; 3] = [
        Wait::sleep(second).after("order"),
        Wait::until(SystemTime::now()),
        Wait::signal("paid").timeout(second).or(0).following("sent"),
    ];
    let payload = serde_json::Value::Null;
    let _: v1::ChangeReply = client.signal_stack(id, &stack, "paid", &payload).await?;
    let flow: FlowHandle = client.attach(stack).await?;
    let _: v1::Stack = flow.status().await?;
    flow.signal("paid", 1).await?;
    let _: bool = flow.cancel().await?;
    let _: Option<Box<v1::Stack>> = match flow.wait().await? {
        FlowOutcome::Completed(stack) | FlowOutcome::Failed(stack) => Some(stack),
        FlowOutcome::Undone => None,
        _ => None,
    };
    Ok(())
}

fn step() {
    type Object = serde_json::Map<String, serde_json::Value>;
    let step = Step::new(|context: Context, arguments: Object| async move {
        context.record_partial(&arguments)?;
        Err::<Object, _>(Failed::pending("not ready", Duration::from_secs(1)))
    });
    drop(step.stateless().concurrency(2).hold_when_lost());
}
