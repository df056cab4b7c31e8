//! Turns cases into tests of `libtest-mimic`, and keeps the cluster that they share.

use std::panic::AssertUnwindSafe;
use std::process::ExitCode;
use std::sync::{Arc, OnceLock};

use futures::FutureExt;
use futures::future::LocalBoxFuture;
use libtest_mimic::{Arguments, Completion, Failed, Trial};
use tanist_lab::trio::TrioOptions;
use tanist_lab::{Cluster, ClusterOptions, LabError, NetworkKind, Site, Testbed};
use tanist_platform::clock;
use tokio::runtime::Runtime;
use tokio::sync::Mutex;

use crate::alone;
use crate::testbed::AutoTestbed;

type CaseFunction = for<'a> fn(&'a AutoTestbed) -> LocalBoxFuture<'a, ()>;

pub(crate) struct Case {
    name: &'static str,
    function: CaseFunction,
}

impl Case {
    pub(crate) const fn new(name: &'static str, function: CaseFunction) -> Self {
        Self { name, function }
    }
}

/// Cases that share a cluster and a trio.
#[derive(Clone, Copy)]
pub(crate) struct Group {
    /// Its audit log is kept in `target/tmp/history-NAME.ndjson`.
    pub(crate) name: &'static str,
    pub(crate) cluster: fn() -> ClusterOptions,
    pub(crate) trio: fn(&Cluster) -> TrioOptions,
    pub(crate) cases: &'static [Case],
}

/// The healthy testbed that the last case has left, with the name of its group.
type KeptTestbed = Option<(&'static str, AutoTestbed)>;

pub(crate) struct Runner {
    arguments: Arguments,
    runtime: Runtime,
    kept: Arc<Mutex<KeptTestbed>>,
    /// The first case on hosts opens it.
    site: Arc<OnceLock<Result<Site, LabError>>>,
    trials: Vec<Trial>,
}

impl Runner {
    pub(crate) fn new() -> Self {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .enable_all()
            .build()
            .unwrap();

        Self {
            arguments: Arguments::from_args(),
            runtime,
            kept: Arc::default(),
            site: Arc::default(),
            trials: Vec::new(),
        }
    }

    pub(crate) fn add_group(&mut self, group: Group) {
        for case in group.cases {
            let site = Arc::clone(&self.site);
            self.add(case.name, async move |kept| {
                let options = (group.cluster)();
                if options.network == NetworkKind::Proxies {
                    return play(group, case, kept).await;
                }

                match site.get_or_init(|| Site::open(&options.kafka)) {
                    Ok(site) => site
                        .run(async move || play(group, case, kept).await)
                        .unwrap(),
                    Err(LabError::Skipped(reason)) => Ok(Completion::ignored_with(reason)),
                    Err(error) => Err(format!("{error:?}").into()),
                }
            });
        }
    }

    /// Adds a test that starts its cluster by itself.
    pub(crate) fn add_with_own_cluster(
        &mut self,
        name: &'static str,
        test: impl AsyncFnOnce() + Send + 'static,
    ) {
        self.add(name, async move |kept| {
            stop(kept).await;
            test().await;
            Ok(Completion::Completed)
        });
    }

    fn add(
        &mut self,
        name: &'static str,
        test: impl AsyncFnOnce(&mut KeptTestbed) -> Result<Completion, Failed> + Send + 'static,
    ) {
        let runtime = self.runtime.handle().clone();
        let kept = Arc::clone(&self.kept);
        let trial = Trial::ignorable_test(name, move || {
            let began = clock::now();
            let result = runtime.block_on(test(&mut kept.blocking_lock()));
            print!("{name} took {:.1?}: ", began.elapsed());
            result
        });

        self.trials
            .push(trial.with_ignored_flag(!cfg!(feature = "soak")));
    }

    /// Runs the tests that the command line selects, in the order in which they were added.
    pub(crate) fn run(self) -> ExitCode {
        let mut arguments = self.arguments;
        arguments.test_threads = Some(1);
        let _turn = (!arguments.list).then(alone::alone);

        let conclusion = libtest_mimic::run(&arguments, self.trials);
        self.runtime.block_on(stop(&mut self.kept.blocking_lock()));
        conclusion.exit_code()
    }
}

/// Runs a case and heals its faults. After a failure, the next case gets a new cluster, because
/// the failed one has not deleted its topics. The audit log is then kept under the case's name.
async fn play(group: Group, case: &Case, kept: &mut KeptTestbed) -> Result<Completion, Failed> {
    let testbed = match kept.take_if(|(name, _)| *name == group.name) {
        Some((_, testbed)) => testbed,
        None => {
            stop(kept).await;
            let lab = match Testbed::start((group.cluster)()).await {
                Err(LabError::Skipped(reason)) => return Ok(Completion::ignored_with(reason)),
                started => started.unwrap(),
            };
            let options = (group.trio)(&lab.cluster);
            AutoTestbed::start(lab, options).await
        }
    };

    let result = attempt(&testbed, "the case", (case.function)(&testbed)).await;
    let healed = attempt(&testbed, "healing", testbed.heal_all()).await;
    if let Err(failure) = result.and(healed) {
        let file = format!("history-{}.ndjson", case.name.replace("::", "-"));
        testbed.keep_history(&file).await;
        return Err(failure);
    }

    *kept = Some((group.name, testbed));
    Ok(Completion::Completed)
}

/// If `step` panics, prints the logs and the state of the trio.
async fn attempt(
    testbed: &AutoTestbed,
    what: &str,
    step: impl Future<Output = ()>,
) -> Result<(), Failed> {
    if AssertUnwindSafe(step).catch_unwind().await.is_ok() {
        return Ok(());
    }

    testbed.print_diagnosis().await;
    Err(format!("{what} has panicked; the message and the nodes' logs are above").into())
}

async fn stop(kept: &mut KeptTestbed) {
    if let Some((group, testbed)) = kept.take() {
        testbed
            .keep_history(&format!("history-{group}.ndjson"))
            .await;
    }
}
