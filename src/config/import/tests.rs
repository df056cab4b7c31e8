//! Tests imports with the files in `tests/fixtures/client_properties`. Their password is
//! "changeit".

use tanist_model::kafka::authentication::SaslMechanism;

use super::*;

/// A certificate and its key.
const PEM: &str = include_str!("../../../tests/fixtures/client_properties/keystore.pem");

const SCRAM: &str = r#"
bootstrap.servers=kafka-1:9094, kafka-2:9094
security.protocol=SASL_SSL
sasl.mechanism=SCRAM-SHA-512
sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \
    username="tanist" password="top-secret";
ssl.truststore.location=truststore.jks
ssl.truststore.password=changeit
acks=all
"#;

const SCRAM_SETTINGS: &str = r#"kafka.bootstrap.servers = "kafka-1:9094,kafka-2:9094"
kafka.brokers_security.protocol = "SASL_SSL"
kafka.brokers_security.tls.ca = "/etc/tanist/kafka-ca.crt"
kafka.brokers_security.sasl.mechanism = "SCRAM-SHA-512"
kafka.brokers_security.sasl.user = "tanist"
kafka.brokers_security.sasl.password_file = "/etc/tanist/kafka.password"
"#;

const PROVIDERS: &str = "config.providers=e, f,d,vault
config.providers.e.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
config.providers.f.class=org.apache.kafka.common.config.provider.FileConfigProvider
config.providers.d.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider
config.providers.vault.class=com.example.VaultProvider
";

fn run(text: &str) -> Result<Imported, ImportError> {
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/client_properties");
    let file = |path: &Path| match path.to_str() {
        Some("secrets.properties") => Ok(b"sasl_password=from-file\n".to_vec()),
        Some("secrets/password") => Ok(b"from-folder\n".to_vec()),
        Some("cut.jks") => Ok(vec![0xFE, 0xED, 0xFE, 0xED, 0, 0, 0, 2]),
        Some("old.jceks") => Ok(vec![0xCE, 0xCE, 0xCE, 0xCE, 0, 0, 0, 2]),
        _ => std::fs::read(fixtures.join(path)),
    };
    let variable = |name: &str| (name == "KAFKA_USER").then(|| "tanist".to_owned());
    import(
        &text_file::decode(text.as_bytes()),
        Path::new("/etc/tanist"),
        &Sources {
            file: &file,
            variable: &variable,
        },
    )
}

fn content<'a>(imported: &'a Imported, name: &str) -> &'a str {
    let file = imported
        .files
        .iter()
        .find(|file| file.path == Path::new("/etc/tanist").join(name));
    &file.unwrap().content
}

fn certificate() -> &'static str {
    PEM.split_once("-----BEGIN PRIVATE KEY").unwrap().0
}

/// Checks that the import of `text` fails with one problem that contains `words`.
fn refused(text: &str, words: &str) {
    let problems = run(text).err().unwrap().problems;
    assert_eq!(problems.len(), 1, "{problems:?}");
    assert!(problems[0].contains(words), "{problems:?}");
}

#[test]
fn scram_credentials_become_settings_and_files() {
    let imported = run(SCRAM).unwrap();
    assert_eq!(imported.settings, SCRAM_SETTINGS);
    assert_eq!(content(&imported, "kafka.password"), "top-secret");
    assert_eq!(content(&imported, "kafka-ca.crt"), certificate());
    assert_eq!(imported.ignored, ["acks"]);
}

#[test]
fn imported_settings_are_valid() {
    let peer = |id: u8| format!("{{ id = {id}, address = \"127.0.0.1:74{id}1\" }}");
    let text = format!(
        "node.id = 2\npeers = [{}]\n{}",
        [1, 2, 3].map(peer).join(", "),
        run(SCRAM).unwrap().settings
    );
    let settings = crate::config::parse("t.toml", &text, Vec::new()).unwrap();
    assert_eq!(
        settings.brokers_security.sasl_mechanism,
        Some(SaslMechanism::ScramSha512)
    );
}

#[test]
fn client_certificate_is_read_from_pem_and_pkcs12() {
    for name in ["keystore.pem", "keystore.p12"] {
        let store = format!("ssl.keystore.location={name}\nssl.keystore.password=changeit\n");
        let imported = run(&format!("security.protocol=SSL\n{store}")).unwrap();
        assert_eq!(content(&imported, "kafka.crt"), certificate(), "{name}");
        assert!(
            content(&imported, "kafka.key").starts_with("-----BEGIN PRIVATE KEY-----\n"),
            "{name}"
        );
        assert!(
            imported
                .settings
                .contains("tls.key = \"/etc/tanist/kafka.key\"\n"),
            "{}",
            imported.settings
        );
    }
}

