//! `tanist doctor`: what Tanist can do on a cluster, how long clients wait after a failure, and
//! what would help.

use std::collections::BTreeMap;

use super::risks::risk_text;
use crate::render::Style;
use crate::render::failover::fast_failover;
use crate::render::formatting::{count_text, escape, join_and, table, table_text, wrap};
use crate::render::kafka::timeouts::timeout_advice;
use crate::{Text, ToText, actions, text};
use tanist_model::answer::checkup::{
    Ability, Access, AddressProblem, Checkup, CheckupView, Improvement, ModeSource, ReadingLoad,
    UnusableBroker,
};
use tanist_model::answer::risk::Risk;
use tanist_model::basics::ids::BrokerId;
use tanist_model::failover::outlook::{BrokerFailure, Outage};
use tanist_model::settings::mode::Mode;

/// Returns the report of `tanist doctor`, which begins with the verdict and the mode.
pub fn checkup(view: &CheckupView, style: Style) -> Text {
    let checkup = &view.checkup;
    let mode_source = match checkup.settings.mode_source {
        ModeSource::Default => "by default",
        ModeSource::SettingsFile => "in the settings file",
        ModeSource::RunningNode => "on the running node",
    };
    let mode = format!("act.mode is \"{}\" {mode_source}", checkup.settings.mode);
    let mut text = wrap(&format!("{} ({mode}).", checkup_verdict(checkup)), style);
    text.push(&wrap(
        &format!(
            "Kafka cluster {}: {}, {} that this user may see. Tanist asked {} and changed nothing.",
            escape(&checkup.cluster),
            count_text(checkup.brokers, "broker"),
            count_text(checkup.topics, "topic"),
            escape(&checkup.broker)
        ),
        style,
    ));

    if let Some(load) = checkup.reading_load {
        text.push(&wrap(&reading_load(load), style));
    }

    for (broker, unusable) in &checkup.unusable_brokers {
        let problem = unusable_broker(*broker, unusable);
        text.push(&text!("\n{}", wrap(&problem, style)));
    }

    let risks = [
        checkup
            .hidden_partitions
            .clone()
            .map(Risk::HiddenPartitions),
        checkup.no_offsets_topic.map(Risk::NoOffsetsTopic),
    ];
    for risk in risks.iter().flatten() {
        text.push(&text!("\n{}", wrap(&risk_text(risk), style)));
    }

    text.push("\nIf a broker fails, running producers with default timeouts wait\n");
    text.push(&outlooks(view, style));
    text.push(&improvements(view, style));
    if !checkup.lacks_other_replicas {
        text.push("\nIf a whole host is lost\n");
        text.push(&timeout_advice(&checkup.broker_timeouts, style));
    }

    text.push("\nWhat Tanist can do on this cluster\n");
    text.push(&abilities(checkup, style));
    let unneeded = [
        (&checkup.unneeded_permissions, "the cluster"),
        (&checkup.unneeded_topic_permissions, "topics"),
    ];

    let unneeded = unneeded
        .into_iter()
        .filter(|(operations, _)| !operations.is_empty());
    let unneeded: Vec<String> = unneeded
        .map(|(operations, resource)| format!("{} on {resource}", join_and(operations)))
        .collect();
    if !unneeded.is_empty() {
        let line = format!(
            "This user has permissions that Tanist does not need ({}). If Kafka has an authorizer, \
             create a user that has only the permissions in `tanist doctor --acls`.",
            unneeded.join("; ")
        );
        text.push(&text!("\n{}", wrap(&line, style)));
    }

    text
}

/// Answers the question that people have: is Tanist ready for a failure?
pub fn checkup_verdict(checkup: &Checkup) -> &'static str {
    match (
        checkup.settings.mode,
        checkup.access.get(&Ability::MoveLeadership),
    ) {
        _ if !checkup.may(Ability::ReadMetadata) => "Tanist cannot watch this cluster",
        _ if checkup.hidden_partitions.is_some() || !checkup.unusable_brokers.is_empty() => {
            "Tanist can watch only a part of this cluster"
        }
        _ if checkup.lacks_other_replicas => {
            "Tanist can watch this cluster, but a failover cannot help: no other broker can lead"
        }
        _ if checkup.forbids_moves() => {
            "Tanist can watch this cluster, but the cluster does not let it move leadership"
        }
        (Mode::Observe, _) if checkup.settings.mode_source == ModeSource::RunningNode => {
            "Tanist watches this cluster and changes nothing"
        }
        (Mode::Observe, _) => "Tanist works with this cluster, and will only watch it",
        (Mode::Approve | Mode::Auto, Some(Access::MissingPermission)) => {
            "Tanist leaves failovers to Kafka, because its user lacks Alter on the cluster"
        }
        (Mode::Approve, Some(Access::Allowed)) => {
            "Tanist is set up to move leadership after a person's approval"
        }
        (Mode::Auto, Some(Access::Allowed)) => "Tanist is set up to move leadership",
        (Mode::Approve | Mode::Auto, _) => {
            "It is not known whether Tanist can move leadership on this cluster"
        }
    }
}

