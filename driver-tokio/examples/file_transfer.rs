//! File transfer over a stream, with a check that the file has arrived intact.
//!
//! ```sh
//! cargo run --example file_transfer -- DIR              # receives files, and prints its id
//! cargo run --example file_transfer -- DIR MEMBER FILE  # sends FILE to the member with that id
//! ```
//!
//! On the first start, set `IFRIT_JOIN` to an invite from `ifrit ca invite`. After that, the
//! member's identity is in DIR.
//!
//! The sender's first message is the file's name, and the others are its contents. The receiver
//! replies with their hash.

use ifrit::{Client, Failure, Handlers, MemberId, MessageStream, builder};
use indicatif::{ProgressBar, ProgressStyle};
use sha2::{Digest, Sha256};
use std::path::{Path, PathBuf};
use tokio::{
    fs::File,
    io::{AsyncReadExt, AsyncWriteExt},
    signal::unix::{SignalKind, signal},
};

type Error = Box<dyn std::error::Error + Send + Sync>;

/// Size of each message in bytes.
const CHUNK: usize = 64 * 1024;

/// A file to send.
struct Transfer {
    to: MemberId,
    path: PathBuf,
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let (dir, transfer) = match &args[..] {
        [dir] => (dir, None),
        [dir, member, file] => (dir, Some(Transfer { to: member.parse()?, path: file.into() })),
        _ => return Err("usage: file_transfer DIR [MEMBER FILE]".into()),
    };
    let invite = std::env::var("IFRIT_JOIN").unwrap_or_default();

    let inbox = Path::new(dir).join("received");
    let me = builder().data_dir(dir).invite(invite).handlers(handlers(&inbox)).start().await?;
    me.joined().await?;

    match transfer {
        Some(transfer) => run_sender(&me, transfer).await?,
        None => run_receiver(&me, &inbox).await?,
    }
    Ok(me.leave().await?)
}

/// Returns a future that completes on `SIGTERM` or Ctrl-C. Neither ends the process after this
/// call.
fn shutdown_signal() -> std::io::Result<impl Future<Output = ()>> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;

    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    })
}

/// Sends one file as soon as its recipient is live.
async fn run_sender(me: &Client, transfer: Transfer) -> Result<(), Error> {
    let Transfer { to, path } = transfer;
    me.diagnostics()
        .wait_for(move |view| view.member(&to).is_some_and(|member| member.state.is_live()))
        .await?;

    let stream = me.open_stream(to).await?;
    send(stream, &path).await?;
    Ok(())
}

async fn send(mut stream: MessageStream, path: &Path) -> Result<(), Error> {
    let mut file = File::open(path).await?;
    let name = path.file_name().ok_or("path has no file name")?.to_string_lossy();
    let bar = progress_bar(file.metadata().await?.len())?;

    stream.send(name.to_string()).await?;
    let local_hash = send_chunks(&mut file, &mut stream, &bar).await?;
    stream.finish().await?;
    bar.finish();

    let remote_hash = stream.recv().await?.ok_or("the receiver did not send a checksum")?;
    if remote_hash[..] != local_hash[..] {
        return Err("checksum mismatch".into());
    }

    // Wait for the receiver to finish its side.
    stream.recv().await?;
    println!("{name} was delivered intact");
    Ok(())
}

/// Sends the contents of `file`, and returns their hash.
async fn send_chunks(
    file: &mut File,
    stream: &mut MessageStream,
    bar: &ProgressBar,
) -> Result<Vec<u8>, Error> {
    let mut hash = Sha256::new();
    loop {
        let mut chunk = Vec::with_capacity(CHUNK);
        let len = file.read_buf(&mut chunk).await?;
        if len == 0 {
            return Ok(hash.finalize().to_vec());
        }

        hash.update(&chunk);
        bar.inc(len as u64);
        stream.send(chunk).await?; // applies back-pressure if the receiver is slow
    }
}

fn progress_bar(total_bytes: u64) -> Result<ProgressBar, Error> {
    let template = "{wide_bar} {bytes}/{total_bytes} {binary_bytes_per_sec} {eta}";
    let bar = ProgressBar::new(total_bytes);
    bar.set_style(ProgressStyle::with_template(template)?);
    Ok(bar)
}

/// Waits for `SIGTERM` or Ctrl-C, while the handlers receive files.
async fn run_receiver(me: &Client, inbox: &Path) -> Result<(), Error> {
    tokio::fs::create_dir_all(inbox).await?;

    let shutdown = shutdown_signal()?;
    println!("files for {} are saved in {}", me.id(), inbox.display());
    shutdown.await;
    Ok(())
}

/// Returns handlers that save each incoming file in the directory `inbox`.
fn handlers(inbox: &Path) -> Handlers {
    let inbox = inbox.to_owned();
    Handlers::new().on_stream(move |_context, stream| on_stream(stream, inbox.clone()))
}

async fn on_stream(stream: MessageStream, inbox: PathBuf) -> Result<(), Failure> {
    let from = stream.peer();
    let path = receive(stream, &inbox)
        .await
        .inspect_err(|error| println!("failed to receive a file from {from}: {error}"))?;

    println!("{path:?} from {from}"); // `Debug` escapes the untrusted name
    Ok(())
}

/// Receives a file. The name is untrusted, so only its last component is used and existing files
/// are never overwritten.
async fn receive(mut stream: MessageStream, inbox: &Path) -> Result<PathBuf, Error> {
    let name = stream.recv().await?.ok_or("missing file name")?;
    let name = String::from_utf8(name.into())?;
    let path = inbox.join(Path::new(&name).file_name().ok_or("invalid file name")?);

    let file = File::create_new(&path).await?;
    if let Err(error) = write_chunks(file, &mut stream).await {
        tokio::fs::remove_file(&path).await?;
        return Err(error);
    }

    stream.finish().await?;
    Ok(path)
}

/// Writes the rest of the stream to `file`, and replies with its hash once it is on disk.
async fn write_chunks(mut file: File, stream: &mut MessageStream) -> Result<(), Error> {
    let mut hash = Sha256::new();
    while let Some(chunk) = stream.recv().await? {
        hash.update(&chunk);
        file.write_all(&chunk).await?;
    }

    file.sync_all().await?;
    Ok(stream.send(hash.finalize().to_vec()).await?)
}
