//! Drives a headless browser over WebDriver. Elements are located by their visible text, as a user
//! would find them.

use std::{
    fs,
    io::{BufRead as _, BufReader},
    os::unix::process::CommandExt as _,
    process::{Child, Command, Stdio},
};

use reqwest::Method;
use rustix::process::{Pid, Signal, geteuid, kill_process_group};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::{TEST_TIMEOUT, eventually_async, free_port, poll};

use crate::host_interfaces::{InterfacesGuard, Purpose};

/// WebDriver binary. Requires the Debian packages `chromium` and `chromium-driver`, which `make
/// test` installs.
const DRIVER: &str = "chromedriver";

/// Chromium flags for headless operation with no network traffic except to the pages under test.
const ISOLATION_FLAGS: [&str; 10] = [
    "--headless=new",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--disable-dev-shm-usage",
    "--no-proxy-server",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE localhost, EXCLUDE 127.0.0.1",
];
/// Environment variables that name directories Chromium writes to outside its profile directory.
const DIRECTORY_VARIABLES: [&str; 4] = ["HOME", "TMPDIR", "XDG_CONFIG_HOME", "XDG_CACHE_HOME"];
/// Minimum window width that Chromium supports, in pixels. Narrower screens must be emulated.
const MIN_WINDOW_WIDTH: u32 = 500;

/// JSON key of an element ID in WebDriver responses (W3C WebDriver, section 11).
const ELEMENT_ID_KEY: &str = "element-6066-11e4-a52e-4f735466cecf";
/// WebDriver code for the Tab key (W3C WebDriver, section 17.4.2).
pub const TAB: char = '\u{e004}';
/// WebDriver code for the Enter key.
pub const ENTER: char = '\u{e007}';

/// A browser session. Dropping the session kills its processes and removes its files.
pub struct Browser {
    http: reqwest::Client,
    /// URL of the WebDriver session.
    url: String,
    driver: Child,
    home: TempDir,
    _interfaces: InterfacesGuard,
}

impl Drop for Browser {
    fn drop(&mut self) {
        let _ = kill_process_group(Pid::from_child(&self.driver), Signal::KILL);
        let _ = self.driver.wait();
        // Remove the browser's home directory, with retries. Only the driver's exit can be awaited,
        // so its child processes may still be creating files in the directory.
        let home = self.home.path();
        let _ = poll(TEST_TIMEOUT, || {
            fs::remove_dir_all(home).is_ok() || !home.exists()
        });
    }
}

/// Returns the WebDriver capabilities for a new session.
fn capabilities(width: u32, height: u32) -> Value {
    let mut arguments: Vec<String> = ISOLATION_FLAGS.map(str::to_owned).into();
    arguments.push(format!("--window-size={width},{height}"));
    // The browser exits when this pipe closes, so it also exits if the test is killed.
    arguments.push("--remote-debugging-pipe".to_owned());
    if geteuid().is_root() {
        arguments.push("--no-sandbox".to_owned());
    }
    let mut options = json!({ "args": arguments });
    if width < MIN_WINDOW_WIDTH {
        options["mobileEmulation"] =
            json!({ "deviceMetrics": { "width": width, "height": height, "pixelRatio": 1 } });
    }
    json!({ "capabilities": { "alwaysMatch": {
        // Members use certificates from a CA that the test generated.
        "acceptInsecureCerts": true,
        "goog:chromeOptions": options,
        "goog:loggingPrefs": { "browser": "ALL" },
    } } })
}

impl Browser {
    /// Opens a browser with the given window size in pixels. Narrow sizes emulate a phone. The
    /// browser is killed when the calling thread exits.
    pub async fn open(width: u32, height: u32) -> Self {
        let interfaces = InterfacesGuard::acquire(Purpose::Browser);
        let home =
            TempDir::with_prefix("anneal-test-").expect("failed to create a temporary directory");
        // With `--port=0`, the driver may choose a port that is in use on IPv4, and then exits.
        let port_flag = format!("--port={}", free_port());
        let mut driver = Command::new("setpriv")
            .args(["--pdeathsig", "KILL", DRIVER, &port_flag])
            .envs(DIRECTORY_VARIABLES.map(|variable| (variable, home.path())))
            .process_group(0)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .expect("failed to start `setpriv`");
        let stdout = BufReader::new(driver.stdout.as_mut().expect("stdout should be piped"));
        let port = stdout.lines().map_while(Result::ok).find_map(|line| {
            let port = line.split_once("successfully on port ")?.1;
            port.trim_end_matches('.').parse::<u16>().ok()
        });
        let port = port.expect(
            "chromedriver did not report a port; install the packages chromium and chromium-driver",
        );
        let wanted = capabilities(width, height);
        let mut browser = Self {
            http: crate::http_client(),
            url: format!("http://127.0.0.1:{port}"),
            driver,
            home,
            _interfaces: interfaces,
        };
        let session = browser.request(Method::POST, "/session", wanted).await;
        let session = session.expect("failed to start a browser session");
        let id = session["sessionId"]
            .as_str()
            .expect("the response should contain a session ID");
        browser.url = format!("{}/session/{id}", browser.url);
        browser
    }

