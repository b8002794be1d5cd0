//! Random mutations of a corpus of inputs.

use std::fs;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use fastrand::Rng;
use millrace_tests::repository;

/// How long each fuzzer runs, unless `FUZZ_SECONDS` says otherwise.
const SECONDS: u64 = 3;

/// Most changes of one input.
const CHANGES_MAX: usize = 6;

/// Longest input, in bytes.
const BYTES_MAX: usize = 64 * 1024;

/// Gives `check` each input of a corpus below `tests/integration/limits/fuzz/corpora`, and then
/// changed ones until the time is over. `words` are what changes put in.
///
/// An input that `check` has something against is written into the corpus, to be kept there when the
/// fault is mended.
pub(super) fn fuzz(
    corpus: &str,
    more: &[Vec<u8>],
    words: &[&str],
    mut check: impl FnMut(&[u8]) -> Result<(), String>,
) {
    let folder = repository()
        .join("tests/integration/limits/fuzz/corpora")
        .join(corpus);
    let mut inputs = read_corpus(&folder);
    inputs.extend_from_slice(more);
    let seconds = std::env::var("FUZZ_SECONDS").ok();
    let seconds = seconds.map_or(SECONDS, |told| told.parse().expect("a number"));
    let (began, mut random, mut count) = (Instant::now(), Rng::new(), 0);
    while began.elapsed() < Duration::from_secs(seconds) || count < inputs.len() {
        let input = match inputs.get(count) {
            Some(input) => input.clone(),
            None => changed(&mut random, &inputs, words),
        };
        if let Err(why) = check(&input) {
            match keep(&folder, &input) {
                Ok(file) => panic!("{why}: the input is kept in {}", file.display()),
                Err(error) => panic!("{why}: cannot save `{}`: {error}", input.escape_ascii()),
            }
        }
        count += 1;
    }
    println!("{corpus}: {count} inputs");
}

/// Reads the inputs of a corpus. A missing folder counts as empty, since Git omits empty folders.
fn read_corpus(folder: &Path) -> Vec<Vec<u8>> {
    if !folder.exists() {
        return Vec::new();
    }

    let files = fs::read_dir(folder).expect("a corpus");
    files
        .map(|file| fs::read(file.expect("a file").path()).expect("an input"))
        .collect()
}

fn keep(folder: &Path, input: &[u8]) -> io::Result<PathBuf> {
    let mut hasher = DefaultHasher::new();
    input.hash(&mut hasher);
    let file = folder.join(format!("found-{:016x}", hasher.finish()));
    fs::create_dir_all(folder)?;
    fs::write(&file, input)?;
    Ok(file)
}

/// One of the inputs with some changes.
fn changed(random: &mut Rng, inputs: &[Vec<u8>], words: &[&str]) -> Vec<u8> {
    let mut input = random.choice(inputs).expect("one at least").clone();
    for _ in 0..random.usize(1..=CHANGES_MAX) {
        let from = random.usize(0..=input.len());
        let to = (from + random.usize(0..=16)).min(input.len());
        let put: Vec<u8> = match random.u8(0..8) {
            0 => Vec::new(),
            1 => vec![random.u8(..)],
            2 => input[from..to].repeat(2),
            3 => input[from..to].repeat(random.usize(1..=2_000)),
            4 => {
                let other = random.choice(inputs).expect("one at least");
                other[random.usize(0..=other.len())..].to_vec()
            }
            _ => random
                .choice(words)
                .map_or(Vec::new(), |it| it.as_bytes().to_vec()),
        };
        input.splice(from..to, put);
        input.truncate(BYTES_MAX);
    }
    input
}
