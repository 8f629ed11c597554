//! Members find each other and miss who is silent; wrong bytes do no harm.

mod support;

use proptest::prelude::*;
use support::Group;

#[test]
fn a_silent_runner_is_missed_by_all_and_welcome_again() {
    let mut group = Group::new(5);
    group.pass(20);
    assert!(group.agree(&[1, 2, 3, 4, 5]), "{:?}", group.up);

    group.silent.insert(3);
    group.pass(20);
    assert!(group.agree(&[1, 2, 4, 5]), "{:?}", group.up);

    group.silent.clear();
    group.pass(60);
    assert!(group.agree(&[1, 2, 3, 4, 5]), "{:?}", group.up);
}

#[test]
fn a_runner_that_refutes_a_suspicion_keeps_its_life() {
    let mut group = Group::new(5);
    group.pass(20);
    group.silent.insert(3);
    group.pass(1);
    group.silent.clear();
    group.pass(20);
    let has_refuted = |one: &Vec<u8>| one.starts_with(&3_u32.to_be_bytes()) && one[8..10] != [0, 0];
    assert!(group.datagrams.iter().any(has_refuted), "nobody suspected it");
    assert_eq!([1, 2, 3, 4, 5].map(|id| group.life_of(id)), [1; 5]);
    assert_eq!(group.down_count, 0);
}

#[test]
fn a_runner_whose_rejoin_is_lost_announces_it_again() {
    let mut group = Group::new(5);
    group.pass(20);
    // From life 1 of runner 1 to life 1 of runner 3: "you are down". The answers are lost.
    let turn_undead = [0, 0, 0, 1, 0, 0, 0, 1, 0, 0, 0, 0, 0, 3, 0, 0, 0, 1, 11];
    let now_ms = group.now_ms();
    assert!(!group.node(3).receive(now_ms, &turn_undead).is_empty());
    group.pass(20);
    assert_eq!((group.life_of(3), group.down_count), (2, 0));
    assert!(group.agree(&[1, 2, 3, 4, 5]), "{:?}", group.up);
}

#[test]
fn a_runner_that_starts_anew_finds_the_others() {
    let mut group = Group::new(5);
    group.pass(20);
    group.start(2, 2);
    group.pass(40);
    assert!(group.agree(&[1, 2, 3, 4, 5]), "{:?}", group.up);
}

#[test]
fn halves_that_never_met_come_together() {
    let mut group = Group::new(6);
    group.silent.extend([4, 5, 6]);
    group.pass(10);
    assert!(group.agree(&[1, 2, 3]), "{:?}", group.up);
    group.silent.clear();
    group.pass(60);
    assert!(group.agree(&[1, 2, 3, 4, 5, 6]), "{:?}", group.up);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]
    #[test]
    fn datagrams_with_wrong_bytes_never_unwind(
        changes in prop::collection::vec(
            (any::<prop::sample::Index>(), any::<prop::sample::Index>(), any::<u8>()), 1..200),
    ) {
        let mut group = Group::new(4);
        group.pass(5);
        let datagrams = group.datagrams.clone();
        for (datagram, at, value) in changes {
            let mut datagram = datagrams[datagram.index(datagrams.len())].clone();
            let at = at.index(datagram.len());
            datagram[at] = value;
            for id in 1..=4 {
                group.node(id).receive(5_000, &datagram);
                group.node(id).tick(5_000 + u64::from(value) * 1_000);
            }
        }
    }
}
