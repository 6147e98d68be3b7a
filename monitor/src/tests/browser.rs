//! The page in Chromium, which is driven through the pipe of its DevTools protocol.
//!
//! The browser is `chromium` on the PATH. Without one the test says so and passes, unless
//! `QUORATE_BROWSER` names the program. `QUORATE_SCREENSHOTS` names a folder for pictures.

use std::io::{BufRead as _, BufReader, ErrorKind, Write as _};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::{env, fs, thread};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use quorate::{Credentials, Database, GuestOptions};
use serde_json::{Value, json};

use super::support::*;

const FLAGS: &str = "--headless --remote-debugging-pipe --disable-gpu --hide-scrollbars \
    --disable-quic --no-first-run --disable-background-networking --disable-component-update \
    --disable-sync";

struct Browser {
    child: Child,
    messages: Receiver<Value>,
    session: Value,
    calls: u64,
    /// Exceptions of the script, and violations of the content security policy.
    complaints: Vec<Value>,
    _profile: tempfile::TempDir,
}

impl Browser {
    fn start() -> Option<Self> {
        let named = env::var("QUORATE_BROWSER").ok();
        let program = named.as_deref().unwrap_or("chromium");
        match Command::new(program).arg("--version").output() {
            Err(error) if error.kind() == ErrorKind::NotFound && named.is_none() => return None,
            other => other.expect("the browser runs"),
        };
        let profile = tempfile::tempdir().expect("a folder");
        // The browser wants its pipe at the descriptors 3 and 4.
        let mut child = Command::new("sh")
            .args(["-c", r#"exec "$@" 3<&0 4>&1 </dev/null >/dev/null 2>&1"#, "sh", program])
            .args(FLAGS.split_whitespace())
            .arg("--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1")
            .arg(format!("--user-data-dir={}", profile.path().display()))
            .args(nix::unistd::geteuid().is_root().then_some("--no-sandbox"))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("the browser starts");
        let output = BufReader::new(child.stdout.take().expect("piped"));
        let (sender, messages) = mpsc::channel();
        thread::spawn(move || {
            let messages = output.split(0).map_while(|it| serde_json::from_slice(&it.ok()?).ok());
            messages.map(|message| sender.send(message)).all(|sent| sent.is_ok())
        });
        let (session, complaints) = (Value::Null, Vec::new());
        let mut browser =
            Self { child, messages, session, calls: 0, complaints, _profile: profile };
        let target = browser.call("Target.createTarget", json!({"url": "about:blank"}));
        let attach = json!({"targetId": target["targetId"], "flatten": true});
        browser.session = browser.call("Target.attachToTarget", attach)["sessionId"].take();
        browser.call("Log.enable", json!({}));
        browser.call("Runtime.enable", json!({}));
        Some(browser)
    }

    /// The result is null if the call failed, as it can while a page loads.
    fn call(&mut self, method: &str, params: Value) -> Value {
        self.calls += 1;
        let mut call = json!({"id": self.calls, "method": method, "params": params});
        if !self.session.is_null() {
            call["sessionId"] = self.session.clone();
        }
        let input = self.child.stdin.as_mut().expect("piped");
        input.write_all(format!("{call}\0").as_bytes()).expect("the browser reads");
        loop {
            let mut message = self.messages.recv_timeout(2 * PATIENCE).expect("it answers");
            if message["id"] == self.calls {
                return message["result"].take();
            }
            let is_violation = message["params"]["entry"]["source"] == "security";
            if is_violation || message["method"] == "Runtime.exceptionThrown" {
                self.complaints.push(message);
            }
        }
    }

    fn value(&mut self, expression: &str) -> Value {
        self.call("Runtime.evaluate", json!({"expression": expression}))["result"]["value"].take()
    }

    fn wait_for(&mut self, id: &str, part: &str) {
        eventually(&format!("{part:?} in #{id}"), || {
            let text = self.value(&format!("document.getElementById('{id}')?.innerText"));
            assert!(self.complaints.is_empty(), "{:?}", self.complaints);
            text.as_str().is_some_and(|text| text.contains(part))
        });
    }

    /// Checks both colour schemes at the widths of a desktop and of a phone.
    fn look(&mut self, name: &str) {
        for (width, scheme) in [(1200, "light"), (1200, "dark"), (360, "light"), (360, "dark")] {
            let size =
                json!({"width": width, "height": 800, "deviceScaleFactor": 1, "mobile": false});
            self.call("Emulation.setDeviceMetricsOverride", size);
            let features = json!([{"name": "prefers-color-scheme", "value": scheme}]);
            self.call("Emulation.setEmulatedMedia", json!({"features": features}));
            let fits = "[...document.querySelectorAll('html, .panel')]
                .every((it) => it.scrollWidth <= it.clientWidth)";
            eventually("nothing scrolls sideways", || self.value(fits) == true);
            let is_dark = "getComputedStyle(document.body).backgroundColor.match(/\\d+/)[0] < 128";
            eventually("the scheme applies", || self.value(is_dark) == (scheme == "dark"));
            if let Some(folder) = env::var_os("QUORATE_SCREENSHOTS") {
                let shot =
                    self.call("Page.captureScreenshot", json!({"captureBeyondViewport": true}));
                let picture = STANDARD.decode(shot["data"].as_str().expect("a picture"));
                let file = Path::new(&folder).join(format!("{name}-{width}-{scheme}.png"));
                fs::write(file, picture.expect("base64")).expect("the folder is writable");
            }
        }
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        drop(self.child.stdin.take()); // the browser ends with its pipe, and its children with it
        while self.messages.recv_timeout(PATIENCE).is_ok() {}
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

mod slow {
    use super::*;

    #[test]
    fn the_page_follows_a_cluster_in_a_browser() {
        let Some(mut browser) = Browser::start() else {
            return quorate_kit::skip("chromium is not on the PATH");
        };
        let name = "<img src=x onerror=alert(1)>";
        let addresses = free_addresses(3);
        let mut nodes = cluster(name, &addresses);
        let (database, monitor) = (nodes[0].db.clone(), watch(&nodes[0].db));
        browser.call("Page.navigate", json!({"url": format!("http://{}/", monitor.address())}));
        browser.wait_for("verdict", "can lose 1 more node");
        browser.wait_for("database", name);
        browser.wait_for("protection", "none known");
        nodes[1].db.backup(std::io::sink()).expect("it is written");
        browser.wait_for("protection", "s ago");
        assert_eq!(browser.value("document.images.length"), 0);
        eventually("commits show in the plots", || {
            let _ = insert(&database, "tea");
            let rate = "parseInt(document.querySelector('#plots strong').innerText) > 0";
            let has_line = "document.querySelector('#plots .line').getAttribute('d').includes('L')";
            browser.value(&format!("{rate} && {has_line}")) == true
        });

        nodes.remove(2).kill();
        browser.wait_for("verdict", "cannot lose another node");
        browser.wait_for("problems", &format!("Node 2 at {} is not connected", addresses[2]));
        browser.wait_for("rows", "not connected");
        browser.look("degraded");

        drop(monitor);
        browser.wait_for("verdict", "The figures below are from");

        let (_alone, monitor) = alone("shop");
        browser.call("Page.navigate", json!({"url": format!("http://{}/", monitor.address())}));
        browser.wait_for("verdict", "is standalone");
        browser.wait_for("plots", "Conflicts per second");

        monitor.detach("it waits for its address");
        browser.wait_for("headline", "Cannot commit");
        browser.wait_for("detail", "it waits for its address");

        let (ca, addresses) = (Ca::new(), free_addresses(2));
        let nodes = certified(&ca, &addresses, 12 * DAY + DAY / 2);
        monitor.attach(&nodes[0].db).expect("it is open");
        let credentials = Credentials::default().with_tls(ca.named("operator"));
        let options = GuestOptions::default().with_credentials(credentials);
        let _guest = Database::visit(&addresses[1], options).expect("it is admitted");
        browser.wait_for("certificates", "12 days left");
        browser.wait_for("guests", "operator at node 1");
        browser.look("certificates");
    }
}
