//! Message streams used through standard traits: as a `Stream` and `Sink`, and as a byte-oriented
//! connection.

use crate::{
    driver::Driver,
    streams::{hold_open, open, pair},
};
use futures_util::{FutureExt, SinkExt, StreamExt, TryStreamExt, future::join, stream::iter};
use ifrit_driver::{Code, MessageStream};
use ifrit_node::{STREAM_MESSAGE_MAX, StreamError};
use smol::io::{AsyncReadExt, AsyncWriteExt, copy, split};
use std::{io, pin::pin};

/// Echoes all bytes, and closes the stream when the peer does.
async fn echo(stream: MessageStream) {
    let (reader, mut writer) = split(stream);
    if copy(reader, &mut writer).await.is_ok() {
        writer.close().await.ok();
    }
}

/// Returns the `StreamError` wrapped in an I/O error, if any.
fn cause(error: &io::Error) -> Option<&StreamError> {
    error.get_ref()?.downcast_ref()
}

pub(crate) async fn messages_pass_through_stream_and_sink<D: Driver>() {
    let (cluster, opener, to) = pair::<D, _, _>(|stream: MessageStream| async {
        let (sender, receiver) = stream.split();
        receiver.forward(sender).await.ok();
    })
    .await;
    let (mut sender, mut receiver) = open::<D>(&opener, to).await.split();
    let messages: Vec<_> = [0, 1, 70_000, 3].map(|size| vec![7; size]).into();
    let mut all = iter(messages.clone()).map(|message| Ok(message.into()));
    let sends = async {
        sender.send_all(&mut all).await.expect("write succeeds");
        sender.close().await
    };
    let seen = async { (&mut receiver).try_collect::<Vec<_>>().await };
    assert_eq!(
        D::within("echo", join(sends, seen)).await,
        (Ok(()), Ok(messages.iter().map(|m| m.clone().into()).collect()))
    );
    assert_eq!(receiver.next().await, None);

    let (mut sender, _receiver) = open::<D>(&opener, to).await.split();
    let error = sender.feed(vec![0; STREAM_MESSAGE_MAX + 1].into()).await;
    assert_eq!(error, Err(StreamError::TooLarge { limit: STREAM_MESSAGE_MAX }));
    // No part of the oversized message was sent, so the sink is still usable.
    assert_eq!(D::within("message", sender.send("small")).await, Ok(()));

    // The peer has no stream handler. The `Stream` ends after yielding the error.
    let mut refused = open::<D>(&cluster.members[1], opener.id()).await;
    let error = D::within("end of stream", refused.next()).await;
    assert_eq!(error, Some(Err(StreamError::Reset { code: Code::NoHandler })));
    assert_eq!(refused.next().await, None);
    cluster.stop::<D>().await;
}

pub(crate) async fn bytes_arrive_in_order_until_either_side_closes<D: Driver>() {
    let (cluster, opener, to) = pair::<D, _, _>(echo).await;
    // Larger than any window, and written in chunks that do not align with any buffer size.
    let bytes: Vec<u8> = (0..8_000_000_u32).map(|n| (n / 3) as u8).collect();
    let (mut reader, mut writer) = split(open::<D>(&opener, to).await);
    let writes = async {
        for piece in bytes.chunks(777_777) {
            writer.write_all(piece).await.expect("write succeeds");
            writer.flush().await.expect("write succeeds");
        }
        writer.close().await.expect("peer received all data");
        assert_eq!(
            writer.write(b"more").await.expect_err("writer is closed").kind(),
            io::ErrorKind::BrokenPipe
        );
    };
    let reads = async {
        let (mut seen, mut piece) = (Vec::new(), vec![0; 10_007]);
        loop {
            match reader.read(&mut piece).await.expect("stream is still open") {
                0 => return seen,
                read => seen.extend_from_slice(&piece[..read]),
            }
        }
    };
    let ((), seen) = D::within("echo", join(writes, reads)).await;
    assert!(seen == bytes, "{} of {} bytes", seen.len(), bytes.len());
    cluster.stop::<D>().await;
}

pub(crate) async fn message_and_byte_reads_can_be_interleaved<D: Driver>() {
    let (cluster, opener, to) = pair::<D, _, _>(|mut stream: MessageStream| async move {
        for message in ["", "a header", "the rest", "and more"] {
            stream.send(message).await.expect("peer is reading");
        }
        stream.finish().await.ok();
    })
    .await;
    let mut stream = open::<D>(&opener, to).await;
    let mut header = [0; 2];
    D::within("bytes", stream.read_exact(&mut header)).await.expect("read succeeds");
    // The unread remainder of a message becomes the next message. Empty messages contribute no
    // bytes.
    assert_eq!((&header, stream.recv().await), (b"a ", Ok(Some("header".into()))));
    let mut rest = String::new();
    D::within("bytes", stream.read_to_string(&mut rest)).await.expect("read succeeds");
    assert_eq!((&*rest, stream.recv().await), ("the restand more", Ok(None)));
    cluster.stop::<D>().await;
}

pub(crate) async fn reset_during_write_reports_code<D: Driver>() {
    let (cluster, opener, to) = pair::<D, _, _>(|mut stream: MessageStream| async move {
        stream.read_exact(&mut [0; 100_000]).await.expect("peer sends enough data");
        stream.reset(7);
    })
    .await;
    let (mut reader, mut writer) = split(open::<D>(&opener, to).await);
    let error = D::within("error", writer.write_all(&vec![7; 20_000_000]))
        .await
        .expect_err("stream was reset");
    assert_eq!(
        (error.kind(), cause(&error)),
        (io::ErrorKind::ConnectionReset, Some(&StreamError::Reset { code: 7.into() }))
    );
    let error = D::within("error", reader.read(&mut [0; 1])).await.expect_err("stream was reset");
    assert_eq!(cause(&error), Some(&StreamError::Reset { code: 7.into() }));
    cluster.stop::<D>().await;
}

pub(crate) async fn unread_connection_does_not_delay_others<D: Driver>() {
    let (cluster, opener, to) = pair::<D, _, _>(|mut stream: MessageStream| async move {
        let mut first = [0];
        stream.read_exact(&mut first).await.expect("peer sends a byte");
        if first == *b"-" { hold_open(stream).await } else { echo(stream).await }
    })
    .await;
    let (mut stalled, mut busy) = (open::<D>(&opener, to).await, open::<D>(&opener, to).await);
    stalled.write_all(b"-").await.expect("write succeeds");
    busy.write_all(b"+").await.expect("write succeeds");
    let endless = vec![7; 50_000_000];
    let mut stalls = pin!(stalled.write_all(&endless));
    let exchange = async {
        let (mut reader, mut writer) = split(busy);
        let bytes = vec![1; 5_000_000];
        let writes = async {
            writer.write_all(&bytes).await.expect("write succeeds");
            writer.close().await.expect("peer received all data");
        };
        let mut seen = Vec::new();
        let reads = async { reader.read_to_end(&mut seen).await.expect("stream is still open") };
        assert_eq!(join(writes, reads).await.1, bytes.len());
    };
    let exchange = D::within("echo", exchange).fuse();
    let mut exchange = pin!(exchange);
    futures_util::select_biased! {
        () = exchange => {}
        result = (&mut stalls).fuse() => panic!("write completed without a reader: {result:?}"),
    }
    cluster.stop_without_draining::<D>().await;
}
