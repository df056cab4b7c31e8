//! The first steps of a new user: `tanist watch`, and then a single node.

use std::io::{BufRead as _, BufReader};
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};

use reqwest::header::{AUTHORIZATION, COOKIE, HeaderName, SET_COOKIE};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value as Json;
use tanist_lab::{
    Authorization, BrokerId, Cluster, ClusterOptions, KraftMode, Listener, NodeId, TopicPlan,
};
use tanist_platform::clock;

use crate::acls::{allow, create_acls};
use crate::testbed::{PATIENCE, VICTIM, until, with_testbed};

/// A process of Tanist that ends with the test.
struct Process(Child);

impl Process {
    fn interrupt(mut self) {
        kill_process(Pid::from_child(&self.0), Signal::INT).unwrap();
        assert!(self.0.wait().unwrap().success());
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn tanist(arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_tanist-under-test"));
    command.args(arguments);
    command
}

fn text(output: &Output) -> String {
    String::from_utf8_lossy(&[output.stdout.as_slice(), &output.stderr].concat()).into_owned()
}

struct Watch {
    process: Process,
    /// The address of the page, without a path.
    page: String,
    token: String,
    server: String,
}

impl Watch {
    fn start(broker: SocketAddr, temporary: &Path) -> Self {
        let mut command = tanist(&[
            "watch",
            "--bootstrap-server",
            &broker.to_string(),
            "--port",
            "0",
            "-o",
            "json",
        ]);

        let mut process = Process(
            command
                .env("TMPDIR", temporary)
                .stdout(Stdio::piped())
                .spawn()
                .unwrap(),
        );
        let line = BufReader::new(process.0.stdout.as_mut().unwrap())
            .lines()
            .next()
            .unwrap()
            .unwrap();

        let printed: Json = serde_json::from_str(&line).unwrap();
        let field = |name: &str| printed["watching"][name].as_str().unwrap().to_owned();
        let page = field("address")
            .split_once("/sign-in")
            .unwrap()
            .0
            .to_owned();
        Self {
            process,
            page,
            token: field("token"),
            server: field("server"),
        }
    }

    async fn get(&self, path: &str, header: Option<(HeaderName, &str)>) -> reqwest::Response {
        let client = reqwest::Client::builder()
            .redirect(reqwest::redirect::Policy::none())
            .build()
            .unwrap();
        let request = client.get(format!("{}{path}", self.page));
        header
            .into_iter()
            .fold(request, |request, (name, value)| {
                request.header(name, value)
            })
            .send()
            .await
            .unwrap()
    }

    /// Signs in as a browser does, and returns the page as soon as it contains these words.
    async fn await_page(&self, words: &str) -> String {
        let signed_in = self
            .get(&format!("/sign-in?token={}", self.token), None)
            .await;
        let cookie = signed_in.headers()[SET_COOKIE]
            .to_str()
            .unwrap()
            .split(';')
            .next()
            .unwrap();

        until(words, PATIENCE, async || {
            let page = self
                .get("/", Some((COOKIE, cookie)))
                .await
                .text()
                .await
                .unwrap();
            page.contains(words).then_some(page)
        })
        .await
    }
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "needs Kafka")]
fn watch_shows_a_failure_only_to_those_with_its_token() {
    with_testbed(async |testbed| {
        testbed.topic().await;
        let temporary = tempfile::tempdir().unwrap();
        let began = clock::now();
        let watch = Watch::start(
            testbed.cluster.bootstrap(Listener::Tanist(NodeId(1)))[0],
            temporary.path(),
        );
        let page = watch.await_page("partitions are served").await;
        println!("the page shows the cluster after {:?}", began.elapsed());
        assert!(
            page.contains("Keep it running") && page.contains("peers = []"),
            "{page}"
        );

        let bearer = format!("Bearer {}", watch.token);
        for (path, refused) in [
            ("/", 303),
            ("/api/v1/status", 401),
            ("/metrics", 401),
            ("/audit/export", 303),
        ] {
            assert_eq!(watch.get(path, None).await.status(), refused, "{path}");
            assert_eq!(
                watch
                    .get(path, Some((AUTHORIZATION, "Bearer tanist_x")))
                    .await
                    .status(),
                refused,
                "{path}"
            );

            assert_eq!(
                watch
                    .get(path, Some((AUTHORIZATION, &bearer)))
                    .await
                    .status(),
                200,
                "{path}"
            );
        }

        assert!(
            !watch
                .get("/sign-in?token=tanist_x", None)
                .await
                .headers()
                .contains_key(SET_COOKIE)
        );
        let refusal = text(
            &tanist(&[
                "change",
                "setting",
                "act.mode=auto",
                "--server",
                &watch.server,
            ])
            .output()
            .unwrap(),
        );

        assert!(refusal.contains("A single node only observes"), "{refusal}");

        let groups = || {
            tanist(&["groups", "--server", &watch.server])
                .output()
                .unwrap()
        };
        until("the consumer groups", PATIENCE, async || {
            groups().status.success().then_some(())
        })
        .await;

        testbed.freeze_victim();
        watch.await_page("It has only recorded its plan").await;
        let why = text(
            &tanist(&["why", &VICTIM.to_string(), "--server", &watch.server])
                .output()
                .unwrap(),
        );
        println!("{why}");
        watch.process.interrupt();
        assert_eq!(
            std::fs::read_dir(temporary.path()).unwrap().count(),
            0,
            "a folder is left"
        );
    });
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "needs Kafka")]
fn dry_runs_need_no_node() {
    with_testbed(async |testbed| {
        let topic = testbed.topic().await;
        let temporary = tempfile::tempdir().unwrap();
        let file = temporary.path().join("cluster");
        let server = testbed.cluster.bootstrap(Listener::Tanist(NodeId(1)))[0];
        let run = |command: String, exit_code| {
            let output = tanist(&command.split(' ').collect::<Vec<_>>())
                .env("TMPDIR", temporary.path())
                .output()
                .unwrap();
            assert_eq!(
                output.status.code(),
                Some(exit_code),
                "{command}: {}",
                text(&output)
            );
            text(&output)
        };

        let forecast = run(format!("whatif b1 b2 --bootstrap-server {server}"), 1);
        println!("{forecast}");
        assert!(
            forecast.contains(&topic.name) && !forecast.contains("not known"),
            "{forecast}"
        );

        run(
            format!(
                "snapshot --anonymous --out {} --bootstrap-server {server}",
                file.display()
            ),
            0,
        );
        let content = std::fs::read_to_string(&file).unwrap();
        for name in [
            &topic.name,
            testbed.cluster.cluster_id(),
            "127.0.0.1",
            "localhost",
            r#""rack":"a""#,
        ] {
            assert!(!content.contains(name), "{name} is in {content}");
        }

        let what_if = |question: &str, exit_code| {
            run(
                format!("whatif {question} --snapshot {}", file.display()),
                exit_code,
            )
        };
        assert!(what_if("--all --fault disk-stall", 1).contains("rack r1"));
        assert!(what_if("rack:x", 2).contains("only b1, b2, b3, rack:r1"));
        std::fs::write(&file, &content[..content.len() - 10]).unwrap();
        assert!(what_if("b1", 2).contains("cut off or was changed"));
        assert_eq!(
            std::fs::read_dir(temporary.path()).unwrap().count(),
            1,
            "a folder is left"
        );
    });
}

