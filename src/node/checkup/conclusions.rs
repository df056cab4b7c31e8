//! What follows from a checkup: how long clients would wait, and what would shorten that.

use std::collections::BTreeSet;

use clap::ValueEnum as _;

use tanist_dry_run::outlook::OutageFactors;
use tanist_model::answer::checkup::{Ability, Checkup, CheckupView, Improvement};
use tanist_model::failover::outlook::{BrokerFailure, Outage, Outlook};
use tanist_model::settings::mode::Mode;

pub(crate) fn conclude(checkup: Checkup) -> CheckupView {
    CheckupView {
        outlooks: outlooks(&checkup),
        improvements: improvements(&checkup),
        checkup,
    }
}

/// Returns how long clients wait after each failure, without Tanist and in its mode `auto`.
fn outlooks(checkup: &Checkup) -> Vec<Outlook> {
    let factors = OutageFactors {
        partitions: checkup.partitions_per_broker,
        session_timeout: checkup.session_timeout,
        moves_leadership: checkup.may(Ability::MoveLeadership),
        has_fast_failover: checkup.may(Ability::RemoveFromIsr)
            && checkup.no_fast_failover().is_none(),
        smaller_isr_helps: false,
        silence: checkup.settings.replace_silent_after,
        awaits_deadline: false,
        failover_waits: checkup.settings.failover_waits,
        isolate_after: checkup.settings.isolate_after,
    };

    let outlook = |failure: &BrokerFailure| {
        let failure = *failure;
        let wait = Outage::UntilRepaired;
        if checkup.lacks_other_replicas {
            return Outlook {
                failure,
                acks_all: wait,
                others: wait,
                connected: wait,
                without_tanist: wait,
            };
        }
        factors.outlook(failure)
    };

    // If partitions have no followers, leave out the failure in which followers are cut off.
    let can_happen = |failure: &&BrokerFailure| {
        !checkup.lacks_other_replicas || **failure != BrokerFailure::FollowersCutOff
    };
    BrokerFailure::value_variants()
        .iter()
        .filter(can_happen)
        .map(outlook)
        .collect()
}

