//! Tests of the lab itself: its proxies, faults and real clusters. They need Java, and Maven for the first run.

mod clusters;
mod disks;
mod links;
mod paths;
mod people;