#[test]
fn jks_files_of_keytool_are_read() {
    let key = "ssl.keystore.location=java8-keystore.jks\n\
               ssl.keystore.password=changeit\n\
               ssl.key.password=for-the-key";
    for trusted in [
        "java8-truststore.jks\nssl.truststore.password=changeit",
        "java8-truststore.jks",
        "java8-keystore.jks",
    ] {
        let imported = run(&format!(
            "security.protocol=SSL\n{key}\nssl.truststore.location={trusted}\n"
        ))
        .unwrap();
        assert_eq!(
            content(&imported, "kafka-ca.crt"),
            certificate(),
            "{trusted}"
        );
        assert_eq!(content(&imported, "kafka.crt"), certificate());
        assert!(content(&imported, "kafka.key").starts_with("-----BEGIN PRIVATE KEY-----\n"));
    }
}

#[test]
fn certificate_on_one_line_is_accepted() {
    let line = certificate().replace('\n', " ");
    let imported = run(&format!(
        "security.protocol=SSL\nssl.truststore.certificates={line}\n"
    ))
    .unwrap();
    assert_eq!(content(&imported, "kafka-ca.crt"), certificate());
}

#[test]
fn references_are_replaced_by_their_values() {
    let credentials = format!(
        "{PROVIDERS}sasl.username=${{e:KAFKA_USER}}\n\
         sasl.password=${{f:secrets.properties:sasl_password}}\n"
    );
    let imported = run(&format!(
        "security.protocol=sasl_plaintext\nsasl.mechanisms=PLAIN\n{credentials}"
    ))
    .unwrap();
    assert!(
        imported.settings.contains("sasl.user = \"tanist\"\n"),
        "{}",
        imported.settings
    );

    assert_eq!(content(&imported, "kafka.password"), "from-file");
    assert!(
        imported.to_do.iter().any(|text| text.contains("SASL_SSL")),
        "{:?}",
        imported.to_do
    );
}

#[test]
fn oauth_client_is_imported() {
    let imported = run("bootstrap.servers=k-1:9093\n\
         security.protocol=SASL_SSL\n\
         sasl.mechanism=OAUTHBEARER\n\
         sasl.oauthbearer.token.endpoint.url=https://login.example.com/token\n\
         sasl.jaas.config=a.OAuthBearerLoginModule required clientId='id' clientSecret='s' \
         extension_pool='p-1';\n")
    .unwrap();
    for words in ["sasl.user = \"id\"\n", "oauth.extensions = ", "p-1"] {
        assert!(
            imported.settings.contains(words),
            "{words}: {}",
            imported.settings
        );
    }

    assert_eq!(content(&imported, "kafka.password"), "s");
}

#[test]
fn values_that_would_be_cut_or_changed_are_refused() {
    let refused_with_sasl =
        |text: &str, words: &str| refused(&format!("security.protocol=SASL_SSL\n{text}\n"), words);
    let jaas = "sasl.jaas.config=a.PlainLoginModule required username=u password=a;b;";
    refused_with_sasl(
        &format!("sasl.mechanism=PLAIN\n{jaas}"),
        "after \"password\"",
    );
    refused_with_sasl(
        "sasl.mechanism=PLAIN\nsasl.jaas.config=a.PlainLoginModule required password=p\u{fc};",
        "sasl.jaas.config contains a letter",
    );

    let url = "sasl.oauthbearer.token.endpoint.url=https://a/b";
    refused_with_sasl(
        &format!("sasl.mechanism=OAUTHBEARER\n{url}\nsasl.oauthbearer.extensions=a=1,b"),
        "NAME=VALUE",
    );
    let damaged = format!(
        "{}{}",
        certificate(),
        certificate().split_once("-----END").unwrap().0
    )
    .replace('\n', " ");

    refused(
        &format!("security.protocol=SSL\nssl.truststore.certificates={damaged}\n"),
        "damaged certificate",
    );
}

