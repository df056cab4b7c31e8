//! `tanist-lab demo`: kills brokers of a real Kafka cluster, shows how Tanist reacts, and proves
//! that no record was lost.
//!
//! The output is short. It comes from the audit log, from a client that measures when writes work
//! again, and from a final read.

mod baseline;
mod failover_report;
mod testbed;

use std::path::PathBuf;

use clap::{Args, ValueEnum};

use crate::{BrokerId, LabError};
use testbed::DemoTestbed;

/// The options of the demo.
#[derive(Debug, Args)]
pub struct DemoArgs {
    /// Keep everything running until Ctrl-C, and print commands to try
    #[arg(long)]
    keep: bool,
    /// Ask a small language model to review the plans
    #[arg(long, value_enum, default_value_t = Llm::On)]
    llm: Llm,
    /// Let Tanist authenticate to Kafka over TLS with SCRAM
    #[arg(long)]
    secure: bool,
    /// Use this tanist program instead of the one next to tanist-lab
    #[arg(long)]
    program: Option<PathBuf>,
}

/// Whether a language model reviews the plans.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Llm {
    /// The small model that `make setup` installs, if it is there
    On,
    /// No model
    Off,
}

/// The brokers that the demo kills, each with the topic that it leads.
const FIRST_FAILURE: (BrokerId, &str) = (BrokerId(1), "orders");
const SECOND_FAILURE: (BrokerId, &str) = (BrokerId(2), "payments");
const PARTITIONS: i32 = 6;

/// Runs the demo until it ends or until Ctrl-C, and then stops everything that it started.
///
/// Returns an error if something does not happen that the demo is to show.
pub async fn run(args: DemoArgs) -> Result<(), LabError> {
    tokio::select! {
        played = play(&args) => played,
        interrupted = tokio::signal::ctrl_c() => {
            interrupted.map_err(LabError::socket("wait for Ctrl-C"))
        }
    }
}

async fn play(args: &DemoArgs) -> Result<(), LabError> {
    let program = find_program(args.program.clone())?;
    let mut testbed = DemoTestbed::start(&program, args).await?;

    let first = FIRST_FAILURE.0;
    let second = SECOND_FAILURE.0;
    println!("\n1  Broker {first}, leader of {PARTITIONS} partitions, is killed (kill -9)");
    let incident = testbed.failover(FIRST_FAILURE).await?;
    testbed.show_review(incident).await?;

    println!("\n2  Broker {first} starts again and gets its partitions back");
    testbed.failback(FIRST_FAILURE).await?;

    println!(
        "\n\
         3  The trio leader is killed, then broker {second}, leader of {PARTITIONS} other \
         partitions"
    );
    testbed.kill_trio_leader().await?;
    testbed.failover(SECOND_FAILURE).await?;

    println!("\n4  Was a record lost?");
    testbed.verify_no_loss().await?;

    if args.keep {
        testbed.print_next_commands(incident);
        // `run` waits for Ctrl-C.
        std::future::pending::<()>().await;
    }

    println!(
        "\nTo see how Tanist decided, run `make demo KEEP=1` and then `tanist why {incident}`."
    );
    Ok(())
}

fn find_program(named: Option<PathBuf>) -> Result<PathBuf, LabError> {
    let own = std::env::current_exe().map_err(LabError::file("find", "this program"))?;
    let program = named.unwrap_or_else(|| own.with_file_name("tanist"));
    if program.is_file() {
        return Ok(program);
    }
    let path = program.display();
    Err(LabError::Usage(format!(
        "{path} does not exist: build it with `cargo build`, or name the program with --program"
    )))
}
