//! The command line of `tanist-measure`, and what it prints.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use tanist_platform::clock;

use crate::properties::{Library, translate};
use crate::writer::POLL_TIMEOUT;
use crate::{Activity, MeasureError, Measurement, Options, PAUSE_MIN, Pause, Report};
use tanist_model::basics::units::parse_duration;
use tanist_platform::text_file;

/// Measure how long an application pauses while you break something in Kafka, and what it loses
#[derive(Debug, clap::Parser)]
#[command(name = "tanist-measure", version)]
pub struct Arguments {
    /// Write to this test topic, which must exist and have no records of other programs
    #[arg(long)]
    topic: String,
    /// Use the settings in your application's client.properties
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// Connect to these brokers instead of those in the file
    #[arg(long, value_name = "HOST:PORT,...")]
    bootstrap_server: Option<String>,
    /// Read client.properties as this client library does, and use its default timeouts
    #[arg(long, value_enum, default_value = "java")]
    client: Library,
    /// End after this time, such as 2m, instead of at Ctrl-C
    #[arg(long, value_parser = parse_duration)]
    duration: Option<Duration>,
    /// Leave out transactions
    #[arg(long)]
    no_transactions: bool,
}

/// Measures, and returns whether all pauses have ended and nothing was lost.
///
/// Calls `started` when all clients work, with a flag that ends the measurement.
pub fn run(
    arguments: &Arguments,
    out: &mut impl Write,
    started: impl FnOnce(Arc<AtomicBool>),
) -> anyhow::Result<bool> {
    let options = read_options(arguments, out)?;
    writeln!(out, "Checking {} and starting the clients.", options.topic)?;
    let measurement = match Measurement::start(&options) {
        Err(error @ MeasureError::MissingTopic(_)) => {
            bail!(
                "{error}. Create it:\n  {}",
                create_command(arguments, &options)
            )
        }
        result => result?,
    };

    if !measurement.uses_all_coordinators() {
        writeln!(
            out,
            "Some brokers may coordinate no group or transaction of this run. If one of them \
             fails, applications can pause for longer than you see here (docs/guides/measure.md)."
        )?;
    }

    let stop = Arc::new(AtomicBool::new(false));
    started(Arc::clone(&stop));
    writeln!(
        out,
        "All clients work. Break something now, and press Ctrl-C for the result."
    )?;

    let began = clock::now();
    let duration = arguments.duration.unwrap_or(Duration::MAX);
    let mut shown: BTreeMap<Activity, Pause> = BTreeMap::new();
    while !stop.load(Ordering::Relaxed) && began.elapsed() < duration {
        for (activity, mut pause) in measurement.pauses() {
            let before = shown.entry(activity).or_default();
            if let Some(news) = news(before, &pause) {
                let time = clock::utc();
                writeln!(
                    out,
                    "{:02}:{:02}:{:02} UTC  {activity} {news}",
                    time.hour(),
                    time.minute(),
                    time.second()
                )?;
            }

            // Remember the longest wait of this pause. When the worst partition works again,
            // another partition can still be in a shorter pause. The line that announces the end of
            // the pause must name the longest wait.
            if pause.current >= PAUSE_MIN {
                pause.current = pause.current.max(before.current);
            }
            *before = pause;
        }

        thread::sleep(POLL_TIMEOUT);
    }

    writeln!(out, "Reading {} again to find lost records.", options.topic)?;
    Ok(print_report(&measurement.finish(), out)?)
}

