//! Writes one memory file into that of another process, window by window and as far ahead as a move
//! does. `throughput PROVIDER MIB` prints GB/s and the CPU seconds of both ends, as `raw_writes.c`
//! does; `npm run bench -- rdma` lets the two take turns.

use std::env;
use std::error::Error;
use std::fs::File;
use std::io::{Read, Write};
use std::net::{IpAddr, Ipv4Addr};
use std::os::fd::{AsFd, FromRawFd};
use std::process::{Command, Stdio};
use std::time::Instant;

use novacron_fabric::{Provider, Receiver, Window, Writer};

const LOCAL: Option<IpAddr> = Some(IpAddr::V4(Ipv4Addr::LOCALHOST));
const PART: u64 = 1 << 20;
/// Windows that are asked for before they are needed.
const AHEAD: u64 = 8;
/// Writes that are on their way while the one before them is waited for.
const BEHIND: u64 = 1;

type Outcome<T> = Result<T, Box<dyn Error>>;

fn main() -> Outcome<()> {
    let words: Vec<String> = env::args().skip(1).collect();
    let provider = words.first().and_then(|name| Provider::from_name(name));
    let provider = provider.ok_or("no such provider")?;
    let mib: u64 = words.get(1).ok_or("how many MiB?")?.parse()?;
    if words.get(2).is_some_and(|word| word == "--target") {
        return serve(provider, mib);
    }
    let (rate, cpu) = write(provider, mib)?;
    println!("{rate:.3} {cpu:.3}");
    Ok(())
}

/// No part is like its neighbours, or like a hole.
fn content(part: u64) -> Vec<u8> {
    vec![(part % 255) as u8 + 1; PART as usize]
}

fn memory(mib: u64) -> Outcome<File> {
    // SAFETY: the name ends with a zero; the descriptor that comes back is nobody else's.
    let file = unsafe { File::from_raw_fd(libc::memfd_create(c"guest".as_ptr(), 0)) };
    file.set_len(mib * PART)?;
    Ok(file)
}

/// The target: takes parts by number, answers windows; a part that comes again is over.
fn serve(provider: Provider, mib: u64) -> Outcome<()> {
    let file = memory(mib)?;
    let mut receiver = Receiver::open(provider, LOCAL)?;
    let (mut asked, mut said) = (std::io::stdin().lock(), std::io::stdout().lock());
    let address = receiver.address()?;
    said.write_all(&[address.len() as u8])?;
    said.write_all(&address)?;
    said.flush()?;
    let (mut windows, mut number) = (vec![None; mib as usize], [0; 8]);
    while asked.read_exact(&mut number).is_ok() {
        let part = u64::from_le_bytes(number);
        let window = &mut windows[part as usize];
        if let Some(window) = window.take() {
            receiver.take_back(&window);
            continue;
        }
        let made = receiver.grant(file.as_fd(), part * PART, PART)?;
        said.write_all(&made.key.to_le_bytes())?;
        said.write_all(&made.address.to_le_bytes())?;
        said.flush()?;
        *window = Some(made);
    }
    said.write_all(&cpu_seconds().to_le_bytes())?;
    let mut found = content(0);
    for part in 0..mib {
        (&file).read_exact(&mut found)?;
        if found != content(part) {
            return Err(format!("MiB {part} is not what was written").into());
        }
    }
    Ok(())
}

/// CPU time of this process.
fn cpu_seconds() -> f64 {
    // SAFETY: a structure of numbers may be all zeros; it is only written.
    let used = unsafe {
        let mut used: libc::rusage = std::mem::zeroed();
        libc::getrusage(libc::RUSAGE_SELF, &raw mut used);
        used
    };
    let seconds = |time: libc::timeval| time.tv_sec as f64 + time.tv_usec as f64 / 1e6;
    seconds(used.ru_utime) + seconds(used.ru_stime)
}

/// The source: GB/s, and CPU seconds of both ends.
fn write(provider: Provider, mib: u64) -> Outcome<(f64, f64)> {
    let mut source = memory(mib)?;
    (0..mib).try_for_each(|part| source.write_all(&content(part)))?;
    let mut target = Command::new(env::current_exe()?)
        .args([provider.name(), &mib.to_string(), "--target"])
        .stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    let mut ask = target.stdin.take().ok_or("no pipe")?;
    let mut answers = target.stdout.take().ok_or("no pipe")?;
    let mut length = [0];
    answers.read_exact(&mut length)?;
    let mut address = vec![0; length[0].into()];
    answers.read_exact(&mut address)?;
    let mut writer = Writer::open(provider, LOCAL, &address, || true)?;
    let (began, own) = (Instant::now(), cpu_seconds());
    let mut tickets = Vec::new();
    (0..AHEAD.min(mib)).try_for_each(|part| ask.write_all(&part.to_le_bytes()))?;
    for part in 0..mib {
        let (mut key, mut place) = ([0; 8], [0; 8]);
        answers.read_exact(&mut key)?;
        answers.read_exact(&mut place)?;
        let (key, address) = (u64::from_le_bytes(key), u64::from_le_bytes(place));
        let window = Window { key, address, length: PART };
        tickets.push(writer.write(source.as_fd(), part * PART, &window)?);
        if part + AHEAD < mib {
            ask.write_all(&(part + AHEAD).to_le_bytes())?;
        }
        if let Some(over) = part.checked_sub(BEHIND) {
            writer.wait(tickets[over as usize])?;
            ask.write_all(&over.to_le_bytes())?;
        }
    }
    for part in mib.saturating_sub(BEHIND)..mib {
        writer.wait(tickets[part as usize])?;
        ask.write_all(&part.to_le_bytes())?;
    }
    let rate = (mib * PART) as f64 / began.elapsed().as_secs_f64() / 1e9;
    let own = cpu_seconds() - own;
    drop(ask);
    let mut theirs = [0; 8];
    answers.read_exact(&mut theirs)?;
    if !target.wait()?.success() {
        return Err("the target has failed".into());
    }
    Ok((rate, own + f64::from_le_bytes(theirs)))
}
