//! `tanist doctor --acls`: the commands that give Tanist its permissions in Kafka.

use std::collections::BTreeSet;

use crate::render::formatting::shell_word;
use crate::{Text, actions, text};
use tanist_model::kafka::acl::{AclResource, ResourceType};
use tanist_model::settings::mode::Mode;

/// Operations that a user needs on a resource.
struct Grant<'a> {
    resource: &'a AclResource,
    operations: Vec<&'static str>,
}

const ANONYMOUS: &str = "User:ANONYMOUS";

/// Returns the commands that give Tanist the permissions that it needs, and the same as a Strimzi
/// resource.
///
/// ACLs are only added to the resources in `safe`, because the first ACL of any other one could
/// lock out all other users.
pub fn acls(bootstrap: &str, user: &str, mode: Mode, safe: &BTreeSet<AclResource>) -> String {
    let changes_kafka = mode != Mode::Observe;
    let grants = |kind: ResourceType, operations: &[&'static str]| {
        let resources = safe.iter().filter(move |resource| resource.kind == kind);
        resources
            .map(|resource| Grant {
                resource,
                operations: operations.to_vec(),
            })
            .collect::<Vec<_>>()
    };

    let on_cluster = |operations: &[_]| grants(ResourceType::Cluster, operations);
    let on_topics = |operations: &[_]| grants(ResourceType::Topic, operations);
    let mut needed = on_topics(&["Describe"]);
    needed.extend(on_cluster(if changes_kafka {
        &["Describe", "Alter"]
    } else {
        &["Describe"]
    }));
    let mut sections = vec![
        ("", needed),
        (
            "# Recommended: Tanist then knows min.insync.replicas, which a fast failover needs.\n",
            on_topics(&["DescribeConfigs"]),
        ),
        (
            "# Recommended: Tanist then also shows consumer lag.\n",
            grants(ResourceType::Group, &["Describe"]),
        ),
    ];

    if changes_kafka {
        let mut grants = on_cluster(&["Create", "AlterConfigs"]);
        grants.extend(on_topics(&["Alter", "AlterConfigs"]));
        sections.push((
            "# Recommended: `tanist change` and the repair of lost replicas need these.\n",
            grants,
        ));
    }

    sections.push((
        "# Optional: only `tanist recover` needs this, to compare the replicas of a partition.\n\
         # It also allows this user to read all records of these topics. Tanist reads none.\n",
        on_topics(&["Read"]),
    ));

    sections.retain(|(_, grants)| !grants.is_empty());
    let list = |entry: &dyn Fn(&Grant<'_>) -> String| {
        let section = |(comment, grants): &(&str, Vec<Grant<'_>>)| {
            (*comment).to_owned() + &grants.iter().map(entry).collect::<String>()
        };
        sections.iter().map(section).collect::<String>()
    };

    let mut text = risks(user, safe);
    if safe.is_empty() {
        return text;
    }

    text.push_str("# Run these as an administrator of the cluster.\n");
    if !changes_kafka && safe.contains(&AclResource::all(ResourceType::Cluster)) {
        text.push_str(&format!(
            "# Also give {user} Alter on the cluster before you change act.mode from \"observe\".\n"
        ));
    }

    if user == ANONYMOUS {
        text.push_str(
            "# Every program that does not authenticate is User:ANONYMOUS. Add --allow-host \
             ADDRESS for each Tanist machine.\n",
        );
    }

    text.push_str(&list(&|grant| acl_command(bootstrap, user, grant)));
    text.push_str(&format!(
        "\n# The same for Strimzi. Add the type of authentication to spec.authentication.\n\
         apiVersion: kafka.strimzi.io/v1\n\
         kind: KafkaUser\n\
         metadata:\n  name: {}\n  labels:\n    strimzi.io/cluster: my-cluster\n\
         spec:\n  authorization:\n    type: simple\n    acls:\n{}",
        strimzi_name(user),
        list(&strimzi_acl)
    ));

    text
}

/// Says how to grant the permission without which `tanist recover` cannot compare replicas.
pub fn recovery_permission_hint() -> Text {
    text!(
        "Give Tanist's Kafka user the Read permission on the topics, which also allows reading \
         their records: `{}` prints the command.",
        actions::command("tanist doctor --acls --config FILE")
    )
}

