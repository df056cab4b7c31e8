//! Authenticates to real brokers with tickets from MIT's KDC.

use serde_json::Value;
use tanist_lab::kdc::{CLOCK_SKEW, OTHER_REALM, REALM, TICKET_LIFETIME};
use tanist_lab::secrets::KERBEROS;
use tanist_lab::trio::{NODE_IDS, Trio, TrioOptions};
use tanist_lab::{BrokerId, Cluster, ClusterOptions, KraftMode, Listener, NodeId, TopicPlan};
use tanist_platform::clock;

use crate::alone;
use crate::java_files::{both_clients_connect, doctor};
use crate::secure::{await_status, fails_over_before_kafka, knows_log_dirs, reaches_all_brokers};

/// Sessions last 5 s, so each connection shows its ticket again and again.
fn options() -> ClusterOptions {
    ClusterOptions {
        authentications: NODE_IDS.map(|id| (NodeId(id.into()), KERBEROS)).into(),
        settings: vec!["connections.max.reauth.ms=5000".to_owned()],
        ..ClusterOptions::default()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(feature = "soak"), ignore = "needs a KDC")]
async fn doctor_connects_as_java_does_and_names_each_mistake() {
    let _turn = alone::alone();
    let cluster = Cluster::start(ClusterOptions {
        brokers: 1,
        kraft_mode: KraftMode::Combined,
        ..options()
    });
    let cluster = &cluster.await.unwrap();
    let server = &cluster.bootstrap(Listener::Tanist(NodeId(1)))[0].to_string();
    let properties = |keytab: &str, principal: &str| {
        format!(
            "security.protocol=SASL_SSL\nssl.truststore.type=PEM\nssl.truststore.location={}\n\
             sasl.kerberos.service.name=kafka\n\
             sasl.jaas.config=com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true \
             storeKey=true keyTab={:?} principal=\"{principal}\";\n",
            cluster.secrets().path("ca.crt").display(),
            cluster.secrets().path(keytab),
        )
    };

    let right = &properties("tanist.keytab", &format!("tanist@{REALM}"));
    both_clients_connect(cluster, server, right).await;
    both_clients_connect(
        cluster,
        server,
        &properties("other.keytab", &format!("tanist@{OTHER_REALM}")),
    )
    .await;

    let check = |launcher: &[&str], properties: &str, words: &str| {
        let output = doctor(cluster, launcher, server, properties);
        let text = String::from_utf8_lossy(&output.stderr);
        println!("{text}");
        assert!(
            output.status.code() == Some(3) && text.contains(words),
            "{words}: {output:?}"
        );
    };
    check(
        &["faketime", "--exclude-monotonic", "-f", "+10m"],
        right,
        "clock of this machine is 10 min ahead of",
    );
    check(
        &[],
        &properties("tanist.keytab", "tanis"),
        "has no key of tanis@LAB.TEST",
    );
    check(&[], &properties("ca.crt", "tanist"), "is no keytab");
    check(
        &[],
        &right.replace("name=kafka", "name=bus"),
        "principal bus/localhost@LAB.TEST",
    );

    cluster.kadmin("cpw -randkey kafka/localhost").unwrap();
    check(&[], right, "Kafka refuses the Kerberos ticket");
    cluster.kadmin("cpw -randkey tanist").unwrap();
    check(&[], right, "export the keytab again");
    cluster.kadmin("delprinc tanist").unwrap();
    check(&[], right, "does not know the principal tanist@LAB.TEST");
    cluster.stop_kdc().unwrap();
    check(&[], right, "no KDC responds");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(feature = "soak"), ignore = "needs a KDC")]
async fn failover_needs_neither_the_first_ticket_nor_the_kdc() {
    let _turn = alone::alone();
    let cluster = &Cluster::start(options()).await.unwrap();
    let [b1, b2] = [1, 2].map(BrokerId);
    let topic = async |name, leader| {
        let plan = TopicPlan::led_by(name, leader, 6, &cluster.brokers());
        cluster.create_topic(&plan).await.unwrap()
    };
    let first = topic("orders", b1).await;
    let second = topic("payments", b2).await;

    let folder = tempfile::tempdir().unwrap();
    let options = TrioOptions::auto(env!("CARGO_BIN_EXE_tanist-under-test"));
    let trio = &Trio::start(cluster, folder.path(), options).await.unwrap();
    await_calm(trio).await;

    let first_ticket_is_refused_at = clock::now() + TICKET_LIFETIME + 2 * CLOCK_SKEW;
    while clock::now() < first_ticket_is_refused_at {
        for id in NODE_IDS {
            let status = trio.status(id).await.unwrap();
            assert!(reaches_all_brokers(&status["status"], id), "{status:#}");
        }
        tokio::time::sleep(CLOCK_SKEW / 5).await;
    }
    fails_over_before_kafka(cluster, trio, &first, b1).await;
    cluster.restart(b1).await.unwrap();
    await_calm(trio).await;

    cluster.stop_kdc().unwrap();
    fails_over_before_kafka(cluster, trio, &second, b2).await;
    let names_kdc = |status: &Value| status["problems"].to_string().contains("no KDC responds");
    await_status(trio, 1, "miss the KDC", names_kdc).await;

    // Without a ticket, a node knows nothing about the brokers that run.
    let lacks_ticket = |status: &Value| {
        status["brokers"][0]["observations"]["1"]["reachability"]["unknown"]["authentication_failed"]
            == "no_token"
    };
    let status = await_status(trio, 1, "run out of tickets", lacks_ticket).await;
    let incidents = status["incidents"].as_array().unwrap().iter();
    let failed = incidents.filter(|incident| incident["kind"] != "unknown");
    let failed: Vec<&Value> = failed.map(|incident| &incident["broker"]).collect();
    assert_eq!(failed, [b2.0], "{status:#}");

    cluster.start_kdc().await.unwrap();
    cluster.restart(b2).await.unwrap();
    await_calm(trio).await;
}

async fn await_calm(trio: &Trio) {
    for id in NODE_IDS {
        let is_calm = |status: &Value| {
            reaches_all_brokers(status, id)
                && knows_log_dirs(status)
                && status["incidents"] == serde_json::json!([])
        };
        await_status(trio, id, "reach every broker, without an incident", is_calm).await;
    }
}
