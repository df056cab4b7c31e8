//! A steady producer that uses Kafka's own Java client. It has other timeouts than librdkafka.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use crate::cluster::JVM_OPTIONS;
use crate::process::Process;
use crate::{Cluster, LabError, Listener};
use tanist_measure::{AckGaps, ClientStats};
use tanist_platform::clock;

/// Dropping it ends its process.
#[derive(Debug)]
pub(crate) struct JavaProducer {
    _process: Process,
    log: PathBuf,
}

impl JavaProducer {
    pub(crate) fn start(
        cluster: &Cluster,
        topic: &str,
        partitions: i32,
        settings: &[(&str, u32)],
    ) -> Result<Self, LabError> {
        let source = cluster.folder().join("SteadyProducer.java");
        let log = cluster.folder().join("java-producer.log");

        // An earlier producer may have left its acknowledgements there.
        fs::write(&log, "").map_err(LabError::file("write", &log))?;
        fs::write(&source, include_str!("../kafka/SteadyProducer.java"))
            .map_err(LabError::file("write", &source))?;
        let brokers: Vec<String> = cluster
            .bootstrap(Listener::Clients)
            .iter()
            .map(ToString::to_string)
            .collect();

        let mut program: Vec<String> = ["java", "-Xmx200m"]
            .into_iter()
            .chain(JVM_OPTIONS)
            .map(str::to_owned)
            .collect();
        program.extend(cluster.jars.java_arguments());
        program.extend([
            source.display().to_string(),
            brokers.join(","),
            topic.to_owned(),
            partitions.to_string(),
        ]);
        program.extend(settings.iter().map(|(name, ms)| format!("{name}={ms}")));

        Ok(Self {
            _process: cluster.spawner.spawn("the Java producer", &program, &log)?,
            log,
        })
    }

    pub(crate) fn stats(&self, since_wall_ms: u64) -> Result<ClientStats, LabError> {
        let printed = fs::read_to_string(&self.log).map_err(LabError::file("read", &self.log))?;
        Ok(printed_stats(&printed, "acknowledged", since_wall_ms))
    }
}

/// Reads the lines "LABEL PARTITION MILLISECONDS" of a client's output. Returns the gaps that have
/// ended after `since_wall_ms`, or still last. The latencies are not measured.
pub(crate) fn printed_stats(printed: &str, label: &str, since_wall_ms: u64) -> ClientStats {
    let now = clock::now();
    let now_wall_ms = clock::wall_ms();
    let parse = |line: &str| -> Option<(i32, u64)> {
        let (partition, wall_ms) = line
            .strip_prefix(label)?
            .strip_prefix(' ')?
            .strip_suffix('\n')?
            .split_once(' ')?;
        partition.parse().ok().zip(wall_ms.parse().ok())
    };

    let mut gaps = AckGaps::default();
    let mut records = 0;
    for (partition, wall_ms) in printed.split_inclusive('\n').filter_map(parse) {
        gaps.record(
            partition,
            now - Duration::from_millis(now_wall_ms.saturating_sub(wall_ms)),
        );
        if wall_ms < since_wall_ms {
            gaps.reset();
        } else {
            records += 1;
        }
    }

    ClientStats {
        records,
        ..ClientStats::new(Vec::new(), gaps, now)
    }
}