fn unusable_broker(broker: BrokerId, unusable: &UnusableBroker) -> String {
    let address = escape(&unusable.address);
    match &unusable.problem {
        AddressProblem::Unreachable(why) => format!(
            "{broker} tells clients to use {address}, which Tanist cannot reach ({}). Check that \
             it runs, and its advertised.listeners.",
            escape(why)
        ),
        AddressProblem::AuthenticationRefused(why) => format!(
            "{broker} at {address} refuses credentials that another broker accepts ({}). Read the \
             log of {broker}, and compare its SASL settings with those of the other brokers.",
            escape(why)
        ),
        AddressProblem::OtherBroker(other) => format!(
            "{broker} tells clients to use {address}, but {other} responds there. Clients that \
             connect like Tanist cannot use the partitions that {broker} leads. Correct its \
             advertised.listeners, or the proxy or load balancer at that address."
        ),
        AddressProblem::Failed(error) => format!("Tanist cannot use {broker}: {}.", escape(error)),
    }
}

fn reading_load(load: ReadingLoad) -> String {
    let [idle, busy] =
        [load.idle_permille, load.busy_permille].map(|permille| permille.div_ceil(10));
    let cost = format!("Three Tanist nodes cost an average broker about {idle} % of a core");
    if busy > idle {
        format!(
            "{cost} while the cluster is idle, and {busy} % if all partitions get some records and topics come and go."
        )
    } else {
        format!("{cost}.")
    }
}

fn outlook_table(view: &CheckupView, style: Style) -> Text {
    let mut rows = table(
        style,
        &[
            "failure",
            "without Tanist",
            "with Tanist",
            "new clients: acks=all",
            "other requests",
        ],
    );

    for outlook in &view.outlooks {
        let failure = match outlook.failure {
            BrokerFailure::Crash => "the process dies",
            BrokerFailure::Hang => "the process hangs",
            BrokerFailure::ClientsCutOff => "clients cannot connect",
            BrokerFailure::DiskStalled => "the disk hangs",
            BrokerFailure::FollowersCutOff => "followers cannot fetch",
        };
        let alone = outlook.connected_without_tanist();
        let mut add_row = |name: &str, with_tanist: Outage| {
            let times = [alone, with_tanist, outlook.acks_all, outlook.others].map(outage_text);
            rows.add_row([name.to_owned()].into_iter().chain(times));
        };

        add_row(failure, outlook.connected);
        if outlook.failure == BrokerFailure::Hang {
            // For a lost host, show the time with Kafka alone in Tanist's column too. Tanist does
            // not know whether `isolate.command` works while the broker's host is gone.
            add_row("the host is lost", alone);
        }
    }

    table_text(&rows).to_text()
}

fn outlooks(view: &CheckupView, style: Style) -> Text {
    let checkup = &view.checkup;
    let times = outlook_table(view, style);
    if checkup.lacks_other_replicas {
        let remedy = match checkup.brokers {
            0 | 1 => {
                "The cluster has a single broker. For failovers, run three, and give each topic \
                 three replicas."
                    .into()
            }
            _ => text!(
                "Each partition has a single replica. To add replicas: {}",
                actions::advise()
            ),
        };
        return times + &wrap(&remedy, style);
    }

    let now = match checkup.settings.mode {
        Mode::Auto => "",
        Mode::Observe | Mode::Approve => "\"With Tanist\" means: if act.mode is \"auto\". ",
    };
    let basis = format!(
        "{now}These are {} for {} on a broker and broker.session.timeout.ms = {}, from \
         measurements with 6 and 500 partitions. They assume that the active controller survives. \
         The last two columns are for clients that connect after the failure, with Tanist.",
        if checkup.partitions_per_broker > 500 {
            "rough estimates"
        } else {
            "estimates"
        },
        count_text(checkup.partitions_per_broker, "partition"),
        checkup.session_timeout.as_millis()
    );

    let isolation = match checkup.settings.isolate_after {
        Some(after) => format!(
            "isolate.command frees them after {} s. If the host is lost, that works only if it \
             resets the connections on the clients' hosts.",
            after.as_secs()
        ),
        None => {
            "To free them sooner, set isolate.command: a program that resets the connections of \
             that broker, or ends it."
                .to_owned()
        }
    };
    let connected = format!(
        "Producers that were connected to a broker that hangs wait for their own timeout, also \
         without Tanist: 30 s in Java (request.timeout.ms), 60 s in librdkafka \
         (socket.timeout.ms). Consumer groups can wait longer. {isolation}"
    );

    times + &wrap(&basis, style) + &wrap(&connected, style) + &failovers(checkup, style)
}

