//! Tests how long a broker forwards requests to a controller that has failed.
#![cfg(test)]

use super::lab::{Lab, secs, usual};
use crate::kafka::protocol::{ClusterRequest, Endpoint, Response};
use crate::kafka::spec::{Settings, Version};
use tanist_model::basics::ids::BrokerId;

/// Returns the whole seconds from a fault until the response to a request that is sent `delay_s`
/// after the fault.
fn responded_after_s(settings: Settings, fault: &str, delay_s: f64) -> u64 {
    let mut spec = usual(Version::V4_4, 1);
    spec.settings = settings;
    let mut lab = Lab::new(&spec, 3);
    forward(&mut lab);

    let failed_at = lab.now;
    lab.inject(fault);
    lab.run(secs(delay_s));
    forward(&mut lab);

    lab.now.since(failed_at).as_secs()
}

fn forward(lab: &mut Lab) {
    let broker = Endpoint::Broker(BrokerId(2));
    let response = lab.request(broker, ClusterRequest::DescribeQuorum, secs(50.0));
    assert!(
        matches!(response, Some(Response::Quorum(_))),
        "{response:?}"
    );
}

/// Kafka 4.4.0 responded 35.6 s after the loss of the host.
#[test]
fn silent_controller_holds_requests_after_the_election() {
    let stock = Settings::stock(Version::V4_4);
    assert_eq!(responded_after_s(stock, "hang k101", 5.0), 35);
    assert_eq!(responded_after_s(stock, "kill k101", 5.0), 5);
    assert_eq!(responded_after_s(stock, "hang k102", 5.0), 5);
}

#[test]
fn timeout_before_the_election_adds_the_setup_timeout() {
    let settings = Settings {
        controller_socket_timeout: secs(1.0),
        ..Settings::stock(Version::V4_4)
    };
    assert_eq!(responded_after_s(settings, "hang k101", 0.0), 11);
}

#[test]
fn recommended_timeouts_end_the_wait_within_five_seconds() {
    let settings = Settings::stock(Version::V4_4).with_recommended_timeouts();
    assert!(responded_after_s(settings, "hang k101", 0.0) < 5);
}
