//! Tests of the proxies with plain TCP connections. They need no Kafka.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::Duration;

use tanist_lab::Direction;
use tanist_lab::link::{Gate, Link};
use tanist_platform::clock;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;
use tokio::time::timeout;

use crate::alone::alone;

/// Longer than any step takes.
const SOON: Duration = Duration::from_secs(5);
/// A connection counts as frozen if nothing arrives for this long.
const SILENCE: Duration = Duration::from_millis(300);

/// A client that is connected to a server through a link.
struct Pair {
    listener: TcpListener,
    link: Link,
    client: TcpStream,
    server: TcpStream,
}

async fn pair() -> Pair {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let link = Link::open(&Handle::current(), listener.local_addr().unwrap()).unwrap();
    let client = connect_soon(link.address()).await;
    // The link also connects to the server, to check whether it listens. Find the client's
    // connection.
    let server = accept(&listener, client).await;
    Pair {
        listener,
        link,
        client: server.0,
        server: server.1,
    }
}

async fn accept(listener: &TcpListener, mut client: TcpStream) -> (TcpStream, TcpStream) {
    client.write_all(b"?").await.unwrap();
    loop {
        let (mut server, _) = timeout(SOON, listener.accept()).await.unwrap().unwrap();
        let mut byte = [0];
        if server.read(&mut byte).await.unwrap_or(0) == 1 {
            return (client, server);
        }
    }
}

