//! The settings of brokers that people can change through Tanist. Kafka changes them without a
//! restart (`DynamicBrokerConfig`).

use super::topic::{
    BOOLEAN, Danger, INT_MAX, KafkaSetting, MIN_ISR, UNCLEAN_ELECTIONS, ValidValues, setting,
};

/// The setting that is empty if Kafka checks no permissions. Tanist only reads it.
pub const AUTHORIZER: &str = "authorizer.class.name";

/// A setting of brokers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BrokerSetting {
    pub setting: KafkaSetting,
    pub scope: SettingScope,
}

/// Whether a broker setting may differ between brokers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SettingScope {
    /// The setting is a number of threads, and can differ between brokers. In one change, Kafka
    /// allows at most halving or doubling it.
    Threads,
    /// All brokers must have the same value.
    Cluster,
}

const fn threads(name: &'static str, effect: &'static str) -> BrokerSetting {
    let setting = setting(
        name,
        ValidValues::Count {
            min: 1,
            max: INT_MAX,
        },
        Danger::None,
        effect,
    );

    BrokerSetting {
        setting,
        scope: SettingScope::Threads,
    }
}

const fn shared(setting: KafkaSetting) -> BrokerSetting {
    BrokerSetting {
        setting,
        scope: SettingScope::Cluster,
    }
}

/// All broker settings that Tanist can change.
pub const BROKER_SETTINGS: [BrokerSetting; 9] = [
    threads(
        "num.io.threads",
        "how many threads process requests, including access to the disks",
    ),
    threads(
        "num.network.threads",
        "how many threads of each listener receive requests and send responses",
    ),
    threads(
        "num.replica.fetchers",
        "how many threads fetch records from each other broker",
    ),
    threads(
        "num.recovery.threads.per.data.dir",
        "how many threads read the logs of a directory at the start",
    ),
    threads("log.cleaner.threads", "how many threads compact topics"),
    shared(setting(
        "message.max.bytes",
        ValidValues::Bytes {
            min: 0,
            max: INT_MAX,
        },
        Danger::LowerRefusesBatches,
        "how large a batch of records may be in topics without a value of their own",
    )),
    shared(setting(
        "log.retention.ms",
        ValidValues::Time { min_ms: -1 },
        Danger::LowerDeletes,
        "how long Kafka keeps records of topics without a value of their own",
    )),
    shared(setting(
        MIN_ISR,
        ValidValues::Count {
            min: 1,
            max: INT_MAX,
        },
        Danger::LowerMeansFewerAcks,
        "how many replicas must have a record before a write with acks=all succeeds, in topics \
         without a value of their own",
    )),
    shared(setting(
        UNCLEAN_ELECTIONS,
        BOOLEAN,
        Danger::TrueAllowsUncleanElections,
        "whether a replica that lacks records may lead if no other one is left, in topics \
         without a value of their own",
    )),
];

/// Looks a setting up by Kafka's name. Returns `None` if Tanist cannot change it.
pub fn broker_setting(name: &str) -> Option<&'static BrokerSetting> {
    BROKER_SETTINGS
        .iter()
        .find(|known| known.setting.name == name)
}
