//! Images of both sides behind real NBD servers: what the check of the disks finds in them, and
//! what a mirror need not send.

mod support;

use std::fs;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::sync::Arc;
use std::time::{Duration, Instant};

use novacron_core::frame::{Checked, Frame, Refusal};
use novacron_core::hello::{Hello, LaneRole};
use novacron_core::pages::PageSet;
use novacron_disk::block_digest;
use novacron_session::{
    BlockStore, DiskEndpoint, Encoding, Failure, FailureCode, SourceOptions, SourceSession,
    TargetKnows, VerificationMode,
};
use novacron_transport::memory::link_pair;
use novacron_transport::{Lane, Link, Listener};
use support::{Lab, Try, Wanted, next_frame, until};

const BYTES: u64 = 16 << 20;
const BLOCK: usize = 65_536;
/// With a last block that is none, and long holes.
const DISK_BYTES: usize = 600 * BLOCK + 512;

fn has_qemu() -> bool {
    let has = ["qemu-nbd", "qemu-io", "qemu-img"].iter()
        .all(|program| Command::new(program).arg("--version").output().is_ok());
    if !has {
        println!("skipped: qemu-nbd, qemu-io or qemu-img is missing");
    }
    has
}

fn run(program: &str, words: &[&str]) {
    let output = Command::new(program).args(words).output().expect(program);
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{program} {words:?}: {said}");
}

/// Images in a directory, each behind a server.
struct Images {
    directory: PathBuf,
    servers: Vec<Child>,
}

impl Images {
    fn new(name: &str) -> Self {
        let name = format!("novacron-images-{}-{name}", std::process::id());
        let directory = std::env::temp_dir().join(name);
        fs::create_dir_all(&directory).expect("a directory");
        Self { directory, servers: Vec::new() }
    }

    fn path(&self, name: &str) -> String {
        self.directory.join(name).display().to_string()
    }

    fn serve(&mut self, format: &str, name: &str, more: &[&str]) -> DiskEndpoint {
        self.serve_writable(format, name, &[&["-r"], more].concat())
    }

    fn serve_writable(&mut self, format: &str, name: &str, more: &[&str]) -> DiskEndpoint {
        let (image, socket) = (self.path(name), self.path(&format!("{name}.sock")));
        let server = Command::new("qemu-nbd")
            .args(["-t", "-e", "8", "-f", format, "-x", name, "-k", &socket])
            .args(more).arg(image).spawn();
        self.servers.push(server.expect("qemu-nbd"));
        until("a server", || UnixStream::connect(&socket).is_ok());
        DiskEndpoint { nbd_socket: socket.into(), export_name: name.to_owned() }
    }

    fn signal(&self, server: usize, signal: libc::c_int) {
        // SAFETY: the server is a child of ours that was not waited for.
        assert_eq!(unsafe { libc::kill(self.servers[server].id() as i32, signal) }, 0);
    }
}

impl Drop for Images {
    fn drop(&mut self) {
        for server in &mut self.servers {
            let _ = server.kill();
            let _ = server.wait();
        }
        let _ = fs::remove_dir_all(&self.directory);
    }
}

/// Data in two stretches with a hole between them, some of it zeros.
fn content() -> Vec<u8> {
    let mut bytes = vec![0; DISK_BYTES];
    for (number, block) in bytes.chunks_mut(BLOCK).enumerate() {
        if !(40..=500).contains(&number) && number % 5 != 0 {
            block.iter_mut().enumerate().for_each(|(at, byte)| *byte = (at * 7 + number) as u8 | 1);
        }
    }
    bytes
}

fn answer<T: Send + 'static>(
    ask: impl FnOnce(Box<dyn FnOnce(Result<T, Failure>) + Send>),
) -> Result<T, Failure> {
    let (sender, receiver) = std::sync::mpsc::channel();
    ask(Box::new(move |value| sender.send(value).expect("the test waits")));
    receiver.recv().expect("an answer")
}