async fn connect_soon(address: SocketAddr) -> TcpStream {
    let deadline = clock::now() + SOON;
    loop {
        match TcpStream::connect(address).await {
            Ok(stream) => return stream,
            Err(error) => assert!(clock::now() < deadline, "{address}: {error}"),
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

async fn until_refused(address: SocketAddr) {
    let deadline = clock::now() + SOON;
    loop {
        let connected = timeout(SOON, TcpStream::connect(address))
            .await
            .expect("the connection attempt ends in time");
        match connected {
            Err(error) if error.kind() == ErrorKind::ConnectionRefused => return,
            Ok(_) | Err(_) => assert!(clock::now() < deadline, "{address} still responds"),
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

async fn receives(stream: &mut TcpStream, expected: &[u8]) {
    let mut bytes = vec![0; expected.len()];
    timeout(SOON, stream.read_exact(&mut bytes))
        .await
        .expect("data arrives in time")
        .unwrap();
    assert_eq!(bytes, expected);
}

async fn receives_nothing(stream: &mut TcpStream) {
    let result = timeout(SILENCE, stream.read(&mut [0; 16])).await;
    assert!(result.is_err(), "received {result:?}");
}

async fn is_reset(stream: &mut TcpStream) {
    let end = timeout(SOON, stream.read(&mut [0; 16]))
        .await
        .expect("the connection ends in time");
    assert_eq!(end.unwrap_err().kind(), ErrorKind::ConnectionReset);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn data_and_fin_are_forwarded_in_both_directions() {
    let Pair {
        mut client,
        mut server,
        link: _link,
        listener: _listener,
    } = pair().await;
    client.write_all(b"there").await.unwrap();
    receives(&mut server, b"there").await;
    server.write_all(b"back").await.unwrap();
    receives(&mut client, b"back").await;
    server.shutdown().await.unwrap();

    assert_eq!(
        timeout(SOON, client.read(&mut [0; 1]))
            .await
            .unwrap()
            .unwrap(),
        0,
        "FIN arrives as FIN"
    );
    client.write_all(b"still").await.unwrap();
    receives(&mut server, b"still").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fin_and_rst_are_forwarded_within_5_ms() {
    // A cluster on the same machine would slow down the link.
    let _turn = alone();
    let mut closes = Vec::new();
    let mut resets = Vec::new();
    for round in 0..40 {
        let Pair {
            mut client,
            server,
            link: _link,
            listener: _listener,
        } = pair().await;
        let times = if round % 2 == 0 {
            &mut closes
        } else {
            server.set_zero_linger().unwrap();
            &mut resets
        };

        let began = clock::now();
        drop(server);
        let end = timeout(SOON, client.read(&mut [0; 1]))
            .await
            .expect("the connection ends in time");
        times.push(began.elapsed());
        assert_eq!(
            end.is_err(),
            round % 2 == 1,
            "FIN must stay FIN, and RST must stay RST: {end:?}"
        );
    }

    for (kind, mut times) in [("FIN", closes), ("RST", resets)] {
        times.sort();
        let median = times[times.len() / 2];
        println!(
            "{kind} through a link: median {median:?}, worst {:?}",
            times.last().unwrap()
        );
        assert!(median < Duration::from_millis(5), "{kind} took {median:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cut_link_resets_and_refuses_connections() {
    let Pair {
        listener,
        link,
        mut client,
        mut server,
    } = pair().await;
    link.set(|mode| mode.gate = Gate::Cut);
    is_reset(&mut client).await;
    is_reset(&mut server).await;
    until_refused(link.address()).await;
    link.set(|mode| mode.gate = Gate::Open);
    let client = connect_soon(link.address()).await;
    let (mut client, mut server) = accept(&listener, client).await;
    server.write_all(b"again").await.unwrap();
    receives(&mut client, b"again").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn frozen_link_holds_back_data_until_it_opens() {
    let Pair {
        link,
        mut client,
        mut server,
        listener: _listener,
    } = pair().await;
    link.set(|mode| mode.gate = Gate::Frozen(Direction::Both));
    client.write_all(b"held").await.unwrap();
    receives_nothing(&mut server).await;
    server.write_all(b"too").await.unwrap();
    receives_nothing(&mut client).await;
    let connection = timeout(SILENCE, TcpStream::connect(link.address())).await;
    assert!(
        connection.is_err(),
        "a new connection must hang: {connection:?}"
    );

    link.set(|mode| mode.gate = Gate::Open);
    receives(&mut server, b"held").await;
    receives(&mut client, b"too").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn link_can_be_frozen_in_one_direction() {
    for direction in [Direction::Outbound, Direction::Inbound] {
        let Pair {
            link,
            client,
            server,
            listener: _listener,
        } = pair().await;
        link.set(|mode| mode.gate = Gate::Frozen(direction));
        let (mut sending, mut frozen) = if direction == Direction::Outbound {
            (client, server)
        } else {
            (server, client)
        };

        sending.write_all(b"heard").await.unwrap();
        receives(&mut frozen, b"heard").await;
        frozen.write_all(b"lost").await.unwrap();
        receives_nothing(&mut sending).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn frozen_link_hides_the_death_of_its_server() {
    let Pair {
        link,
        mut client,
        server,
        listener,
    } = pair().await;
    link.set(|mode| mode.gate = Gate::Frozen(Direction::Both));
    server.set_zero_linger().unwrap();
    drop(server);
    drop(listener);
    receives_nothing(&mut client).await;
    link.set(|mode| mode.gate = Gate::Open);
    is_reset(&mut client).await;
    until_refused(link.address()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn link_refuses_connections_while_its_server_is_down() {
    let Pair {
        listener,
        link,
        mut client,
        server,
    } = pair().await;
    let address = listener.local_addr().unwrap();
    drop(listener);
    drop(server);

    assert_eq!(
        timeout(SOON, client.read(&mut [0; 1]))
            .await
            .unwrap()
            .unwrap_or(0),
        0
    );
    until_refused(link.address()).await;
    let listener = TcpListener::bind(address).await.unwrap();
    let client = connect_soon(link.address()).await;
    let (_client, _server) = accept(&listener, client).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn delay_and_bandwidth_limit_slow_down_data() {
    let Pair {
        link,
        mut client,
        mut server,
        listener: _listener,
    } = pair().await;
    let delay = Duration::from_millis(60);
    link.set(|mode| mode.delay = delay);
    let began = clock::now();
    client.write_all(b"ping").await.unwrap();
    receives(&mut server, b"ping").await;
    server.write_all(b"pong").await.unwrap();
    receives(&mut client, b"pong").await;
    assert!(2 * delay <= began.elapsed(), "{:?}", began.elapsed());
    link.set(|mode| {
        mode.delay = Duration::ZERO;
        mode.limit_bytes_per_s = std::num::NonZeroU64::new(100_000);
    });

    let began = clock::now();
    let sending = tokio::spawn(async move {
        client.write_all(&[7; 60_000]).await.unwrap();
        client
    });
    receives(&mut server, &[7; 60_000]).await;

    // At 100 kB/s, 60 kB take 600 ms. The link pauses after each chunk of 16 KiB, so the last pause
    // does not count.
    assert!(
        began.elapsed() >= Duration::from_millis(400),
        "{:?}",
        began.elapsed()
    );
    drop(sending.await.unwrap());
}
