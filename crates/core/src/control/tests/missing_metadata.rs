//! The log lines of a node without metadata.

use std::time::Duration;

use super::world::World;
use crate::control::event::Event;
use crate::decide::policy::Policy;
use tanist_model::observation::{Fact, ProbeError, ProbeKind};

#[test]
fn loss_and_return_of_metadata_are_each_logged_once() {
    let mut world = World::leading(Policy::default());
    let tick = |world: &mut World| {
        world.skip(Duration::from_secs(1));
        world.event(Event::Tick);
    };
    let blind = Fact::Unavailable { broker: None, probe: ProbeKind::Metadata, error: ProbeError::NoAnswer };
    for _ in 0..10 {
        world.fact(blind.clone());
        tick(&mut world);
    }
    let warning = "this node cannot check the cluster metadata (no answer): check that Kafka is running and \
                that kafka.bootstrap.servers is correct";
    assert_eq!(world.warned, [warning]);
    world.report_topology();
    tick(&mut world);
    assert_eq!(world.warned, [warning, "the cluster's metadata is available again"]);
}