    async fn request(&self, method: Method, path: &str, body: Value) -> Result<Value, String> {
        let call = self
            .http
            .request(method.clone(), format!("{}{path}", self.url));
        let call = match method {
            Method::POST => call.body(body.to_string()),
            _ => call,
        };
        let response = call.send().await.map_err(|error| error.to_string())?;
        let text = response.text().await.map_err(|error| error.to_string())?;
        let mut response: Value = serde_json::from_str(&text).map_err(|error| error.to_string())?;
        match response["value"]["error"].as_str() {
            Some(error) => Err(format!("{error}: {}", response["value"]["message"])),
            None => Ok(response["value"].take()),
        }
    }

    /// Navigates to `url`.
    pub async fn navigate(&self, url: &str) {
        let result = self
            .request(Method::POST, "/url", json!({ "url": url }))
            .await;
        result.expect("failed to navigate to the page");
    }

    /// Returns the visible text of the current page.
    pub async fn text(&self) -> String {
        let text = self
            .run("return document.body ? document.body.innerText : ''")
            .await;
        text.as_str().unwrap_or_default().to_owned()
    }

    /// Waits until the page contains the `expected` text.
    pub async fn wait_for_text(&self, expected: &str) {
        self.wait_for_text_in("body", expected).await;
    }

    /// Waits until an element that matches the CSS `selector` contains the `expected` text.
    pub async fn wait_for_text_in(&self, selector: &str, expected: &str) {
        let (texts, expected) = (texts(selector), json!(expected));
        self.wait_for_value(
            &format!("{texts}.some(it => it.includes({expected}))"),
            true,
        )
        .await;
    }

    /// Waits until the elements that match the CSS `selector` have exactly the given texts, in
    /// order.
    pub async fn wait_for_texts(&self, selector: &str, all: &[&str]) {
        self.wait_for_value(&texts(selector), all).await;
    }

    /// Waits until a JavaScript expression evaluates to `wanted`.
    pub async fn wait_for_value(&self, expression: &str, wanted: impl Into<Value>) {
        let wanted = wanted.into();
        let script = json!({ "script": format!("return {expression}"), "args": [] });
        eventually_async(&format!("{expression} is {wanted}"), async || {
            // Retry on script errors too, because a script can fail while the page is still
            // loading.
            match self
                .request(Method::POST, "/execute/sync", script.clone())
                .await
            {
                Ok(value) if value == wanted => Ok(()),
                other => Err(self.with_page_text(format!("{other:?}")).await),
            }
        })
        .await;
    }

    /// Sends a Chrome DevTools Protocol command and returns the result.
    pub async fn devtools(&self, command: &str, params: Value) -> Value {
        let payload = json!({ "cmd": command, "params": params });
        let response = self
            .request(Method::POST, "/goog/cdp/execute", payload)
            .await;
        response.unwrap_or_else(|error| panic!("{command}: {error}"))
    }

    /// Waits for an element that matches the XPath `path`, then clicks the element.
    pub async fn click(&self, path: &str) {
        self.act(path, "click", json!({})).await;
    }

    /// Selects `option` in the drop-down list with the given label.
    pub async fn choose(&self, label: &str, option: &str) {
        let (list, option) = (labelled(label), quoted(option));
        self.click(&format!("({list})/option[.={option}]")).await;
    }

    /// Waits for the button, link, tab or option called `name`, then clicks it.
    pub async fn press(&self, name: &str) {
        self.click(&named(&["button", "a", "summary", "label"], name))
            .await;
    }

