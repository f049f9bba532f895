//! Tests for the directories of stacks in the web UI, and for the search of resources.

use std::fs;

use super::fixture::{BrowserFixture, DESKTOP, HEALTHY};

const NAMES: &str = ".rows .row-title a";
const HEADINGS: &str = ".rows .folder-heading a";
const SEARCH: &str = "Search by name, tag or reason";

/// Applies three roots of the repository `infra`, and a template.
async fn repository() -> BrowserFixture {
    let fixture = BrowserFixture::new(DESKTOP).await;
    let top = fixture.cluster.dir().join("checkout");
    fs::create_dir_all(top.join(".git")).unwrap();
    let remote = "[remote \"origin\"]\nurl = https://git.example/acme/infra.git\n";
    fixture.write("checkout/.git/config", remote);
    for root in ["prod/db", "prod/eu/web", "dev/queue"] {
        fs::create_dir_all(top.join(root)).unwrap();
        let configuration = "resource \"terraform_data\" \"main\" {}";
        fixture.write(&format!("checkout/{root}/main.tf"), configuration);
        fixture.anneal(&format!("apply ./checkout/{root} --yes"));
    }
    fixture.declare("up blog", HEALTHY);
    fixture
}

#[tokio::test(flavor = "multi_thread")]
async fn stacks_are_grouped_by_folder_and_show_their_directory() {
    let fixture = repository().await;
    let browser = &fixture.browser;
    let folders = ["infra/dev", "infra/prod", "infra/prod/eu", "No directory"];
    browser.wait_for_texts(HEADINGS, &folders).await;
    let all = ["queue", "db", "web", "blog"];
    browser.wait_for_texts(NAMES, &all).await;
    assert!(!browser.text().await.contains("tf-"));

    browser.choose("Folder", "infra/prod").await;
    browser.wait_for_texts(NAMES, &["db", "web"]).await;
    browser.press("infra/prod/eu").await;
    browser.wait_for_texts(NAMES, &["web"]).await;
    browser.press("web").await;
    let place = ["infra/prod/eu/web"];
    browser.wait_for_texts(".place", &place).await;

    fixture.visit("stacks").await;
    browser.fill(SEARCH, "dev/qu").await;
    browser.wait_for_texts(NAMES, &["queue"]).await;

    // Scripts find the released columns where they were, before the directory.
    let listing = fixture.cluster.anneal().ok(&["stack", "list"]).out;
    let rows = listing
        .lines()
        .map(|row| Vec::from_iter(row.split_whitespace()));
    let rows = Vec::from_iter(rows);
    assert_eq!(rows[0][5..], ["TOTAL", "REASON", "DIRECTORY"]);
    assert_eq!(rows[2][..2], ["db", "converged"]);
    assert_eq!(rows[2].last(), Some(&"infra/prod/db"));
    fixture.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn search_finds_resources_by_id_and_type() {
    let fixture = repository().await;
    let browser = &fixture.browser;
    browser.fill(SEARCH, "terraform_data").await;
    browser.wait_for_text("3 matching resources").await;

    let resources = fixture.cluster.anneal().json(&["stack", "resources", "db"]);
    let resources = resources.unwrap();
    let id = resources[0]["physical_id"].as_str().unwrap();
    browser.fill(SEARCH, id).await;
    browser.wait_for_texts(".found td code", &[id]).await;
    browser.wait_for_text_in(".found", "infra/prod/db").await;
    browser.press("terraform_data.main").await;
    let resource = ["terraform_data.main"];
    browser.wait_for_texts("#resource", &resource).await;
    browser.wait_for_texts(".place", &["infra/prod/db"]).await;
    fixture.finish().await;
}
