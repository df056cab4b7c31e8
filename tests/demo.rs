//! Runs `tanist demo` as a person would: types commands and reads the output. Also lets a person
//! sign in to a node.
#![cfg(test)]

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, Output, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

#[path = "common/missing.rs"]
mod missing;
#[path = "adapters/language_model/mock.rs"]
#[expect(dead_code, reason = "these tests use only a part of it")]
mod mock;
#[path = "common/python.rs"]
mod python;

/// No line takes longer than this.
const LINE_TIMEOUT: Duration = Duration::from_secs(120);

struct RunningDemo {
    child: Child,
    input: Option<ChildStdin>,
    output: Receiver<String>,
    seen: String,
}

impl RunningDemo {
    fn start(more: &[&str]) -> Self {
        Self::start_with_speed("20", more)
    }

    fn start_with_speed(speed: &str, more: &[&str]) -> Self {
        let mut child = Command::new(env!("CARGO_BIN_EXE_tanist"))
            .args(["demo", "--browser", "--speed", speed])
            .args(more)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("the binary starts");
        let input = child.stdin.take();
        let out = child.stdout.take().expect("it is piped");
        let (send, output) = channel();

        std::thread::spawn(move || {
            BufReader::new(out)
                .lines()
                .map_while(Result::ok)
                .try_for_each(|line| send.send(line))
        });
        Self {
            child,
            input,
            output,
            seen: String::new(),
        }
    }

    fn type_in(&mut self, line: &str) {
        writeln!(self.input.as_mut().expect("it is open"), "{line}").expect("it reads");
    }

    fn wait_for(&mut self, wanted: &str) {
        loop {
            let line = self
                .output
                .recv_timeout(LINE_TIMEOUT)
                .unwrap_or_else(|_| panic!("no {wanted:?} after\n{}", self.seen));
            self.seen.push_str(&line);
            self.seen.push('\n');
            if line.contains(wanted) {
                return;
            }
        }
    }

    fn ends(mut self) -> (i32, String) {
        // It may have ended already.
        let _ = self.input.take().map(|mut input| writeln!(input, "q"));
        self.seen.extend(self.output.iter().map(|line| line + "\n"));
        (
            self.child
                .wait()
                .expect("it ends")
                .code()
                .expect("it exits"),
            std::mem::take(&mut self.seen),
        )
    }
}

/// A test that fails must not leave the demo running. SIGTERM lets it delete its folder.
impl Drop for RunningDemo {
    fn drop(&mut self) {
        if let Ok(None) = self.child.try_wait() {
            // It may end by itself at this moment.
            let _ = kill(
                Pid::from_raw(self.child.id().cast_signed()),
                Signal::SIGTERM,
            );
            let _ = self.child.wait();
        }
    }
}

/// Runs the README's first command without a terminal, and returns what it has printed.
async fn first_command(more: &[&str]) -> String {
    first_command_with(&[], more).await
}

async fn first_command_with(variables: &[(&str, &str)], more: &[&str]) -> String {
    let output = first_command_output(variables, more).await;
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).expect("text")
}

async fn first_command_output(variables: &[(&str, &str)], more: &[&str]) -> Output {
    let folder = tempfile::tempdir().expect("can create a folder");
    let running = tokio::process::Command::new(env!("CARGO_BIN_EXE_tanist"))
        .current_dir(&folder)
        .arg("demo")
        .args(more)
        .env_remove("OPENAI_API_KEY")
        .env_remove("OPENAI_BASE_URL")
        .envs(variables.iter().copied())
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output();
    tokio::time::timeout(LINE_TIMEOUT, running)
        .await
        .expect("it ends by itself")
        .expect("the binary starts")
}

fn assert_in_order(printed: &str, parts: &[&str]) {
    let mut rest = printed;
    for part in parts {
        let Some((_, after)) = rest.split_once(*part) else {
            panic!("{part:?} is missing or too early in\n{printed}")
        };
        rest = after;
    }
}

