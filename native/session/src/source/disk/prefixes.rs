//! Finds a mirror's data in the disk's base image, where the target has that too: unchanged blocks,
//! and old versions of replaced files.
//!
//! Both hosts must read their image for this, so it starts only once the link has proved slow.
//! Pages are indexed in image order, faster than the mirror advances.

use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

use novacron_core::PAGE_BYTES;
use novacron_core::hello::LaneRole;
use novacron_delta::{Anchors, Codec, Prefix, SimilarPages};
use novacron_disk::{HELD_BLOCK_BYTES, block_digest};

use crate::completion::lock;
use crate::disk::base_image::BaseImage;
use crate::source::Shared;
use crate::source::disk::digest_list::ask_list;
use crate::take_ordinary_priority;
use crate::threads::start;

const BLOCK_PAGES: usize = HELD_BLOCK_BYTES / PAGE_BYTES;
/// The mirror waits so long for that, once, and with it a guest whose writes are mirrored at once.
const HEAD_START: Duration = Duration::from_secs(1);

pub(crate) struct DiskPrefixes {
    shared: Arc<Shared>,
    index: u16,
    similar: Option<Arc<Mutex<SimilarPages>>>,
}

impl DiskPrefixes {
    pub(crate) fn new(shared: Arc<Shared>, index: u16) -> Self {
        Self { shared, index, similar: None }
    }

    /// Returns the allowed codecs. An image stays in use once it is: an idle link is then no sign
    /// of a fast one.
    pub(crate) fn codecs(&self) -> (Codec, Codec) {
        let (lightest, heaviest) = self.shared.codecs();
        (if self.similar.is_some() { Codec::Zstd3Long } else { lightest }, heaviest)
    }

    /// Starts indexing the image, unless that is done or the disks are in sync; returns true if it
    /// waited for it.
    pub(crate) fn prepare(&mut self) -> bool {
        let (shared, index) = (self.shared.clone(), self.index);
        let is_due = self.similar.is_none()
            && shared.target_knows().prefixes
            && lock(&shared.view).began.is_none();
        let Some(image) = shared.images.of_disk(index).filter(|_| is_due) else { return false };
        let similar = SimilarPages::new(image.blocks().len() * BLOCK_PAGES);
        let similar = self.similar.insert(Arc::new(Mutex::new(similar))).clone();
        let (learning, learned) = mpsc::channel::<()>();
        // Without a thread nothing is found.
        let _ = start(&format!("image-{index}"), move || {
            learn(&shared, index, &image, &similar);
            drop(learning);
        });
        let _ = learned.recv_timeout(HEAD_START);
        true
    }

    /// Adds the image's pages that are like these.
    pub(crate) fn fill(&self, prefix: &mut Prefix, pages: &[u8]) {
        let image = self.shared.images.of_disk(self.index);
        let Some((similar, image)) = self.similar.as_ref().zip(image) else { return };
        let anchors = Anchors::of_pages(pages);
        let found = lock(similar).find(&anchors);
        for number in found {
            prefix.add(number, |page| image.read_page(number, page));
        }
    }
}

fn learn(shared: &Shared, index: u16, image: &BaseImage, similar: &Mutex<SimilarPages>) {
    take_ordinary_priority();
    ask_list(shared, LaneRole::BaseImage { index }, |(), number, digest| {
        let block = image.read_block(number).filter(|block| block_digest(block) == digest);
        let anchors = Anchors::of_pages(&block.unwrap_or_default());
        let mut similar = lock(similar);
        for (page, anchors) in (number * BLOCK_PAGES as u64..).zip(&anchors) {
            similar.put(page, anchors);
        }
    });
}
