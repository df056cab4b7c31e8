//! A `client.properties` that works with Kafka's own tools must work with Tanist.

use std::path::Path;
use std::process::{Command, Output};

use tanist_lab::{Authentication, Cluster, ClusterOptions, KraftMode, Listener, NodeId};

use crate::alone;

/// Runs `tanist doctor` with these properties. `launcher` is a command that runs it.
pub(crate) fn doctor(
    cluster: &Cluster,
    launcher: &[&str],
    server: &str,
    properties: &str,
) -> Output {
    let file = cluster.secrets().path("client.properties");
    std::fs::write(&file, properties).unwrap();
    Command::new("env")
        .arg(format!(
            "KRB5_CONFIG={}",
            cluster.secrets().path("krb5.conf").display()
        ))
        .args(launcher)
        .arg(env!("CARGO_BIN_EXE_tanist-under-test"))
        .args(["doctor", "--bootstrap-server", server, "--command-config"])
        .arg(file)
        .output()
        .unwrap()
}

pub(crate) async fn both_clients_connect(cluster: &Cluster, server: &str, properties: &str) {
    let tanist = doctor(cluster, &[], server, properties);
    let text = String::from_utf8_lossy(&tanist.stdout);
    assert!(
        tanist.status.success() && text.contains(cluster.cluster_id()),
        "{properties}\n{tanist:?}"
    );

    let mut topics = cluster.tool("TopicCommand");
    topics.args(["--list", "--bootstrap-server", server, "--command-config"]);
    let java = topics
        .arg(cluster.secrets().path("client.properties"))
        .output()
        .await
        .unwrap();
    assert!(java.status.success(), "{properties}\n{java:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(feature = "soak"), ignore = "needs a cluster of its own")]
async fn version_1_p521_and_encrypted_keys_work_as_in_java() {
    let _turn = alone::alone();
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("../fixtures/certificates");
    let fixtures = fixtures.display();
    let [version_1, p521, old_tls] = [1, 2, 3].map(NodeId);
    let keys = [
        (version_1, "version-1"),
        (p521, "p521"),
        (old_tls, "below-intermediate"),
    ];

    let setting = |node, line: &str| format!("listener.name.{}.{line}", Listener::Tanist(node));
    let mut settings = vec![setting(old_tls, "ssl.enabled.protocols=TLSv1.2")];
    for (node, key) in keys {
        settings.push(setting(
            node,
            &format!("ssl.keystore.location={fixtures}/{key}.pem"),
        ));
        settings.push(setting(
            node,
            &format!("ssl.truststore.location={fixtures}/ca.crt"),
        ));
    }
    let cluster = Cluster::start(ClusterOptions {
        brokers: 1,
        kraft_mode: KraftMode::Combined,
        authentications: keys
            .map(|(node, _)| (node, Authentication::Certificate))
            .into(),
        settings,
        ..ClusterOptions::default()
    });
    let cluster = cluster.await.unwrap();

    // The brokers advertise IP addresses, which no certificate of version 1 can name.
    let any_host = "ssl.endpoint.identification.algorithm=";
    let password = "ssl.key.password=changeit";
    for (node, kind, file, more) in [
        (version_1, "PEM", "client.pem", vec![any_host]),
        (
            version_1,
            "PEM",
            "client-3des.pem",
            vec![any_host, password],
        ),
        (
            old_tls,
            "PKCS12",
            "client.p12",
            vec![any_host, "ssl.keystore.password=changeit"],
        ),
        (p521, "PEM", "p521.pem", vec![]),
    ] {
        let properties = format!(
            "security.protocol=SSL\nssl.truststore.type=PEM\nssl.truststore.location={fixtures}/ca.crt\n\
             ssl.keystore.type={kind}\nssl.keystore.location={fixtures}/{file}\n{}\n",
            more.join("\n")
        );
        let server = cluster.bootstrap(Listener::Tanist(node))[0].to_string();
        both_clients_connect(&cluster, &server, &properties).await;
    }
}