/// Returns what would shorten outages. Leaves out what this cluster does not offer.
fn improvements(checkup: &Checkup) -> BTreeSet<Improvement> {
    let missing = checkup
        .missing_permissions()
        .filter(|ability| !ability.is_only_for_changes());
    let mut found: BTreeSet<Improvement> = missing.map(Improvement::Grant).collect();
    if !checkup.forbids_moves()
        && !checkup.lacks_other_replicas
        && checkup.settings.mode != Mode::Auto
    {
        found.insert(Improvement::SetModeAuto);
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;
    use std::time::Duration;
    use tanist_model::answer::checkup::{Access, CheckupSettings, ModeSource};
    use tanist_model::failover::fast_failover::{FastFailover, KafkaRelease};
    use tanist_model::kafka::timeouts::DEFAULT_SESSION_TIMEOUT;

    fn checkup(mode: Mode, refused: &[(Ability, Access)]) -> Checkup {
        let mut access: BTreeMap<_, _> = Ability::ALL
            .into_iter()
            .map(|ability| (ability, Access::Allowed))
            .collect();
        access.extend(refused.iter().cloned());
        Checkup {
            cluster: "c".to_owned(),
            broker: "kafka-1:9092".to_owned(),
            release: KafkaRelease::V4_4,
            brokers: 3,
            topics: 5,
            partitions_per_broker: 500,
            reading_load: None,
            lacks_other_replicas: false,
            no_offsets_topic: None,
            hidden_partitions: None,
            unusable_brokers: BTreeMap::new(),
            broker_timeouts: Vec::new(),
            session_timeout: DEFAULT_SESSION_TIMEOUT,
            access,
            unneeded_permissions: Vec::new(),
            unneeded_topic_permissions: Vec::new(),
            settings: CheckupSettings {
                isolate_after: None,
                mode,
                mode_source: ModeSource::SettingsFile,
                fast_failover: FastFailover::Tested,
                timeout: Duration::from_secs(3),
                replace_silent_after: Duration::from_secs(15),
                failover_waits: Duration::ZERO,
            },
        }
    }

    fn crash(checkup: &Checkup) -> [Outage; 3] {
        let outlook = outlooks(checkup)
            .into_iter()
            .find(|outlook| outlook.failure == BrokerFailure::Crash)
            .unwrap();
        [outlook.acks_all, outlook.others, outlook.without_tanist]
    }

    #[test]
    fn waits_are_short_only_if_tanist_may_act() {
        let outages = |ms: [u64; 3]| ms.map(|ms| Outage::About(Duration::from_millis(ms)));
        assert_eq!(
            crash(&checkup(Mode::Auto, &[])),
            outages([600, 400, 10_000])
        );
        let alone = outages([10_000; 3]);
        assert_eq!(
            crash(&checkup(
                Mode::Auto,
                &[(Ability::MoveLeadership, Access::MissingPermission)]
            )),
            alone
        );

        assert_eq!(
            crash(&checkup(Mode::Observe, &[])),
            outages([600, 400, 10_000]),
            "the forecast is for mode auto"
        );
        let refused = [(
            Ability::RemoveFromIsr,
            Access::Refused("duplicate partition".to_owned()),
        )];

        assert_eq!(
            crash(&checkup(Mode::Auto, &refused)),
            outages([10_000, 400, 10_000])
        );
    }

    #[test]
    fn acks_all_waits_for_kafka_without_a_fast_failover() {
        let acks_all_ms = |fast_failover, release| {
            let usual = checkup(Mode::Auto, &[]);
            let checkup = Checkup {
                release,
                settings: CheckupSettings {
                    fast_failover,
                    ..usual.settings
                },
                ..usual
            };
            crash(&checkup)[0].time().unwrap().as_millis()
        };

        assert_eq!(acks_all_ms(FastFailover::Never, KafkaRelease::V4_4), 10_000);
        assert_eq!(acks_all_ms(FastFailover::Tested, KafkaRelease(99)), 10_000);
        assert_eq!(acks_all_ms(FastFailover::Always, KafkaRelease(99)), 600);
    }

    #[test]
    fn shorter_session_timeout_shortens_outages_without_tanist() {
        let checkup = Checkup {
            session_timeout: Duration::from_secs(3),
            ..checkup(Mode::Auto, &[])
        };
        assert_eq!(
            crash(&checkup).map(Outage::time),
            [600, 400, 4_000].map(|ms| Some(Duration::from_millis(ms)))
        );
    }

    #[test]
    fn failovers_need_three_permissions() {
        let lacks = |ability| {
            checkup(Mode::Auto, &[(ability, Access::MissingPermission)]).lacks_permissions()
        };
        let needed: BTreeSet<_> = Ability::ALL
            .into_iter()
            .filter(|ability| lacks(*ability))
            .map(Ability::permission)
            .collect();
        let expected = [
            ("Alter", "the cluster"),
            ("Describe", "the cluster"),
            ("Describe", "all topics"),
        ];

        assert_eq!(needed, BTreeSet::from(expected));
    }

    #[test]
    fn improvements_name_missing_permissions_and_settings() {
        let nothing = improvements(&checkup(Mode::Auto, &[]));
        assert!(nothing.is_empty(), "{nothing:?}");
        let optional = improvements(&checkup(
            Mode::Auto,
            &[(Ability::CreateTopics, Access::MissingPermission)],
        ));
        assert!(optional.is_empty(), "{optional:?}");
        let found = improvements(&checkup(
            Mode::Observe,
            &[(Ability::MoveLeadership, Access::MissingPermission)],
        ));

        let expected = [
            Improvement::Grant(Ability::MoveLeadership),
            Improvement::SetModeAuto,
        ];
        assert_eq!(found, BTreeSet::from(expected));
    }

    #[test]
    fn managed_service_without_elections_gets_no_advice_to_act() {
        let found = improvements(&checkup(
            Mode::Observe,
            &[(Ability::MoveLeadership, Access::NotOffered)],
        ));
        assert!(found.is_empty(), "{found:?}");
    }
}
