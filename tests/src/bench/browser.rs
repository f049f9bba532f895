//! The page of a large stack in a real browser, beside that of a small one: how soon it is there, and how smoothly it moves.

use std::time::Instant;

use clap::Args;
use serde_json::{Map, Value, json};
use tokio::runtime::Handle;

use super::{
    ground::{Ground, at_least_one, in_words},
    markdown::{figure, head, row},
};
use crate::Browser;

const SMALL: usize = 20;
/// Each is a layer of the stack, and a box of its folded picture.
const TYPES: [&str; 2] = ["OS::Heat::None", "OS::Heat::Value"];

/// Milliseconds since the page was asked for, until its status and its picture were there; then five seconds of its frames.
const WATCH: &str = r"
    const frame = () => new Promise(requestAnimationFrame).then(() => performance.now());
    const there = async (selector) => {
        while (!document.querySelector(selector)) await frame();
        return frame();
    };
    return Promise.all([there('.progress'), there('.canvas .box')]).then(async ([status, picture]) => {
        const pictures = new Set();
        let [last, longest, frames] = [picture, 0, 0];
        for (; last < picture + 5000; frames++) {
            const now = await frame();
            [last, longest] = [now, Math.max(longest, now - last)];
            pictures.add(document.querySelector('.canvas').textContent);
        }
        return [status, picture, frames / 5, longest, pictures.size];
    });";

/// What is to be measured.
#[derive(Args, Clone, Debug)]
pub struct Flags {
    /// Resources of the large stack
    #[arg(long, default_value_t = 100_000, value_parser = at_least_one())]
    resources: usize,
    /// Give up on one measurement after this many seconds
    #[arg(long, default_value_t = 1_800)]
    patience: u64,
}

/// Prints a row for each time that a page was opened.
///
/// # Errors
/// What did not come to an end, in words.
pub fn run(flags: &Flags) -> Result<(), String> {
    let ground = Ground::of(1, flags.patience)?;
    ground.put("small.json", &template(SMALL))?;
    ground.put("large.json", &template(flags.resources))?;
    ground.timed_to_end(&["stack", "create", "small", "-f", "small.json"])?;
    let browser = wait(Browser::open(1280, 900))?;
    let signed_in = ground.json(&["ui", "--no-browser"])?;
    wait(browser.go(signed_in["url"].as_str().unwrap_or_default()))?;
    wait(browser.sees("small"))?;
    let origin = wait(browser.run("return location.origin"))?;
    let origin = origin.as_str().unwrap_or_default();

    let open = |stack: &str, look: &str| {
        let shown = ground.json(&["stack", "show", stack])?;
        wait(browser.go(&format!("{origin}/ui/stacks/default/{stack}")))?;
        let seen = wait(browser.run(WATCH))?;
        wait(browser.go(&format!("{origin}/ui/stacks")))?;
        let status = shown["status"].as_str().unwrap_or_default();
        let mut cells = vec![format!("{}, {status}, {look}", shown["counts"]["total"])];
        let figures = seen.as_array().into_iter().flatten();
        cells.extend(figures.map(|it| figure(it.as_f64(), 0)));
        println!("{}", row(&cells));
        Ok::<_, String>(())
    };
    let columns = [
        "resources",
        "status ms",
        "picture ms",
        "frames a second",
        "longest frame ms",
        "pictures in 5 s",
    ];
    println!("{}", head(&columns));
    open("small", "first look")?;
    let began = Instant::now();
    ground.timed(&["stack", "create", "large", "-f", "large.json"])?;
    ground.until("something is made", began, || {
        let shown = ground.json(&["stack", "show", "large"])?;
        Ok(shown["counts"]["settled"].as_u64().filter(|made| *made > 0))
    })?;
    open("large", "first look")?;
    open("large", "second look")?;
    ground.converged("large", began)?;
    open("large", "third look")?;
    let patch =
        json!({ "resources": { "r0": { "type": TYPES[0], "properties": { "value": -1 } } } });
    ground.put("patch.json", &patch.to_string())?;
    ground.timed_to_end(&["stack", "patch", "large", "-f", "patch.json"])?;
    open("large", "first look after a patch")
}

fn wait<T>(for_browser: impl Future<Output = T>) -> Result<T, String> {
    in_words(|| Handle::current().block_on(for_browser))
}

/// No two resources are alike, which is the most work for the member; each depends on one of the layer above.
fn template(size: usize) -> String {
    let width = size.div_ceil(TYPES.len());
    let resource = |n: usize| {
        let mut resource = json!({ "type": TYPES[n / width], "properties": { "value": n } });
        if let Some(above) = n.checked_sub(width) {
            resource["depends_on"] = format!("r{above}").into();
        }
        (format!("r{n}"), resource)
    };
    let resources: Map<String, Value> = (0..size).map(resource).collect();
    json!({ "heat_template_version": "2021-04-16", "resources": resources }).to_string()
}
