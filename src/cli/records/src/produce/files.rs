//! Reads the files of `produce` in chunks.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use thalweg_cli_common::error::CliError;
use thalweg_json::utf16_encoding;
use tokio::sync::mpsc;

/// Size of one read, in bytes.
const CHUNK_BYTES: usize = 256 * 1024;
/// Maximum number of chunks between the reader and the producer.
const CHUNK_QUEUE: usize = 4;

/// The bytes of one read.
pub struct Chunk {
    pub bytes: Vec<u8>,
    /// This is the end of the file: the last line is complete even without `\n`.
    pub end_of_file: bool,
}

/// Reads the files on a separate thread, because a read of standard input can block forever. UTF-16 text is
/// refused.
pub fn read_chunks(files: &[PathBuf]) -> Result<mpsc::Receiver<Result<Chunk, CliError>>, CliError> {
    let stdin = vec![PathBuf::from("-")];
    let files = if files.is_empty() { stdin } else { files.to_vec() };
    // Report missing files before sending anything.
    for file in files.iter().filter(|file| !is_stdin(file)) {
        open(file)?;
    }
    let (sender, receiver) = mpsc::channel(CHUNK_QUEUE);
    let read = move || {
        for file in &files {
            if let Err(error) = read_file(file, &sender) {
                // The receiver is dropped only when the command ends.
                drop(sender.blocking_send(Err(error)));
                return;
            }
        }
    };
    std::thread::Builder::new()
        .name("input".to_owned())
        .spawn(read)
        .map_err(|error| CliError::failed(format_args!("cannot start the input thread: {error}")))?;
    Ok(receiver)
}

/// The names of the input files in messages, in order.
pub fn file_names(files: &[PathBuf]) -> std::vec::IntoIter<String> {
    let name = |path: &PathBuf| match is_stdin(path) {
        true => "standard input".to_owned(),
        false => path.display().to_string(),
    };
    let names: Vec<String> = files.iter().map(name).collect();
    if names.is_empty() { vec!["standard input".to_owned()].into_iter() } else { names.into_iter() }
}

fn read_file(path: &Path, sender: &mpsc::Sender<Result<Chunk, CliError>>) -> Result<(), CliError> {
    let mut input: Box<dyn Read> =
        if is_stdin(path) { Box::new(io::stdin().lock()) } else { Box::new(open(path)?) };
    let mut is_first = true;
    loop {
        let mut bytes = vec![0; CHUNK_BYTES];
        let read = match input.read(&mut bytes) {
            Ok(read) => read,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(error) => {
                return Err(CliError::failed(format_args!("cannot read {}: {error}", path.display())));
            }
        };
        bytes.truncate(read);
        if std::mem::take(&mut is_first)
            && let Some(encoding) = utf16_encoding(&bytes)
        {
            let name = file_names(&[path.to_owned()]).next().unwrap_or_default();
            return Err(CliError::failed(format_args!("{name} is UTF-16 text")).with_hint(format!(
                "convert it: iconv -f {encoding} -t UTF-8 FILE | thalweg produce TOPIC"
            )));
        }
        if sender.blocking_send(Ok(Chunk { bytes, end_of_file: read == 0 })).is_err() || read == 0 {
            return Ok(());
        }
    }
}

fn is_stdin(path: &Path) -> bool {
    path.as_os_str() == "-"
}

fn open(path: &Path) -> Result<File, CliError> {
    let failed = |error: io::Error| CliError::failed(format_args!("cannot read {}: {error}", path.display()));
    let file = File::open(path).map_err(failed)?;
    if file.metadata().map_err(failed)?.is_dir() {
        return Err(CliError::failed(format_args!("cannot read {}: it is a folder", path.display())));
    }
    Ok(file)
}