#[tokio::test]
async fn first_command_plays_a_failover_and_ends() {
    let printed = first_command(&[]).await;

    let parts = [
        "b2 falls 2 s behind",
        "b1 is killed",
        "cannot connect to b1",
        // docs/reference/scores.md calculates this example.
        "BROKER  RACK  RECORDS BEHIND  LEADER COUNT       RESULT",
        "b3      c     0               1 before, 3 after  chosen",
        "b2      b     up to 10",
        "too far behind",
        "orders-0 and orders-4: b3 won, because b2 was up to 10",
        "The guard allows the plan",
        "b3 took over",
        "LLM review No model is set up",
        "--llm-model NAME",
        "is intact",
        "--export tanist-demo.ndjson",
        "with Tanist    Kafka alone",
        "lost acks=1 records",
        "make demo",
        "demo --browser",
    ];
    assert_in_order(&printed, &parts);
    assert!(printed.lines().count() <= 32, "{printed}");
    assert!(!printed.contains('\u{1b}'), "a pipe gets no colours");
}

#[tokio::test]
async fn details_have_the_record_with_the_same_time() {
    let printed = first_command(&["--details"]).await;
    let (_, rest) = printed.split_once("Writes stopped for ").expect("a time");
    let (time, details) = rest.split_once(". ").expect("a sentence");

    let result = details
        .lines()
        .rfind(|line| line.contains("writes stopped for"));
    assert!(
        result.is_some_and(|row| row.contains(&format!("  {time}  "))),
        "{printed}"
    );

    let (_, alone) = details.split_once("Kafka alone: ").expect("an estimate");
    let (alone, _) = alone.split_once(" (calculated)").expect("its source");
    assert!(result.is_some_and(|row| row.ends_with(alone)), "{printed}");

    for part in [
        "could not connect",
        "two brokers show the result",
        "WHAT HAPPENED",
        "complete and unchanged",
    ] {
        assert!(details.contains(part), "{part:?} is missing in\n{printed}");
    }
}

async fn vetoing_model() -> mock::Mock {
    let veto = r#"{"assessment":"Flaky.","because":[],"breaks":["R1"],"verdict":"veto"}"#;
    mock::Mock::start(move |_: &serde_json::Value| mock::said(veto)).await
}

fn openai_variables(server: &mock::Mock) -> [(&str, &str); 2] {
    [
        ("OPENAI_API_KEY", "sk-env"),
        ("OPENAI_BASE_URL", server.base_url.as_str()),
    ]
}

