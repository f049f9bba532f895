//! Calls every route of Heat's REST API with every HTTP method.

use serde_json::{Value, json};

use super::{
    Transcript,
    fixture::{Fixture, SERVER, STACK},
};

const METHODS: [&str; 5] = ["GET", "POST", "PUT", "PATCH", "DELETE"];
const PROJECT: &str = "/v1/{project}";
const STACK_PATH: &str = "/v1/{project}/stacks/{stack}/{id}";

/// The HTTP methods that the viewer role may use on each route, as `(path, allowed methods,
/// forbidden methods)`. The router must reject methods that are in neither list. In a path, `P`
/// expands to [`PROJECT`] and `S` to [`STACK_PATH`].
const ROUTES: [(&str, &str, &str); 41] = [
    ("/", "GET", ""),
    ("/v1/signal", "", "POST"),
    ("/v1/signal/{token}", "", "POST PUT"),
    ("/v1/metadata/{token}", "", "GET"),
    ("P", "GET", ""),
    ("P/stacks", "GET", "POST"),
    ("P/stacks/detail", "GET", ""),
    ("P/stacks/preview", "", "POST"),
    ("S", "GET", "PUT PATCH DELETE"),
    ("S/preview", "", "PUT PATCH"),
    ("S/template", "GET", ""),
    ("S/environment", "GET", ""),
    ("S/files", "GET", ""),
    ("S/export", "GET", ""),
    ("S/abandon", "", "DELETE"),
    ("S/actions", "", "POST"),
    ("S/outputs", "GET", ""),
    ("S/outputs/{output}", "GET", ""),
    ("S/snapshots", "GET", "POST"),
    ("S/snapshots/{snapshot}", "GET", "DELETE"),
    ("S/snapshots/{snapshot}/restore", "", "POST"),
    ("S/resources", "GET", ""),
    ("S/resources/{resource}", "GET", "PATCH"),
    ("S/resources/{resource}/signal", "", "POST"),
    ("S/resources/{resource}/metadata", "", "GET"),
    ("S/events", "GET", ""),
    ("S/resources/{resource}/events", "GET", ""),
    ("S/resources/{resource}/events/{event}", "GET", ""),
    ("P/software_configs", "GET", "POST"),
    ("P/software_configs/{id}", "GET", "DELETE"),
    ("P/software_deployments", "GET", "POST"),
    ("P/software_deployments/{id}", "GET", "PUT DELETE"),
    ("P/software_deployments/metadata/{server}", "GET", ""),
    ("P/validate", "", "POST"),
    ("P/resource_types", "GET", ""),
    ("P/resource_types/{type}", "GET", ""),
    ("P/resource_types/{type}/template", "GET", ""),
    ("P/template_versions", "GET", ""),
    ("P/template_versions/{version}/functions", "GET", ""),
    ("P/build_info", "GET", ""),
    ("P/services", "", "GET"),
];

/// Query string that includes nested, hidden and deleted stacks in listings.
const LISTED: &str = "show_nested=true&show_hidden=true&show_deleted=true";

struct Api<'a> {
    fixture: &'a Fixture,
    transcript: &'a mut Transcript,
}

/// Calls every route as a viewer, and checks that it is allowed or forbidden as listed in
/// [`ROUTES`].
pub(super) async fn call_all_as_viewer(fixture: &Fixture, transcript: &mut Transcript) {
    // Create a standalone software config for testing the permission check on `DELETE`. The
    // fixture's other configs are unsuitable, because deleting them fails for every caller.
    let body = json!({ "name": "own", "config": "true" });
    let path = "/v1/default/software_configs";
    assert_eq!(
        fixture.http(&fixture.operator, "POST", path, &body).await.0,
        200
    );

    let mut api = Api {
        fixture,
        transcript,
    };
    for pattern in anneal_heat_api::paths() {
        let short = pattern.replace(STACK_PATH, "S").replace(PROJECT, "P");
        let Some((_, allowed, forbidden)) = ROUTES.iter().find(|(path, ..)| *path == short) else {
            panic!("{pattern} is not covered: add it to `ROUTES`");
        };
        let paths = api.expand(&short).await;
        for method in METHODS {
            let expected = match (allowed.contains(method), forbidden.contains(method)) {
                // These two paths list the API versions, and return 300 Multiple Choices on
                // success.
                (true, _) if ["/", "P"].contains(&&*short) => 300,
                (true, _) => 200,
                (_, true) => 403,
                _ => 405,
            };
            api.check(method, &paths, expected).await;
        }
    }
    api.check("GET", &["/metrics".to_owned()], 200).await;
}

