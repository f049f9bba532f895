//! Tests that programs written against an earlier release, which embed a member with custom
//! providers, still compile and run.

#[path = "../../../tests/released/4b966fbe/provider.rs"]
mod provider_4b966fbe;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn custom_providers_written_for_4b966fbe_still_converge() {
    let directory = tempfile::tempdir().unwrap();
    let texts = provider_4b966fbe::run(directory.path()).await.unwrap();
    assert_eq!(texts, ["hello", "hello"]);
}
