//! Sends a source the digests of blocks that it need not send: those in the target's image, for a
//! restarted mirror, and those in this host's copy of the base image.

use novacron_core::frame::{Frame, Refusal};
use novacron_disk::{Marks, block_digest, zeros_digest};
use novacron_transport::{Lane, LaneWriter};

use crate::disk::block_list::{BlockList, COMPLETE};
use crate::disk::vmm_image::open_image;
use crate::failure::{Failure, FailureCode};
use crate::link::frames::{refuse, send_now};
use crate::take_ordinary_priority;
use crate::target::Shared;

pub(crate) fn serve_lane(shared: &Shared, mut lane: Lane, index: u16) {
    // Whatever ends the list early, the source sends what it does not know of.
    match send_digests(shared, &mut lane.writer, index) {
        Ok(()) => drop(lane.writer.finish()),
        Err(_) => refuse(lane, Refusal::Failed),
    }
}

fn send_digests(shared: &Shared, writer: &mut LaneWriter, index: u16) -> Result<(), Failure> {
    let unknown = || Failure::new(FailureCode::LinkRefused, "no such disk");
    let disk = shared.options.disks.get(usize::from(index)).ok_or_else(unknown)?;
    let was_written = shared.disks.restart(usize::from(index))?;
    let is_complete = if was_written || shared.options.adopted {
        let (mut image, mut list) =
            (open_image(disk, Marks::Data, || shared.ended())?, BlockList::of(0));
        for block in image.blocks(|_, _| {}) {
            let (number, digest) = block?;
            list.put(writer, number, digest)?;
        }
        list.send(writer)?;
        true
    } else {
        // A new image is not read: on a file system without holes, all of it counts as data.
        open_image(disk, Marks::Data, || shared.ended())
            .is_ok_and(|mut image| matches!(image.next_marked(0), Ok(None)))
    };
    send_now(writer, if is_complete { COMPLETE } else { 0 }, Frame::ListEnd)?;
    Ok(())
}

pub(crate) fn serve_base_image(shared: &Shared, mut lane: Lane, index: u16) {
    take_ordinary_priority();
    let Some(image) = shared.images.of_disk(index) else { return refuse(lane, Refusal::Unknown) };
    let (mut list, writer) = (BlockList::of(0), &mut lane.writer);
    // A source whose lane breaks asks again.
    let _ = image.blocks().into_iter()
        .filter_map(|number| Some((number, block_digest(&image.read_block(number)?))))
        .filter(|(_, digest)| *digest != zeros_digest())
        .try_for_each(|(number, digest)| list.put(writer, number, digest))
        .and_then(|()| list.send(writer))
        .and_then(|()| send_now(writer, 0, Frame::ListEnd))
        .and_then(|()| writer.finish());
}
