//! Tests that programs written against an earlier release, which embed a member, still compile and
//! run.

#[path = "../../../tests/released/4b966fbe/embedding.rs"]
mod embedding_4b966fbe;
#[path = "../../../tests/released/4b966fbe/provider.rs"]
mod provider_4b966fbe;
#[path = "../../../tests/released/9944062c/provider.rs"]
mod provider_9944062c;

// This provider only has to compile.
const _: &dyn anneal_provider::Provider = &provider_9944062c::Custom;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn custom_providers_written_for_4b966fbe_still_converge() {
    let directory = tempfile::tempdir().unwrap();
    let texts = provider_4b966fbe::run(directory.path()).await.unwrap();
    assert_eq!(texts, ["hello", "hello"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn embedding_program_written_for_4b966fbe_still_runs() {
    let directory = tempfile::tempdir().unwrap();
    let steps = embedding_4b966fbe::run(directory.path()).await.unwrap();
    let expected = [
        "no member",
        "invalid key",
        "0 previous addresses",
        "0 stacks, old data retained: true",
    ];
    assert_eq!(steps, expected);
}
