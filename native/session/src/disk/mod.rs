//! Disk mirroring as both ends see it: gates, images and the packed stream format.

pub(crate) mod base_image;
pub(crate) mod block_list;
pub(crate) mod gates;
pub(crate) mod packed;
pub(crate) mod vmm_image;
