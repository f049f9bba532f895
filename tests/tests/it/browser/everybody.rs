//! With a keyboard, with a screen reader, in the dark, on a phone, and whatever users have written.

use anneal_tests::{Browser, ENTER, TAB};
use serde_json::json;

use super::stage::{DESK, FINE, HELD_UP, PHONE, Stage};

/// Keys as WebDriver writes them.
const DOWN: char = '\u{e015}';
const ESCAPE: char = '\u{e00c}';
/// More stops of the Tab key than any page has.
const STOPS: usize = 60;

/// Each page, with words that are the last to come. They are more than a browser has connections to a member.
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

/// How light the page is, from 0 to 1, and the texts that stand out from their ground less than WCAG's 4.5 to 1.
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

/// The role and name of all that a screen reader has to call something.
async fn spoken(browser: &Browser) -> Vec<(String, String)> {
    let named = [
        "button",
        "link",
        "textbox",
        "searchbox",
        "combobox",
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

async fn tab_to(browser: &Browser, selector: &str) {
    let is_there = format!("return document.activeElement.matches({})", json!(selector));
    browser.sees_in(selector, "").await;
    for _ in 0..STOPS {
        browser.keys(&[TAB]).await;
        if browser.run(&is_there).await == true {
            return;
        }
    }
    panic!("the Tab key does not reach {selector}");
}

#[tokio::test(flavor = "multi_thread")]
async fn every_page_fits_a_phone_names_its_parts_and_can_be_read_by_day_and_night() {
    let stage = Stage::new(PHONE).await;
    let (browser, word) = (&stage.browser, "x".repeat(200));
    let long = format!(
        "  long: {{ type: OS::Heat::Value, properties: {{ value: {word} }} }}\ndescription: {word}\noutputs: {{ long: {{ value: {word} }} }}"
    );
    stage.declare("stack create shop", &format!("{HELD_UP}{long}"));
    for (page, last) in PAGES {
        stage.visit(page).await;
        browser.sees(last).await;
        let width = browser
            .run("return document.documentElement.scrollWidth")
            .await;
        assert_eq!(width, PHONE.0, "{page}");
        let parts = spoken(browser).await;
        assert!(
            !parts.is_empty() && parts.iter().all(|(_, name)| !name.is_empty()),
            "{page}: {parts:?}"
        );
        for (scheme, light) in [("light", 1), ("dark", 0)] {
            let wish = json!({ "features": [{ "name": "prefers-color-scheme", "value": scheme }] });
            browser.devtools("Emulation.setEmulatedMedia", wish).await;
            assert_eq!(
                browser.run(CONTRAST).await,
                json!([light, []]),
                "{page}, {scheme}"
            );
        }
    }
    stage.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_keyboard_alone_leads_to_a_cause_and_a_screen_reader_is_told_what_others_see() {
    let stage = Stage::new(DESK).await;
    let browser = &stage.browser;
    stage.declare("up blog", FINE);
    stage.declare("up mail", FINE);
    stage.declare("stack create shop", HELD_UP);
    stage.visit("stacks?order=name").await;
    tab_to(browser, ".rows a").await;
    browser.keys(&[DOWN]).await;
    stage.anneal("stack delete blog");
    browser.lists(".rows a", &["mail", "shop"]).await;
    browser.lists(":focus", &["mail"]).await;
    browser.keys(&[DOWN, ENTER]).await;
    browser.lists("h1:focus", &["shop"]).await;

    tab_to(browser, ".box").await;
    let parts = spoken(browser).await;
    assert!(
        parts
            .iter()
            .any(|(_, name)| name == "web Value waiting; requires net"),
        "{parts:?}"
    );
    browser.keys(&[DOWN, ENTER]).await;
    browser.lists("h2:focus", &["web"]).await;
    tab_to(browser, ".chain a").await;
    browser.keys(&[ENTER]).await;
    browser.lists("h2:focus", &["net"]).await;
    browser.keys(&[TAB, ENTER]).await;
    browser.lists(".box:focus .name", &["net"]).await;

    tab_to(browser, "[data-key=pause]").await;
    browser.keys(&[ENTER]).await;
    browser.sees_in("[role=status]", "shop is paused").await;
    tab_to(browser, "[data-key='Delete…']").await;
    browser.keys(&[ENTER]).await;
    browser.sees_in("dialog:focus-within", "Delete shop?").await;
    browser.keys(&[ESCAPE]).await;
    browser.lists(":focus", &["Delete…"]).await;
    stage.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn text_that_users_wrote_stays_text() {
    let stage = Stage::new(DESK).await;
    let browser = &stage.browser;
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
    stage.declare("stack create odd", &odd.replace("MARKUP", markup));
    for (page, place, text) in [
        ("", ".description", format!("{markup} \\u{{202e}}")),
        ("/resource/one", ".log", format!("red {markup}")),
        ("/events", ".events", markup.to_owned()),
        ("/outputs", "td", markup.to_owned()),
    ] {
        stage.visit(&format!("stacks/default/odd{page}")).await;
        browser.sees_in(place, &text).await;
        browser.lists("img, [href^=javascript]", &[]).await;
    }
    stage.end().await;
}
