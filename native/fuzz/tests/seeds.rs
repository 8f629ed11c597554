//! A seed that is refused at its first byte would lead the fuzzer nowhere.

#[test]
fn every_seed_is_taken() {
    let mut refused = Vec::new();
    for target in novacron_fuzz::TARGETS {
        let seeds = (target.seeds)();
        assert!(!seeds.is_empty(), "{}", target.name);
        let bad = (0..seeds.len()).filter(|number| (target.run)(&seeds[*number]).is_none());
        refused.extend(bad.map(|number| (target.name, number)));
    }
    assert_eq!(refused, []);
}

/// Counting that many bytes overflowed, or gave the link a rate that it does not have.
#[test]
fn a_link_probe_refuses_an_acknowledgement_of_frames_that_it_never_sends() {
    let target = novacron_fuzz::TARGETS.iter().find(|one| one.name == "target-replies");
    let reply = |sequence| {
        let mut on_probe_lane = vec![4];
        novacron_core::frame::Frame::Applied.encode(sequence, &mut on_probe_lane);
        (target.expect("that target").run)(&on_probe_lane)
    };
    assert_eq!([1, 1 << 40].map(reply), [Some(()), None]);
}