/// Kafka's numbers for the kinds of resources, and for the operations Describe and `ClusterAction`.
const TOPIC: i8 = 2;
const CLUSTER: i8 = 4;
const DESCRIBE: i8 = 8;
const CLUSTER_ACTION: i8 = 9;

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "takes minutes")]
fn watch_needs_only_describe_and_says_what_it_cannot_see() {
    with_testbed(async |_testbed| {
        let options = ClusterOptions {
            brokers: 1,
            kraft_mode: KraftMode::Combined,
            authorization: Authorization::Acls,
            ..ClusterOptions::default()
        };
        let cluster = Cluster::start(options).await.unwrap();
        cluster
            .create_topic(&TopicPlan::led_by(
                "orders",
                BrokerId(1),
                2,
                &cluster.brokers(),
            ))
            .await
            .unwrap();

        // The first ACL for a resource takes everybody else's permissions away. The broker itself
        // is anonymous, too.
        let acls = vec![
            allow("User:ANONYMOUS", TOPIC, "*", DESCRIBE),
            allow("User:ANONYMOUS", CLUSTER, "kafka-cluster", DESCRIBE),
            allow("User:ANONYMOUS", CLUSTER, "kafka-cluster", CLUSTER_ACTION),
        ];
        create_acls(cluster.controller_addresses()[0], acls).await;
        let temporary = tempfile::tempdir().unwrap();
        let watch = Watch::start(
            cluster.bootstrap(Listener::Tanist(NodeId(1)))[0],
            temporary.path(),
        );

        watch.await_page("All 2 partitions are served").await;
        let page = watch.await_page("This needs DescribeConfigs").await;
        assert!(
            page.contains("tanist doctor --acls --bootstrap-server 127.")
                && !page.contains("lacks Describe"),
            "{page}"
        );
    });
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "takes minutes")]
fn mistakes_of_a_first_compose_file_are_named() {
    with_testbed(async |_testbed| {
        let settings = vec!["offsets.topic.replication.factor=3".to_owned()];
        let options = ClusterOptions {
            brokers: 1,
            kraft_mode: KraftMode::Combined,
            settings,
            ..ClusterOptions::default()
        };
        let cluster = Cluster::start(options).await.unwrap();
        cluster
            .create_topic(&TopicPlan::led_by(
                "orders",
                BrokerId(1),
                2,
                &cluster.brokers(),
            ))
            .await
            .unwrap();

        // The broker advertises the address of its proxy.
        let listener = Listener::Tanist(NodeId(1));
        let responding = cluster
            .direct_broker_address(BrokerId(1), listener)
            .unwrap();
        let advertised = cluster.bootstrap(listener)[0];
        let cut = "client-cut b1 from tanist1".parse().unwrap();
        cluster.inject(&cut).unwrap();
        let run = |arguments: &[&str]| {
            text(&tanist(arguments).output().unwrap())
                .split_whitespace()
                .collect::<Vec<_>>()
                .join(" ")
        };

        let doctor = || {
            run(&[
                "doctor",
                "--bootstrap-server",
                &format!("PLAINTEXT://{responding},"),
            ])
        };
        let problem = format!("{responding} responds, but tells clients to use {advertised}");
        assert!(doctor().contains(&problem), "{}", doctor());
        let temporary = tempfile::tempdir().unwrap();
        let watch = Watch::start(responding, temporary.path());
        let page = watch
            .await_page("Kafka advertises an address that Tanist cannot reach")
            .await;
        assert!(
            page.contains(&problem) && page.contains("correct advertised.listeners"),
            "{page}"
        );

        cluster.heal(&cut).unwrap();
        let setting = "offsets.topic.replication.factor is 3, but the cluster has only 1 broker";
        for command in ["groups", "risks"] {
            until(command, PATIENCE, async || {
                run(&[command, "--server", &watch.server])
                    .contains(setting)
                    .then_some(())
            })
            .await;
        }

        let checkup = doctor();
        assert!(
            checkup.contains(setting)
                && checkup.contains("a failover cannot help")
                // The only estimate is Tanist's own cost. No outage gets one.
                && !checkup.replace("cost an average broker about ", "").contains("about "),
            "{checkup}"
        );
    });
}