/// Returns a body that passes validation, so that the request reaches the permission check.
fn body(path: &str) -> Value {
    if path.ends_with("/actions") {
        json!({ "check": null })
    } else {
        json!({
            "stack_name": "new",
            "template": { "heat_template_version": "2021-04-16" },
            "mark_unhealthy": true,
            "server_id": SERVER,
            "status": "COMPLETE",
        })
    }
}

impl Api<'_> {
    async fn call(&mut self, method: &str, path: &str) -> (u16, String) {
        let query = match path.rsplit('/').next() {
            Some("resources") => "?nested_depth=5&with_detail=true",
            Some("events") => "?nested_depth=5",
            Some("stacks" | "detail") => &format!("?{LISTED}"),
            _ => "",
        };
        let url = format!("{path}{query}");
        let (status, response) = self
            .fixture
            .http(&self.fixture.viewer, method, &url, &body(path))
            .await;
        self.transcript
            .record(format!("{method} {url}"), response.clone());
        (status, response)
    }

    /// Calls a route for each of `paths`, and asserts that at least one call returns `expected`.
    /// The other calls may return 400 or 404, because a route need not apply to every object. For
    /// example, a nested stack cannot be exported.
    async fn check(&mut self, method: &str, paths: &[String], expected: u16) {
        let mut has_matched = false;
        for path in paths {
            let (status, response) = self.call(method, path).await;
            assert!(
                [expected, 400, 404].contains(&status),
                "{method} {path}: {status} {response}"
            );
            has_matched |= status == expected;
            if status == 405 {
                break;
            }
        }
        assert!(
            has_matched,
            "{method} never returned {expected} for {paths:?}"
        );
    }

    /// Sends `GET path` and returns `field` from each item in the response's `list` array.
    async fn listed(&mut self, path: &str, list: &str, field: &str) -> Vec<String> {
        let (_, response) = self.call("GET", path).await;
        let response: Value = serde_json::from_str(&response).expect("JSON");
        let items = response[list].as_array().into_iter().flatten();
        items
            .filter_map(|item| Some(item.pointer(field)?.as_str()?.to_owned()))
            .collect()
    }

    /// Expands the placeholders in a path pattern, and returns one path per matching object.
    async fn expand(&mut self, pattern: &str) -> Vec<String> {
        let mut paths = vec![String::new()];
        for step in pattern.split('/').filter(|step| !step.is_empty()) {
            let mut longer = Vec::new();
            for path in &paths {
                let values = self.values(path, step).await;
                longer.extend(values.iter().map(|value| format!("{path}/{value}")));
            }
            paths = longer;
        }
        paths
    }

    /// Expands `step`, a segment of a route pattern, to its concrete values under the path
    /// `parent`. For example, the placeholder `S` expands to the existing stacks.
    async fn values(&mut self, parent: &str, step: &str) -> Vec<String> {
        let list = parent.rsplit('/').next().unwrap_or_default();
        let fixed = match step {
            "S" => {
                let links = self
                    .listed("/v1/default/stacks", "stacks", "/links/0/href")
                    .await;
                let base = self.fixture.url("/");
                let stacks: Vec<String> = links.iter().map(|it| it.replace(&base, "")).collect();
                assert!(
                    stacks.iter().filter(|it| it.contains(STACK)).count() > 1,
                    "{stacks:?}"
                );
                return stacks;
            }
            "{resource}" => return self.listed(parent, list, "/resource_name").await,
            "{output}" => return self.listed(parent, list, "/output_key").await,
            "{snapshot}" | "{id}" => return self.listed(parent, list, "/id").await,
            "{event}" => {
                return Vec::from_iter(self.listed(parent, list, "/id").await.into_iter().next());
            }
            "P" => "v1/default",
            "{server}" => SERVER,
            "{type}" => "OS::Heat::RandomString",
            "{version}" => "heat_template_version.2021-04-16",
            "{token}" => &format!("signal_1_{}", "x".repeat(44)),
            _ => {
                assert!(
                    !step.starts_with('{'),
                    "no values for the placeholder {step}"
                );
                step
            }
        };
        vec![fixed.to_owned()]
    }
}