fn attempt(lab: &Lab, verification: VerificationMode, disks: Vec<DiskEndpoint>) -> Try {
    lab.start(&Wanted { bytes: BYTES, verification, disks, ..Wanted::default() })
}

/// Both images, the target's as qcow2 with a bitmap that grows from now on.
fn equal_images(images: &Images) {
    fs::write(images.path("source"), content()).expect("an image");
    let (source, target) = (images.path("source"), images.path("target"));
    run("qemu-img", &["convert", "-f", "raw", "-O", "qcow2", &source, &target]);
}

fn write(path: &str, pattern: u8, block: usize) {
    let command = format!("write -P {pattern} {}k 4k", block * 64 + 8);
    run("qemu-io", &["-f", "qcow2", "-c", &command, path]);
}

#[test]
fn equal_images_are_equal_however_they_lie() {
    if !has_qemu() {
        return;
    }
    let mut images = Images::new("equal");
    equal_images(&images);
    let [source, target] = [("raw", "source"), ("qcow2", "target")]
        .map(|(format, name)| images.serve(format, name, &[]));
    let lab = Lab::new(BYTES);
    for verification in [VerificationMode::AfterResume, VerificationMode::BeforeResume] {
        let attempt = attempt(&lab, verification, vec![target.clone(), target.clone()]);
        let told = attempt.source.check_disks(vec![source.clone(), source.clone()]);
        let compared = attempt.target.compared_disks().wait().expect("compared");
        assert_eq!((compared.target.wrong, compared.target.pages), (0, 2 * 601), "{compared:?}");
        assert!(compared.source.cpu_micros > 0 && compared.target.wall_micros > 0);
        if verification == VerificationMode::AfterResume {
            assert!(told.peek().is_none(), "the target may still have questions");
            answer(|done| attempt.target.end_check(done)).expect("ended");
        }
        told.wait().expect("the target has no questions");
    }
}

#[test]
fn a_wrong_block_is_told_from_a_written_one_and_fetched() {
    if !has_qemu() {
        return;
    }
    let mut images = Images::new("wrong");
    equal_images(&images);
    let target = images.path("target");
    // One that was never sent, data that went wrong, a hole that is none, the last that is short.
    run("qemu-io", &["-f", "qcow2", "-c", "write -z 192k 64k", &target]);
    for block in [7, 300, 600] {
        let command = format!("write -P 9 {}k 512", block * 64);
        run("qemu-io", &["-f", "qcow2", "-c", &command, &target]);
    }
    run("qemu-img", &["bitmap", "--add", "-g", "64k", "-f", "qcow2", &target, "written"]);
    for block in [8, 200] {
        write(&target, 77, block);
    }
    let source = images.serve("raw", "source", &[]);
    let target = images.serve("qcow2", "target", &["-B", "written"]);
    let lab = Lab::new(BYTES);
    let attempt = attempt(&lab, VerificationMode::AfterResume, vec![target]);
    attempt.source.check_disks(vec![source]);
    let compared = attempt.target.compared_disks().wait().expect("compared");
    assert_eq!(compared.target.wrong, 6);
    assert_eq!(answer(|done| attempt.target.wrong_blocks(done)), Ok(4));
    // SAFETY: it only answers who runs the test.
    let store = BlockStore { directory: images.directory.clone(), uid: unsafe { libc::geteuid() } };
    let fetched = answer(|done| attempt.target.fetch_blocks(store, done)).expect("fetched");
    let source = fs::read(images.path("source")).expect("the source");
    let places: Vec<_> = fetched.iter().map(|block| block.offset as usize / BLOCK).collect();
    assert_eq!(places, [3, 7, 300, 600]);
    for block in &fetched {
        let mut right = source[block.offset as usize..].to_vec();
        right.resize(BLOCK, 0);
        assert_eq!(fs::read(&block.path).expect("a file"), right);
    }
    assert_eq!(answer(|done| attempt.target.blocks_left(done)), Ok(4), "nobody wrote them");
    answer(|done| attempt.target.end_check(done)).expect("ended");
    assert!(fetched.iter().all(|block| !Path::new(&block.path).exists()), "their files are gone");
}

