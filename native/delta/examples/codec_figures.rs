//! What each codec makes of a guest's memory file, and how fast: one JSON line a codec and run.
//!
//! `codec_figures FILE [MiB]`: pages with data go in batches of one chunk, as lanes send them; what
//! is decoded must be what was encoded. Times are of this thread alone, so others don't count.

use std::fs::File;
use std::io::Read;

use novacron_core::{CHUNK_BYTES, PAGE_BYTES};
use novacron_delta::{Anchors, Codec, Decoder, Encoder, Page, Prefix, SimilarPages};

/// CPU time of this thread, nanoseconds.
fn cpu_nanos() -> u64 {
    let text = std::fs::read_to_string("/proc/thread-self/schedstat").expect("Linux says it");
    text.split(' ').next().and_then(|word| word.parse().ok()).expect("a number")
}

/// Pages with data of each chunk, back to back, spread over the file until there is enough.
fn batches(path: &str, bytes_max: usize) -> Vec<Vec<u8>> {
    let mut file = File::open(path).expect("a memory file");
    let (mut all, mut chunk) = (Vec::new(), vec![0; CHUNK_BYTES]);
    while file.read_exact(&mut chunk).is_ok() {
        let with_data = chunk.chunks(PAGE_BYTES).filter(|page| page.iter().any(|byte| *byte != 0));
        let pages = with_data.collect::<Vec<_>>().concat();
        if !pages.is_empty() {
            all.push(pages);
        }
    }
    let total: usize = all.iter().map(Vec::len).sum();
    let step = total.div_ceil(bytes_max).max(1);
    all.into_iter().step_by(step).collect()
}

fn measure(codec: Codec, batches: &[Vec<u8>]) -> (usize, u64, u64) {
    let (mut encoder, mut decoder) = (Encoder::default(), Decoder::default());
    let (mut encoded_bytes, mut encode_nanos, mut decode_nanos) = (0, 0, 0);
    let all: Vec<&Page> = batches.iter().flat_map(|pages| pages.as_chunks().0).collect();
    let read = |number: u64, page: &mut Page| {
        *page = *all[number as usize];
        true
    };
    let (mut similar, mut prefix) = (SimilarPages::new(all.len()), Prefix::default());
    let mut numbers = 0..;
    for pages in batches {
        let began = cpu_nanos();
        if codec.takes_prefix() {
            let anchors = Anchors::of_pages(pages);
            prefix.clear();
            for number in similar.find(&anchors) {
                prefix.add(number, |page| read(number, page));
            }
            anchors.iter().zip(&mut numbers).for_each(|(page, number)| similar.put(number, page));
        }
        let encoded = encoder.encode_after(&prefix, codec, pages);
        encode_nanos += cpu_nanos() - began;
        encoded_bytes += encoded.map_or(pages.len(), |(_, bytes)| bytes.len());
        if let Some((coding, encoded)) = encoded {
            let began = cpu_nanos();
            let decoded = decoder.decode_after(read, coding, encoded, pages.len() / PAGE_BYTES);
            decode_nanos += cpu_nanos() - began;
            assert_eq!(decoded.map(|found| &*found), Ok(&pages[..]), "{codec:?} loses memory");
        }
    }
    (encoded_bytes, encode_nanos, decode_nanos)
}

fn main() {
    let mut arguments = std::env::args().skip(1);
    let path = arguments.next().expect("usage: codec_figures FILE [MiB]");
    let mebibytes: usize = arguments.next().map_or(256, |text| text.parse().expect("MiB"));
    let batches = batches(&path, mebibytes << 20);
    let page_bytes: usize = batches.iter().map(Vec::len).sum();
    for codec in &Codec::ALL[1..] {
        let (encoded_bytes, encode_nanos, decode_nanos) = measure(*codec, &batches);
        println!(
            "{{\"codec\":\"{}\",\"pageBytes\":{page_bytes},\"encodedBytes\":{encoded_bytes},\
             \"encodeCpuMs\":{:.1},\"decodeCpuMs\":{:.1}}}",
            codec.name(), encode_nanos as f64 / 1e6, decode_nanos as f64 / 1e6,
        );
    }
}
