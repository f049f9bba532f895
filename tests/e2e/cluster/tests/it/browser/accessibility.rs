//! Tests for keyboard navigation, screen readers, dark mode, small screens and escaping of
//! user-supplied text.

use anneal_test_harness::{Browser, ENTER, TAB};
use serde_json::json;

use super::fixture::{BLOCKED, BrowserFixture, DESKTOP, HEALTHY, PHONE};

/// WebDriver's code points for the Down and Escape keys.
pub(super) const DOWN: char = '\u{e015}';
const ESCAPE: char = '\u{e00c}';
/// Upper bound on the number of tab stops on any page.
const MAX_TAB_STOPS: usize = 60;

/// Every page of the web UI, as `(path, text that appears once the page has loaded)`.
///
/// The number of pages exceeds the browser's limit on connections per host.
const PAGES: [(&str, &str); 10] = [
    ("stacks", "failed: net"),
    ("new", "No problems"),
    ("cluster", "create shop"),
    ("stacks/default/shop", "Blocks 1 other resource"),
    (
        "stacks/default/shop/resource/long",
        "Desired and actual state",
    ),
    ("stacks/default/shop/resources", "3 resources found"),
    (
        "stacks/default/shop/events",
        "was not found or is not executable",
    ),
    ("stacks/default/shop/outputs", "Download"),
    ("stacks/default/shop/revisions", "current"),
    ("stacks/default/shop/change", "Add files"),
];

/// Script that returns the page's background luminance (0 to 1) and all text with a contrast ratio
/// below the WCAG minimum of 4.5:1.
const CONTRAST: &str = "
    const paint = new OffscreenCanvas(1, 1).getContext('2d', { willReadFrequently: true });
    const light = colours => {
        for (paint.fillStyle of colours) paint.fillRect(0, 0, 1, 1);
        const [r, g, b] = [...paint.getImageData(0, 0, 1, 1).data].map(it => it / 255)
            .map(it => it <= 0.04045 ? it / 12.92 : ((it + 0.055) / 1.055) ** 2.4);
        return 0.2126 * r + 0.7152 * g + 0.0722 * b;
    };
    const grounds = it => it ? [...grounds(it.parentElement), getComputedStyle(it).backgroundColor] : [];
    const hasText = it => it.checkVisibility() && [...it.childNodes].some(node => node.nodeValue?.trim());
    const isFaint = it => {
        const both = [light(grounds(it)) + 0.05, light([getComputedStyle(it).color]) + 0.05];
        return Math.max(...both) / Math.min(...both) < 4.5;
    };
    const faint = [...document.body.querySelectorAll('*')].filter(hasText).filter(isFaint);
    return [Math.round(light(grounds(document.body))), faint.map(it => it.textContent)]";

/// Returns the role and accessible name of every element that needs a name for screen readers.
async fn accessible_names(browser: &Browser) -> Vec<(String, String)> {
    let named = [
        "button",
        "link",
        "textbox",
        "searchbox",
        "combobox",
        "checkbox",
        "image",
        "heading",
        "navigation",
        "dialog",
    ];
    let tree = browser
        .devtools("Accessibility.getFullAXTree", json!({}))
        .await;
    let nodes = tree["nodes"].as_array().expect("a list").iter();
    nodes
        .map(|node| ["role", "name"].map(|it| node[it]["value"].as_str().unwrap_or_default()))
        .filter(|[role, _]| named.contains(role))
        .map(|[role, name]| (role.to_owned(), name.to_owned()))
        .collect()
}

/// Asserts that the page and its dialog fit the screen, that all controls have names, and that all
/// text has sufficient contrast in both themes.
pub(super) async fn assert_accessible_on_phone(browser: &Browser, page: &str) {
    let overflow = "const it = document.querySelector('dialog');
        return [document.documentElement.scrollWidth, it ? it.scrollWidth - it.clientWidth : 0]";
    assert_eq!(browser.run(overflow).await, json!([PHONE.0, 0]), "{page}");
    let elements = accessible_names(browser).await;
    assert!(
        !elements.is_empty() && elements.iter().all(|(_, name)| !name.is_empty()),
        "{page}: {elements:?}"
    );
    for (scheme, light) in [("light", 1), ("dark", 0)] {
        let media = json!({ "features": [{ "name": "prefers-color-scheme", "value": scheme }] });
        browser.devtools("Emulation.setEmulatedMedia", media).await;
        assert_eq!(
            browser.run(CONTRAST).await,
            json!([light, []]),
            "{page}, {scheme}"
        );
    }
}