/// Explains why there are no commands for some resources, and what to do instead.
fn risks(user: &str, safe: &BTreeSet<AclResource>) -> String {
    let mut text = String::new();
    for (kind, resource, others) in [
        (
            ResourceType::Cluster,
            "the cluster",
            "all other users, and even the brokers",
        ),
        (
            ResourceType::Topic,
            "all topics ('*')",
            "the clients of every topic",
        ),
        (
            ResourceType::Group,
            "all groups ('*')",
            "the consumers of every group",
        ),
    ] {
        if !safe.contains(&AclResource::all(kind)) {
            text.push_str(&format!(
                "# Do not add an ACL for {resource}. There is none yet, and {user} may already \
                 do everything.\n\
                 # The first one can lock out {others} (allow.everyone.if.no.acl.found).\n"
            ));
        }
    }

    if !text.is_empty() {
        text.push_str(
            "# Run this command again when somebody has added ACLs for the cluster, or for more \
             topics or groups.\n\
             # To restrict access, first create ACLs for the brokers and for all clients.\n\
             \n",
        );
    }

    text
}

fn acl_command(bootstrap: &str, user: &str, grant: &Grant<'_>) -> String {
    let AclResource {
        kind,
        is_prefix,
        name,
    } = grant.resource;
    let resource = match kind {
        ResourceType::Cluster => "--cluster".to_owned(),
        _ if *is_prefix => format!(
            "--{kind} {} --resource-pattern-type prefixed",
            shell_word(name)
        ),
        _ => format!("--{kind} {}", shell_word(name)),
    };

    let operations: String = grant
        .operations
        .iter()
        .map(|name| format!(" --operation {name}"))
        .collect();
    format!(
        "kafka-acls.sh --bootstrap-server {bootstrap} --command-config admin.properties \\\n  \
         --add --allow-principal {} {resource}{operations}\n",
        shell_word(user)
    )
}

fn strimzi_acl(grant: &Grant<'_>) -> String {
    let AclResource {
        kind,
        is_prefix,
        name,
    } = grant.resource;
    let resource = match kind {
        ResourceType::Cluster => "type: cluster".to_owned(),
        _ if *is_prefix => format!("type: {kind}, name: {name:?}, patternType: prefix"),
        _ => format!("type: {kind}, name: {name:?}, patternType: literal"),
    };

    format!(
        "      - resource: {{ {resource} }}\n        operations: [{}]\n",
        grant.operations.join(", ")
    )
}

