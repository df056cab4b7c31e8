//! Limits the number of connections, and shares them fairly among the machines that open them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;

/// The open connections of each machine, the oldest first.
///
/// At the limit, the machine with the most connections loses its oldest one. So a machine
/// cannot keep others out by opening many connections.
#[derive(Debug)]
pub(crate) struct ConnectionLimiter<C> {
    all_max: usize,
    per_machine_max: usize,
    /// The connections by the address of their machine. Each has a sequence number, which is higher
    /// for newer connections.
    machines: BTreeMap<IpAddr, VecDeque<(u64, C)>>,
    next_number: u64,
}

impl<C> ConnectionLimiter<C> {
    /// Allows `all_max` connections, of which one machine may hold `per_machine_max`.
    pub(crate) fn new(all_max: usize, per_machine_max: usize) -> Self {
        Self {
            all_max,
            per_machine_max,
            machines: BTreeMap::new(),
            next_number: 0,
        }
    }

    /// Forgets the connections that have ended.
    pub(crate) fn retain(&mut self, is_open: impl Fn(&C) -> bool) {
        self.machines.retain(|_, connections| {
            connections.retain(|(_, connection)| is_open(connection));
            !connections.is_empty()
        });
    }

    /// Adds a connection. If that exceeds a limit, returns an older connection that the caller must
    /// close.
    pub(crate) fn add(&mut self, address: IpAddr, connection: C) -> Option<C> {
        let own = self.machines.entry(machine(address)).or_default();
        own.push_back((self.next_number, connection));
        self.next_number = self.next_number.wrapping_add(1);
        if own.len() > self.per_machine_max {
            return own.pop_front().map(|(_, closed)| closed);
        }
        if self.machines.values().map(VecDeque::len).sum::<usize>() <= self.all_max {
            return None;
        }

        let size_and_age = |connections: &&mut VecDeque<(u64, C)>| {
            (
                connections.len(),
                Reverse(connections.front().map(|(number, _)| *number)),
            )
        };
        self.machines
            .values_mut()
            .max_by_key(size_and_age)?
            .pop_front()
            .map(|(_, closed)| closed)
    }
}

/// Returns the address that identifies a client's machine. For IPv6 this is the /64 prefix, because
/// one machine usually has all 2^64 addresses in it.
fn machine(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => IpAddr::V6((u128::from(address) >> 64 << 64).into()),
        address => address,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn machine_with_the_most_connections_makes_room_for_others() {
        let mut limiter = ConnectionLimiter::new(4, 3);
        let mut add = |address: &str, connection| limiter.add(address.parse().unwrap(), connection);
        assert_eq!(
            [add("10.0.0.1", 1), add("10.0.0.1", 2), add("10.0.0.1", 3)],
            [None; 3]
        );
        assert_eq!(
            add("::ffff:10.0.0.1", 4),
            Some(1),
            "it has three connections at most"
        );

        assert_eq!(
            (add("2001:db8::1", 5), add("2001:db8::2", 6)),
            (None, Some(2))
        );
        assert_eq!((add("10.0.0.2", 7), add("10.0.0.3", 8)), (Some(3), Some(5)));
        limiter.retain(|connection| *connection != 4);
        assert_eq!(limiter.add("10.0.0.4".parse().unwrap(), 9), None);
    }

    #[test]
    fn oldest_connection_makes_room_if_all_machines_have_one() {
        let mut limiter = ConnectionLimiter::new(3, 2);
        let mut add =
            |last: u8, connection| limiter.add(IpAddr::from([10, 0, 0, last]), connection);
        assert_eq!([add(1, 1), add(9, 2), add(5, 3)], [None; 3]);
        assert_eq!([add(8, 4), add(7, 5)], [Some(1), Some(2)]);
    }
}
