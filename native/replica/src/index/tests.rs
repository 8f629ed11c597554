//! The encoding of runs, and indexes that a host has forged with its VM's key.

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::fuzz::Point;
use super::{Content, Page, Root, RunColumns, UsedPart};
use crate::error::DAMAGED;
use crate::format::fuzz::{BLOCK_DATA, LOG_PATH, empty_repository};
use crate::format::part::{Location, Part};
use crate::format::{BLOCK_BYTES, Format, decode, encode};

#[test]
fn columns_keep_zeros_gaps_and_slots_that_go_backwards() {
    let runs = [
        (7..9, Some((900_000, 8000))),
        (9..1 << 40, None),
        (1 << 41..(1 << 41) + 3, Some((0, 0))),
        (1 << 42..(1 << 42) + 1, Some((900_000, 2))),
    ];
    assert_eq!(RunColumns::of(&runs).runs(), Some(runs.to_vec()));
}

#[track_caller]
fn assert_damaged(point: &Point) {
    assert_eq!(point.read().map_err(|error| error.code), Err(DAMAGED));
}

fn with_root(mut point: Point, change: impl FnOnce(&mut Root)) -> Point {
    point.read().expect("valid before the change");
    let mut root = decode("", &point.body.index).expect("a root");
    change(&mut root);
    point.body.index = encode(&root);
    point
}

fn first_runs(root: &mut Root) -> &mut (std::ops::Range<u64>, Page) {
    &mut root.volumes.get_mut("root").expect("the disk")[0]
}

fn change_page<T: DeserializeOwned + Serialize>(page: &mut Page, change: impl FnOnce(&mut T)) {
    let Content::Embedded(plain) = &mut page.content else { panic!("a stored page") };
    let mut items = decode("", plain).expect("a page");
    change(&mut items);
    *plain = encode(&items).into();
}

#[test]
fn a_root_that_lies_about_its_pages_is_damaged() {
    let forged = |change: &dyn Fn(&mut Root)| with_root(Point::with_stored_page(), change);
    assert_damaged(&forged(&|root| root.files.clear()));
    assert_damaged(&forged(&|root| root.parts.clear()));
    assert_damaged(&forged(&|root| root.parts[0].item_count = 0));
    assert_damaged(&forged(&|root| first_runs(root).1.item_count = 0));
    assert_damaged(&forged(&|root| first_runs(root).0.end = u64::MAX));
    for (offset, bytes) in [(u32::MAX, 9), (0, u32::MAX), (0, 0)] {
        let content = || Content::Stored { file: 0, offset, bytes };
        assert_damaged(&forged(&|root| first_runs(root).1.content = content()));
    }
}

#[test]
fn runs_beyond_their_numbers_or_parts_are_damaged() {
    let forged = |change: fn(&mut RunColumns)| {
        with_root(Point::valid(Format::V2), |root| change_page(&mut first_runs(root).1, change))
    };
    assert_damaged(&forged(|runs| runs.gaps[1] = u64::MAX));
    assert_damaged(&forged(|runs| runs.lengths[1] = u64::MAX));
    assert_damaged(&forged(|runs| runs.parts[0] = 1));
    assert_damaged(&forged(|runs| runs.slots[0] = -1));
    assert_damaged(&forged(|runs| runs.slots[1] = 1));
    assert_damaged(&forged(|runs| runs.slots[1] = i32::MAX));
}

#[test]
fn a_part_that_no_builder_makes_is_damaged() {
    let forged = |change: fn(&mut Part)| {
        with_root(Point::valid(Format::V2), |root| {
            change_page(&mut root.parts[0], |all: &mut Vec<UsedPart>| change(&mut all[0].part));
        })
    };
    assert_damaged(&forged(|part| part.block_count = 0));
    assert_damaged(&forged(|part| part.block_count = u32::MAX));
    assert_damaged(&forged(|part| part.bytes = 1 << 50));
    assert_damaged(&forged(|part| part.table_at = part.bytes + 1));
    assert_damaged(&forged(|part| {
        part.location = Location::InLog { path: LOG_PATH.into(), offset: u64::MAX };
    }));
}

#[test]
fn an_index_of_format_1_with_impossible_numbers_is_damaged() {
    for (place, number) in [
        ("/parts/0/tableBytes", u64::MAX),
        ("/volumes/root/1/0", 0),
        ("/volumes/root/1/1", u64::MAX),
        ("/volumes/root/0/2/0", 1),
        ("/volumes/root/0/2/1", i32::MAX as u64),
    ] {
        let mut point = Point::valid(Format::V1);
        let mut index: Value = serde_json::from_slice(&point.body.index).expect("JSON");
        *index.pointer_mut(place).expect(place) = number.into();
        point.body.index = index.to_string().into();
        assert_damaged(&point);
    }
}

#[test]
fn a_long_and_regular_index_of_format_1_is_no_bomb() {
    let runs: Vec<_> = (0..1_000_000_u64).map(|run| (run * 10_000, 1000, ())).collect();
    let runs = serde_json::to_string(&runs).expect("plain data");
    assert!(runs.len() > 16 << 20);
    let mut point = Point::valid(Format::V1);
    point.body.index = format!(r#"{{"parts":[],"volumes":{{"root":{runs}}}}}"#).into();
    point.open(empty_repository(Format::V1)).expect("a valid point");
}

#[test]
fn a_head_that_is_its_own_parent_or_has_huge_volumes_is_damaged() {
    for (place, value, reason) in [
        ("/baseId", json!(""), "its own ancestor"),
        ("/point/disks/root", json!(u64::MAX), "the limit is"),
        ("/point/files/kernel/0", json!(1_u64 << 40), "the limit is"),
    ] {
        let mut point = Point::valid(Format::V2);
        *point.head.pointer_mut(place).expect(place) = value;
        let error = point.read().expect_err(place);
        assert!(error.code == DAMAGED && error.detail.contains(reason), "{error:?}");
    }
}

#[test]
fn a_side_file_of_several_reads_is_saved_whole_or_not_at_all() {
    let (path, start) = (std::env::temp_dir().join(crate::format::random_name()), 32 << 20);
    let mut point = with_root(Point::valid(Format::V2), |root| {
        let (span, page) = first_runs(root);
        *span = 8192..8192 + span.end;
        change_page(page, |runs: &mut RunColumns| runs.gaps[0] = span.start);
        let pages = root.volumes.remove("root").expect("the disk");
        root.volumes.insert("file/kernel".into(), pages);
    });
    point.head["point"]["files"]["kernel"][0] = json!(start + BLOCK_BYTES - 1);
    let save = |point: &Point| {
        point.open(empty_repository(Format::V2))?.save_file("kernel", &path.to_string_lossy())
    };
    save(&point).expect("saved");
    assert_eq!(std::fs::read(&path).expect("the file")[start..], BLOCK_DATA[1..]);
    point.body.inline[0] ^= 1;
    assert!(save(&point).is_err() && !path.exists());
}