/// Says which kind of failover this cluster allows.
fn failovers(checkup: &Checkup, style: Style) -> Text {
    let reason = |why: &str| escape(why.trim_end_matches('.'));
    let limit = match (
        checkup.access.get(&Ability::MoveLeadership),
        checkup.access.get(&Ability::RemoveFromIsr),
    ) {
        (Some(Access::NotOffered), _) => {
            "This cluster does not offer the requests that move leadership, so Tanist can only \
             watch it."
                .to_owned()
        }
        (Some(Access::Refused(why)), _) => format!(
            "This cluster does not let Tanist move leadership ({}), so Tanist can only watch it.",
            reason(why)
        ),
        (Some(Access::NoResponse(why)), _) => format!(
            "These times show no gain, because it is not known whether Tanist can move leadership \
             here ({}).",
            reason(why)
        ),
        (_, Some(Access::Refused(why))) => format!(
            "This cluster does not let Tanist take a failed broker out of the ISR ({}). Tanist \
             then only elects new leaders: reads and writes with acks=1 work again at once, but \
             writes with acks=all wait until Kafka itself removes the broker.",
            reason(why)
        ),
        _ => return text!("\n{}", fast_failovers(checkup, style)),
    };

    wrap(&limit, style)
}

/// Says what a fast failover is, and whether Tanist uses it on this cluster.
fn fast_failovers(checkup: &Checkup, style: Style) -> Text {
    let setting = checkup.settings.fast_failover;
    let release = checkup.release;
    let here =
        fast_failover::untested_releases(&[release].into(), setting).unwrap_or_else(
            || match checkup.no_fast_failover() {
                Some(why) => text!(
                    "Tanist does not use it here, because {}.",
                    fast_failover::reason(why)
                ),
                None => text!(
                    "It is tested on {release}, which this broker runs. {}",
                    fast_failover::switch_off()
                ),
            },
        );

    wrap(fast_failover::EXPLANATION, style) + &wrap(&here, style)
}

pub(crate) fn outage_text(outage: Outage) -> String {
    match outage {
        Outage::About(time) | Outage::Measured(time) => format!("about {} s", time.as_secs_f64()),
        Outage::UntilRepaired => "until repaired".to_owned(),
    }
}

fn improvements(view: &CheckupView, style: Style) -> Text {
    let checkup = &view.checkup;
    let found = view.improvements.clone();
    if found.is_empty() {
        return Text::default();
    }

    let mut grants: BTreeMap<(&str, &str), Vec<&str>> = BTreeMap::new();
    let mut lines = Vec::new();
    for improvement in found {
        match improvement {
            Improvement::Grant(ability) => grants
                .entry(ability.permission())
                .or_default()
                .push(purpose(ability)),
            Improvement::SetModeAuto => lines.push(match checkup.settings.mode_source {
                ModeSource::Default | ModeSource::SettingsFile => {
                    "Set act.mode = \"auto\" when you trust Tanist's plans (tanist audit list)."
                }
                ModeSource::RunningNode => {
                    "Run `tanist change setting act.mode=auto` when you trust Tanist's plans \
                     (tanist audit list)."
                }
            }),
        }
    }

    if !grants.is_empty() {
        lines.push("`tanist doctor --acls` prints the commands that grant missing permissions.");
    }

    let mut text = text!("\nWhat would help\n");
    for ((operation, resource), purposes) in grants {
        let line = format!(
            "  Grant {operation} on {resource}, so that Tanist can {}.",
            join_and(purposes)
        );
        text.push(&wrap(&line, style));
    }

    text.extend(
        lines
            .into_iter()
            .map(|line| wrap(&format!("  {line}"), style)),
    );
    text
}

fn abilities(checkup: &Checkup, style: Style) -> String {
    let mut rows = table(style, &["ability", "possible"]);
    for (ability, access) in &checkup.access {
        let possible = match access {
            Access::Allowed => "yes".to_owned(),
            Access::MissingPermission => {
                let (operation, resource) = ability.permission();
                format!("no: the user lacks {operation} on {resource}")
            }
            Access::NotOffered => "no: this cluster does not offer the request".to_owned(),
            Access::Refused(_) => "no: this cluster refuses the request".to_owned(),
            Access::NoResponse(why) => format!("unknown: {}", escape(why)),
        };
        rows.add_row([purpose(*ability).to_owned(), possible]);
    }

    table_text(&rows)
}

/// Completes the sentence "Tanist can ...".
fn purpose(ability: Ability) -> &'static str {
    match ability {
        Ability::ReadMetadata => "see brokers, partitions and ISRs",
        Ability::ReadTopicSettings => "know min.insync.replicas of each topic",
        Ability::ReadLogEndOffsets => "see how far replicas lag",
        Ability::ReadQuorum => "tell a dead broker from one that only clients cannot reach",
        Ability::ReadReassignments => "see reassignments",
        Ability::ReadLogDirs => "see disks that fail or fill up",
        Ability::MoveLeadership => "move leadership",
        Ability::RemoveFromIsr => "take a failed broker out of the ISR",
        Ability::AddPartitions => "add partitions (tanist change)",
        Ability::ChangeTopicSettings => "change topic settings (tanist change)",
        Ability::CreateTopics => "create topics (tanist change)",
        Ability::ThrottleReassignments => "limit the traffic of reassignments (tanist change)",
        Ability::CompareReplicas => "compare surviving replicas (tanist recover)",
    }
}
