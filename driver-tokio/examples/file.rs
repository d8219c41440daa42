// File transfer over a stream. `file DIR` receives files. `file DIR MEMBER FILE` sends a file and
// verifies that it arrived intact.
use ifrit_tokio::{Handlers, MemberId, MessageStream, builder};
use indicatif::{ProgressBar, ProgressStyle};
use sha2::{Digest, Sha256};
use std::path::{Path, PathBuf};
use tokio::{
    fs::File,
    io::{AsyncReadExt, AsyncWriteExt},
};

type Error = Box<dyn std::error::Error + Send + Sync>;

/// Size of each message in bytes.
const CHUNK: usize = 64 * 1024;

#[tokio::main]
async fn main() -> Result<(), Error> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let (dir, transfer) = match &args[..] {
        [dir] => (dir, None),
        [dir, member, file] => (dir, Some((member.parse::<MemberId>()?, PathBuf::from(file)))),
        _ => return Err("usage: file DIR [MEMBER FILE]".into()),
    };
    let invite = std::env::var("IFRIT_JOIN").unwrap_or_default();
    let inbox = Path::new(dir).join("received");
    let target_dir = inbox.clone();
    let handler = move |_, stream: MessageStream| {
        let target_dir = target_dir.clone();
        async move {
            let from = stream.peer();
            match receive(stream, &target_dir).await {
                Ok(path) => println!("{path:?} from {from}"), // `Debug` escapes the untrusted name
                Err(error) => println!("failed to receive a file from {from}: {error}"),
            }
        }
    };
    let me = builder()
        .data_dir(dir)
        .invite(invite)
        .handlers(Handlers::new().on_stream(handler))
        .start()
        .await?;
    me.joined().await?;
    let Some((to, file)) = transfer else {
        tokio::fs::create_dir_all(&inbox).await?;
        println!("files for {} are saved in {}", me.id(), inbox.display());
        return Ok(tokio::signal::ctrl_c().await?);
    };
    me.wait_for(move |view| view.member(&to).is_some_and(|member| member.state.is_live())).await?;
    send(me.open_stream(to).await?, &file).await?;
    Ok(me.leave().await?)
}

async fn send(mut stream: MessageStream, path: &Path) -> Result<(), Error> {
    let mut file = File::open(path).await?;
    let name = path.file_name().ok_or("path has no file name")?.to_string_lossy();
    let bar = ProgressBar::new(file.metadata().await?.len());
    bar.set_style(ProgressStyle::with_template(
        "{wide_bar} {bytes}/{total_bytes} {binary_bytes_per_sec} {eta}",
    )?);
    stream.send(name.to_string()).await?;
    let mut hash = Sha256::new();
    loop {
        let mut chunk = Vec::with_capacity(CHUNK);
        if file.read_buf(&mut chunk).await? == 0 {
            break;
        }
        hash.update(&chunk);
        bar.inc(chunk.len() as u64);
        stream.send(chunk).await?; // applies backpressure if the receiver is slow
    }
    stream.finish().await?;
    bar.finish();
    // The receiver replies with the hash of the data that it received.
    let remote_hash = stream.recv().await?.ok_or("the receiver did not send a checksum")?;
    if remote_hash[..] != hash.finalize()[..] {
        return Err("checksum mismatch".into());
    }
    stream.recv().await?; // wait for the receiver to finish its side
    println!("{name} was delivered intact");
    Ok(())
}

/// Receives a file. The name is untrusted, so only its last component is used and existing files
/// are never overwritten.
async fn receive(mut stream: MessageStream, target_dir: &Path) -> Result<PathBuf, Error> {
    let name = String::from_utf8(stream.recv().await?.ok_or("missing file name")?.into())?;
    let path = target_dir.join(Path::new(&name).file_name().ok_or("invalid file name")?);
    let file = File::create_new(&path).await?;
    if let Err(error) = write_chunks(file, &mut stream).await {
        tokio::fs::remove_file(&path).await?;
        return Err(error);
    }
    stream.finish().await?;
    Ok(path)
}

async fn write_chunks(mut file: File, stream: &mut MessageStream) -> Result<(), Error> {
    let mut hash = Sha256::new();
    while let Some(chunk) = stream.recv().await? {
        hash.update(&chunk);
        file.write_all(&chunk).await?;
    }
    file.sync_all().await?;
    Ok(stream.send(hash.finalize().to_vec()).await?)
}
