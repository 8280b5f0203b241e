//! Drives Chromium through chromedriver, with the WebDriver protocol.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rustix::process::geteuid;
use serde_json::{Value, json};

use crate::until;

/// With the pipe, Chromium ends when its driver does, however that ends.
const FLAGS: &str = "--headless --disable-gpu --disable-quic --no-first-run --disable-background-networking \
    --disable-component-update --disable-sync --disable-dev-shm-usage --no-proxy-server --hide-scrollbars \
    --remote-debugging-pipe";
const QUIT_TIMEOUT: Duration = Duration::from_secs(10);

/// Dropping it ends the driver and the browser.
pub struct Browser {
    driver: Child,
    http: reqwest::Client,
    address: String,
    session: String,
    dir: tempfile::TempDir,
}

impl Browser {
    /// Starts a browser that can reach only these hosts.
    pub async fn start(hosts: &[(String, Ipv4Addr)]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let log = dir.path().join("driver.log");
        let driver = Command::new("chromedriver")
            .arg("--port=0")
            .envs(["TMPDIR", "XDG_CONFIG_HOME"].map(|name| (name, dir.path())))
            .stdin(Stdio::null())
            .stdout(File::create(&log).unwrap())
            .stderr(Stdio::null())
            .spawn()
            .expect("cannot start chromedriver; to do: install chromium and chromium-driver");
        let http = reqwest::Client::builder().no_proxy().pool_max_idle_per_host(0).build().unwrap();
        let mut browser = Self { driver, http, address: String::new(), session: "/session".to_owned(), dir };
        browser.address = until("chromedriver names its port", async || {
            let said = fs::read_to_string(&log).ok()?;
            let (port, _) = said.split_once("successfully on port ")?.1.split_once('.')?;
            Some(format!("127.0.0.1:{port}"))
        })
        .await;
        let rules = String::from_iter(hosts.iter().map(|(name, address)| format!("MAP {name} {address}, ")));
        let mut args = Vec::from_iter(FLAGS.split(' ').map(str::to_owned));
        args.push(format!("--host-resolver-rules={rules}MAP * ~NOTFOUND"));
        args.push(format!("--user-data-dir={}", browser.dir.path().join("profile").display()));
        // Chromium does not start as root with its sandbox.
        args.extend(geteuid().is_root().then(|| "--no-sandbox".to_owned()));
        let wanted = json!({
            "goog:chromeOptions": { "args": args },
            "goog:loggingPrefs": { "browser": "SEVERE" },
            "timeouts": { "script": 90_000, "pageLoad": 90_000 },
        });
        let made = browser.post("", json!({ "capabilities": { "alwaysMatch": wanted } })).await.unwrap();
        browser.session += &format!("/{}", made["sessionId"].as_str().unwrap());
        browser
    }

    async fn post(&self, path: &str, body: Value) -> Result<Value, String> {
        let url = format!("http://{}{}{path}", self.address, self.session);
        let answer = self.http.post(url).json(&body).send().await.unwrap();
        let is_success = answer.status().is_success();
        let value = answer.json::<Value>().await.unwrap()["value"].take();
        fixtures::wait::saw(&value);
        if is_success { Ok(value) } else { Err(value["message"].to_string()) }
    }

    /// Waits until Chromium has ended, so that its directory can be removed. Blocking.
    fn quit(&self) -> io::Result<()> {
        let mut stream = TcpStream::connect(&self.address)?;
        stream.set_read_timeout(Some(QUIT_TIMEOUT))?;
        write!(stream, "DELETE {} HTTP/1.1\r\nhost: {}\r\n\r\n", self.session, self.address)?;
        stream.read_exact(&mut [0])
    }

    /// Sends a command of the Chrome DevTools Protocol.
    pub async fn devtools(&self, command: &str, params: Value) -> Value {
        self.post("/goog/cdp/execute", json!({ "cmd": command, "params": params })).await.unwrap()
    }

    /// Waits until the page has loaded.
    pub async fn open(&self, url: &str) {
        self.post("/url", json!({ "url": url })).await.unwrap();
    }

    /// Evaluates JavaScript, and waits if it gives a promise. `one` and `all` find elements by a selector.
    pub async fn eval(&self, expression: &str) -> Value {
        self.try_eval(expression).await.unwrap()
    }

    async fn try_eval(&self, expression: &str) -> Result<Value, String> {
        let script = format!(
            "const all = css => [...document.querySelectorAll(css)], one = css => all(css)[0]; return ({expression})"
        );
        self.post("/execute/sync", json!({ "script": script, "args": [] })).await
    }

    /// Waits until an expression is truthy, in this page or a later one, and returns its value.
    pub async fn wait(&self, expression: &str) -> Value {
        let loaded = format!("document.readyState == 'complete' && ({expression}) || null");
        until(expression, async || self.try_eval(&loaded).await.ok().filter(|value| !value.is_null())).await
    }

    /// Waits for a visible element that contains the text, and returns its path in the protocol.
    async fn find(&self, css: &str, text: &str) -> String {
        let css = json!(css);
        let text = json!(text);
        let found = self
            .wait(&format!("all({css}).find(e => e.checkVisibility() && e.textContent.includes({text}))"))
            .await;
        // The driver would scroll it to an edge, where a sticky bar can cover it.
        let centre = json!({ "script": "arguments[0].scrollIntoView({ block: 'center' })", "args": [found] });
        let _may_be_stale = self.post("/execute/sync", centre).await;
        format!("/element/{}", found["element-6066-11e4-a52e-4f735466cecf"].as_str().unwrap())
    }

    /// Clicks with the mouse. Looks for the element again if a live page has replaced it before the click.
    pub async fn click(&self, css: &str, text: &str) {
        while let Err(error) = self.post(&(self.find(css, text).await + "/click"), json!({})).await {
            assert!(error.contains("stale element"), "cannot click {css} with {text:?}: {error}");
        }
    }

    /// Types into an element. A newline is the Enter key.
    pub async fn type_into(&self, css: &str, text: &str) {
        self.post(&(self.find(css, "").await + "/value"), json!({ "text": text })).await.unwrap();
    }

    pub async fn resize(&self, (width, height): (u32, u32)) {
        let size = json!({ "width": width, "height": height, "deviceScaleFactor": 1, "mobile": false });
        self.devtools("Emulation.setDeviceMetricsOverride", size).await;
    }

    /// `scheme` is `dark` or `light`.
    pub async fn prefer(&self, scheme: &str) {
        let features = json!([
            { "name": "prefers-color-scheme", "value": scheme },
            { "name": "prefers-reduced-motion", "value": "reduce" },
        ]);
        self.devtools("Emulation.setEmulatedMedia", json!({ "features": features })).await;
    }

    /// Saves what is on the screen as PNG.
    pub async fn screenshot(&self, path: &Path) {
        let taken = self.devtools("Page.captureScreenshot", json!({})).await;
        fs::write(path, STANDARD.decode(taken["data"].as_str().unwrap()).unwrap()).unwrap();
    }

    /// The errors in the console since the last call. They include violations of the Content-Security-Policy.
    pub async fn errors(&self) -> Vec<String> {
        let entries = self.post("/se/log", json!({ "type": "browser" })).await.unwrap();
        entries.as_array().unwrap().iter().map(|entry| entry["message"].to_string()).collect()
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        let _ = self.quit();
        let _ = self.driver.kill();
        let _ = self.driver.wait();
    }
}