#[test]
fn unsupported_authentication_is_explained() {
    let check =
        |text: &str, words: &str| refused(&format!("security.protocol=SASL_SSL\n{text}\n"), words);
    check("", "needs a principal and its keytab");
    check("sasl.mechanism=AWS_MSK_IAM", "port 9096");
    check(
        "sasl.mechanism=PLAIN\nsasl.login.callback.handler.class=com.example.Vault",
        "com.example.Vault",
    );
    let token = "a.ScramLoginModule required username=\"u\" password=\"p\" tokenauth=\"true\";";
    check(
        &format!("sasl.mechanism=SCRAM-SHA-256\nsasl.jaas.config={token}"),
        "delegation token",
    );

    check(
        "sasl.mechanism=PLAIN",
        "user name or the password is missing",
    );
    check(
        &format!("{PROVIDERS}sasl.mechanism=PLAIN\nsasl.password=${{vault:kafka:password}}"),
        "config provider com.example.VaultProvider",
    );
}

#[test]
fn unusable_certificates_are_explained() {
    let check =
        |text: &str, words: &str| refused(&format!("security.protocol=SSL\n{text}\n"), words);
    check("ssl.protocol=TLSv1.1", "ssl.protocol = TLSv1.1");
    check(
        "ssl.truststore.location=old.jceks",
        "keytool -importkeystore -srckeystore old.jceks",
    );
    check("ssl.truststore.location=cut.jks", "it may be damaged");
    check(
        "ssl.truststore.location=java8-truststore.jks\nssl.truststore.password=no",
        "correct ssl.truststore.password",
    );

    check(
        "ssl.keystore.location=java8-keystore.jks\nssl.keystore.password=changeit",
        "correct ssl.key.password",
    );
    check(
        "ssl.truststore.location=truststore.jks\nssl.truststore.password=no",
        "correct ssl.truststore.password",
    );
    check(
        "ssl.truststore.location=missing.pem",
        "cannot read missing.pem",
    );

    let key = "-----BEGIN ENCRYPTED PRIVATE KEY----- MA== -----END ENCRYPTED PRIVATE KEY-----";
    check(
        &format!("ssl.certificate.location=keystore.pem\nssl.keystore.key={key}"),
        "correct ssl.key.password",
    );
}

#[test]
fn files_of_spring_and_python_keep_their_encryption() {
    let python = "bootstrap_servers='kafka-1:9094'\n\
                  security_protocol='SASL_SSL'\n\
                  sasl_mechanism='PLAIN'\n\
                  sasl_plain_username='tanist'\n\
                  sasl_plain_password='secret'\n\
                  ssl_cafile='keystore.pem'\n";
    let spring = "spring.kafka.bootstrap-servers=kafka-1:9094\n\
         spring.kafka.security.protocol=SASL_SSL\n\
         spring.kafka.properties.sasl.mechanism=PLAIN\n\
         spring.kafka.ssl.trust-store-location=file:keystore.pem\n\
         spring.kafka.properties.sasl.jaas.config=a.PlainLoginModule required username=\"tanist\" \
         password=\"secret\";\n";

    for text in [python, spring] {
        let imported = run(text).unwrap();
        let expected = SCRAM_SETTINGS
            .replace(",kafka-2:9094", "")
            .replace("SCRAM-SHA-512", "PLAIN");
        assert_eq!(imported.settings, expected);
        assert_eq!(content(&imported, "kafka.password"), "secret");
        assert!(imported.ignored.is_empty(), "{:?}", imported.ignored);
    }

    refused(
        "sasl.mechanism=PLAIN\nsasl.username=tanist\n",
        "security.protocol is missing",
    );
    refused(
        "spring.kafka.security.protocol=SSL\nsecurity.protocol=PLAINTEXT\n",
        "different values",
    );
}

