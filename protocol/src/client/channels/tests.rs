use tokio::io::{DuplexStream, duplex};
use tokio::time::{Instant, sleep, timeout};

use super::*;

fn socket(pipe: DuplexStream) -> Socket {
    let (reader, writer) = tokio::io::split(Stream::in_memory(pipe, ([127, 0, 0, 1], 1).into()));
    (SocketReader::new(reader), writer)
}

fn server() -> (DuplexStream, Incoming) {
    let (near, far) = duplex(4096);
    (near, Incoming::start(socket(far), "client".to_owned()))
}

fn pair(max_channels: usize) -> (Channel, Incoming) {
    let (pipe, incoming) = server();
    (connect(socket(pipe), "server".to_owned(), max_channels), incoming)
}

fn frame(number: u32, bytes: &[u8]) -> Vec<u8> {
    [&u32::try_from(4 + bytes.len()).unwrap().to_be_bytes()[..], &number.to_be_bytes(), bytes].concat()
}

async fn send(channel: &Channel, bytes: impl Into<Bytes>) {
    channel.write(vec![bytes.into()], |_| false).await.unwrap();
}

async fn receive(channel: &Channel) -> Option<Bytes> {
    channel.read(Duration::MAX).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn channels_close_separately_and_the_connection_with_the_last() {
    let (first, mut incoming) = pair(2);
    let channels = first.siblings();
    let second = channels.open().unwrap();
    assert!(channels.open().is_none());
    send(&second, "b").await;
    send(&first, "a").await;
    let (far_second, far_first) = (incoming.next().await.unwrap(), incoming.next().await.unwrap());
    drop(second);
    timeout(SILENCE_STEP, far_second.closed()).await.unwrap();
    timeout(SILENCE_STEP, far_first.closed()).await.unwrap_err();
    assert_eq!([receive(&far_second).await, receive(&far_second).await], [Some("b".into()), None]);
    send(&far_second, "ignored").await;
    send(&far_first, receive(&far_first).await.unwrap()).await;
    channels.retire();
    assert!(channels.open().is_none());
    assert_eq!(receive(&first).await.unwrap(), "a");
    drop(first);
    assert!(timeout(SILENCE_STEP, incoming.next()).await.unwrap().is_none());
}

#[tokio::test(start_paused = true)]
async fn a_frame_that_arrives_slowly_keeps_the_other_channels_alive() {
    let (mut pipe, mut incoming) = server();
    pipe.write_all(&frame(1, b"a")).await.unwrap();
    let (quiet, began) = (incoming.next().await.unwrap(), Instant::now());
    receive(&quiet).await;
    let trickle = async {
        for byte in frame(2, b"bb") {
            sleep(Duration::from_millis(2500)).await;
            pipe.write_all(&[byte]).await.unwrap();
        }
    };
    assert!(tokio::join!(quiet.read(Duration::from_secs(5)), trickle).0.is_err());
    assert_eq!(began.elapsed().as_secs(), 25 + 5);
}

#[tokio::test(start_paused = true)]
async fn a_writer_can_give_up_on_a_peer_that_does_not_read() {
    let (mut pipe, mut incoming) = server();
    pipe.write_all(&frame(1, b"a")).await.unwrap();
    let (channel, body, began) = (incoming.next().await.unwrap(), Bytes::from(vec![0; 1 << 20]), Instant::now());
    channel.write(vec![body.clone()], |stalled| stalled.as_secs() >= 3).await.unwrap_err();
    assert!(incoming.next().await.is_none() && body.is_unique());
    assert_eq!(began.elapsed().as_secs(), 3);
}

#[tokio::test(start_paused = true)]
async fn unread_frames_are_bounded_and_leave_with_their_channel() {
    let (channel, mut incoming) = pair(1);
    let mut flood = std::pin::pin!(async {
        for _ in 0..8 {
            send(&channel, vec![0; MAX_CLIENT_FRAME]).await;
        }
    });
    assert!(timeout(SILENCE_STEP, &mut flood).await.is_err());
    drop(incoming.next().await);
    timeout(SILENCE_STEP, flood).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn invalid_input_ends_the_connection() {
    let too_many = (1..=3 * u32::from(MAX_CHANNELS)).flat_map(|number| frame(number, b"a")).collect();
    for bytes in [vec![0, 0, 0, 1, 0], vec![0x7f, 0, 0, 0], too_many] {
        let ((mut pipe, mut incoming), began) = (server(), Instant::now());
        drop(pipe.write_all(&bytes).await);
        while incoming.next().await.is_some() {}
        assert!(began.elapsed() < SILENCE_STEP);
    }
}
