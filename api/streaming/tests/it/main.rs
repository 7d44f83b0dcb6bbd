//! Sessions over a fake runtime. `tests/differential/cri` compares both transports with containerd, on real containers.

use bytes::Bytes;
use futures_util::{SinkExt, StreamExt};
use shoal_api_streaming::{Runtime, Server, Stdio, Streams};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use tokio_tungstenite::tungstenite::{ClientRequestBuilder, Message};
use tokio_tungstenite::{WebSocketStream, client_async};

const TIMEOUT: Duration = Duration::from_secs(60);
const STALL: Duration = Duration::from_millis(200);

/// Hands each exec to the test, which plays the process.
struct Fake(mpsc::Sender<(Streams, oneshot::Sender<i32>)>);

#[async_trait::async_trait]
impl Runtime for Fake {
    async fn exec(&self, _: &str, _: &[String], streams: Streams) -> Result<i32, String> {
        let (exit, code) = oneshot::channel();
        self.0.send((streams, exit)).await.unwrap();
        code.await.map_err(|error| error.to_string())
    }

    async fn attach(&self, _: &str, _: Streams) -> Result<(), String> {
        Err("no container".into())
    }

    async fn connect(&self, _: &str, _: u16) -> Result<TcpStream, String> {
        Err("no pod".into())
    }
}

async fn exec(tty: bool) -> (WebSocketStream<TcpStream>, Streams, oneshot::Sender<i32>) {
    let (sender, mut execs) = mpsc::channel(1);
    let server = Server::bind(Arc::new(Fake(sender))).await.unwrap();
    let stdio = Stdio {
        stdin: true,
        stdout: true,
        stderr: false,
        tty,
    };
    let url = server.exec("web".into(), vec!["sh".into()], stdio).unwrap();
    let socket = TcpStream::connect(url.split('/').nth(2).unwrap()).await.unwrap();
    let request = ClientRequestBuilder::new(url.replace("http", "ws").parse().unwrap());
    let (client, _) = client_async(request.with_sub_protocol("v5.channel.k8s.io"), socket)
        .await
        .unwrap();
    let (streams, exit) = execs.recv().await.unwrap();
    (client, streams, exit)
}

#[tokio::test]
async fn output_and_exit_code_follow_the_end_of_input() {
    let (mut client, streams, exit) = exec(false).await;
    for message in [&b"\0in"[..], b"\xff\0"] {
        client.send(Message::binary(message)).await.unwrap();
    }
    let mut stdin = streams.stdin.unwrap();
    assert_eq!(
        [stdin.recv().await, stdin.recv().await],
        [Some("in".into()), None]
    );
    streams.stdout.unwrap().send("out".into()).await.unwrap();
    exit.send(3).unwrap();
    let messages: Vec<_> = client.map(|message| message.unwrap().into_data()).collect().await;
    assert_eq!(messages[..2], ["\x01", "\x01out"]);
    let status: serde_json::Value = serde_json::from_slice(&messages[2][1..]).unwrap();
    assert_eq!(status["details"]["causes"][0]["message"], "3");
}

#[tokio::test]
async fn terminal_sizes_may_be_split_across_messages() {
    let (mut client, mut streams, _exit) = exec(true).await;
    for part in [r#"{"Width":1,"Height":2} {"Wid"#, r#"th":80,"Height":24}"#] {
        client.send(Message::text(format!("\x04{part}"))).await.unwrap();
    }
    let resized = streams
        .resize
        .wait_for(|size| size.is_some_and(|size| (size.width, size.height) == (80, 24)));
    assert!(timeout(TIMEOUT, resized).await.unwrap().is_ok());
}

#[tokio::test]
async fn a_slow_client_blocks_the_output() {
    let (client, streams, _exit) = exec(false).await;
    let (stdout, data) = (streams.stdout.unwrap(), Bytes::from(vec![0; 256 << 20]));
    assert!(timeout(STALL, stdout.send(data.clone())).await.is_err());
    drop(client);
    assert!(timeout(TIMEOUT, stdout.send(data)).await.unwrap().is_err());
}

#[tokio::test]
async fn a_disconnect_is_noticed_behind_unread_input() {
    let (mut client, streams, _exit) = exec(false).await;
    for _ in 0..100 {
        client.send(Message::text("\0unread")).await.unwrap();
    }
    drop(client);
    timeout(TIMEOUT, streams.disconnected.cancelled()).await.unwrap();
}