    /// Follows a link in the header. The link's text is not fixed: it can include a count, such as
    /// that of the alarms which a host's low disk space raises.
    pub async fn open_section(&self, page: &str) {
        self.click(&format!("//header//a[@data-page={}]", quoted(page)))
            .await;
    }

    /// Replaces the content of the field with the given label.
    pub async fn fill(&self, label: &str, text: &str) {
        let field = labelled(label);
        self.act(&field, "clear", json!({})).await;
        self.act(&field, "value", json!({ "text": text })).await;
    }

    /// Sends key presses to the focused element.
    pub async fn keys(&self, keys: &[char]) {
        let presses = keys.iter().flat_map(|key| {
            ["keyDown", "keyUp"].map(|event| json!({ "type": event, "value": key.to_string() }))
        });
        let presses: Vec<Value> = presses.collect();
        let actions = json!({ "actions": [{ "type": "key", "id": "keys", "actions": presses }] });
        let pressed = self.request(Method::POST, "/actions", actions).await;
        pressed.expect("failed to send key presses");
    }

    /// Executes a script and returns its result.
    pub async fn run(&self, script: &str) -> Value {
        let script = json!({ "script": script, "args": [] });
        let result = self
            .request(Method::POST, "/execute/sync", script.clone())
            .await;
        result.unwrap_or_else(|error| panic!("{script}: {error}"))
    }

    /// Returns the console errors logged since the last call, such as script errors and Content
    /// Security Policy violations.
    pub async fn console_errors(&self) -> Vec<String> {
        let log = self
            .request(Method::POST, "/se/log", json!({ "type": "browser" }))
            .await;
        let log = log.expect("failed to read the browser log");
        let entries = log.as_array().into_iter().flatten();
        let bad = entries.filter(|entry| entry["level"] == "SEVERE");
        bad.map(|entry| entry["message"].to_string()).collect()
    }

    /// Performs `action` on the element at the XPath `path`, retrying until the action succeeds.
    /// The page may replace the element between the lookup and the action.
    async fn act(&self, path: &str, action: &str, params: Value) {
        eventually_async(&format!("{action} {path}"), async || {
            let locator = json!({ "using": "xpath", "value": path });
            let done = match self.request(Method::POST, "/element", locator).await {
                Ok(found) => {
                    let id = found[ELEMENT_ID_KEY].as_str().unwrap_or_default();
                    let path = format!("/element/{id}/{action}");
                    self.request(Method::POST, &path, params.clone()).await
                }
                Err(error) => Err(error),
            };
            match done {
                Ok(_) => Ok(()),
                Err(error) => Err(self.with_page_text(error).await),
            }
        })
        .await;
    }

    /// Appends the page's text, if available, to a timeout message.
    async fn with_page_text(&self, message: String) -> String {
        let script = json!({ "script": "return document.body.innerText", "args": [] });
        let text = self.request(Method::POST, "/execute/sync", script).await;
        let text = text.unwrap_or_default();
        format!("{message} in:\n{}", text.as_str().unwrap_or_default())
    }
}

/// Returns a JavaScript expression for the texts of all elements that match a CSS selector.
fn texts(selector: &str) -> String {
    let selector = json!(selector);
    format!("[...document.querySelectorAll({selector})].map(it => it.innerText.trim())")
}

/// Returns an XPath for elements with one of the given tags whose text or ARIA label is `name`.
fn named(kinds: &[&str], name: &str) -> String {
    let name = quoted(name);
    let kinds = kinds.iter().map(|kind| {
        // Match on `local-name()` because SVG elements are in a different namespace.
        format!(
            "//*[local-name()='{kind}' and not(@hidden or @disabled) and (normalize-space(.)={name} or @aria-label={name})]"
        )
    });
    kinds.collect::<Vec<_>>().join(" | ")
}

/// Returns an XPath for the form field with the given label.
fn labelled(label: &str) -> String {
    let label = quoted(label);
    let fields = ["input", "textarea", "select"].map(|kind| {
        format!(
            "//{kind}[@aria-label={label} or @id=//label[normalize-space(.)={label}]/@for or ancestor::label[starts-with(normalize-space(.),{label})]]"
        )
    });
    fields.join(" | ")
}

/// Quotes `text` as an XPath literal. XPath has no escape sequences, so the quote character depends
/// on the text.
fn quoted(text: &str) -> String {
    if text.contains('\'') {
        format!("\"{text}\"")
    } else {
        format!("'{text}'")
    }
}
