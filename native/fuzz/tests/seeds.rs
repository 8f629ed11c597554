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
