//! A real browser without a window, led as somebody leads it who sits before it: by what is written on the page.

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

use crate::{PATIENCE, eventually_async, poll};

/// Debian's packages `chromium` and `chromium-driver`; `make test` installs them.
const DRIVER: &str = "chromedriver";

/// It asks nobody but the pages that it is led to.
const ALONE: [&str; 10] = [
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
/// Where a browser writes, whatever its profile is.
const PLACES: [&str; 4] = ["HOME", "TMPDIR", "XDG_CONFIG_HOME", "XDG_CACHE_HOME"];
/// Chromium makes no narrower window: a smaller screen has to be emulated.
const NARROWEST_WINDOW: u32 = 500;

/// The name of an element's id in answers of the driver (W3C WebDriver, 11).
const ELEMENT: &str = "element-6066-11e4-a52e-4f735466cecf";
/// Keys as the protocol writes them (17.4.2).
pub const TAB: char = '\u{e004}';
/// See [`TAB`].
pub const ENTER: char = '\u{e007}';

/// Dropping it ends its processes and removes its files.
pub struct Browser {
    calls: reqwest::Client,
    /// Of the session, at the driver.
    url: String,
    driver: Child,
    home: TempDir,
}

impl Drop for Browser {
    fn drop(&mut self) {
        let _ = kill_process_group(Pid::from_child(&self.driver), Signal::KILL);
        let _ = self.driver.wait();
        // Only the driver can be waited for, and the others may be in the middle of making a file.
        let home = self.home.path();
        let _ = poll(PATIENCE, || {
            fs::remove_dir_all(home).is_ok() || !home.exists()
        });
    }
}

/// What the driver is asked for.
fn capabilities(width: u32, height: u32) -> Value {
    let mut arguments: Vec<String> = ALONE.map(str::to_owned).into();
    arguments.push(format!("--window-size={width},{height}"));
    // The browser ends when the pipe does, so also with a test that is killed.
    arguments.push("--remote-debugging-pipe".to_owned());
    if geteuid().is_root() {
        arguments.push("--no-sandbox".to_owned());
    }
    let mut options = json!({ "args": arguments });
    if width < NARROWEST_WINDOW {
        options["mobileEmulation"] =
            json!({ "deviceMetrics": { "width": width, "height": height, "pixelRatio": 1 } });
    }
    json!({ "capabilities": { "alwaysMatch": {
        // For members whose authority a test has made.
        "acceptInsecureCerts": true,
        "goog:chromeOptions": options,
        "goog:loggingPrefs": { "browser": "ALL" },
    } } })
}

impl Browser {
    /// With a window of so many pixels; a narrow one is a phone's. It does not outlive the thread that opens it.
    pub async fn open(width: u32, height: u32) -> Self {
        let home = TempDir::with_prefix("anneal-test-").expect("a directory");
        let mut driver = Command::new("setpriv")
            .args(["--pdeathsig", "KILL", DRIVER, "--port=0"])
            .envs(PLACES.map(|place| (place, home.path())))
            .process_group(0)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .expect("setpriv starts");
        let said = BufReader::new(driver.stdout.as_mut().expect("it is piped"));
        let port = said.lines().map_while(Result::ok).find_map(|line| {
            let port = line.split_once("successfully on port ")?.1;
            port.trim_end_matches('.').parse::<u16>().ok()
        });
        let port = port.expect("the packages chromium and chromium-driver are installed");
        let wanted = capabilities(width, height);
        let mut browser = Self {
            calls: reqwest::Client::new(),
            url: format!("http://127.0.0.1:{port}"),
            driver,
            home,
        };
        let session = browser.ask(Method::POST, "/session", wanted).await;
        let session = session.expect("the driver starts a browser");
        let id = session["sessionId"].as_str().expect("an id");
        browser.url = format!("{}/session/{id}", browser.url);
        browser
    }

    async fn ask(&self, method: Method, path: &str, body: Value) -> Result<Value, String> {
        let call = self
            .calls
            .request(method.clone(), format!("{}{path}", self.url));
        let call = match method {
            Method::POST => call.body(body.to_string()),
            _ => call,
        };
        let answer = call.send().await.map_err(|error| error.to_string())?;
        let text = answer.text().await.map_err(|error| error.to_string())?;
        let mut answer: Value = serde_json::from_str(&text).map_err(|error| error.to_string())?;
        match answer["value"]["error"].as_str() {
            Some(error) => Err(format!("{error}: {}", answer["value"]["message"])),
            None => Ok(answer["value"].take()),
        }
    }

    /// Leads it to a page.
    pub async fn go(&self, url: &str) {
        let went = self.ask(Method::POST, "/url", json!({ "url": url })).await;
        went.expect("a page");
    }

    /// Whatever can be read on the page now.
    pub async fn text(&self) -> String {
        let text = self
            .run("return document.body ? document.body.innerText : ''")
            .await;
        text.as_str().unwrap_or_default().to_owned()
    }

    /// Waits until this can be read on the page.
    pub async fn sees(&self, what: &str) {
        self.sees_in("body", what).await;
    }

    /// Waits until this can be read in an element that the CSS selector finds.
    pub async fn sees_in(&self, selector: &str, what: &str) {
        let (texts, what) = (texts(selector), json!(what));
        self.until(&format!("{texts}.some(it => it.includes({what}))"), true)
            .await;
    }

    /// Waits until the elements that the CSS selector finds have exactly these texts, in this order.
    pub async fn lists(&self, selector: &str, all: &[&str]) {
        self.until(&texts(selector), all).await;
    }

    /// Waits until an expression of JavaScript has this value.
    pub async fn until(&self, expression: &str, wanted: impl Into<Value>) {
        let wanted = wanted.into();
        let script = json!({ "script": format!("return {expression}"), "args": [] });
        eventually_async(&format!("{expression} is {wanted}"), async || {
            // Scripts can fail while a page loads.
            match self
                .ask(Method::POST, "/execute/sync", script.clone())
                .await
            {
                Ok(value) if value == wanted => Ok(()),
                other => Err(self.with_page_text(format!("{other:?}")).await),
            }
        })
        .await;
    }

    /// What a command of Chromium's DevTools protocol answers.
    pub async fn devtools(&self, command: &str, with: Value) -> Value {
        let asked = json!({ "cmd": command, "params": with });
        let answer = self.ask(Method::POST, "/goog/cdp/execute", asked).await;
        answer.unwrap_or_else(|error| panic!("{command}: {error}"))
    }

    /// Clicks what an XPath finds, once it finds something.
    pub async fn click(&self, path: &str) {
        self.act(path, "click", json!({})).await;
    }

    /// Chooses from the list with this label.
    pub async fn choose(&self, label: &str, option: &str) {
        let (list, option) = (labelled(label), quoted(option));
        self.click(&format!("({list})/option[.={option}]")).await;
    }

    /// Presses the button, link, tab or choice that is called so, once there is one.
    pub async fn press(&self, name: &str) {
        self.click(&named(&["button", "a", "summary", "label"], name))
            .await;
    }

    /// Puts text into the field with this label, in place of what is there.
    pub async fn fill(&self, label: &str, text: &str) {
        let field = labelled(label);
        self.act(&field, "clear", json!({})).await;
        self.act(&field, "value", json!({ "text": text })).await;
    }

    /// Presses keys where the focus is.
    pub async fn keys(&self, keys: &[char]) {
        let presses = keys.iter().flat_map(|key| {
            ["keyDown", "keyUp"].map(|what| json!({ "type": what, "value": key.to_string() }))
        });
        let presses: Vec<Value> = presses.collect();
        let actions = json!({ "actions": [{ "type": "key", "id": "keys", "actions": presses }] });
        let pressed = self.ask(Method::POST, "/actions", actions).await;
        pressed.expect("it takes keys");
    }

    /// What a script returns.
    pub async fn run(&self, script: &str) -> Value {
        let script = json!({ "script": script, "args": [] });
        let ran = self
            .ask(Method::POST, "/execute/sync", script.clone())
            .await;
        ran.unwrap_or_else(|error| panic!("{script}: {error}"))
    }

    /// What the browser had to complain of since this was last asked: errors of scripts, and breaches of the content policy.
    pub async fn complaints(&self) -> Vec<String> {
        let log = self
            .ask(Method::POST, "/se/log", json!({ "type": "browser" }))
            .await;
        let log = log.expect("a log");
        let entries = log.as_array().into_iter().flatten();
        let bad = entries.filter(|entry| entry["level"] == "SEVERE");
        bad.map(|entry| entry["message"].to_string()).collect()
    }

    /// Does something with an element, once there is one that lets it: a page may put another in its place in between.
    async fn act(&self, path: &str, action: &str, with: Value) {
        eventually_async(&format!("{action} {path}"), async || {
            let sought = json!({ "using": "xpath", "value": path });
            let done = match self.ask(Method::POST, "/element", sought).await {
                Ok(found) => {
                    let id = found[ELEMENT].as_str().unwrap_or_default();
                    let path = format!("/element/{id}/{action}");
                    self.ask(Method::POST, &path, with.clone()).await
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

    /// Appends the page's text, if available, to the message of a failed wait.
    async fn with_page_text(&self, message: String) -> String {
        let script = json!({ "script": "return document.body.innerText", "args": [] });
        let text = self.ask(Method::POST, "/execute/sync", script).await;
        let text = text.unwrap_or_default();
        format!("{message} in:\n{}", text.as_str().unwrap_or_default())
    }
}

/// An expression for the texts of all that a CSS selector finds.
fn texts(selector: &str) -> String {
    let selector = json!(selector);
    format!("[...document.querySelectorAll({selector})].map(it => it.innerText.trim())")
}

/// Elements of these kinds with this text or label.
fn named(kinds: &[&str], name: &str) -> String {
    let name = quoted(name);
    let kinds = kinds.iter().map(|kind| {
        // In a picture it has another namespace.
        format!(
            "//*[local-name()='{kind}' and not(@hidden or @disabled) and (normalize-space(.)={name} or @aria-label={name})]"
        )
    });
    kinds.collect::<Vec<_>>().join(" | ")
}

/// The field of a label.
fn labelled(label: &str) -> String {
    let label = quoted(label);
    let fields = ["input", "textarea", "select"].map(|kind| {
        format!(
            "//{kind}[@aria-label={label} or @id=//label[normalize-space(.)={label}]/@for or ancestor::label[starts-with(normalize-space(.),{label})]]"
        )
    });
    fields.join(" | ")
}

/// XPath has no escapes.
fn quoted(text: &str) -> String {
    match text.contains('\'') {
        true => format!("\"{text}\""),
        false => format!("'{text}'"),
    }
}