fn send(lane: &mut Lane, disk: u64, frame: &Frame<'_>) {
    let mut bytes = Vec::new();
    frame.encode(disk, &mut bytes);
    lane.writer.write_all(&bytes).and_then(|()| lane.writer.flush()).expect("sent");
}

/// A source of ours that says what it likes about the disks.
fn liar(lab: &Lab, attempt: &Try) -> Lane {
    let hello = Hello {
        migration: attempt.target_options.migration.clone(),
        epoch: 1,
        memory_bytes: BYTES,
        role: LaneRole::CheckDisks,
    };
    lab.connector().open(&hello.encode(), Duration::from_secs(5)).expect("a lane")
}

/// An empty disk behind its server.
fn empty_disk(images: &mut Images, size: &str) -> DiskEndpoint {
    run("qemu-img", &["create", "-f", "qcow2", &images.path("target"), size]);
    run("qemu-img", &["bitmap", "--add", "-g", "64k", "-f", "qcow2", &images.path("target"),
        "written"]);
    images.serve("qcow2", "target", &["-B", "written"])
}

#[test]
fn what_a_source_claims_has_bounds() {
    if !has_qemu() {
        return;
    }
    let mut images = Images::new("claims");
    // 1,310,720 blocks, 5,120 frames of them.
    let target = empty_disk(&mut images, "80G");
    let lab = Lab::new(BYTES);
    let start = || attempt(&lab, VerificationMode::AfterResume, vec![target.clone()]);
    let claim = [7; 256 * 16];
    for chunks in [[0, 5_120], [3, 3], [4, 2]] {
        let attempt = start();
        let mut lane = liar(&lab, &attempt);
        for chunk in chunks {
            send(&mut lane, 0, &Frame::Held { chunk, values: &claim });
        }
        let failure = attempt.target.compared_disks().wait().expect_err("no such blocks");
        assert_eq!(failure.code, FailureCode::LinkRefused);
    }
    let attempt = start();
    let mut lane = liar(&lab, &attempt);
    (0..5_120).for_each(|chunk| send(&mut lane, 0, &Frame::Held { chunk, values: &claim }));
    let pages = 5_120 * 256;
    send(&mut lane, 0, &Frame::Checked(Checked { pages, ..Checked::default() }));
    let compared = attempt.target.compared_disks().wait().expect("compared");
    assert_eq!(compared.target.wrong, pages);
    assert_eq!(answer(|done| attempt.target.wrong_blocks(done)), Ok(1 << 20), "it keeps no more");
}

#[test]
fn figures_of_a_source_that_overflow_stop_no_check() {
    if !has_qemu() {
        return;
    }
    let mut images = Images::new("figures");
    let (lab, target) = (Lab::new(BYTES), empty_disk(&mut images, "16M"));
    let attempt = attempt(&lab, VerificationMode::AfterResume, vec![target.clone(), target]);
    let (mut lane, most) = (liar(&lab, &attempt), u64::MAX);
    let claim = Checked { pages: 256, wrong: most, wall_micros: most, cpu_micros: most };
    (0..2).for_each(|disk| send(&mut lane, disk, &Frame::Checked(claim)));
    until("they are compared", || attempt.target.compared_disks().peek().is_some());
    let compared = attempt.target.compared_disks().wait().expect("compared");
    assert_eq!((compared.source, compared.target.wrong), (Checked { pages: 512, ..claim }, 0));
}

