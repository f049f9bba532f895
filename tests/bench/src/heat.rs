//! Benchmarks the Heat REST API: concurrent creation of many small stacks, and the most common
//! queries.

use std::time::{Duration, Instant};

use axum::http::Method;
use clap::Args;
use futures_util::future::try_join_all;
use serde_json::{Value, json};
use tokio::{runtime::Handle, time::sleep};

use super::{
    markdown::{figure, head, row},
    shape::{Change, Shape},
    stats::median,
    testbed::{Testbed, at_least_one, check_interrupted},
};

/// Interval between status polls while a stack is being created.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Page size for paginated requests.
const PAGE_SIZE: usize = 100;
const LARGE_STACK_NAME: &str = "large";

/// Options for `bench heat`.
#[derive(Args, Clone, Debug)]
pub struct Flags {
    /// Number of small stacks to create
    #[arg(long, default_value_t = 10_000, value_parser = at_least_one())]
    stacks: usize,
    /// Number of concurrent clients. Each client uses its own connection and creates its stacks
    /// sequentially
    #[arg(long, default_value_t = 8, value_parser = at_least_one())]
    clients: usize,
    /// Number of resources in the large stack
    #[arg(long, default_value_t = 10_000, value_parser = at_least_one())]
    resources: usize,
    /// Number of times to repeat each query
    #[arg(long, default_value_t = 11, value_parser = at_least_one())]
    times: usize,
    /// Cluster sizes to measure
    #[arg(long, value_delimiter = ',', default_value = "1,3")]
    members: Vec<usize>,
    /// Timeout for each measurement, in seconds
    #[arg(long, default_value_t = 900)]
    time_limit: u64,
}

/// Prints the stack creation rate and the latency of each query.
///
/// # Errors
///
/// Returns an error if a measurement fails or times out.
pub fn run(flags: &Flags) -> Result<(), String> {
    println!(
        "{}",
        head(&["members", "call", "of", "median ms", "per second"])
    );
    for &members in &flags.members {
        let testbed = Testbed::with_size(members, flags.time_limit)?;
        Handle::current().block_on(measure(flags, &testbed))?;
    }
    println!(
        "\n{} clients create stacks concurrently. Each client polls its stack every {} ms \
         until the status is CREATE_COMPLETE. A single client sends each of the other \
         requests {} times.",
        flags.clients,
        POLL_INTERVAL.as_millis(),
        flags.times
    );
    Ok(())
}

async fn measure(flags: &Flags, testbed: &Testbed) -> Result<(), String> {
    let members = testbed.cluster.members.len();
    let print = |call: &str, of: usize, ms: Option<f64>, rate: Option<f64>| {
        let cells = [members.to_string(), call.to_owned(), of.to_string()];
        let figures = [figure(ms, 1), figure(rate, 0)];
        println!("{}", row(&[cells.as_slice(), &figures].concat()));
    };
    let created = create_small_stacks(flags, testbed).await?;
    let rate = flags.stacks as f64 / created.seconds;
    print(
        "POST stacks",
        flags.stacks,
        median(&created.response_ms),
        None,
    );
    print(
        "POST stacks, until complete",
        flags.stacks,
        median(&created.complete_ms),
        Some(rate),
    );

    let client = HeatClient::new(testbed);
    let large = client
        .create_stack(
            LARGE_STACK_NAME,
            &Shape::Flat.template(flags.resources, Change::Nothing),
        )
        .await?;
    client.wait_complete(&large, testbed.timeout).await?;
    for query in queries(&client, flags, &large).await? {
        let mut millis = Vec::new();
        for _ in 0..flags.times {
            let start = Instant::now();
            let response = client
                .request_bytes(Method::GET, &query.url, String::new())
                .await?;
            millis.push(start.elapsed().as_secs_f64() * 1e3);
            query.check(&parse_json(&response)?)?;
        }
        print(query.name, query.total, median(&millis), None);
    }
    Ok(())
}

/// Timings for creating the small stacks.
struct CreateTimings {
    /// Time from the first request until the last stack completed.
    seconds: f64,
    /// Latency of each stack's create request, in milliseconds.
    response_ms: Vec<f64>,
    /// Time that each stack took to finish creating, in milliseconds.
    complete_ms: Vec<f64>,
}

