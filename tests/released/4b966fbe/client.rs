//! Uses every public item that the client library of `4b966fbe` added to that of `ece02ab`. The
//! test is that this file compiles. Never edit it to fix a compile error; fix the library.

use std::time::Duration;

use anneal_client::{
    Client, ClientBuilder, Ended, Error, From, More, NewToken, Pages, Preview, Read, Refusal,
    RequestId, ResourceName, StackName, Submission, Text, TokenError, chunks, v1,
    worker::{Context, Failed, Serving, Step, Worker},
};

/// Calls every new method.
pub(crate) async fn program(builder: ClientBuilder) -> Result<(), Error> {
    let token = NewToken::draw();
    let builder: Result<ClientBuilder, TokenError> = builder.by("ci").trace("").token(token.text());
    let client: Client = builder.expect("a drawn token is valid").build()?;
    let (id, stack) = (RequestId::fresh(), StackName::new("web"));
    access(&client, &id, &token).await?;
    cluster(&client, &id).await?;
    submissions(&client, &stack).await?;
    stacks(&client, &id, &stack).await?;
    resources(&client, &id, &ResourceName::new(stack, "page")).await?;
    worker(&client).await
}

async fn access(client: &Client, id: &RequestId, token: &NewToken) -> Result<(), Error> {
    let _: v1::WhoAmIReply = client.who_am_i().await?;
    let _: v1::SignInReply = client.sign_in().await?;
    let _: v1::ListAccessReply = client.access(false).await?;
    let (grants, lifetime) = (vec![v1::Grant::default()], Some(Duration::from_secs(60)));
    let _: [v1::ChangeReply; 3] = [
        client
            .create_token(id, token, "ci", grants, lifetime)
            .await?,
        client.revoke_token(id, &token.id).await?,
        client.revoke_certificate(id, Default::default()).await?,
    ];
    let _: fn(&Refusal) -> bool = Refusal::is_not_implemented;
    let _ = (TokenError, format!("{:?}", token.clone()));
    Ok(())
}

async fn cluster(client: &Client, id: &RequestId) -> Result<(), Error> {
    let _: bool = client.clear_alarm("disk", 1).await?;
    let _: Pages<v1::AuditEntry> = client.audit(Some("default"), "web");
    let _: v1::UpgradeReply = client.upgrade().await?;
    let _: [v1::MemberVerbReply; 2] = [
        client.drain_member(Default::default()).await?,
        client.undrain_member(Default::default()).await?,
    ];
    let _: Option<Vec<u8>> = client.backup().await?.next().await?;
    let _: [v1::ChangeReply; 2] = [
        client.pause_cluster(id).await?,
        client.resume_cluster(id).await?,
    ];
    Ok(())
}

async fn submissions(client: &Client, stack: &StackName) -> Result<(), Error> {
    let up = Submission::up(stack.clone(), "web.yaml", "{}");
    let more = More {
        imports: vec![("page".to_owned(), "/srv/page".to_owned())],
        adopt: false,
        tags: Some(vec!["shop".to_owned()]),
        keep_absent: false,
        clear_parameters: vec!["size".to_owned()],
        is_export: false,
    };
    let _: v1::SubmitReply = client.submit_with(&up, &more).await?;
    let _: Preview = client.preview_with(&up, &More::default()).await?;
    let _: Ended = client.converge(&up).await?;
    let texts = vec![(Default::default(), Text::new("web.yaml", "{}"))];
    drop(chunks(v1::SubmitHeader::default(), texts));
    client.watch(stack, From::Now, false).begin().await
}

async fn stacks(client: &Client, id: &RequestId, stack: &StackName) -> Result<(), Error> {
    let read = Read::default();
    let _: Vec<u8> = client.export_stack(stack, read).await?;
    let _: Vec<v1::Snapshot> = client.snapshots(stack, read).await?;
    let _: Pages<v1::Stack> = client.find_stacks(v1::ListStacksRequest::default());
    let _: Pages<v1::Revision> = client.history(stack, read);
    let _: [v1::ChangeReply; 5] = [
        client.suspend(id, stack).await?,
        client.take_snapshot(id, stack, "before").await?,
        client.restore_snapshot(id, stack, "1").await?,
        client.delete_snapshot(id, stack, "1").await?,
        client.abandon_stack(id, stack, Some(3)).await?,
    ];
    Ok(())
}

async fn resources(client: &Client, id: &RequestId, page: &ResourceName) -> Result<(), Error> {
    let read = Read::default();
    let _: v1::CheckReply = client.preview_import(page, "/srv/page").await?;
    let _: v1::LogsReply = client.resource_logs(page, read, "", true).await?;
    let _: v1::MetadataReply = client.resource_metadata(page, read).await?;
    let _: [v1::ChangeReply; 4] = [
        client.mark_resource(id, page, true, "slow").await?,
        client.import_resource(id, page, "/srv/page").await?,
        client.signal_resource(id, page, "1", "{}").await?,
        client.clear_hook(id, page, "pre-create").await?,
    ];
    client.restart_resource(page).await
}

async fn worker(client: &Client) -> Result<(), Error> {
    type Object = serde_json::Map<String, serde_json::Value>;
    let second = Duration::from_secs(1);
    let step = Step::new(move |context: Context, arguments: Object| async move {
        let _: [&str; 4] = [
            context.key(),
            context.stack(),
            context.resource(),
            context.object(),
        ];
        let _: u64 = context.token();
        context.log("creating");
        context.made(&arguments)?;
        context.clone().cancelled().await;
        std::fs::metadata("/")?;
        Err::<Object, _>(Failed::try_again("busy").after(second))
    })
    .undo(|_, _: Object| async { Err(Failed::give_up("in use")) })
    .read(|_, _: Object, created: Option<Object>| async { Ok(created) })
    .change(|_, _: Object, created: Object| async { Ok(created) })
    .about("An invoice.")
    .secret(&["card"])
    .timeout(second)
    .at_a_time(2)
    .ask_when_lost();
    let worker = Worker::named("billing").capacity(4).label("zone", "north");
    let mut serving: Serving = worker.step("shop::Invoice", step).serve(client).await?;
    let error: Error = serving.refused().await;
    serving.leave().await;
    Err(error)
}