#[test]
fn no_right_block_is_left_behind_by_a_source_that_breaks_its_word() {
    if !has_qemu() {
        return;
    }
    let mut images = Images::new("word");
    let target = empty_disk(&mut images, "16M");
    let (lab, block) = (Lab::new(BYTES), vec![3; BLOCK]);
    for ends_session in [false, true] {
        let attempt = attempt(&lab, VerificationMode::AfterResume, vec![target.clone()]);
        let mut lane = liar(&lab, &attempt);
        let mut values = [0; 256 * 16];
        values[..32].copy_from_slice(&block_digest(&block).to_le_bytes().repeat(2));
        send(&mut lane, 0, &Frame::Held { chunk: 0, values: &values });
        send(&mut lane, 0, &Frame::Checked(Checked { pages: 256, ..Checked::default() }));
        assert_eq!(attempt.target.compared_disks().wait().expect("compared").target.wrong, 2);
        let directory = images.directory.clone();
        // SAFETY: it only answers who runs the test.
        let store = BlockStore { directory, uid: unsafe { libc::geteuid() } };
        let (sender, fetched) = std::sync::mpsc::channel();
        attempt.target.fetch_blocks(store, move |got| sender.send(got).expect("waited for"));
        let mut data = PageSet::EMPTY;
        (0..16).for_each(|page| data.insert(page));
        for (number, bytes) in [(0, &block), (1, &vec![4; BLOCK])] {
            next_frame(&mut lane.reader, |frame| assert_eq!(frame, Frame::Fault { page: number }));
            let frame = Frame::Pages { chunk: 0, data, zero: PageSet::EMPTY, bytes };
            send(&mut lane, 0, &frame);
        }
        let failure = fetched.recv().expect("an answer").expect_err("it broke its word");
        assert_eq!(failure.code, FailureCode::MigrationDigest);
        let first = images.directory.join("block-0-0");
        assert!(first.exists());
        if ends_session {
            attempt.target.end();
        } else {
            answer(|done| attempt.target.end_check(done)).expect("ended");
        }
        assert!(!first.exists());
    }
}

/// The test plays its target, at the listener.
fn source_alone(lab: &Lab, verification: VerificationMode) -> (SourceSession, impl Listener) {
    let (link, listener) = link_pair("novacron://host/source".parse().expect("a name"));
    let wanted = Wanted { bytes: BYTES, verification, ..Wanted::default() };
    let options = SourceOptions { link: Arc::new(link), ..lab.source_options(&wanted, 900) };
    (SourceSession::open(options).expect("a source"), listener)
}

#[test]
fn a_target_gets_no_block_that_is_none() {
    if !has_qemu() {
        return;
    }
    let mut images = Images::new("greed");
    equal_images(&images);
    let source = images.serve("raw", "source", &[]);
    let lab = Lab::new(BYTES);
    for (disk, page) in [(0, 601), (1, 0)] {
        let (session, listener) = source_alone(&lab, Wanted::default().verification);
        let told = session.check_disks(vec![source.clone()]);
        let mut lane = listener.accept(Duration::from_secs(5)).expect("a lane").lane;
        while next_frame(&mut lane.reader, |frame| !matches!(frame, Frame::Checked(_))) {}
        send(&mut lane, disk, &Frame::Fault { page });
        assert_eq!(told.wait().expect_err("no such block").code, FailureCode::LinkRefused);
    }
}

#[test]
fn a_refusal_that_comes_during_the_listing_is_not_retried() {
    if !has_qemu() {
        return;
    }
    let mut images = Images::new("refusal");
    equal_images(&images);
    let source = images.serve("raw", "source", &[]);
    images.signal(0, libc::SIGSTOP);
    let lab = Lab::new(BYTES);
    let (session, listener) = source_alone(&lab, VerificationMode::BeforeResume);
    let told = session.check_disks(vec![source]);
    let mut lane = listener.accept(Duration::from_secs(5)).expect("a lane").lane;
    send(&mut lane, 0, &Frame::Refused { reason: Refusal::Unknown });
    drop(lane);
    images.signal(0, libc::SIGCONT);
    let failure = told.wait().expect_err("it was refused");
    assert_eq!(failure.code, FailureCode::LinkRefused, "{failure:?}");
}