async fn create_small_stacks(flags: &Flags, testbed: &Testbed) -> Result<CreateTimings, String> {
    let start = Instant::now();
    let each = (0..flags.clients).map(|first| async move {
        let client = HeatClient::new(testbed);
        let mut millis = Vec::new();
        for n in (first..flags.stacks).step_by(flags.clients) {
            check_interrupted()?;
            let start = Instant::now();
            let stack = client
                .create_stack(&format!("small-{n}"), &small_template(n))
                .await?;
            let response_time = start.elapsed();
            client.wait_complete(&stack, testbed.timeout).await?;
            millis.push((
                response_time.as_secs_f64() * 1e3,
                start.elapsed().as_secs_f64() * 1e3,
            ));
        }
        Ok::<_, String>(millis)
    });
    let millis = try_join_all(each).await?;
    let seconds = start.elapsed().as_secs_f64();
    let (response_time, complete) = millis.into_iter().flatten().unzip();
    Ok(CreateTimings {
        seconds,
        response_ms: response_time,
        complete_ms: complete,
    })
}

/// Returns the template for small stack `n`, cycling through three variants.
fn small_template(n: usize) -> String {
    let resources = match n % 3 {
        0 => {
            json!({ "test": { "type": "OS::Heat::TestResource", "properties": { "value": n.to_string() } } })
        }
        1 => json!({ "secret": { "type": "OS::Heat::RandomString" } }),
        _ => json!({
            "secret": { "type": "OS::Heat::RandomString", "properties": { "length": 16 } },
            "copy": { "type": "OS::Heat::Value", "properties": { "value": { "get_attr": ["secret", "value"] } } },
        }),
    };
    json!({ "heat_template_version": "2018-08-31", "resources": resources }).to_string()
}

/// A `GET` request to benchmark.
struct HeatQuery {
    name: &'static str,
    url: String,
    /// Number of stacks or resources in the queried collection. The response may list fewer.
    total: usize,
    /// JSON key and expected length of the list in the response.
    expected_list: Option<(&'static str, usize)>,
}

impl HeatQuery {
    fn check(&self, response: &Value) -> Result<(), String> {
        let Some((list, expected)) = self.expected_list else {
            return Ok(());
        };
        let found = response[list].as_array().map_or(0, Vec::len);
        if found == expected {
            Ok(())
        } else {
            Err(format!(
                "{}: expected {expected} {list}, found {found}",
                self.name
            ))
        }
    }
}

async fn queries(
    client: &HeatClient,
    flags: &Flags,
    large: &str,
) -> Result<Vec<HeatQuery>, String> {
    let base = &client.base;
    let (stacks, resources) = (flags.stacks + 1, flags.resources);
    let first = client
        .get(&format!("{base}/stacks?limit={PAGE_SIZE}"))
        .await?;
    let page = first["stacks"].as_array().map_or(0, Vec::len);
    let marker = json_string(&first["stacks"][page.saturating_sub(1)]["id"])?;
    let newest = client.get(&format!("{large}/events?limit=1")).await?;
    let event = json_string(&newest["events"][0]["id"])?;
    let second = PAGE_SIZE.min(stacks - page);
    // Each resource has a start event and an end event, and so does the stack itself.
    let events = 2 * resources + 2;
    let query = |name, url, of, listed| HeatQuery {
        name,
        url,
        total: of,
        expected_list: listed,
    };
    Ok(vec![
        query(
            "GET stacks",
            format!("{base}/stacks"),
            stacks,
            Some(("stacks", stacks)),
        ),
        query(
            "GET stacks, first 100",
            format!("{base}/stacks?limit={PAGE_SIZE}"),
            stacks,
            Some(("stacks", page)),
        ),
        query(
            "GET stacks, next 100",
            format!("{base}/stacks?limit={PAGE_SIZE}&marker={marker}"),
            stacks,
            Some(("stacks", second)),
        ),
        query(
            "GET stacks, filtered by name",
            format!("{base}/stacks?name=small-0"),
            stacks,
            Some(("stacks", 1)),
        ),
        query(
            "GET stack by name",
            format!("{base}/stacks/small-0"),
            stacks,
            None,
        ),
        query("GET S", large.to_owned(), resources, None),
        query(
            "GET S/resources",
            format!("{large}/resources"),
            resources,
            Some(("resources", resources)),
        ),
        query(
            "GET S/resources/r0",
            format!("{large}/resources/r0"),
            resources,
            None,
        ),
        query(
            "GET S/events",
            format!("{large}/events"),
            resources,
            Some(("events", events)),
        ),
        query(
            "GET S/events, newest 100",
            format!("{large}/events?limit={PAGE_SIZE}"),
            resources,
            Some(("events", PAGE_SIZE.min(events))),
        ),
        query(
            "GET S/events, after the latest",
            format!("{large}/events?sort_dir=asc&marker={event}"),
            resources,
            Some(("events", 0)),
        ),
        query(
            "GET S/resources/r0/events",
            format!("{large}/resources/r0/events"),
            resources,
            Some(("events", 2)),
        ),
    ])
}

fn json_string(of: &Value) -> Result<String, String> {
    let text = of.as_str().map(str::to_owned);
    text.ok_or_else(|| format!("expected a JSON string, found {of}"))
}

/// A Heat API client with its own connection.
struct HeatClient {
    http: reqwest::Client,
    /// Base URL, up to and including the project ID.
    base: String,
}

impl HeatClient {
    fn new(testbed: &Testbed) -> Self {
        Self {
            http: anneal_test_harness::http_client(),
            base: format!("http://{}/v1/default", testbed.cluster.members[0].address()),
        }
    }

