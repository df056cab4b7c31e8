//! Pings each broker with `ApiVersions`, and reports responses, timeouts, and closed or refused
//! connections.
//!
//! The path of a crash begins here: the killed broker's connection closes, and new ones are
//! refused. The event loop (`src/driver.rs`) passes these observations to the controller, whose
//! tracker (`crates/observe`) judges whether the broker is unreachable.
//!
//! The connection for pings carries no other requests, because Kafka serves one request per
//! connection at a time. A slow response to another request could otherwise look like an outage.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{Either, select};

use crate::known_cluster::Wakeup;
use crate::timing::{EARLY_CLOSES_MIN, QUICK_CONNECTS_MAX};
use crate::{Cause, Client, Network, Peer, Pong, Purpose, Reply, Request};
use tanist_model::basics::ids::BrokerId;
use tanist_model::basics::time::Timestamp;
use tanist_model::failover::observation::{
    ConnectionEvent, Fact, PingOutcome, ProbeError, ProbeKind,
};

/// The checks whether brokers accept new connections start at this many different times, chosen by
/// broker ID. Connecting to all brokers at once would keep this node busy.
const NEW_CONNECTION_GROUPS: u32 = 8;

/// An open connection, and the first response on it.
type Greeted<N> = (<N as Network>::Connection, Pong);

/// Keeps a connection to one broker open, and pings the broker over it.
struct Pinger<'a, N: Network> {
    client: &'a Client<N>,
    broker: BrokerId,
    /// Wakes this pinger before its interval has passed. The controller asks for such an extra ping
    /// if the broker is late, or if the nodes disagree about it.
    ping_wanted: Arc<Wakeup>,
}

/// What to do with the connection after a ping.
enum AfterPing<C> {
    Keep(Pong),
    /// The broker has closed the connection or does not respond.
    Reconnect,
    /// The broker responds on a second connection but not on the first one.
    Replace(C),
}

impl<N: Network> Client<N> {
    /// Pings a broker regularly, and reconnects whenever the connection is lost. Runs until the
    /// broker leaves the cluster.
    pub(super) async fn watch_pings(self: Arc<Self>, broker: BrokerId) {
        let Some(ping_wanted) = self.known.ping_wanted(broker) else {
            return;
        };

        let pinger = Pinger {
            client: &*self,
            broker,
            ping_wanted,
        };
        loop {
            let mut connection = pinger.connect().await;
            while let Some(replacement) = pinger.ping_until_closed(connection).await {
                connection = replacement;
            }
        }
    }

    /// Checks regularly whether a broker accepts new connections. Pings do not show that: an open
    /// connection can work long after clients can no longer connect, for example when the broker's
    /// certificate has expired.
    pub(super) async fn watch_new_connections(self: Arc<Self>, broker: BrokerId) {
        let group = 1 + broker.0.unsigned_abs() % NEW_CONNECTION_GROUPS;
        self.network
            .sleep(self.intervals.new_connection * group / NEW_CONNECTION_GROUPS)
            .await;

        let mut last_error = None;
        loop {
            self.wait_for_takeover().await;
            // Skip a broker that does not respond to pings. `watch_pings` already keeps trying to
            // connect to it.
            if self.known.responds(broker) {
                // Use the long timeout of a ping, and not `connect_timeout`. Clients wait for a
                // slow broker too, so a slow connection is no failure.
                let opened = self.network.connect(
                    Peer::Broker(broker),
                    Purpose::NewConnection,
                    self.intervals.ping_timeout,
                );
                let error = opened.await.err().map(|error| error.cause.into());
                if error.is_some() || last_error.is_some() {
                    self.network
                        .report(Fact::NewConnection { broker, error })
                        .await;
                }

                last_error = error;
            }

            self.network
                .sleep(self.intervals.next_new_connection(last_error))
                .await;
        }
    }
}

