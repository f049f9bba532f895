//! Tests which files of a Terraform configuration the client sends.

use anneal_client::{
    Client, ConfigurationPlan, ConfigurationRequest, RequestId, StackName, Text, v1,
};
use prost::Message as _;
use tonic::{Code, Status};

use crate::fake::{FakeMember, Script};

const BYTES: usize = 100_000;

/// Applies a configuration with one file, and returns how many of its bytes each attempt has sent.
async fn sent_bytes(script: Script) -> Vec<usize> {
    let member = FakeMember::start(script).await;
    let mut request = ConfigurationRequest::new(&StackName::new("s"), Default::default());
    request.files.push(Text::new("app.zip", vec![0; BYTES]));
    let (id, plan) = (RequestId::fresh(), ConfigurationPlan::default());
    let client = Client::connect(&member.address).unwrap();
    client
        .apply_configuration(&id, &request, &plan)
        .await
        .unwrap();
    let seen = member.script.lock().unwrap().seen_texts.clone();
    let sizes = seen.into_iter().filter(|(name, _)| name == "app.zip");
    sizes.map(|(_, bytes)| bytes).collect()
}

#[tokio::test]
async fn all_files_are_sent_if_the_lookup_of_stored_files_fails() {
    assert_eq!(sent_bytes(Script::default()).await, [BYTES]);
}

#[tokio::test]
async fn omitted_file_is_sent_if_the_stack_no_longer_stores_it() {
    let detail = v1::ErrorDetail {
        reason: "file_not_stored".to_owned(),
        ..Default::default()
    };
    let refusal = Status::with_details(Code::FailedPrecondition, "", detail.encode_to_vec().into());
    let script = Script {
        stores_files: true,
        submit: [refusal].into(),
        ..Script::default()
    };
    assert_eq!(sent_bytes(script).await, [0, BYTES]);
}

#[tokio::test]
async fn credentials_are_not_sent_if_an_endpoint_lies_beyond_loopback_without_tls() {
    let member = FakeMember::start(Script::default()).await;
    let mut request = ConfigurationRequest::new(&StackName::new("s"), Default::default());
    request.credentials = Some(v1::PassedCredentials {
        names: Some(v1::PassedNames::default()),
        ..Default::default()
    });
    let (id, plan) = (RequestId::fresh(), ConfigurationPlan::default());
    let client = Client::connect(&format!("{},member.invalid:7400", member.address)).unwrap();
    let refused = client.apply_configuration(&id, &request, &plan).await;
    let error = refused.unwrap_err().to_string();
    assert!(error.contains("only over TLS"), "{error}");
    assert!(member.script.lock().unwrap().seen_texts.is_empty());

    let client = Client::connect(&member.address).unwrap();
    let applied = client.apply_configuration(&id, &request, &plan).await;
    applied.unwrap();
}