pub(super) async fn tab_to(browser: &Browser, selector: &str) {
    let is_focused = format!("return document.activeElement.matches({})", json!(selector));
    browser.wait_for_text_in(selector, "").await;
    for _ in 0..MAX_TAB_STOPS {
        browser.keys(&[TAB]).await;
        if browser.run(&is_focused).await == true {
            return;
        }
    }
    panic!("the Tab key does not reach {selector}");
}

#[tokio::test(flavor = "multi_thread")]
async fn every_page_fits_phone_and_has_labels_and_sufficient_contrast() {
    let fixture = BrowserFixture::new(PHONE).await;
    let (browser, word) = (&fixture.browser, "x".repeat(200));
    let long = format!(
        "  long: {{ type: OS::Heat::Value, properties: {{ value: {word} }} }}\ndescription: {word}\noutputs: {{ long: {{ value: {word} }} }}"
    );
    fixture.submit("shop", &format!("{BLOCKED}{long}"));
    for (page, last) in PAGES {
        fixture.visit(page).await;
        browser.wait_for_text(last).await;
        assert_accessible_on_phone(browser, page).await;
    }
    fixture.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn held_actions_and_plans_fit_phone_and_have_labels_and_sufficient_contrast() {
    let fixture = BrowserFixture::new(PHONE).await;
    let browser = &fixture.browser;
    fixture.declare_held("shop");
    fixture.visit("stacks/default/shop").await;
    browser.wait_for_text("2 actions need approval").await;
    assert_accessible_on_phone(browser, "held actions").await;
    for (button, last) in [("Review…", "Select all"), ("Plan…", "2 stateful objects")] {
        browser.press(button).await;
        browser.wait_for_text_in("dialog", last).await;
        assert_accessible_on_phone(browser, button).await;
        browser.press("Dismiss").await;
    }
    fixture.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn keyboard_and_screen_reader_can_reach_failure_cause() {
    let fixture = BrowserFixture::new(DESKTOP).await;
    let browser = &fixture.browser;
    fixture.declare("up blog", HEALTHY);
    fixture.declare("up mail", HEALTHY);
    fixture.submit("shop", BLOCKED);
    fixture.visit("stacks?order=name").await;
    tab_to(browser, ".rows a").await;
    browser.keys(&[DOWN]).await;
    fixture.anneal("stack delete blog");
    browser.wait_for_texts(".rows a", &["mail", "shop"]).await;
    browser.wait_for_texts(":focus", &["mail"]).await;
    browser.keys(&[DOWN, ENTER]).await;
    browser.wait_for_texts("h1:focus", &["shop"]).await;

    tab_to(browser, ".box").await;
    let elements = accessible_names(browser).await;
    assert!(
        elements
            .iter()
            .any(|(_, name)| name == "web Value waiting; requires net"),
        "{elements:?}"
    );
    browser.keys(&[DOWN, ENTER]).await;
    browser.wait_for_texts("h2:focus", &["web"]).await;
    tab_to(browser, ".chain a").await;
    browser.keys(&[ENTER]).await;
    browser.wait_for_texts("h2:focus", &["net"]).await;
    browser.keys(&[TAB, ENTER]).await;
    browser.wait_for_texts(".box:focus .name", &["net"]).await;

    tab_to(browser, "[data-key=pause]").await;
    browser.keys(&[ENTER]).await;
    browser
        .wait_for_text_in("[role=status]", "shop is paused")
        .await;
    tab_to(browser, "[data-key='Delete…']").await;
    browser.keys(&[ENTER]).await;
    browser
        .wait_for_text_in("dialog:focus-within", "Delete shop?")
        .await;
    browser.keys(&[ESCAPE]).await;
    browser.wait_for_texts(":focus", &["Delete…"]).await;
    fixture.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn user_supplied_text_is_escaped() {
    let fixture = BrowserFixture::new(DESKTOP).await;
    let browser = &fixture.browser;
    let markup = "<img src=x onerror=alert(1)>";
    let odd = r#"description: "MARKUP \u202e"
resources:
  one:
    type: Anneal::Command
    properties: { create: "printf '\\033[31mred\\033[0m MARKUP\\n' >&2; false" }
outputs:
  said: { value: "MARKUP" }
  link: { value: "javascript:alert(1)" }
"#;
    fixture.submit("odd", &odd.replace("MARKUP", markup));
    for (page, selector, text) in [
        ("", ".description", format!("{markup} \\u{{202e}}")),
        ("/resource/one", ".log", format!("red {markup}")),
        ("/events", ".events", markup.to_owned()),
        ("/outputs", "td", markup.to_owned()),
    ] {
        fixture.visit(&format!("stacks/default/odd{page}")).await;
        browser.wait_for_text_in(selector, &text).await;
        browser.wait_for_texts("img, [href^=javascript]", &[]).await;
    }
    fixture.finish().await;
}
