//! Tests the Kafka model against measurements and recordings of real clusters.
#![cfg(test)]

mod combined;
mod connections;
mod failback;
mod flows;
mod forecast;
mod forwarding;
mod lab;
mod matrix;
mod measured;
mod recent_state;
mod rules;
mod script;
mod throttles;
mod writes;