/// Prints the result, and returns whether all pauses have ended and nothing was lost.
pub fn print_report(report: &Report, out: &mut impl Write) -> io::Result<bool> {
    writeln!(out, "\nLongest pause:")?;
    for (activity, pause) in &report.pauses {
        let longest = seconds(pause.longest);
        let text = match (&pause.fatal, pause.ended()) {
            (Some(error), _) => format!("until the application restarts (fatal error: {error})"),
            (None, None) => format!("at least {longest}; still waiting at the end"),
            (None, Some(_)) => longest,
        };
        writeln!(out, "  {:<14}{text}", activity.to_string())?;
    }

    writeln!(
        out,
        "Records: {} acknowledged, {} not acknowledged",
        report.acknowledged, report.unacknowledged
    )?;
    match &report.losses {
        Ok(losses) => {
            writeln!(out, "Lost although acknowledged: {}", losses.lost)?;
            writeln!(out, "Stored more than once: {}", losses.duplicated)?;
        }
        Err(error) => writeln!(out, "Lost although acknowledged: unknown; {error}")?,
    }

    Ok(report.pauses.values().all(|pause| pause.ended().is_some())
        && report.unacknowledged == 0
        && report.losses.as_ref().is_ok_and(|losses| losses.lost == 0))
}

fn read_options(arguments: &Arguments, out: &mut impl Write) -> anyhow::Result<Options> {
    let content = match &arguments.command_config {
        Some(path) => text_file::read(path)
            .with_context(|| format!("cannot read {} (check --command-config)", path.display()))?,
        None => String::new(),
    };
    let translated =
        translate(&content, arguments.client).context("cannot use --command-config")?;

    let mut settings = translated.settings;
    if let Some(brokers) = &arguments.bootstrap_server {
        settings.insert("bootstrap.servers".to_owned(), brokers.clone());
    }
    ensure!(
        settings.contains_key("bootstrap.servers"),
        "the brokers are not known: add --bootstrap-server, or a --command-config that sets \
         bootstrap.servers"
    );
    ensure!(
        settings.get("acks").is_none_or(|acks| acks != "0"),
        "cannot measure with acks=0, because Kafka then responds to no write: set acks=1 or \
         acks=all"
    );

    if arguments.client == Library::Java {
        writeln!(
            out,
            "Measuring with librdkafka and the timeouts of a Java client. If your application \
             uses librdkafka, add --client librdkafka."
        )?;
    }
    if !arguments.no_transactions && settings.contains_key("socket.timeout.ms") {
        writeln!(
            out,
            "Transactions keep librdkafka's default request timeout of about 60 s, because a short \
             one can cause a fatal error (docs/guides/lost-host.md)."
        )?;
    }
    if !translated.not_applied.is_empty() {
        writeln!(out, "Not applied: {}", translated.not_applied.join(", "))?;
    }

    Ok(Options {
        topic: arguments.topic.clone(),
        settings,
        transactions: !arguments.no_transactions,
    })
}

fn create_command(arguments: &Arguments, options: &Options) -> String {
    let brokers = options
        .settings
        .get("bootstrap.servers")
        .map_or("", String::as_str);
    let mut command = format!(
        "kafka-topics.sh --bootstrap-server {} --create --topic {} --partitions 12 \
         --replication-factor 3",
        quoted(brokers),
        quoted(&options.topic)
    );
    if let Some(path) = &arguments.command_config {
        command.push_str(" --command-config ");
        command.push_str(&quoted(&path.to_string_lossy()));
    }

    command
}

fn quoted(word: &str) -> String {
    format!("'{}'", word.replace('\'', r"'\''"))
}

/// Returns the text to print if an activity has begun to wait, works again, or has had a fatal
/// error since `before`.
fn news(before: &Pause, now: &Pause) -> Option<String> {
    if before.fatal.is_some() {
        return None;
    }
    if let Some(error) = &now.fatal {
        return Some(format!("have stopped with a fatal error: {error}"));
    }

    match (before.current >= PAUSE_MIN, now.current >= PAUSE_MIN) {
        (false, true) => Some(format!("have been waiting for {}", seconds(now.current))),
        (true, false) => Some(format!(
            "work again after about {}",
            seconds(before.current)
        )),
        _ => None,
    }
}

fn seconds(duration: Duration) -> String {
    format!("{:.1} s", duration.as_secs_f64())
}