impl<N: Network> Pinger<'_, N> {
    /// Tries to connect until the broker has accepted a connection and responded on it.
    ///
    /// The first attempts follow each other quickly, because a killed broker counts as unreachable
    /// only after two refusals. After two refusals, or after [`QUICK_CONNECTS_MAX`] attempts, there
    /// is one attempt per ping interval. So a broker that stays down gets no flood of connections.
    async fn connect(&self) -> Greeted<N> {
        let intervals = self.client.intervals;
        let mut attempts = 0_u32;
        let mut refused = 0_u32;
        let mut closed = 0_u32;

        loop {
            let began = self.client.network.now();
            let error = match self.open().await {
                Ok((connection, greeting)) => {
                    self.report_opened(greeting).await;
                    return (connection, greeting);
                }
                Err(error) => error,
            };

            attempts = attempts.saturating_add(1);
            if error == Cause::ConnectionRefused {
                refused = refused.saturating_add(1);
            }
            if error == Cause::Other(ProbeError::ClosedEarly) {
                closed = closed.saturating_add(1);
            } else {
                closed = 0;
            }

            // A broker that is being killed accepts a connection and closes it once or twice, and
            // so can a proxy that reloads. So such an early close is reported only after several in
            // a row. Every other error is reported at once.
            if closed == 0 || closed >= EARLY_CLOSES_MIN {
                self.report_failed(error, began).await;
            }

            let retry_soon = refused < 2 && attempts < QUICK_CONNECTS_MAX;
            let interval = if retry_soon {
                intervals.reconnect
            } else {
                intervals.ping
            };
            self.wait_for_next_ping(began, interval).await;
        }
    }

    /// Waits until `interval` has passed since `began`, or until the controller asks for an extra
    /// ping.
    async fn wait_for_next_ping(&self, began: Timestamp, interval: Duration) {
        // Drop the requests for an extra ping that have arrived so far: the last attempt has served
        // them. Otherwise the next attempt would follow at once. A broker that refuses connections
        // for only a few milliseconds would then refuse two, and count as unreachable.
        self.ping_wanted.forget();
        select(
            pin!(self.client.wait_for_next(began, interval)),
            pin!(self.ping_wanted.notified()),
        )
        .await;
    }

    async fn open(&self) -> Result<Greeted<N>, Cause> {
        let Client {
            known,
            network,
            intervals,
            ..
        } = self.client;
        known.count_request(self.broker, network.now());
        let opened = network.connect(
            Peer::Broker(self.broker),
            Purpose::Pings,
            intervals.connect_timeout,
        );

        opened.await.map_err(|error| error.cause)
    }

    /// Opens a connection after `delay`. Returns when the attempt began, and its result.
    async fn open_after(&self, delay: Duration) -> (Timestamp, Result<Greeted<N>, Cause>) {
        self.client.network.sleep(delay).await;
        (self.client.network.now(), self.open().await)
    }

    /// Pings the broker until the connection closes or stops working. Returns a second connection
    /// if the broker has responded on that one instead, or `None` if the caller must reconnect.
    async fn ping_until_closed(&self, (connection, greeting): Greeted<N>) -> Option<Greeted<N>> {
        let interval = self.client.intervals.ping;
        let mut last = greeting;
        let mut closed = pin!(self.client.network.closed(&connection));
        loop {
            let next = pin!(async move {
                if let Some(muted_for) = self.muted_for(last) {
                    self.client.network.sleep(muted_for).await;
                }
                // The interval counts from when the last ping was sent. After a slow response, the
                // next ping is therefore due at once.
                self.wait_for_next_ping(last.sent_at, interval).await;
            });
            if let Either::Left((error, _)) = select(closed.as_mut(), next).await {
                self.report_closed(error).await;
                return None;
            }

            match self.ping(&connection).await {
                AfterPing::Keep(pong) => last = pong,
                AfterPing::Reconnect => return None,
                AfterPing::Replace(replacement) => return Some(replacement),
            }
        }
    }

    /// Sends one ping. While its response is late, also tries to open a second connection.
    ///
    /// One connection can hang while the broker is healthy, for example if a firewall has forgotten
    /// it. If this node waited only for the ping, it would report a healthy broker as unreachable.
    /// A response on a second connection shows that the broker is alive, and that connection
    /// replaces the first. A frozen broker responds on neither, so it still times out.
    async fn ping(&self, connection: &N::Connection) -> AfterPing<Greeted<N>> {
        let intervals = self.client.intervals;
        let sent_at = self.client.network.now();
        self.client.known.count_request(self.broker, sent_at);

        let mut ping = pin!(self.client.network.call(
            connection,
            Request::Ping,
            intervals.ping_timeout
        ));
        let mut delay = intervals.late_after;

        loop {
            let second_connection = pin!(self.open_after(delay));
            match select(ping.as_mut(), second_connection).await {
                Either::Left((response, _)) => {
                    return self
                        .handle_response(response.map_err(|error| error.cause), sent_at)
                        .await;
                }
                Either::Right(((_, Ok(replacement)), _)) => {
                    self.report_opened(replacement.1).await;
                    return AfterPing::Replace(replacement);
                }
                Either::Right(((began, Err(error)), _)) => {
                    self.report_failed(error, began).await;
                    delay = intervals.ping;
                }
            }
        }
    }

    async fn handle_response(
        &self,
        response: Result<Reply, Cause>,
        sent_at: Timestamp,
    ) -> AfterPing<Greeted<N>> {
        match response {
            Ok(Reply::Pong(pong)) => {
                self.report_response(pong).await;
                AfterPing::Keep(pong)
            }
            Ok(_) => AfterPing::Reconnect,
            Err(Cause::Closed) => {
                self.report_closed(Cause::Closed).await;
                AfterPing::Reconnect
            }
            Err(error) => {
                self.report_failed(error, sent_at).await;
                AfterPing::Reconnect
            }
        }
    }

    async fn report_opened(&self, greeting: Pong) {
        let broker = self.broker;
        let release = greeting.release;
        self.client.known.learn_release(broker, release);
        self.client
            .network
            .report(Fact::Release { broker, release })
            .await;

        self.report_event(ConnectionEvent::Opened).await;
        self.report_response(greeting).await;
    }

    async fn report_response(&self, pong: Pong) {
        let rtt = pong.round_trip;
        let outcome = match self.muted_for(pong) {
            Some(muted_for) => PingOutcome::Throttled { rtt, muted_for },
            None => PingOutcome::Responded { rtt },
        };

        let with_throttle = rtt.saturating_add(pong.throttled_for.unwrap_or_default());
        self.client.known.note_response(self.broker, with_throttle);
        self.report_ping(pong.sent_at, outcome).await;
    }

    /// Returns the throttle time of a response, but at most the ping timeout. `None` if no quota
    /// was exceeded. The broker reads nothing from a throttled connection, so the next ping waits.
    fn muted_for(&self, pong: Pong) -> Option<Duration> {
        Some(pong.throttled_for?.min(self.client.intervals.ping_timeout))
    }

    /// Tells the other probes that the broker does not respond, so that they prefer other brokers.
    /// If it responded until now, routine probes also pause, because the other brokers may be busy
    /// taking over its partitions.
    fn note_silence(&self) {
        let now = self.client.network.now();
        self.client
            .known
            .note_silence(self.broker, now, &self.client.intervals);
    }

    async fn report_closed(&self, error: Cause) {
        self.note_silence();
        match error {
            // This node closed the connection itself, because it could not reauthenticate. That is
            // no sign that the broker has failed.
            Cause::Other(error) => self.report_unavailable(error).await,
            _ => self.report_event(ConnectionEvent::Closed).await,
        }
    }

    /// Reports what a failed connection attempt or ping says about the broker.
    ///
    /// Refusals and timeouts count against the broker. Other errors, such as a failed
    /// authentication, may be a problem of Tanist that all three nodes share. Counting them could
    /// start a failover of a healthy broker, so they make the broker unknown instead (invariant 5).
    /// Two of them can also mean a failure: a missing route, and a connection that is closed before
    /// its first response. `BrokerTracker` decides about those.
    async fn report_failed(&self, error: Cause, began: Timestamp) {
        self.note_silence();
        match error {
            Cause::ConnectionRefused => self.report_event(ConnectionEvent::Refused).await,
            Cause::ConnectTimedOut => self.report_event(ConnectionEvent::TimedOut).await,
            Cause::NoResponse(after) => {
                self.report_ping(began, PingOutcome::TimedOut { after })
                    .await
            }
            Cause::Closed | Cause::Kafka(_) | Cause::Other(_) => {
                self.report_unavailable(error.into()).await
            }
        }
    }

    async fn report_unavailable(&self, error: ProbeError) {
        self.client
            .report_error(Some(self.broker), ProbeKind::Connection, error)
            .await;
    }

    async fn report_ping(&self, sent_at: Timestamp, outcome: PingOutcome) {
        let listener = self.client.listener.clone();
        self.client
            .network
            .report(Fact::Ping {
                broker: self.broker,
                listener,
                sent_at,
                outcome,
            })
            .await;
    }

    async fn report_event(&self, event: ConnectionEvent) {
        let listener = self.client.listener.clone();
        self.client
            .network
            .report(Fact::Connection {
                broker: self.broker,
                listener,
                event,
            })
            .await;
    }
}
