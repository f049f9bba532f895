//! Tests that programs written against an earlier release, which embed a member, still compile and
//! run.

#[path = "../../../tests/released/members.rs"]
mod members;

use members::{
    embedding_0_1_1, embedding_0_3_0, embedding_0_4_0, provider_0_1_1, provider_0_2_0,
    provider_0_3_0, provider_0_4_0,
};

// These items only have to compile.
const _: &dyn anneal_provider::Provider = &provider_0_2_0::Custom;
const _: &dyn anneal_provider::Provider = &provider_0_3_0::Custom;
const _: fn(&mut anneal_node::Config) = embedding_0_3_0::configure;
const _: fn(&mut anneal_node::Config) = embedding_0_4_0::configure;
const _: () = {
    let _ = provider_0_4_0::program;
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn custom_providers_written_for_0_1_1_still_converge() {
    let directory = tempfile::tempdir().unwrap();
    let texts = provider_0_1_1::run(directory.path()).await.unwrap();
    assert_eq!(texts, ["hello", "hello"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn embedding_program_written_for_0_1_1_still_runs() {
    let directory = tempfile::tempdir().unwrap();
    let steps = embedding_0_1_1::run(directory.path()).await.unwrap();
    let expected = [
        "no member",
        "invalid key",
        "0 previous addresses",
        "0 stacks, old data retained: true",
    ];
    assert_eq!(steps, expected);
}
