//! Plays short scenarios, and compares the output with their files. `make check` plays all of them
//! on an optimised build.

use std::path::Path;

use expect_test::expect_file;
use tanist_sim::scenario::replay;

fn play(name: &str) {
    let file =
        Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("simulations/scenarios/{name}.scn"));
    let played = replay(&std::fs::read_to_string(&file).unwrap()).unwrap();

    assert!(played.failures.is_empty(), "{}", played.text);
    expect_file![file].assert_eq(&played.text);
}

macro_rules! scenarios {
    ($($test:ident: $name:literal,)*) => {$(
        #[test]
        fn $test() {
            play($name);
        }
    )*};
}

scenarios! {
    crashed_leader_is_replaced: "examples/crash",
    lagging_follower_does_not_lead: "examples/lagging-follower",
    hung_leader_is_replaced: "examples/hang",
    leader_with_a_stalled_disk_is_replaced: "examples/stalled-disk",
    leader_without_followers_is_replaced: "examples/followers-cut-off",
    failed_rack_is_replaced: "examples/rack-failure",
    next_trio_leader_does_the_failover: "examples/trio-leader-dies",
    too_many_failures_are_left_to_kafka: "examples/too-many-failures",
    single_reset_moves_nothing: "client-network/connections-reset-once",
    pause_file_stops_the_failover: "pause-and-resume/pause-file",
    untested_release_gets_no_fast_failover: "fast-failover/untested-kafka-release",
    scenario_of_the_guide_holds: "cluster-shapes/two-topics-and-a-lagging-follower",
    commands_reach_the_named_topic: "cluster-shapes/commands-name-their-topic",
}
