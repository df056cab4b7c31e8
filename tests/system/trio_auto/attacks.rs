//! What strangers who reach the ports of all nodes can do: nothing that stops a failover.

use std::net::SocketAddr;
use std::time::Duration;

use tanist_lab::Acks;
use tanist_lab::Fault;
use tanist_lab::trio::NODE_IDS;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::testbed::{AutoTestbed, PATIENCE, VICTIM, until};

const FAILOVER_WITHIN: Duration = Duration::from_secs(3);
const MEMORY_MAX_KB: u64 = 200_000;
/// The last bytes of the loopback addresses from which the attacks come.
const MACHINES: [u8; 4] = [5, 6, 7, 8];
const CONNECTIONS_PER_MACHINE: usize = 16;
const RECONNECT_AFTER: Duration = Duration::from_secs(1);

/// What one connection does until the node closes it.
#[derive(Debug, Clone, Copy)]
enum Attack {
    /// Sends an endless form to sign in.
    EndlessForm,
    /// Speaks HTTP/2 and opens large windows.
    Http2,
    /// Occupies a permit for handshakes between nodes.
    SilentNode,
    /// Sends a header byte by byte.
    SlowRequest,
    /// Sends a long conversation of its own, as a reader.
    LongChat,
    /// Asks one different question after the other, as a reader.
    Questions,
}

const ATTACKS: [Attack; 6] = [
    Attack::EndlessForm,
    Attack::Http2,
    Attack::SilentNode,
    Attack::SlowRequest,
    Attack::LongChat,
    Attack::Questions,
];

pub(crate) async fn strangers_cannot_stop_a_failover(testbed: &AutoTestbed) {
    let loaded = testbed.load_topic("attacked").await;
    let mut attackers = JoinSet::new();
    for id in NODE_IDS {
        let http = testbed.trio.http_address(id).unwrap();
        let nodes = testbed.trio.node_address(id).unwrap();
        for attack in ATTACKS {
            let target = if matches!(attack, Attack::SilentNode) {
                nodes
            } else {
                http
            };
            for machine in MACHINES {
                // One reader with a loop is enough. More would only keep all cores busy.
                let readers = matches!(attack, Attack::LongChat | Attack::Questions);
                for number in 0..if readers { 1 } else { CONNECTIONS_PER_MACHINE } {
                    attackers.spawn(repeat(attack, machine, number, target));
                }
            }
        }
    }

    // Gives the attacks time to use up what they can.
    sleep(Duration::from_secs(5)).await;

    for id in NODE_IDS {
        let address = testbed.trio.http_address(id).unwrap();
        until("health checks to work", async || {
            is_alive(address).await.then_some(())
        })
        .await;
    }

    // Two restarted nodes need permits for their handshakes.
    for id in [1, 2] {
        testbed.trio.kill_node(id).unwrap();
    }
    for id in [1, 2] {
        testbed.trio.start_node(id).unwrap();
    }

    testbed.trio.await_leader(PATIENCE).await.unwrap();
    testbed.await_calm().await;

    let fault = Fault::kill(VICTIM);
    let at = testbed.cluster.inject(&fault).unwrap();
    let took = testbed.serves(&loaded, Acks::All, at).await;
    let memory = NODE_IDS.map(|id| peak_memory_kb(testbed.trio.pid(id).unwrap()));
    println!("attacked: acks=all after {took:?}, the nodes used at most {memory:?} kB");
    attackers.shutdown().await;
    assert!(took < FAILOVER_WITHIN, "acks=all after {took:?}");
    assert!(memory.iter().all(|kb| *kb < MEMORY_MAX_KB), "{memory:?} kB");
    testbed.cluster.heal(&fault).unwrap();
    testbed.cluster.await_ready(VICTIM).await.unwrap();
    testbed.failed_back(&loaded).await;
    testbed.end(loaded).await;
}

/// Attacks until the task is cancelled.
async fn repeat(attack: Attack, machine: u8, number: usize, target: SocketAddr) {
    for round in 0..=u32::MAX {
        if let Ok(stream) = connect(machine, target).await {
            // The node may close the connection at any time.
            let _ = attack_once(attack, stream, number, round).await;
        }
        sleep(RECONNECT_AFTER).await;
    }
}

async fn connect(machine: u8, target: SocketAddr) -> std::io::Result<TcpStream> {
    let socket = TcpSocket::new_v4()?;
    socket.bind(SocketAddr::from(([127, 0, 0, machine], 0)))?;
    socket.connect(target).await
}

async fn attack_once(
    attack: Attack,
    mut stream: TcpStream,
    number: usize,
    round: u32,
) -> std::io::Result<()> {
    let form = |path: &str, length: &str| {
        format!(
            "POST {path} HTTP/1.1\r\nHost: localhost\r\nOrigin: http://localhost\r\n\
             Content-Type: application/x-www-form-urlencoded\r\n{length}\r\n\r\n"
        )
    };
    match attack {
        Attack::EndlessForm => {
            stream
                .write_all(form("/sign-in", "Transfer-Encoding: chunked").as_bytes())
                .await?;
            let chunk = format!("10000\r\n{}\r\n", "x".repeat(0x10000));
            loop {
                stream.write_all(chunk.as_bytes()).await?;
            }
        }
        Attack::Http2 => {
            stream
                .write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
                .await?;
            // SETTINGS with the largest window, see RFC 9113, section 6.5.
            stream
                .write_all(&[0, 0, 6, 4, 0, 0, 0, 0, 0, 0, 4, 0x7f, 0xff, 0xff, 0xff])
                .await?;
        }
        Attack::SilentNode => {}
        Attack::SlowRequest => {
            for byte in b"GET / HTTP/1.1\r\nHost: localhost\r\nX-Slow: "
                .iter()
                .chain(std::iter::repeat(&b'x'))
            {
                stream.write_all(&[*byte]).await?;
                sleep(Duration::from_millis(200)).await;
            }
        }
        Attack::LongChat => {
            let body = format!("say=status&talk={}", "%5B".repeat(300_000));
            let request = form(
                "/chat",
                &format!("Content-Length: {}\r\nConnection: close", body.len()),
            );
            stream
                .write_all(format!("{request}{body}").as_bytes())
                .await?;
        }
        Attack::Questions => {
            let request = format!(
                "GET /partitions?search={number}-{round} HTTP/1.1\r\n\
                 Host: localhost\r\n\
                 Connection: close\r\n\
                 \r\n"
            );
            stream.write_all(request.as_bytes()).await?;
        }
    }

    // Waits until the node closes the connection.
    tokio::io::copy(&mut stream, &mut tokio::io::sink()).await?;
    Ok(())
}

async fn is_alive(address: SocketAddr) -> bool {
    let asked = async {
        let mut stream = TcpStream::connect(address).await?;
        stream
            .write_all(b"GET /livez HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
            .await?;
        let mut response = String::new();
        stream.read_to_string(&mut response).await?;
        std::io::Result::Ok(response.starts_with("HTTP/1.1 200"))
    };
    timeout(Duration::from_secs(1), asked)
        .await
        .is_ok_and(|response| response.is_ok_and(|is_fine| is_fine))
}

fn peak_memory_kb(pid: u32) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    let line = status
        .lines()
        .find_map(|line| line.strip_prefix("VmHWM:"))
        .unwrap();
    line.trim().trim_end_matches(" kB").parse().unwrap()
}
