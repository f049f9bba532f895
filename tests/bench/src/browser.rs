//! Measures the web UI's load time and frame rate in a real browser, for a large stack and a small
//! stack.

use std::time::Instant;

use clap::Args;
use serde_json::{Map, Value, json};
use tokio::runtime::Handle;

use super::{
    markdown::{figure, head, row},
    testbed::{Testbed, at_least_one, catch_panic, up},
};
use anneal_test_harness::Browser;

const SMALL_STACK_SIZE: usize = 20;
/// The resource types in the test stack. The resources of each type form one dependency layer,
/// which the collapsed graph view draws as one box.
const TYPES: [&str; 2] = ["OS::Heat::None", "OS::Heat::Value"];

/// JavaScript that measures how many milliseconds the stack's status and graph take to appear, and
/// then samples the frame rate for five seconds.
const MEASURE_SCRIPT: &str = r"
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

/// Options for `bench browser`.
#[derive(Args, Clone, Debug)]
pub struct Flags {
    /// Number of resources in the large stack
    #[arg(long, default_value_t = 100_000, value_parser = at_least_one())]
    resources: usize,
    /// Timeout for each measurement, in seconds
    #[arg(long, default_value_t = 1_800)]
    time_limit: u64,
}

/// Prints a table row for each page load.
///
/// # Errors
///
/// Returns an error if a measurement fails or times out.
pub fn run(flags: &Flags) -> Result<(), String> {
    let testbed = Testbed::with_size(1, flags.time_limit)?;
    testbed.write_file("small.json", &template(SMALL_STACK_SIZE))?;
    testbed.write_file("large.json", &template(flags.resources))?;
    testbed.timed_with_wait(&up("small", "small.json"))?;
    let browser = wait(Browser::open(1280, 900))?;
    let signed_in = testbed.json(&["ui", "--no-browser"])?;
    wait(browser.navigate(signed_in["url"].as_str().unwrap_or_default()))?;
    wait(browser.wait_for_text("small"))?;
    let origin = wait(browser.run("return location.origin"))?;
    let origin = origin.as_str().unwrap_or_default();

    let open = |stack: &str, label: &str| {
        let shown = testbed.json(&["stack", "show", stack])?;
        wait(browser.navigate(&format!("{origin}/ui/stacks/default/{stack}")))?;
        let timings = wait(browser.run(MEASURE_SCRIPT))?;
        wait(browser.navigate(&format!("{origin}/ui/stacks")))?;
        let status = shown["status"].as_str().unwrap_or_default();
        let mut cells = vec![format!("{}, {status}, {label}", shown["counts"]["total"])];
        let figures = timings.as_array().into_iter().flatten();
        cells.extend(figures.map(|it| figure(it.as_f64(), 0)));
        println!("{}", row(&cells));
        Ok::<_, String>(())
    };
    let columns = [
        "resources",
        "status ms",
        "graph ms",
        "frames per second",
        "longest frame ms",
        "distinct graphs in 5 s",
    ];
    println!("{}", head(&columns));
    open("small", "first load")?;
    let start = Instant::now();
    testbed.timed_commit("large", "large.json")?;
    testbed.poll_until("the first resource is settled", start, || {
        let shown = testbed.json(&["stack", "show", "large"])?;
        Ok(shown["counts"]["settled"]
            .as_u64()
            .filter(|settled| *settled > 0))
    })?;
    open("large", "first load")?;
    open("large", "second load")?;
    testbed.wait_converged("large", start)?;
    open("large", "third load")?;
    let patch =
        json!({ "resources": { "r0": { "type": TYPES[0], "properties": { "value": -1 } } } });
    testbed.write_file("patch.json", &patch.to_string())?;
    testbed.timed_with_wait(&["stack", "patch", "large", "-f", "patch.json"])?;
    open("large", "first load after a patch")
}

fn wait<T>(future: impl Future<Output = T>) -> Result<T, String> {
    catch_panic(|| Handle::current().block_on(future))
}

/// Builds a layered template in which each resource depends on a resource in the previous layer. No
/// two resources are identical, which is the worst case for the server.
fn template(size: usize) -> String {
    let width = size.div_ceil(TYPES.len());
    let resource = |n: usize| {
        let mut resource = json!({ "type": TYPES[n / width], "properties": { "value": n } });
        if let Some(dependency) = n.checked_sub(width) {
            resource["depends_on"] = format!("r{dependency}").into();
        }
        (format!("r{n}"), resource)
    };
    let resources: Map<String, Value> = (0..size).map(resource).collect();
    json!({ "heat_template_version": "2021-04-16", "resources": resources }).to_string()
}