    /// Requests a new stack and returns the stack's URL.
    async fn create_stack(&self, name: &str, template: &str) -> Result<String, String> {
        let body = json!({ "stack_name": name, "template": template, "disable_rollback": true });
        let url = format!("{}/stacks", self.base);
        let created = self
            .request_json(Method::POST, &url, body.to_string())
            .await?;
        json_string(&created["stack"]["links"][0]["href"])
    }

    async fn wait_complete(&self, stack: &str, timeout: Duration) -> Result<(), String> {
        let start = Instant::now();
        loop {
            check_interrupted()?;
            let shown = self.get(stack).await?;
            match shown["stack"]["stack_status"].as_str() {
                Some("CREATE_COMPLETE") => return Ok(()),
                Some("CREATE_IN_PROGRESS") if start.elapsed() < timeout => {}
                _ => return Err(format!("failed to create {stack}: {}", shown["stack"])),
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn get(&self, url: &str) -> Result<Value, String> {
        self.request_json(Method::GET, url, String::new()).await
    }

    async fn request_json(&self, method: Method, url: &str, body: String) -> Result<Value, String> {
        parse_json(&self.request_bytes(method, url, body).await?)
    }

    /// Sends a request and returns the complete response body.
    async fn request_bytes(
        &self,
        method: Method,
        url: &str,
        body: String,
    ) -> Result<Vec<u8>, String> {
        let failed = |reason: &dyn std::fmt::Display| format!("{method} {url}: {reason}");
        let request = self.http.request(method.clone(), url);
        let request = request
            .header("content-type", "application/json")
            .body(body);
        let response = request.send().await.map_err(|error| failed(&error))?;
        let status = response.status();
        let text = response.bytes().await.map_err(|error| failed(&error))?;
        if !status.is_success() {
            let message = String::from_utf8_lossy(&text);
            return Err(failed(&format!("{status} {message}")));
        }
        Ok(text.into())
    }
}

fn parse_json(response: &[u8]) -> Result<Value, String> {
    serde_json::from_slice(response).map_err(|error| format!("response is not valid JSON: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_stacks_have_one_or_two_resources() {
        let sizes = [0, 1, 2].map(|n| {
            let read: Value = serde_json::from_str(&small_template(n)).expect("JSON");
            read["resources"].as_object().map_or(0, |all| all.len())
        });
        assert_eq!(sizes, [1, 1, 2]);
    }

    #[test]
    fn incomplete_listing_fails_check() {
        let query = HeatQuery {
            name: "GET stacks",
            url: String::new(),
            total: 2,
            expected_list: Some(("stacks", 2)),
        };
        assert!(query.check(&json!({ "stacks": [{}, {}] })).is_ok());
        assert!(query.check(&json!({ "stacks": [{}] })).is_err());
    }
}