#[test]
fn an_export_that_comes_after_its_server_is_waited_for() {
    if !has_qemu() {
        return;
    }
    let mut images = Images::new("late");
    equal_images(&images);
    let source = images.serve("raw", "source", &[]);
    let target = images.serve("qcow2", "target", &["-x", "another"]);
    let lab = Lab::new(BYTES);
    let attempt = attempt(&lab, VerificationMode::AfterResume, vec![target]);
    attempt.source.check_disks(vec![source]);
    std::thread::sleep(Duration::from_millis(300));
    assert!(attempt.target.compared_disks().peek().is_none());
    // Not killed: it may be in the middle of an answer.
    fs::remove_file(images.path("target.sock")).expect("its socket");
    images.serve("qcow2", "target", &[]);
    assert_eq!(attempt.target.compared_disks().wait().expect("compared").target.wrong, 0);
}

/// Both sides end when a VMM has stopped to answer, in a blackout above all.
#[test]
fn a_vmm_that_never_answers_ends_the_check() {
    if !has_qemu() {
        return;
    }
    let mut images = Images::new("mute");
    equal_images(&images);
    let [source, target] = [("raw", "source"), ("qcow2", "target")]
        .map(|(format, name)| images.serve(format, name, &[]));
    images.signal(1, libc::SIGSTOP);
    let lab = Lab::new(BYTES);
    let attempt = attempt(&lab, VerificationMode::BeforeResume, vec![target]);
    let began = Instant::now();
    let told = attempt.source.check_disks(vec![source]);
    attempt.target.compared_disks().wait().expect_err("its VMM is mute");
    told.wait().expect_err("nothing was compared");
    assert!(began.elapsed() < Duration::from_secs(40), "{:?}", began.elapsed());
}

/// Seconds of CPU that a process has taken so far.
fn cpu_seconds(process: &Child) -> f64 {
    let stat = fs::read_to_string(format!("/proc/{}/stat", process.id())).expect("it runs");
    let fields: Vec<_> = stat.rsplit(") ").next().expect("fields").split(' ').collect();
    let ticks: f64 = fields[11..13].iter().map(|field| field.parse::<f64>().expect("ticks")).sum();
    ticks / 100.0
}

/// Prints what comparing 1 GiB of data costs:
/// `cargo test --release … -- --ignored --nocapture cost`.
#[test]
#[ignore = "a measurement"]
fn cost_of_a_gibibyte_of_disk() {
    let mut images = Images::new("cost");
    let mixed = |at: u32| (at.wrapping_mul(2_654_435_761) >> 24) as u8;
    let part: Vec<_> = (0..1 << 20).map(mixed).collect();
    fs::write(images.path("source"), part.repeat(1024)).expect("an image");
    let (source, target) = (images.path("source"), images.path("target"));
    run("qemu-img", &["convert", "-f", "raw", "-O", "qcow2", &source, &target]);
    let (source, target) =
        (images.serve("raw", "source", &[]), images.serve("qcow2", "target", &[]));
    let lab = Lab::new(BYTES);
    for verification in [VerificationMode::AfterResume, VerificationMode::BeforeResume] {
        let before: Vec<_> = images.servers.iter().map(cpu_seconds).collect();
        let attempt = attempt(&lab, verification, vec![target.clone()]);
        attempt.source.check_disks(vec![source.clone()]);
        let compared = attempt.target.compared_disks().wait().expect("compared");
        let servers = images.servers.iter().zip(before);
        let served: Vec<_> = servers.map(|(server, cpu)| cpu_seconds(server) - cpu).collect();
        println!("{verification:?}: {compared:?}, CPU of the servers {served:.2?} s");
        assert_eq!(compared.target.wrong, 0);
    }
}