#[test]
#[cfg_attr(not(feature = "soak"), ignore = "takes minutes")]
fn single_node_keeps_its_history_and_is_no_part_of_a_trio() {
    with_testbed(async |testbed| {
        let folder = tempfile::tempdir().unwrap();
        let dir = folder.path().display();
        let broker = testbed.cluster.bootstrap(Listener::Tanist(NodeId(1)))[0];
        let file = format!("{dir}/tanist.toml");
        let settings = format!(
            "node.id = 1\nnode.data_dir = \"{dir}/data\"\nkafka.bootstrap.servers = \"{broker}\"\n\
             api.socket = \"{dir}/socket\"\nhttp.listen = \"127.0.0.1:0\"\n"
        );
        std::fs::write(&file, format!("{settings}peers = []\n")).unwrap();

        let run = |arguments: &[&str]| {
            tanist(arguments)
                .args(["--config", &file])
                .output()
                .unwrap()
        };
        let start = || Process(tanist(&["run", "--config", &file]).spawn().unwrap());
        assert!(run(&["node", "init"]).status.success());
        let node = start();

        until("a pause", PATIENCE, async || {
            run(&["pause", "--reason", "a test"])
                .status
                .success()
                .then_some(())
        })
        .await;
        node.interrupt();
        let node = start();

        until("the export", PATIENCE, async || {
            text(&run(&["audit", "export"]))
                .contains("a test")
                .then_some(())
        })
        .await;
        node.interrupt();

        let peers = [1, 2, 3]
            .map(|id| format!("{{ id = {id}, address = \"127.0.0.1:{id}\" }}"))
            .join(", ");
        std::fs::write(&file, format!("{settings}peers = [{peers}]\n")).unwrap();
        let refusal = text(&run(&["run"]));
        assert!(refusal.contains("belongs to a single node"), "{refusal}");
    });
}