#[test]
fn passwords_are_read_as_their_client_reads_them() {
    let jaas = |options: &str| format!("sasl.jaas.config=a.PlainLoginModule required {options};");
    let librdkafka = |password: &str| format!("sasl.username=u\nsasl.password={password}");
    for (lines, password) in [
        (
            jaas(r#"serviceName="kafka" username="u" password="a""#),
            "a",
        ),
        (jaas(r#"username="u" password="x7${Qz9}k""#), "x7${Qz9}k"),
        (jaas(r#"username="u" password="${env:A}""#), "${env:A}"),
        (
            jaas(r#"username="u" password="\u00fc""#) + "\nclient.id=\u{fc}",
            "\u{fc}",
        ),
        (
            PROVIDERS.to_owned() + &jaas(r#"username="u" password="${d:secrets:password}""#),
            "from-folder",
        ),
        (
            jaas("username=u password=java") + "\nsasl.password=other",
            "java",
        ),
        (librdkafka(r"Zq\7k\"), r"Zq\7k\"),
        (librdkafka("p\u{fc}"), "p\u{fc}"),
        (
            "sasl_plain_username='u'\nsasl_plain_password='\"a'".to_owned(),
            "\"a",
        ),
    ] {
        let text = format!("security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\n{lines}\n");
        let from_windows = format!("\u{feff}{text}\n").replace('\n', "\r\n");
        for text in [text, from_windows] {
            let imported = run(&text).unwrap();
            assert_eq!(content(&imported, "kafka.password"), password, "{text}");
            assert_eq!(
                imported.warnings.len(),
                usize::from(password.contains("${")),
                "{text}"
            );
            assert!(!imported.to_do.concat().contains("Qz9"), "{text}");
        }
    }
}

#[test]
fn no_security_setting_is_dropped_silently() {
    refused(
        "bootstrap.servers=a:1\nproducer.security.protocol=SASL_SSL\nproducer.sasl.mechanism=PLAIN",
        "begin with \"producer.\"",
    );
    refused(
        "spring.kafka.security.protocol=${PROTOCOL}",
        "only Spring can fill in",
    );

    let imported = run(
        "security.protocol=SSL\nssl.cipher.suites=A\nssl.enabled.protocols=TLSv1.3\nstray-secret\nMIIEvQ==",
    )
    .unwrap();
    assert_eq!(imported.warnings.len(), 2);
    assert_eq!(imported.ignored, ["ssl.cipher.suites"]);

    for line in ["SECURITY_PROTOCOL=SSL", "\u{a0}security.protocol=SSL"] {
        refused(
            &format!("# C:\\users\nbootstrap.servers=a:1\n{line}"),
            "is no name that Kafka knows",
        );
    }
    refused("sasl_plain_password='Zq\\k7'", "has a backslash");
    refused("bootstrap.servers=a:1 sasl.password=x", "a line of its own");
}

#[test]
fn authorities_of_librdkafka_can_be_a_word_or_a_folder() {
    let import = |location: &str| {
        run(&format!(
            "security.protocol=SSL\nssl.ca.location={location}"
        ))
        .unwrap()
    };
    assert!(import("probe").files.is_empty());

    let folder = tempfile::tempdir().unwrap();
    let other = include_str!("../../../tests/fixtures/certificates/ca.crt");
    for (name, text) in [
        ("old.pem", other),
        ("9d66eef0.0", certificate()),
        ("0badcafe.0", certificate()),
    ] {
        std::fs::write(folder.path().join(name), text).unwrap();
    }
    assert_eq!(
        content(&import(folder.path().to_str().unwrap()), "kafka-ca.crt"),
        certificate()
    );
}

#[test]
fn encrypted_keys_and_certificates_of_version_1_are_read() {
    let import = |file: &str, password: &str| {
        run(&format!(
            "security.protocol=SSL\nssl.keystore.location=../certificates/{file}\n\
             ssl.keystore.password={password}\nssl.key.password={password}"
        ))
    };
    let plain = import("client.pem", "").unwrap();

    for file in ["client-aes.pem", "client-3des.pem", "client.p12"] {
        let imported = import(file, "changeit").unwrap();
        for name in ["kafka.key", "kafka.crt"] {
            assert_eq!(content(&imported, name), content(&plain, name), "{file}");
        }
        let error = import(file, "wrong").err().unwrap().to_string();
        assert!(error.contains("correct ssl.key"), "{error}");
    }
}

#[test]
fn kerberos_of_java_and_librdkafka_is_imported() {
    let java = "sasl.jaas.config=com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true \
                storeKey=true keyTab=\"/etc/t.keytab\" principal=\"tanist@EXAMPLE.COM\";";
    let librdkafka =
        "sasl.kerberos.keytab=/etc/t.keytab\nsasl.kerberos.principal=tanist@EXAMPLE.COM";
    for lines in [java, librdkafka] {
        let text = format!(
            "bootstrap.servers=a:1\nsecurity.protocol=SASL_PLAINTEXT\nsasl.kerberos.service.name=bus\n{lines}"
        );
        expect_test::expect![[r#"
            kafka.bootstrap.servers = "a:1"
            kafka.brokers_security.protocol = "SASL_PLAINTEXT"
            kafka.brokers_security.sasl.mechanism = "GSSAPI"
            kafka.brokers_security.sasl.user = "tanist@EXAMPLE.COM"
            kafka.brokers_security.kerberos.keytab_file = "/etc/t.keytab"
            kafka.brokers_security.kerberos.service_name = "bus"
        "#]]
        .assert_eq(&run(&text).unwrap().settings);
    }
}