#[test]
fn of_a_base_image_only_blocks_that_both_hosts_have_alike_are_used() {
    if !has_qemu() {
        return;
    }
    let (lab, mut images) = (Lab::new(BYTES), Images::new("base"));
    lab.guest.write_pages(0, BYTES / support::PAGE, 6);
    let base = lab.guest.contents();
    let (mut disk, mut rotten) = (base.clone(), base.clone());
    disk.rotate_left(1000);
    rotten.iter_mut().step_by(16 * BLOCK).for_each(|byte| *byte ^= 1);
    let empty = vec![0; base.len()];
    for (name, bytes) in [("base", &base), ("rotten", &rotten), ("disk", &disk), ("to", &empty)] {
        fs::write(images.path(name), bytes).expect("an image");
    }
    let attempt = lab.start(&Wanted {
        bytes: BYTES,
        bandwidth: 4_000_000,
        disks: vec![images.serve_writable("raw", "to", &[])],
        base_images: vec![Some(images.path("rotten").into())],
        ..Wanted::default()
    });
    let source = SourceSession::open(SourceOptions {
        disk_sockets: vec![images.path("mirror").into()],
        base_images: vec![Some(images.path("base").into())],
        ..attempt.source_options.clone()
    }).expect("a source");
    source.set_encoding(Encoding::Auto);
    source.agree(TargetKnows {
        packed_disks: true, prefixes: true, short_lists: true, ..TargetKnows::default()
    });
    source.connect().wait().expect("connected");
    let mirror = format!("nbd+unix:///to?socket={}", images.path("mirror"));
    run("qemu-img", &["convert", "-n", "-f", "raw", "-O", "raw", &images.path("disk"), &mirror]);
    assert!(fs::read(images.path("to")).expect("the copy") == disk);
    let sent = source.snapshot().wire_bytes;
    assert!(sent < BYTES / 2, "{sent}");
}

#[test]
fn a_mirror_goes_on_when_its_connection_is_cut_at_either_end() {
    if !has_qemu() {
        return;
    }
    let (lab, mut images) = (Lab::new(BYTES), Images::new("cut"));
    lab.guest.write_pages(0, BYTES / support::PAGE, 6);
    let disk = lab.guest.contents();
    fs::write(images.path("disk"), &disk).expect("an image");
    fs::write(images.path("to"), vec![0; disk.len()]).expect("an image");
    let disks = vec![images.serve_writable("raw", "to", &[])];
    let wanted = Wanted { bytes: BYTES, bandwidth: 16_000_000, disks, ..Wanted::default() };
    let attempt = lab.start(&wanted);
    let source = SourceSession::open(SourceOptions {
        disk_sockets: vec![images.path("mirror").into()],
        ..attempt.source_options.clone()
    }).expect("a source");
    source.agree(TargetKnows {
        packed_disks: true, renewable_disks: true, ..TargetKnows::default()
    });
    source.connect().wait().expect("connected");
    let from = images.path("disk");
    let to = format!("nbd+unix:///to?socket={}", images.path("mirror"));
    std::thread::scope(|scope| {
        let copy = scope.spawn(|| {
            run("qemu-img", &["convert", "-n", "-f", "raw", "-O", "raw", &from, &to]);
        });
        for fifth in 1..=4 {
            let bytes = BYTES / 5 * fifth;
            until("more", || copy.is_finished() || source.snapshot().disk_bytes > bytes);
            if fifth % 2 == 0 { source.cut_lanes() } else { attempt.target.cut_lanes() }
        }
    });
    assert!(fs::read(images.path("to")).expect("the copy") == disk);
    let (here, there) = (source.snapshot(), attempt.target.snapshot());
    assert_eq!(here.disk_digests, there.disk_digests);
    assert!(here.wire_bytes < BYTES * 3 / 2, "{}", here.wire_bytes);
}

#[test]
fn a_connection_that_names_no_lane_is_dropped() {
    let lab = Lab::new(BYTES);
    let attempt = attempt(&lab, VerificationMode::Off, Vec::new());
    let SourceOptions { migration, epoch, memory_bytes, link, .. } = attempt.source_options.clone();
    let hello = Hello { migration, epoch, memory_bytes, role: LaneRole::Renewal };
    let mut lane = link.open(&hello.encode(), Duration::from_secs(5)).expect("a lane");
    lane.writer.write_all(&[7; 16]).and_then(|()| lane.writer.flush()).expect("taken");
    lane.reader.read_exact(&mut [0]).expect_err("no answer");
    assert_eq!(attempt.target.snapshot().failure, None);
}