/// Returns the name of the `KafkaUser` for this principal. For certificates, Strimzi puts the name
/// into the common name.
///
/// Kubernetes accepts only lower-case letters, digits, `-` and `.`, and each part between dots
/// needs a letter or digit at both ends.
fn strimzi_name(principal: &str) -> String {
    let user = if principal == ANONYMOUS {
        ""
    } else {
        principal.strip_prefix("User:").unwrap_or_default()
    };
    let name = user
        .split(',')
        .find_map(|part| part.trim().strip_prefix("CN="))
        .unwrap_or(user)
        .to_lowercase();

    let name = name.replace(
        |letter: char| !letter.is_ascii_alphanumeric() && letter != '.',
        "-",
    );
    let parts: Vec<&str> = name
        .split('.')
        .map(|part| part.trim_matches('-'))
        .filter(|part| !part.is_empty())
        .collect();

    if parts.is_empty() {
        "tanist".to_owned()
    } else {
        parts.join(".")
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    /// Returns the text for a cluster on which new ACLs take no access from other users.
    fn closed_cluster(mode: Mode) -> String {
        let safe = BTreeSet::from(
            [
                ResourceType::Cluster,
                ResourceType::Topic,
                ResourceType::Group,
            ]
            .map(AclResource::all),
        );
        acls("kafka-1:9092", "User:tanist", mode, &safe)
    }

    #[test]
    fn acls_that_could_lock_out_others_are_not_printed() {
        let open = |safe: &[AclResource]| {
            acls(
                "kafka-1:9092",
                "User:tanist",
                Mode::Auto,
                &safe.iter().cloned().collect::<BTreeSet<_>>(),
            )
        };
        expect![[r#"
            # Do not add an ACL for the cluster. There is none yet, and User:tanist may already do everything.
            # The first one can lock out all other users, and even the brokers (allow.everyone.if.no.acl.found).
            # Do not add an ACL for all topics ('*'). There is none yet, and User:tanist may already do everything.
            # The first one can lock out the clients of every topic (allow.everyone.if.no.acl.found).
            # Do not add an ACL for all groups ('*'). There is none yet, and User:tanist may already do everything.
            # The first one can lock out the consumers of every group (allow.everyone.if.no.acl.found).
            # Run this command again when somebody has added ACLs for the cluster, or for more topics or groups.
            # To restrict access, first create ACLs for the brokers and for all clients.

        "#]]
        .assert_eq(&open(&[]));

        let topic = |name: &str, is_prefix| AclResource {
            kind: ResourceType::Topic,
            is_prefix,
            name: name.to_owned(),
        };
        expect![[r##"
            # Do not add an ACL for all topics ('*'). There is none yet, and User:tanist may already do everything.
            # The first one can lock out the clients of every topic (allow.everyone.if.no.acl.found).
            # Do not add an ACL for all groups ('*'). There is none yet, and User:tanist may already do everything.
            # The first one can lock out the consumers of every group (allow.everyone.if.no.acl.found).
            # Run this command again when somebody has added ACLs for the cluster, or for more topics or groups.
            # To restrict access, first create ACLs for the brokers and for all clients.

            # Run these as an administrator of the cluster.
            kafka-acls.sh --bootstrap-server kafka-1:9092 --command-config admin.properties \
              --add --allow-principal User:tanist --topic 'it'\''s' --operation Describe
            kafka-acls.sh --bootstrap-server kafka-1:9092 --command-config admin.properties \
              --add --allow-principal User:tanist --topic audit- --resource-pattern-type prefixed --operation Describe
            kafka-acls.sh --bootstrap-server kafka-1:9092 --command-config admin.properties \
              --add --allow-principal User:tanist --cluster --operation Describe --operation Alter
            # Recommended: Tanist then knows min.insync.replicas, which a fast failover needs.
            kafka-acls.sh --bootstrap-server kafka-1:9092 --command-config admin.properties \
              --add --allow-principal User:tanist --topic 'it'\''s' --operation DescribeConfigs
            kafka-acls.sh --bootstrap-server kafka-1:9092 --command-config admin.properties \
              --add --allow-principal User:tanist --topic audit- --resource-pattern-type prefixed --operation DescribeConfigs
            # Recommended: `tanist change` and the repair of lost replicas need these.
            kafka-acls.sh --bootstrap-server kafka-1:9092 --command-config admin.properties \
              --add --allow-principal User:tanist --cluster --operation Create --operation AlterConfigs
            kafka-acls.sh --bootstrap-server kafka-1:9092 --command-config admin.properties \
              --add --allow-principal User:tanist --topic 'it'\''s' --operation Alter --operation AlterConfigs
            kafka-acls.sh --bootstrap-server kafka-1:9092 --command-config admin.properties \
              --add --allow-principal User:tanist --topic audit- --resource-pattern-type prefixed --operation Alter --operation AlterConfigs
            # Optional: only `tanist recover` needs this, to compare the replicas of a partition.
            # It also allows this user to read all records of these topics. Tanist reads none.
            kafka-acls.sh --bootstrap-server kafka-1:9092 --command-config admin.properties \
              --add --allow-principal User:tanist --topic 'it'\''s' --operation Read
            kafka-acls.sh --bootstrap-server kafka-1:9092 --command-config admin.properties \
              --add --allow-principal User:tanist --topic audit- --resource-pattern-type prefixed --operation Read

            # The same for Strimzi. Add the type of authentication to spec.authentication.
            apiVersion: kafka.strimzi.io/v1
            kind: KafkaUser
            metadata:
              name: tanist
              labels:
                strimzi.io/cluster: my-cluster
            spec:
              authorization:
                type: simple
                acls:
                  - resource: { type: topic, name: "it's", patternType: literal }
                    operations: [Describe]
                  - resource: { type: topic, name: "audit-", patternType: prefix }
                    operations: [Describe]
                  - resource: { type: cluster }
                    operations: [Describe, Alter]
            # Recommended: Tanist then knows min.insync.replicas, which a fast failover needs.
                  - resource: { type: topic, name: "it's", patternType: literal }
                    operations: [DescribeConfigs]
                  - resource: { type: topic, name: "audit-", patternType: prefix }
                    operations: [DescribeConfigs]
            # Recommended: `tanist change` and the repair of lost replicas need these.
                  - resource: { type: cluster }
                    operations: [Create, AlterConfigs]
                  - resource: { type: topic, name: "it's", patternType: literal }
                    operations: [Alter, AlterConfigs]
                  - resource: { type: topic, name: "audit-", patternType: prefix }
                    operations: [Alter, AlterConfigs]
            # Optional: only `tanist recover` needs this, to compare the replicas of a partition.
            # It also allows this user to read all records of these topics. Tanist reads none.
                  - resource: { type: topic, name: "it's", patternType: literal }
                    operations: [Read]
                  - resource: { type: topic, name: "audit-", patternType: prefix }
                    operations: [Read]
        "##]].assert_eq(&open(&[AclResource::all(ResourceType::Cluster), topic("it's", false), topic("audit-", true)]));
    }

    #[test]
    fn acls_contain_only_needed_permissions() {
        expect![[r##"
            # Run these as an administrator of the cluster.
            # Also give User:tanist Alter on the cluster before you change act.mode from "observe".
            kafka-acls.sh --bootstrap-server kafka-1:9092 --command-config admin.properties \
              --add --allow-principal User:tanist --topic '*' --operation Describe
            kafka-acls.sh --bootstrap-server kafka-1:9092 --command-config admin.properties \
              --add --allow-principal User:tanist --cluster --operation Describe
            # Recommended: Tanist then knows min.insync.replicas, which a fast failover needs.
            kafka-acls.sh --bootstrap-server kafka-1:9092 --command-config admin.properties \
              --add --allow-principal User:tanist --topic '*' --operation DescribeConfigs
            # Recommended: Tanist then also shows consumer lag.
            kafka-acls.sh --bootstrap-server kafka-1:9092 --command-config admin.properties \
              --add --allow-principal User:tanist --group '*' --operation Describe
            # Optional: only `tanist recover` needs this, to compare the replicas of a partition.
            # It also allows this user to read all records of these topics. Tanist reads none.
            kafka-acls.sh --bootstrap-server kafka-1:9092 --command-config admin.properties \
              --add --allow-principal User:tanist --topic '*' --operation Read

            # The same for Strimzi. Add the type of authentication to spec.authentication.
            apiVersion: kafka.strimzi.io/v1
            kind: KafkaUser
            metadata:
              name: tanist
              labels:
                strimzi.io/cluster: my-cluster
            spec:
              authorization:
                type: simple
                acls:
                  - resource: { type: topic, name: "*", patternType: literal }
                    operations: [Describe]
                  - resource: { type: cluster }
                    operations: [Describe]
            # Recommended: Tanist then knows min.insync.replicas, which a fast failover needs.
                  - resource: { type: topic, name: "*", patternType: literal }
                    operations: [DescribeConfigs]
            # Recommended: Tanist then also shows consumer lag.
                  - resource: { type: group, name: "*", patternType: literal }
                    operations: [Describe]
            # Optional: only `tanist recover` needs this, to compare the replicas of a partition.
            # It also allows this user to read all records of these topics. Tanist reads none.
                  - resource: { type: topic, name: "*", patternType: literal }
                    operations: [Read]
        "##]]
        .assert_eq(&closed_cluster(Mode::Observe));

        let all = closed_cluster(Mode::Auto);
        let optional: Vec<&str> = all
            .lines()
            .skip_while(|line| !line.contains("tanist change"))
            .collect();
        expect![[r##"
            # Recommended: `tanist change` and the repair of lost replicas need these.
            kafka-acls.sh --bootstrap-server kafka-1:9092 --command-config admin.properties \
              --add --allow-principal User:tanist --cluster --operation Create --operation AlterConfigs
            kafka-acls.sh --bootstrap-server kafka-1:9092 --command-config admin.properties \
              --add --allow-principal User:tanist --topic '*' --operation Alter --operation AlterConfigs
            # Optional: only `tanist recover` needs this, to compare the replicas of a partition.
            # It also allows this user to read all records of these topics. Tanist reads none.
            kafka-acls.sh --bootstrap-server kafka-1:9092 --command-config admin.properties \
              --add --allow-principal User:tanist --topic '*' --operation Read

            # The same for Strimzi. Add the type of authentication to spec.authentication.
            apiVersion: kafka.strimzi.io/v1
            kind: KafkaUser
            metadata:
              name: tanist
              labels:
                strimzi.io/cluster: my-cluster
            spec:
              authorization:
                type: simple
                acls:
                  - resource: { type: topic, name: "*", patternType: literal }
                    operations: [Describe]
                  - resource: { type: cluster }
                    operations: [Describe, Alter]
            # Recommended: Tanist then knows min.insync.replicas, which a fast failover needs.
                  - resource: { type: topic, name: "*", patternType: literal }
                    operations: [DescribeConfigs]
            # Recommended: Tanist then also shows consumer lag.
                  - resource: { type: group, name: "*", patternType: literal }
                    operations: [Describe]
            # Recommended: `tanist change` and the repair of lost replicas need these.
                  - resource: { type: cluster }
                    operations: [Create, AlterConfigs]
                  - resource: { type: topic, name: "*", patternType: literal }
                    operations: [Alter, AlterConfigs]
            # Optional: only `tanist recover` needs this, to compare the replicas of a partition.
            # It also allows this user to read all records of these topics. Tanist reads none.
                  - resource: { type: topic, name: "*", patternType: literal }
                    operations: [Read]
        "##]]
        .assert_eq(&format!("{}\n", optional.join("\n")));
    }

    #[test]
    fn kafka_user_has_a_name_that_kubernetes_accepts() {
        let cases = [
            ("User:CN=tanist,O=Acme", "tanist"),
            (
                "User:O=Acme, CN=tanist-1.example.com",
                "tanist-1.example.com",
            ),
            ("User:Tanist_EU-", "tanist-eu"),
            ("User:.-", "tanist"),
            (ANONYMOUS, "tanist"),
        ];

        for (principal, name) in cases {
            assert_eq!(strimzi_name(principal), name);
        }
    }
}