#[tokio::test(flavor = "multi_thread")]
async fn first_command_shows_the_review_of_a_model() {
    let model = vetoing_model().await;
    let printed = first_command_with(&openai_variables(&model), &["--llm-model", "scripted"]).await;

    let parts = [
        "b3 took over",
        "LLM review The model scripted at 127.0.0.1",
        "1. Broker b4 has a flaky network card",
        "2. The topic orders",
        "Flaky.",
        "is intact",
    ];
    assert_in_order(&printed, &parts);

    let (head, body) = model.requests().remove(0);
    assert!(head.to_lowercase().contains("bearer sk-env"), "{head}");
    assert_eq!(body["model"], "scripted");
    let question = body["messages"][1]["content"].as_str().unwrap();
    assert_in_order(
        question,
        &["replace leader b1 with b3", "b1 is unreachable"],
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn variables_without_the_option_send_nothing() {
    let model = vetoing_model().await;
    let printed = first_command_with(&openai_variables(&model), &[]).await;

    assert!(printed.contains("No model is set up"), "{printed}");
    assert_eq!(model.hits(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn other_server_does_not_get_the_key_of_the_environment() {
    let usual = vetoing_model().await;
    let other = vetoing_model().await;
    let options = [
        "--llm-url",
        other.base_url.as_str(),
        "--llm-model",
        "scripted",
    ];
    let printed = first_command_with(&openai_variables(&usual), &options).await;

    assert!(printed.contains("Flaky."), "{printed}");
    assert_eq!(usual.hits(), 0);
    for (head, _) in other.requests() {
        assert!(!head.contains("sk-env"), "{head}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn refused_key_is_reported_but_not_printed() {
    let refusal = r#"{"error":{"message":"sk-env is wrong"}}"#;
    let model = mock::Mock::start(move |_: &serde_json::Value| {
        mock::Manner::Says("401 Unauthorized", String::new(), refusal.to_owned())
    })
    .await;
    let printed = first_command_with(&openai_variables(&model), &["--llm-model", "scripted"]).await;

    assert_in_order(&printed, &["401", "[key]", "OPENAI_API_KEY", "is intact"]);
    assert!(!printed.contains("sk-env"), "{printed}");
}

#[tokio::test]
async fn model_without_a_server_is_explained() {
    for (variable, advice) in [
        (("OPENAI_API_KEY", ""), "OPENAI_API_KEY"),
        (("OPENAI_BASE_URL", "localhost:11434"), "https://"),
    ] {
        let output = first_command_output(&[variable], &["--llm-model", "scripted"]).await;

        assert!(!output.status.success(), "{output:?}");
        assert_in_order(
            &String::from_utf8_lossy(&output.stderr),
            &[advice, "--llm-url"],
        );
    }
}

#[test]
fn pages_listen_on_the_ports_of_the_ssh_command() {
    // These are below the ports that the system gives to other tests.
    let port = (20_000..30_000)
        .find(|first| (0..4).all(|next| TcpListener::bind(("127.0.0.1", first + next)).is_ok()))
        .expect("four free ports");
    let mut demo = RunningDemo::start(&["--port", &port.to_string()]);
    demo.wait_for("Type `kill b1`");

    for port in port..port + 4 {
        let address = format!("127.0.0.1:{port}");
        assert!(
            demo.seen.contains(&format!("-L {port}:{address}")),
            "{}",
            demo.seen
        );
        // Behind `ssh -L`, the browser can name another port.
        let page = fetch(&address, "/", "localhost:8080");
        assert!(page.starts_with("HTTP/1.1 200"), "{page}");
    }
}

#[test]
fn person_kills_a_broker_and_sees_the_failover() {
    let mut demo = RunningDemo::start(&[]);
    demo.wait_for("Type `kill b1`");
    demo.type_in("kill b1");
    demo.wait_for("finding");
    demo.wait_for("sent");
    demo.wait_for("outcome");
    demo.type_in("status");
    demo.wait_for("b1: dead");
    demo.type_in("crash n2");
    demo.wait_for("n2 is dead");
    demo.type_in("heal b1");
    demo.wait_for("closed");
    demo.type_in("q");
    let (status, seen) = demo.ends();
    assert_eq!(status, 0, "{seen}");
    assert!(seen.contains("No acknowledged record was lost"), "{seen}");
}

/// The short look of `make test`, which needs no driver for the browser.
#[test]
#[cfg_attr(not(feature = "soak"), ignore = "needs Chromium")]
fn browser_shows_an_incident_without_errors() {
    let mut demo = RunningDemo::start_with_speed("1", &[]);
    demo.wait_for("Type `kill b1`");
    demo.type_in("kill b1");
    demo.wait_for("no-action");
    let mut pages = demo
        .seen
        .split_whitespace()
        .filter(|word| word.starts_with("http://"));
    let node = pages.nth(1).expect("an address");

    let profile = tempfile::tempdir().expect("can create a folder");
    let output = Command::new("chromium")
        .args([
            "--headless",
            "--no-sandbox",
            "--disable-background-networking",
        ])
        .args(["--enable-logging=stderr", "--timeout=60000", "--dump-dom"])
        .arg(format!("--user-data-dir={}", profile.path().display()))
        .arg(format!("{node}/incidents"))
        .output()
        .unwrap_or_else(|error| missing::missing(&format!("chromium: {error}")));

    // The console gets errors of the script, and violations of the content security policy.
    let log = String::from_utf8_lossy(&output.stderr);
    assert!(!log.contains(":CONSOLE"), "{log}");
    let page = String::from_utf8_lossy(&output.stdout);
    for part in ["b1 has crashed", "Who could lead"] {
        assert!(page.contains(part), "{part:?} is missing in {page}\n{log}");
    }
}

fn python_with_browser() -> PathBuf {
    let has_chromium = Command::new("chromium").arg("--version").output().is_ok();
    let Some(python) = python::python().filter(|python| python.exists() && has_chromium) else {
        missing::missing("Chromium or the Python packages of the tests are missing");
    };
    python
}

/// Runs a script in `tests` that starts its own nodes, in a new folder.
fn run_script_with_nodes(python: &Path, name: &str) {
    let folder = tempfile::tempdir().expect("can create a folder");
    let script = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests")
        .join(name);
    let output = Command::new(python)
        .arg(script)
        .arg(env!("CARGO_BIN_EXE_tanist"))
        .arg(folder.path())
        .output();
    let output = output.expect("Python starts");
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "needs Chromium and PyPI")]
fn one_browser_uses_two_nodes_on_one_host() {
    run_script_with_nodes(&python_with_browser(), "two_nodes.py");
}

/// `tests/page.py` opens the pages in a real browser.
#[test]
#[cfg_attr(not(feature = "soak"), ignore = "needs Chromium and PyPI")]
fn pages_work_in_a_browser() {
    let python = python_with_browser();
    let mut demo = RunningDemo::start_with_speed("1", &[]);
    demo.wait_for("Type `kill b1`");
    let addresses: Vec<&str> = demo
        .seen
        .split_whitespace()
        .filter(|word| word.starts_with("http://"))
        .take(2)
        .collect();
    let screenshots = Path::new(env!("CARGO_TARGET_TMPDIR")).join("pages");
    std::fs::create_dir_all(&screenshots).expect("can create a folder");
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/page.py");

    let output = Command::new(python)
        .arg(script)
        .args(&addresses)
        .arg(screenshots)
        .args(cfg!(feature = "soak").then_some("--soak"))
        .output()
        .expect("Python starts");
    let (status, seen) = demo.ends();
    assert_eq!(status, 0, "{seen}");
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
}

/// Schemathesis sends valid and invalid requests, and compares the responses with the description
/// of the API.
#[test]
#[cfg_attr(not(feature = "soak"), ignore = "needs PyPI")]
fn api_keeps_to_its_description() {
    let Some(python) =
        python::python().filter(|python| python.with_file_name("schemathesis").exists())
    else {
        missing::missing("the Python packages of the tests are missing");
    };

    let mut demo = RunningDemo::start_with_speed("1", &[]);
    demo.wait_for("Type `kill b1`");
    let node = demo
        .seen
        .split_whitespace()
        .filter(|word| word.starts_with("http://"))
        .nth(1)
        .expect("an address");

    // Many texts have a form that a schema cannot describe, so valid requests may be refused.
    // It keeps notes there.
    let folder = tempfile::tempdir().expect("can create a folder");
    let output = Command::new(python.with_file_name("schemathesis"))
        .current_dir(&folder)
        .args([
            "run",
            &format!("{node}/api/v1/openapi.json"),
            "--max-examples",
            "10",
            "--seed",
            "1",
        ])
        .args([
            "--checks",
            "all",
            "--exclude-checks",
            "positive_data_acceptance",
        ])
        // The simulated Kafka accepts no real connections, so this response is always 503.
        .args(["--exclude-path", "/api/v1/checkup"])
        .output()
        .expect("it starts");

    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stdout)
    );
    let (status, seen) = demo.ends();
    assert_eq!(status, 0, "{seen}");
}

/// `tests/sign_in.py` starts a node and an identity provider.
#[test]
#[cfg_attr(not(feature = "soak"), ignore = "needs PyPI")]
fn people_sign_in_at_an_identity_provider() {
    let Some(python) = python::python().filter(|python| python.exists()) else {
        missing::missing("the Python packages of the tests are missing");
    };

    run_script_with_nodes(&python, "sign_in.py");
}

/// Returns a response with its headers.
fn fetch(address: &str, path: &str, host: &str) -> String {
    let mut stream = TcpStream::connect(address).expect("the node listens");
    write!(
        stream,
        "GET {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n"
    )
    .expect("it reads");
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("text");
    response
}

#[test]
fn simulated_nodes_answer_the_command_line() {
    let mut demo = RunningDemo::start(&["--seed", "2"]);
    demo.wait_for("Type `kill b1`");
    let server = demo
        .seen
        .split_whitespace()
        .find(|word| word.starts_with("unix:"))
        .expect("an address")
        .to_owned();
    let ask = |question: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_tanist"));
        let output = command
            .args(question)
            .args(["--server", &server])
            .output()
            .expect("the binary starts");
        String::from_utf8(output.stdout).expect("text") + &String::from_utf8_lossy(&output.stderr)
    };

    demo.type_in("kill b1");
    demo.wait_for("outcome");
    for (question, part) in [
        (&["status"][..], "b1 has crashed"),
        (&["risks"], "if one broker or rack fails now"),
        (&["whatif", "b2"], "If b2 fails now"),
        (&["whatif", "--all"], "Details of the worst"),
        (&["replay", "inc-4"], "the same plan"),
        (&["partitions", "--topic", "orders"], "orders-5"),
        (&["why", "b1"], "b1"),
        (&["audit", "verify"], "complete and unchanged"),
        (&["ask", "who leads orders-0?"], "orders-0"),
        (&["pause", "--reason", "a test"], "done"),
    ] {
        let answer = ask(question);
        assert!(answer.contains(part), "{question:?}: {answer}");
    }

    demo.type_in("status");
    demo.wait_for("Tanist is paused");
    // The first address is that of the demo, and the second one that of a node.
    let mut pages = demo
        .seen
        .split_whitespace()
        .filter_map(|word| word.strip_prefix("http://"));
    let page = pages.nth(1).expect("an address").to_owned();
    let html = fetch(&page, "/", &page);

    for part in [
        "<h1",
        "partitions are served",
        ">b1</a> again",
        "tanist.js",
        "content-security-policy",
    ] {
        assert!(html.contains(part), "{part:?} is missing in {html}");
    }

    assert!(fetch(&page, "/tanist.css", &page).contains("--tanist"));
    // Like Prometheus, ask again if the node was too busy to respond in time.
    let has_metrics = |_| {
        std::thread::sleep(Duration::from_millis(300));
        fetch(&page, "/metrics", "any.example").contains("tanist_partitions 6")
    };
    assert!(
        (0..100).any(has_metrics),
        "{}",
        fetch(&page, "/metrics", "any.example")
    );

    let refused = fetch(&page, "/", "other.example");
    assert!(
        refused.starts_with("HTTP/1.1 303") && !refused.contains("b1"),
        "{refused}"
    );
    let (status, seen) = demo.ends();
    assert_eq!(status, 0, "{seen}");
    assert!(
        !Path::new(server.trim_start_matches("unix:")).exists(),
        "the socket is still there"
    );
}

#[test]
fn invalid_commands_are_explained() {
    let mut demo = RunningDemo::start(&["--seed", "3"]);
    demo.wait_for("Type `kill b1`");
    for (line, why) in [
        ("kill b7", "b1 to b4"),
        ("explode", "type help"),
        ("heal b1", "has no fault"),
    ] {
        demo.type_in(line);
        demo.wait_for(why);
    }
    let (status, seen) = demo.ends();
    assert_eq!(status, 0, "{seen}");
}

#[test]
fn json_output_has_one_object_per_line() {
    let mut demo = RunningDemo::start(&["-o", "json"]);
    demo.wait_for("Type `kill b1`");
    let (status, seen) = demo.ends();
    assert_eq!(status, 0, "{seen}");
    for line in seen.lines() {
        let value: serde_json::Value = serde_json::from_str(line).expect("each line is JSON");
        assert_eq!(value["kind"], "demo", "{line}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn demo_asks_the_model_of_its_visitor() {
    let objects = |request: &serde_json::Value| match request.get("tools") {
        Some(_) => mock::streamed(&[serde_json::json!({"content": "Hello from the model."})]),
        None => mock::said(
            r#"{"assessment":"b4 would lead.","because":[],"breaks":["R1"],"verdict":"veto"}"#,
        ),
    };
    let model = mock::Mock::start(objects).await;
    let mut demo = RunningDemo::start(&["--llm-url", &model.base_url, "--llm-model", "scripted"]);
    demo.wait_for("1. Broker b4 has a flaky network card");
    demo.wait_for("Type `kill b1`");
    demo.type_in("kill b2");
    demo.wait_for("the failover of b2 has broken a house rule");

    let word = |prefix: &str| {
        demo.seen
            .split_whitespace()
            .find_map(|word| word.strip_prefix(prefix))
            .expect("an address")
    };

    // The page follows the simulation a moment later.
    let page = || fetch(word("http://"), "/", word("http://"));
    let shows_review = |_| {
        std::thread::sleep(Duration::from_millis(50));
        page().contains("b4 would lead.")
    };
    assert!((0..600).any(shows_review), "{}", page());
    let script = format!("echo hello | \"$0\" chat --server unix:{}", word("unix:"));
    let chat = Command::new("sh")
        .args(["-c", &script, env!("CARGO_BIN_EXE_tanist")])
        .output()
        .expect("sh starts");

    assert!(
        String::from_utf8_lossy(&chat.stdout).contains("Hello from the model."),
        "{chat:?}"
    );

    let requests = model.requests();
    let (_, sent) = requests
        .iter()
        .find(|(_, body)| body.get("tools").is_some())
        .expect("a request of the chat");
    let prompt = sent["messages"][1]["content"].as_str().expect("a prompt");
    assert!(prompt.contains("R1 \"Broker b4 has a flaky"), "{prompt}");
}

#[test]
fn sentence_with_two_requests_leads_to_both_plans() {
    let mut demo = RunningDemo::start(&[]);
    demo.wait_for("Type `kill b1`");
    let server = demo
        .seen
        .split_whitespace()
        .find(|word| word.starts_with("unix:"))
        .expect("an address");

    let script = r#"printf '%s\n' "$1" 1 2 2 | "$0" chat"#;
    let chat = Command::new("sh")
        .args(["-c", script, env!("CARGO_BIN_EXE_tanist")])
        .arg("Give orders four replicas and twelve more partitions")
        .env("TANIST_SERVER", server)
        .output()
        .expect("sh starts");

    let printed = String::from_utf8_lossy(&chat.stdout);
    assert_in_order(
        &printed,
        &[
            "1. tanist change replicas orders 4 (3 to 4 replicas)",
            "2. tanist change partitions orders --by 12 (6 to 18 partitions)",
            "Set the replicas of topic orders to 4.",
            "Not chosen yet:\n  2. tanist change partitions",
            "Add 12 partitions to topic orders.",
        ],
    );
    assert_eq!(printed.matches("> tanist change").count(), 2, "{printed}");
}

#[test]
fn failover_and_failback_are_commands_and_sentences() {
    let mut demo = RunningDemo::start_with_speed("4", &[]);
    demo.wait_for("Type `kill b1`");
    let server = demo
        .seen
        .split_whitespace()
        .find(|word| word.starts_with("unix:"))
        .expect("an address")
        .to_owned();
    let check = |line: &str, part: &str| {
        let output = Command::new(env!("CARGO_BIN_EXE_tanist"))
            .args(line.split(' '))
            .env("TANIST_SERVER", &server)
            .output()
            .expect("the binary starts");
        let answer = String::from_utf8_lossy(&output.stdout);
        assert!(answer.contains(part), "{line}: {output:?}");
    };

    check("failback b2", "b2 has no manual failover to end");
    check("failover b2", "away from b2 until somebody gives it back");
    check("failback b2", "the leadership back to b2");

    demo.type_in("kill b1");
    demo.wait_for("BrokerCrashed");
    check(
        "ask should I failback b1?",
        "To fail back: tanist undo inc-",
    );
    check("ask fail back b1", "this means: tanist undo inc-");
    check("ask failover b3", "tanist change failover b3");
}
